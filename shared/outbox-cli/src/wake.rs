//! Wakes the relay after a verb has made messages ready to send. A failed wake is only a warning,
//! because the change is committed.

use std::io::{self, Write};
use std::sync::OnceLock;
use std::time::Duration;

use outbox_ops::age_in_words;
use outbox_runtime::aws_config;
use outbox_runtime::settings::wake_queue;
use outbox_sources::wake;
use outbox_store::Store;
use outbox_wake::WakeQueue;
use tokio::sync::OnceCell;

use crate::output::plain;
use crate::source::name_in_wakes;

/// Does nothing without a wake queue. Returns a warning if the wake fails.
pub(crate) async fn wake_relay(source: Option<&str>) -> Option<String> {
    static QUEUE: OnceCell<WakeQueue> = OnceCell::const_new(); // A replay wakes after every step.
    let url = wake_queue()?;
    // A `Waker` waits only a second, which is too short to fetch a person's credentials as well.
    let send = async {
        let queue = QUEUE.get_or_init(async || WakeQueue::new(&aws_config().await, url)).await;
        queue.send(&wake::body(source.or(name_in_wakes())), Duration::ZERO).await
    };
    let error = Box::pin(send).await.err()?;
    Some(format!("{error}; the messages wait for the relay's next run"))
}

/// Like [`wake_relay`], but also warns if there is no wake queue and the timer is slow. A
/// producer's login can't look that up.
pub(crate) async fn wake_or_check_timer(store: &Store, source: Option<&str>) -> Option<String> {
    if wake_queue().is_some() {
        return wake_relay(source).await;
    }
    let interval = store.last_runs().await.ok()?.relay?.interval_seconds();
    let wait = age_in_words(interval.filter(|&seconds| seconds > 60.0)?);
    let advice = "with wake-ups, set OUTBOX_WAKE_QUEUE_URL here too";
    Some(format!("the relay may not run for up to {wait}; {advice}"))
}

/// Wakes the relay after each step of a long command, and warns only once.
#[derive(Default)]
pub(crate) struct StepWaker {
    has_run: bool,
    has_warned: bool,
}

impl StepWaker {
    pub(crate) async fn wake(&mut self, store: &Store, source: Option<&str>) {
        let warning = if self.has_run {
            wake_relay(source).await
        } else {
            wake_or_check_timer(store, source).await
        };
        self.has_run = true;
        if warning.is_some() && !self.has_warned {
            warn(warning.as_deref());
            self.has_warned = true;
        }
    }
}

/// Doesn't repeat the first warning, which a command for all sources would get for each of them.
pub(crate) fn warn_once(warning: Option<&str>) {
    static FIRST: OnceLock<String> = OnceLock::new();
    if let Some(warning) = warning.filter(|it| FIRST.get().is_none_or(|first| first != it)) {
        FIRST.get_or_init(|| warning.to_owned());
        warn(Some(warning));
    }
}

/// Writes one line to standard error, with its control characters escaped.
pub(crate) fn warn(warning: Option<&str>) {
    if let Some(warning) = warning {
        _ = writeln!(io::stderr(), "outbox: {}", plain(warning));
    }
}
