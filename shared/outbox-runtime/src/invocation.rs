//! A function's invocation: its id, its event, its deadline, and the name of its container.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Deserializer};

use crate::settings::Program;

const DAY: Duration = Duration::from_hours(24);

/// The current invocation. A container runs one at a time, so every log line belongs to it.
static CURRENT: Mutex<Container> = Mutex::new(Container { current: None, n_invocations: 0 });

struct Container {
    current: Option<Arc<Current>>,
    n_invocations: u64,
}

/// The fields that each log line of an invocation has.
#[derive(Debug)]
pub(crate) struct Current {
    pub(crate) request_id: String,
    /// Whether it is the first of its container.
    pub(crate) is_cold_start: bool,
}

/// An invocation from its event to its answer: log lines and spans carry its id until this is
/// dropped.
#[must_use = "it ends when it is dropped"]
#[derive(Debug)]
pub struct Invocation(());

impl Invocation {
    /// Begins an invocation with Lambda's request id.
    pub fn begin(request_id: &str) -> Self {
        let mut state = state();
        state.n_invocations += 1;
        let is_cold_start = state.n_invocations == 1;
        state.current =
            Some(Arc::new(Current { request_id: request_id.to_owned(), is_cold_start }));
        Self(())
    }
}

impl Drop for Invocation {
    fn drop(&mut self) {
        state().current = None;
    }
}

/// The current invocation. `None` between invocations, and outside Lambda.
pub(crate) fn current() -> Option<Arc<Current>> {
    state().current.clone()
}

/// How many invocations have begun. The function is frozen between any two.
pub(crate) fn count() -> u64 {
    state().n_invocations
}

fn state() -> MutexGuard<'static, Container> {
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Accepts any event, even an empty one, and ignores its contents.
#[derive(Clone, Copy, Debug)]
pub struct AnyEvent;

impl<'de> Deserialize<'de> for AnyEvent {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Ok(Self)
    }
}

/// The function's name in Lambda, or else the program's.
pub(crate) fn function_name(program: Program) -> String {
    std::env::var("AWS_LAMBDA_FUNCTION_NAME").unwrap_or_else(|_| program.name().to_owned())
}

/// The name that operators see on claimed rows and runs, such as `relay/1f3a9c2e`. It has up to 31
/// characters of the function's name, and the container's part of the log stream's name.
pub fn claimed_by(program: Program) -> String {
    let log_stream = std::env::var("AWS_LAMBDA_LOG_STREAM_NAME").unwrap_or_default();
    let container: String = match log_stream.rsplit(['/', ']']).next() {
        Some(name) if !name.is_empty() => name.chars().take(8).collect(),
        _ => std::process::id().to_string(),
    };
    let function: String = function_name(program).chars().take(31).collect();
    format!("{function}/{container}")
}

/// Converts `Lambda-Runtime-Deadline-Ms` to the monotonic clock.
///
/// Lambda gives milliseconds since 1970, by this machine's clock. `cargo lambda watch` gives a
/// duration instead, so a value below a day is read as one.
pub fn deadline(deadline_ms: u64) -> Instant {
    let given = Duration::from_millis(deadline_ms);
    let time_left = if given < DAY {
        given
    } else {
        (UNIX_EPOCH + given).duration_since(SystemTime::now()).unwrap_or_default()
    };
    // No invocation lasts a day. The cap keeps an absurd value from overflowing the clock.
    Instant::now() + time_left.min(DAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that `deadline_ms` was `left` away at some moment after `before`.
    fn assert_time_left(deadline_ms: u64, left: Duration, before: Instant) {
        let found = deadline(deadline_ms);
        let rounding = Duration::from_millis(100);
        assert!(found + rounding >= before + left && found <= Instant::now() + left, "{found:?}");
    }

    #[test]
    fn a_unix_timestamp_is_converted_to_a_deadline() {
        let before = Instant::now();
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let now = u64::try_from(now).expect("it is a time of this century");
        assert_time_left(now + 120_000, Duration::from_mins(2), before);
        assert_time_left(now - 60_000, Duration::ZERO, before);
    }

    #[test]
    fn the_emulators_small_value_is_read_as_a_duration() {
        assert_time_left(600_000, Duration::from_mins(10), Instant::now());
    }

    #[test]
    fn a_huge_deadline_is_capped_at_a_day() {
        assert_time_left(u64::MAX, DAY, Instant::now());
    }
}
