//! Which of its destinations a relay serves, and when it records them in `outbox.destination`: in
//! its first run, and then once an hour.
//!
//! Each poll returns the destinations that refuse the relay's target. The relay treats those as
//! missing from its settings, until a poll no longer returns them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use outbox::{Destination, Destinations};
use outbox_store::RefusedTarget;
use tokio::time::Instant;

use crate::deadlines::{earlier, within};
use crate::store::RelayStore;

const RECORD_EVERY: Duration = Duration::from_hours(1);

/// The wait after a failure, or after a row was skipped.
const RETRY_AFTER: Duration = Duration::from_mins(5);

/// No message depends on the record, so it may delay the end of a run only briefly.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// How often a refusal that lasts is logged again.
const LOG_EVERY: Duration = Duration::from_mins(1);

/// What a relay knows about its targets. It is kept between runs.
#[derive(Default)]
pub(crate) struct Targets(Mutex<State>);

/// Its times are by the wall clock, because the monotonic one may stand still in a frozen function.
#[derive(Default)]
struct State {
    /// `None` before the first poll.
    served: Option<Arc<Destinations>>,
    refused: Vec<RefusedTarget>,
    record_at: Option<SystemTime>,
    log_at: Option<SystemTime>,
}

impl Targets {
    /// Takes the answer of a poll. `all` are the destinations of the relay's settings.
    pub(crate) fn on_poll(&self, all: &Destinations, refused: Vec<RefusedTarget>, now: SystemTime) {
        let mut state = self.state();
        if state.served.is_none() || state.refused != refused {
            let is_refused = |name: &str| refused.iter().any(|it| it.destination == name);
            let served = all.iter().filter(|it| !is_refused(&it.name));
            let served = served.filter_map(|it| all.get(&it.name));
            let served = Arc::new(served.map(|it| Destination::clone(it)).collect());
            *state = State { served: Some(served), refused, record_at: None, log_at: None };
        }
        if state.log_at.is_none_or(|at| now >= at) {
            state.log_at = Some(now + LOG_EVERY);
            state.refused.iter().for_each(log);
        }
    }

    /// The destinations that the relay may claim for. There are none before the first poll.
    pub(crate) fn served(&self) -> Arc<Destinations> {
        self.state().served.clone().unwrap_or_default()
    }

    pub(crate) fn refused(&self) -> Vec<RefusedTarget> {
        self.state().refused.clone()
    }

    /// Records the served destinations if it is time. A failure is only logged.
    pub(crate) async fn record_if_due(
        &self,
        store: &impl RelayStore,
        now: SystemTime,
        until: Option<Instant>,
    ) {
        let Some(served) = self.state().served.clone() else { return };
        let until = earlier(Instant::now() + TIME_LIMIT, until);
        if self.state().record_at.is_some_and(|at| now < at) || until <= Instant::now() {
            return;
        }
        self.state().record_at = Some(now + RETRY_AFTER);
        match within(Some(until), store.record_targets(&served)).await {
            Ok(true) => self.state().record_at = Some(now + RECORD_EVERY),
            Ok(false) => {}
            Err(error) => tracing::warn!(
                error.r#type = error.code(),
                "could not record the targets in outbox.destination"
            ),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn log(RefusedTarget { destination, target, kept_target, is_emulated }: &RefusedTarget) {
    tracing::error!(
        messaging.destination.name = destination,
        error.r#type = "target_refused",
        outbox.target = target,
        outbox.kept_target = kept_target,
        outbox.is_emulated = is_emulated,
        "destination keeps another target, so this relay sends nothing there; see outbox status"
    );
}
