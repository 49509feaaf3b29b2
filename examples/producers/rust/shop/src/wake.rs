//! Wakes the relay after a commit. Copy this file, and set `OUTBOX_WAKE_QUEUE_URL`.

use std::sync::OnceLock;

use outbox_wake::Waker; // Also `outbox_producer::Waker`, with the feature `wake`.

static WAKER: OnceLock<Waker> = OnceLock::new();

/// Call it once, when the program starts.
pub async fn start() {
    let queue_url = std::env::var("OUTBOX_WAKE_QUEUE_URL").unwrap_or_default();
    if !queue_url.is_empty() {
        _ = WAKER.set(Waker::new(&aws_config::load_from_env().await, queue_url));
    }
}

/// Returns at once and never fails. Calls during a send share one more wake after it.
pub fn wake() {
    if let Some(waker) = WAKER.get() {
        waker.wake();
    }
}

/// Waits up to a second for pending wakes. Call it before the program exits, or before a Lambda handler returns.
pub async fn flush() {
    if let Some(waker) = WAKER.get() {
        waker.flush().await;
    }
}
