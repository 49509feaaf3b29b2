//! A publisher that reports each request.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox::{ClaimCheck, Destination, Entry, Failure as SendFailure, Outcome, StoredBody};
use outbox_publish::{AwsPublisher, Publish};
use outbox_runtime::SdkConfig;

/// How a request to AWS ended.
pub struct Answered<'a> {
    pub destination: &'a str,
    pub n_accepted: u64,
    pub n_failed: u64,
    /// With the SDK's retries.
    pub took: Duration,
}

/// A publisher that reports each request, for a progress bar or for metrics.
#[derive(Clone)]
pub struct CountingPublisher {
    publisher: AwsPublisher,
    count: Arc<dyn Fn(&Answered<'_>) + Send + Sync>,
}

impl CountingPublisher {
    pub fn new(aws: &SdkConfig, count: impl Fn(&Answered<'_>) + Send + Sync + 'static) -> Self {
        Self { publisher: AwsPublisher::new(aws), count: Arc::new(count) }
    }
}

impl Publish for CountingPublisher {
    async fn publish(&self, destination: &Destination, request: &[Entry]) -> Vec<Outcome> {
        let started = Instant::now();
        let outcomes = self.publisher.publish(destination, request).await;
        let is_accepted = |outcome: &&Outcome| matches!(outcome, Outcome::Accepted { .. });
        let n_accepted = outcomes.iter().filter(is_accepted).count() as u64;
        (self.count)(&Answered {
            destination: &destination.name,
            n_accepted,
            n_failed: outcomes.len() as u64 - n_accepted,
            took: started.elapsed(),
        });
        outcomes
    }

    async fn store(&self, claim_check: &ClaimCheck, body: StoredBody) -> Result<(), SendFailure> {
        self.publisher.store(claim_check, body).await
    }
}
