//! Wakes the relay after a verb has made messages ready to send.

use std::io::{self, Write};
use std::time::Duration;

use outbox_admin::age_in_words;
use outbox_lambda::aws_config;
use outbox_lambda::settings::wake_queue;
use outbox_store::Store;
use outbox_wake::WakeQueue;

/// Does nothing without a wake queue. A failed wake does not fail the verb, because the change is committed.
pub(crate) async fn wake_relay() {
    let Some(url) = wake_queue() else { return };
    // A `Waker` waits only a second, which is too short to fetch a person's credentials as well.
    let send =
        async { WakeQueue::new(&aws_config().await, url).send("wake", Duration::ZERO).await };
    if let Err(error) = Box::pin(send).await {
        _ = writeln!(io::stderr(), "outbox: {error}; the messages wait for the relay's next run");
    }
}

/// Like [`wake_relay`], but warns if there is no wake queue and the timer is slow. A producer's login can't look that up.
pub(crate) async fn wake_or_warn(store: &Store) {
    if wake_queue().is_some() {
        return wake_relay().await;
    }
    let interval = store.last_runs().await.ok().and_then(|runs| runs.relay?.interval_seconds());
    if let Some(wait) = interval.filter(|&seconds| seconds > 60.0).map(age_in_words) {
        let advice = "with wake-ups, set OUTBOX_WAKE_QUEUE_URL here too";
        _ = writeln!(io::stderr(), "outbox: the relay may not run for up to {wait}; {advice}");
    }
}
