//! Wakes the relay through its wake queue, so that a message goes out right after its commit.
//!
//! Build one [`Waker`] per process, and call [`Waker::wake`] after each commit that enqueued something. A wake that fails only
//! costs time: the relay's timer sends the message.

mod queue;

use std::time::Duration;

use aws_types::SdkConfig;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

pub use queue::{WakeError, WakeQueue};

/// SQS takes no empty body.
const BODY: &str = "wake";

/// The pause after a background wake. All calls during it share the next wake.
const PAUSE: Duration = Duration::from_millis(50);

/// The longest that a caller waits.
const CALLER_WAITS: Duration = Duration::from_secs(1);

/// Wakes the relay for a producer. Clones share their wakes.
#[derive(Clone, Debug)]
pub struct Waker {
    queue: WakeQueue,
    n_asked: watch::Sender<u64>,
    n_served: watch::Receiver<u64>,
}

impl Waker {
    /// Starts a background task, which ends with the last clone. Call it inside a Tokio runtime.
    pub fn new(aws: &SdkConfig, queue_url: impl Into<String>) -> Self {
        let queue = WakeQueue::new(aws, queue_url);
        let ((n_asked, asked), (served, n_served)) = (watch::channel(0), watch::channel(0));
        tokio::spawn(serve(queue.clone(), asked, served));
        Self { queue, n_asked, n_served }
    }

    /// Asks for a wake and returns at once. At most twenty are sent a second, and one always follows the last call.
    pub fn wake(&self) {
        self.n_asked.send_modify(|n| *n += 1);
    }

    /// Waits up to a second for the wakes asked for so far. Call it before the process exits or a Lambda handler returns.
    pub async fn flush(&self) {
        let n_asked = *self.n_asked.borrow();
        let mut n_served = self.n_served.clone();
        _ = timeout(CALLER_WAITS, n_served.wait_for(|&n| n >= n_asked)).await;
    }

    /// Sends one wake, and waits up to a second for it.
    ///
    /// # Errors
    /// Why the queue did not take it. Report that, but don't fail: the commit stands.
    pub async fn wake_now(&self) -> Result<(), WakeError> {
        timeout(CALLER_WAITS, self.queue.send(BODY, Duration::ZERO)).await?
    }
}

async fn serve(queue: WakeQueue, mut asked: watch::Receiver<u64>, served: watch::Sender<u64>) {
    let mut last_result = Ok(());
    while asked.changed().await.is_ok() {
        let n_asked = *asked.borrow_and_update();
        let result = queue.send(BODY, Duration::ZERO).await;
        // An outage is logged once, not for every commit.
        if let (Err(error), true) = (&result, result != last_result) {
            tracing::warn!(error.r#type = error.code(), "could not send to the wake queue");
        }
        last_result = result;
        served.send_replace(n_asked);
        sleep(PAUSE).await;
    }
}
