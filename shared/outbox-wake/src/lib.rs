//! Wakes the relay through its wake queue, so that a message goes out right after its commit.
//!
//! Build one [`Waker`] per process, and call [`Waker::wake`] after each commit that enqueued
//! something. A wake that fails only costs time: the relay's timer sends the message.
//!
//! If one relay serves many outboxes, name the one that you wrote to:
//! `waker.for_source("acme").wake()`.

mod queue;
mod sender;

use std::sync::Arc;
use std::time::Duration;

use aws_types::SdkConfig;
use tokio::time::timeout;

pub use queue::{WakeError, WakeQueue};
use sender::WakeTask;

/// The body of a wake without a source. SQS takes no empty body.
const BODY: &str = "wake";

/// The longest that a caller waits.
const CALLER_WAITS: Duration = Duration::from_secs(1);

/// Wakes the relay for a producer. Clones share their wakes.
#[derive(Clone, Debug)]
pub struct Waker {
    queue: WakeQueue,
    sender: Arc<WakeTask>,
    /// `None` if the source's name is invalid.
    body: Option<String>,
}

impl Waker {
    /// Starts a background task, which ends with the last clone. Call it inside a Tokio runtime.
    pub fn new(aws: &SdkConfig, queue_url: impl Into<String>) -> Self {
        let queue = WakeQueue::new(aws, queue_url);
        let sender = Arc::new(WakeTask::start(queue.clone()));
        Self { queue, sender, body: Some(BODY.to_owned()) }
    }

    /// A clone whose wakes name this source. It shares the client and the background task, so you
    /// can make one for each commit.
    ///
    /// A name has 1 to 63 letters, digits, `-` and `_`. With any other, the clone sends no wakes
    /// and logs a warning.
    #[must_use]
    pub fn for_source(&self, name: &str) -> Self {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        let is_name = (1..=63).contains(&name.len()) && name.bytes().all(is_allowed);
        let body = is_name.then(|| format!(r#"{{"source":"{name}"}}"#));
        Self { queue: self.queue.clone(), sender: Arc::clone(&self.sender), body }
    }

    /// Asks for a wake and returns at once. For each source, at most twenty are sent a second, and
    /// one always follows the last call.
    pub fn wake(&self) {
        match &self.body {
            Some(body) => self.sender.ask(body),
            None => self.sender.warn_of_invalid_name(),
        }
    }

    /// Waits up to a second for the wakes asked for so far, of all sources. Call it before the
    /// process exits or a Lambda handler returns.
    pub async fn flush(&self) {
        _ = timeout(CALLER_WAITS, self.sender.served()).await;
    }

    /// Sends one wake, and waits up to a second for it.
    ///
    /// # Errors
    /// Why the queue refused it. Log that and go on, because the message is committed and the timer
    /// will send it.
    pub async fn wake_now(&self) -> Result<(), WakeError> {
        let body = self.body.as_deref().ok_or_else(WakeError::invalid_source)?;
        timeout(CALLER_WAITS, self.queue.send(body, Duration::ZERO)).await?
    }
}
