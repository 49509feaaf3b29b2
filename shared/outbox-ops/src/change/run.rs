//! Runs a redrive or a discard: one statement for each batch, chosen by the kind of change.

use outbox_store::{Error, Store, TimeLimits};

use crate::change::batches::{Batches, Done, Interrupted, Progress};
use crate::change::discard::{discard_dead, discard_waiting};
use crate::change::kind::{Change, ChangeRequest, Takes};
use crate::change::redrive::{Rerouted, move_dead, move_waiting, redrive_dead, send_now};

/// Makes the change, batch after batch. With `progress` it does one step from there, and
/// updates it. If two operations select the same message at once, only one of them gets it.
///
/// # Errors
/// [`Interrupted`]. The finished batches stay changed, and have their rows in `outbox.audit`.
/// Repeat the request for the rest.
///
/// # Cancellation
/// If the future is dropped, the current batch may or may not be changed.
pub async fn run_change(
    store: &Store,
    request: &ChangeRequest,
    limits: TimeLimits,
    progress: Option<&mut Progress>,
) -> Result<Rerouted, Interrupted> {
    let mut batches = Batches::new(request, limits, progress.as_deref());
    let ended = Box::pin(change_all(store, &mut batches)).await;
    // The position is saved after a failure too, because the finished batches stay committed.
    if let Some(progress) = progress {
        progress.clone_from(&batches.progress);
    }

    let Progress { operation, n_messages, n_already_there, .. } = batches.progress;
    match ended {
        Ok(n_skipped) => {
            Ok(Rerouted { done: Done { operation, n_messages, n_skipped }, n_already_there })
        }
        Err(source) => Err(Interrupted { operation, n_messages, source }),
    }
}

/// Returns how many matching messages it skipped, if they could be counted.
async fn change_all(store: &Store, batches: &mut Batches<'_>) -> Result<Option<u64>, Error> {
    batches.begin(store).await?;
    while let Some(batch) = batches.next(store).await? {
        let statement = async {
            match batches.request.change {
                Change::Redrive => redrive_dead(store, batches, &batch).await,
                Change::Move(Takes::Dead) => move_dead(store, batches, &batch).await,
                Change::Move(_) => move_waiting(store, batches, &batch).await,
                Change::SendNow => send_now(store, batches, &batch).await,
                Change::Discard(Takes::Dead) => discard_dead(store, batches, &batch).await,
                Change::Discard(_) => discard_waiting(store, batches, &batch).await,
            }
        };
        let result = batches.limits.in_time(statement).await?;
        batches.progress.record(batch, result);
    }
    Ok(batches.count_skipped(store).await)
}
