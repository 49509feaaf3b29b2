//! Waiting for what happens elsewhere, with a deadline and a message.

use std::time::{Duration, Instant};

/// Asks again and again until there is an answer.
///
/// # Panics
/// After thirty seconds without one, with `what` was waited for. Tests rely on that being less than the minute after which
/// a relay polls or starts its next run.
pub async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, ask: impl Fn() -> F) -> T {
    within(Duration::from_secs(30), what, ask).await
}

/// Like [`eventually`], for work that takes seconds on a quiet machine. It waits five minutes.
pub async fn patiently<T, F: Future<Output = Option<T>>>(what: &str, ask: impl Fn() -> F) -> T {
    within(Duration::from_mins(5), what, ask).await
}

async fn within<T, F: Future<Output = Option<T>>>(
    limit: Duration,
    what: &str,
    ask: impl Fn() -> F,
) -> T {
    let started = Instant::now();
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        assert!(started.elapsed() < limit, "waited {} s for {what}", limit.as_secs());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
