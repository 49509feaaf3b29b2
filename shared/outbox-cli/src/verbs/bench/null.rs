//! A publisher that accepts everything at once, so that only the relay and the database are
//! measured.

use indicatif::ProgressBar;
use outbox::{ClaimCheck, Destination, Entry, Failure, Outcome, StoredBody};
use outbox_publish::Publish;
use uuid::Uuid;

pub(crate) struct NullPublisher {
    /// Advances with each accepted message.
    pub(crate) progress: ProgressBar,
}

impl Publish for NullPublisher {
    async fn publish(&self, _: &Destination, request: &[Entry]) -> Vec<Outcome> {
        self.progress.inc(request.len() as u64);
        request
            .iter()
            .map(|_| Outcome::Accepted { broker_message_id: broker_message_id() })
            .collect()
    }

    async fn store(&self, _: &ClaimCheck, _: StoredBody) -> Result<(), Failure> {
        Ok(())
    }
}

/// It has the length of SQS's and SNS's ids, because it is written to the row.
pub(crate) fn broker_message_id() -> String {
    Uuid::new_v4().to_string()
}
