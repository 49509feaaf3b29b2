//! Checks the wake queue.

use std::time::Duration;

use outbox_wake::WakeQueue;

use super::{Doctor, Finding, subjects};

/// The relay function drops this wake without a run (`OwnWake::SelfTest`).
const TEST_WAKE: &str = r#"{"probe":{}}"#;

impl Doctor {
    /// Sends a test wake to the wake queue, which takes three seconds at most.
    pub async fn examine_wake_queue(queue: &WakeQueue) -> Finding {
        match queue.send(TEST_WAKE, Duration::ZERO).await {
            Ok(()) => Finding::ok(subjects::WAKE_QUEUE, "it accepted a test wake"),
            Err(error) => Finding::problem(
                subjects::WAKE_QUEUE,
                format!(
                    "{error}. Messages will wait for the relay's timer. Check OUTBOX_WAKE_QUEUE_URL, \
                     the AWS credentials, sqs:SendMessage and the route to SQS"
                ),
            ),
        }
    }
}
