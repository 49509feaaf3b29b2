//! Writes results to the database: the marks of messages, and the state of breakers.
//!
//! Marks are retried while time is left, because an unmarked message is sent again. Breakers get one try.

use std::time::{Duration, Instant};

use outbox::{ClaimToken, Mark};
use outbox_store::{FailedRequests, Marks, Store, Tally};

use crate::cutoff::{Cutoff, before, within};
use crate::error::Error;
use crate::span;

/// The pause between tries doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// A try on a dead connection must leave time for another.
const LONGEST_TRY: Duration = Duration::from_secs(6);

/// The first try gets at least this long, if the deadline allows.
const FIRST_TRY: Duration = Duration::from_millis(500);

/// Writes marks of one claim. If that fails, it still tries to release the unsent messages.
pub(crate) async fn write(
    store: &Store,
    token: ClaimToken,
    marks: Vec<(i64, Mark)>,
    cutoff: Cutoff,
) -> Result<Tally, Error> {
    let (mut all, mut released) = (Marks::default(), Marks::default());
    released.extend(marks.iter().filter(|(_, mark)| *mark == Mark::Released).cloned());
    all.extend(marks);
    let span = span::mark(token, all.len());
    let written = span::traced(span, write_with_retries(store, token, all, cutoff)).await;
    if written.is_err() && !released.is_empty() {
        _ = write_with_retries(store, token, released, cutoff).await;
    }
    written
}

/// A row that somebody else has locked delays only its own mark.
async fn write_with_retries(
    store: &Store,
    token: ClaimToken,
    mut marks: Marks,
    cutoff: Cutoff,
) -> Result<Tally, Error> {
    // A frozen process may wake too late. The token guards the mark, so it is still worth a try.
    let until = cutoff.mark.max(Instant::now() + FIRST_TRY);
    let until = until.min(cutoff.end.unwrap_or(until));
    let mut tally = Tally::default();
    let mut locked = Marks::default();
    let mut pause = FIRST_PAUSE;
    loop {
        let try_until = until.min(Instant::now() + LONGEST_TRY);
        match within(Some(try_until), store.mark(token, &marks)).await {
            Ok(written) => {
                if written.fenced > 0 {
                    tracing::warn!(
                        outbox.claim.token = %token.as_uuid(),
                        outbox.fenced = written.fenced,
                        "lease was lost before the mark"
                    );
                }
                tally += written;
                if locked.is_empty() {
                    return Ok(tally);
                }
                marks = std::mem::take(&mut locked);
            }
            Err(error) if error.is_transient() && Instant::now() + pause < until => {
                tracing::warn!(error.r#type = error.code(), "marking failed and is tried again");
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(LONGEST_PAUSE);
                // Keep half of the time for the mark itself, in case the whole table is locked.
                let half = before(until, until.saturating_duration_since(Instant::now()) / 2);
                if error.is_lock_timeout()
                    && let Ok(free) = within(Some(half), store.unlocked(&marks)).await
                {
                    locked.append(marks.split_off_all_but(&free));
                }
            }
            Err(source) => {
                return Err(Error::Mark { n_messages: marks.len() + locked.len(), source });
            }
        }
    }
}

/// Updates the breakers that all relays share. Recoveries come first, because later failures start a new count.
pub(crate) async fn write_breakers(
    store: &Store,
    recovered: &[String],
    failed: &[FailedRequests],
    until: Option<Instant>,
) {
    let write = async {
        if !recovered.is_empty() {
            for name in store.recovered(recovered).await? {
                tracing::info!(messaging.destination.name = name, "breaker closed");
            }
        }
        if !failed.is_empty() {
            for name in store.requests_failed(failed).await? {
                let code = failed.iter().find(|it| it.destination == name).map(|it| &*it.code);
                tracing::error!(
                    messaging.destination.name = name,
                    error.r#type = code,
                    "breaker opened"
                );
            }
        }
        Ok(())
    };
    if let Err(error) = within(until, write).await {
        tracing::warn!(error.r#type = error.code(), "could not write the state of the breakers");
    }
}

/// Releases probes that showed nothing about their destinations. Otherwise the next probe would wait a minute.
pub(crate) async fn release_probes(
    store: &Store,
    token: ClaimToken,
    unused: &[String],
    until: Option<Instant>,
) {
    if !unused.is_empty()
        && let Err(error) = within(until, store.probe_unused(token, unused)).await
    {
        tracing::warn!(error.r#type = error.code(), "could not release an unused breaker probe");
    }
}
