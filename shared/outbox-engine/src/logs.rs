//! The log lines of failed attempts: enough to see the cause, however many messages fail.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use outbox::{Mark, Message};

/// In this time, one retry per destination and error code is logged as a warning. The others are logged at `debug`.
pub(crate) const NAMED_EVERY: Duration = Duration::from_mins(1);

/// Most warnings in that time, because all destinations may fail at once.
pub(crate) const MOST_NAMED: usize = 20;

/// The recent warnings of this process: destination, code and time.
type Named = Vec<(String, String, Instant)>;
static NAMED: Mutex<Named> = Mutex::new(Vec::new());

/// Logs a message that is dead or will be retried. Every dead one is logged, because someone must look at it.
pub(crate) fn failure(message: &Message, mark: &Mark) {
    if let Mark::Dead { reason, code, .. } = mark {
        tracing::warn!(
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
    let mut named = NAMED.lock().unwrap_or_else(PoisonError::into_inner);
    if is_to_be_named(&mut named, &message.destination, code, Instant::now()) {
        log!(warn);
    } else {
        log!(debug);
    }
}

pub(crate) fn is_to_be_named(
    named: &mut Named,
    destination: &str,
    code: &str,
    now: Instant,
) -> bool {
    named.retain(|(.., at)| now.saturating_duration_since(*at) < NAMED_EVERY);
    let is_repeated = named.iter().any(|(to, of, _)| to == destination && of == code);
    let is_named = !is_repeated && named.len() < MOST_NAMED;
    named.extend(is_named.then(|| (destination.to_owned(), code.to_owned(), now)));
    is_named
}
