//! What a run knows about a destination's `max_age`. `run/expire.rs` explains the rule.

use std::collections::HashMap;
use std::time::Duration;

use outbox::{Destinations, Mark, Message, Packer};
use outbox_store::{Ages, DueDestination};
use tokio::time::Instant;

/// The interval after a check that found all expired messages. Without it, a paused destination
/// with steady traffic would keep a run from ending.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Expired messages are counted for this long, and then logged as one line.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// When claimed messages expire, by id. Such a time is never later than by the database's clock.
#[derive(Debug, Default)]
pub(crate) struct ExpiryTimes {
    by_id: HashMap<i64, Instant>,
    first: Option<Instant>,
}

impl ExpiryTimes {
    /// The expiry times of a claim that started at `at`. The database took the ages a moment later.
    pub(crate) fn for_claim(
        messages: &[Message],
        ages: &Ages,
        all: &Destinations,
        at: Instant,
    ) -> Self {
        let deadline = |message: &Message| {
            let age = ages.due_for.get(&message.id)?;
            Some((message.id, at + all.get(&message.destination)?.max_age?.saturating_sub(*age)))
        };
        messages.iter().filter_map(deadline).collect()
    }

    /// The expiry times of these messages alone.
    pub(crate) fn only(&self, messages: &[Message]) -> Self {
        messages
            .iter()
            .filter_map(|message| Some((message.id, *self.by_id.get(&message.id)?)))
            .collect()
    }

    pub(crate) fn has_passed(&self, message: &Message, now: Instant) -> bool {
        self.by_id.get(&message.id).is_some_and(|&at| now >= at)
    }

    /// Keeps the expired messages from being sent.
    pub(crate) fn enforce(&self, packer: &mut Packer, now: Instant) {
        if self.first.is_some_and(|at| now >= at) {
            packer.hold_back(|message| self.has_passed(message, now));
        }
    }

    /// Ends a retry's delay when the message expires, so that it doesn't block its group for
    /// longer.
    pub(crate) fn shorten_retry(&self, id: i64, mark: &mut Mark, now: Instant) {
        if let (Mark::Retry { delay, .. }, Some(at)) = (mark, self.by_id.get(&id)) {
            *delay = at.saturating_duration_since(now).min(*delay);
        }
    }
}

impl FromIterator<(i64, Instant)> for ExpiryTimes {
    fn from_iter<I: IntoIterator<Item = (i64, Instant)>>(expiry_times: I) -> Self {
        let by_id: HashMap<_, _> = expiry_times.into_iter().collect();
        Self { first: by_id.values().copied().min(), by_id }
    }
}

/// When to check a destination for expired messages, and when to log them.
#[derive(Default)]
pub(crate) struct Expiry {
    /// Set to the `max_age` while a check is due. Nothing is claimed until it is done.
    pub(crate) to_check: Option<Duration>,
    checked_at: Option<Instant>,
    n_unlogged: u64,
    logged_at: Option<Instant>,
}

impl Expiry {
    /// Asks for a check if the scan found a message older than `max_age`.
    pub(crate) fn on_scan(&mut self, due: &DueDestination, max_age: Option<Duration>, at: Instant) {
        let is_time = self.checked_at.is_none_or(|checked_at| at >= checked_at + CHECK_EVERY);
        self.to_check =
            max_age.filter(|age| is_time && due.oldest_due_seconds >= age.as_secs_f64());
    }

    /// Ends a check that has found all expired messages, which lets the destination claim again.
    pub(crate) fn on_check(&mut self, now: Instant) {
        self.to_check = None;
        self.checked_at = Some(now);
    }

    pub(crate) fn count(&mut self, destination: &str, n_expired: u64, now: Instant) {
        self.n_unlogged += n_expired;
        if self.logged_at.is_none_or(|at| now >= at + LOG_EVERY) {
            self.logged_at = Some(now);
            self.log(destination);
        }
    }

    /// Logs the messages that no line has counted yet.
    pub(crate) fn log(&mut self, destination: &str) {
        if self.n_unlogged > 0 {
            tracing::error!(
                messaging.destination.name = destination,
                outbox.expired = std::mem::take(&mut self.n_unlogged),
                error.r#type = "expired",
                "messages expired and are dead"
            );
        }
    }
}
