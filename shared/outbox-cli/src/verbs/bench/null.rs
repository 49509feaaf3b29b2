//! A publisher that accepts everything at once: what is left is the relay and the database.

use indicatif::ProgressBar;
use outbox::{ClaimCheck, Destination, Entry, Failure, Outcome, StoredBody};
use outbox_publish::Publish;
use uuid::Uuid;

pub(crate) struct Null {
    /// Moves with what is accepted.
    pub(crate) progress: ProgressBar,
}

impl Publish for Null {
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

/// As long as those of SQS and SNS, since it is written to the row.
pub(crate) fn broker_message_id() -> String {
    Uuid::new_v4().to_string()
}
