//! The log lines of failed attempts: enough to see the cause, however many messages fail.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use outbox::{Mark, Message};

/// In this time, one retry per destination and error code is logged as a warning. The others are
/// logged at `debug`.
pub(crate) const WARN_EVERY: Duration = Duration::from_mins(1);

/// Most warnings in that time, because all destinations may fail at once.
pub(crate) const MAX_WARNINGS: usize = 20;

/// The warnings of this process in that time.
static RECENT_WARNINGS: Mutex<Vec<Warning>> = Mutex::new(Vec::new());

pub(crate) struct Warning {
    destination: String,
    code: String,
    at: Instant,
}

/// Logs a message that is dead or will be retried. Every dead one is logged, because someone must
/// look at it. Expired messages can be millions, so `destination/expiry.rs` only logs their count.
pub(crate) fn failure(message: &Message, mark: &Mark) {
    if let Mark::Dead { reason, code, .. } = mark {
        tracing::error!(
            outbox.message.id = message.id,
            messaging.message.id = %message.message_id,
            messaging.destination.name = message.destination,
            outbox.message.r#type = message.message_type,
            outbox.attempts = message.attempts,
            outbox.dead_reason = reason.as_str(),
            error.r#type = code,
            "message is dead"
        );
    }

    let Mark::Retry { delay, gives_attempt_back, code, .. } = mark else { return };
    macro_rules! log {
        ($level:ident) => {
            tracing::$level!(
                outbox.message.id = message.id,
                messaging.message.id = %message.message_id,
                messaging.destination.name = message.destination,
                outbox.attempts = message.attempts,
                outbox.attempt_given_back = gives_attempt_back,
                outbox.delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
                error.r#type = code,
                "message will be retried"
            )
        };
    }

    let mut recent = RECENT_WARNINGS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_warning = admit_warning(&mut recent, &message.destination, code, Instant::now());
    if is_warning {
        log!(warn);
    } else {
        log!(debug);
    }
}

/// Logs that this relay leaves a destination to the others. `outbox status` doesn't show that.
pub(crate) fn rest(destination: &str) {
    tracing::warn!(
        messaging.destination.name = destination,
        "relay rests, because its own requests keep failing"
    );
}

/// Returns whether a retry is logged as a warning, and if so adds it to the recent ones.
pub(crate) fn admit_warning(
    recent: &mut Vec<Warning>,
    destination: &str,
    code: &str,
    now: Instant,
) -> bool {
    recent.retain(|warning| now.saturating_duration_since(warning.at) < WARN_EVERY);
    let is_repeated =
        recent.iter().any(|warning| warning.destination == destination && warning.code == code);
    if is_repeated || recent.len() >= MAX_WARNINGS {
        return false;
    }
    recent.push(Warning { destination: destination.to_owned(), code: code.to_owned(), at: now });
    true
}
