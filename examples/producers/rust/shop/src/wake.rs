//! Wakes the relay after a commit. Copy this file, and set `OUTBOX_WAKE_QUEUE_URL`.

use std::sync::OnceLock;

use outbox_wake::Waker; // Also `outbox_producer::Waker`, with the feature `wake`.

static WAKER: OnceLock<Waker> = OnceLock::new();

/// Call it once, when the program starts.
pub async fn start() {
    let queue_url = std::env::var("OUTBOX_WAKE_QUEUE_URL").unwrap_or_default();
    if !queue_url.is_empty() {
        let waker = Waker::new(&aws_config::load_from_env().await, queue_url);
        let source = std::env::var("OUTBOX_SOURCE").unwrap_or_default();
        _ = WAKER.set(if source.is_empty() { waker } else { waker.for_source(&source) });
    }
}

/// Returns at once and never fails. The wake names the source in `OUTBOX_SOURCE`, if that is set.
pub fn wake() {
    if let Some(waker) = WAKER.get() {
        waker.wake();
    }
}

/// The same for a program that writes to many outboxes.
pub fn wake_source(source: &str) {
    if let Some(waker) = WAKER.get() {
        waker.for_source(source).wake();
    }
}

/// Waits up to a second for pending wakes. Call it before the program exits, or before a Lambda
/// handler returns.
pub async fn flush() {
    if let Some(waker) = WAKER.get() {
        waker.flush().await;
    }
}
