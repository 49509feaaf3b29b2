//! Waits for a condition, with a timeout.

use std::time::{Duration, Instant};

/// Polls `check` until it returns `Some`.
///
/// # Panics
/// After thirty seconds, with `what` in the message. Tests rely on that being less than the minute
/// after which a relay polls or starts its next run.
pub async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, check: impl Fn() -> F) -> T {
    within(Duration::from_secs(30), what, check).await
}

/// Like [`eventually`], for work that takes seconds on an idle machine. It waits five minutes.
pub async fn patiently<T, F: Future<Output = Option<T>>>(what: &str, check: impl Fn() -> F) -> T {
    within(Duration::from_mins(5), what, check).await
}

async fn within<T, F: Future<Output = Option<T>>>(
    limit: Duration,
    what: &str,
    check: impl Fn() -> F,
) -> T {
    let started = Instant::now();
    loop {
        if let Some(answer) = check().await {
            return answer;
        }
        assert!(started.elapsed() < limit, "waited {} s for {what}", limit.as_secs());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// For a test in which some work must be done before a real time limit passes. The test gets the
/// limit, `shortest` at first.
///
/// If it sees that the limit came before that work was done, it returns [`Limit::TooShort`] and
/// gets four times as much. A failed assertion is never tried again.
///
/// # Panics
/// If sixteen times `shortest` is still too short.
pub async fn with_enough_time(shortest: Duration, test: impl AsyncFn(Duration) -> Limit) {
    for factor in [1, 4, 16] {
        if test(shortest * factor).await == Limit::LongEnough {
            return;
        }
    }
    panic!("the work before the time limit was not done within {:?}", shortest * 16);
}

/// What a test of [`with_enough_time`] found out about its time limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The test has checked everything.
    LongEnough,
    /// The limit came before the test had reached the state that it is about.
    TooShort,
}
