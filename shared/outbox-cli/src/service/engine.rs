//! Builds the relay engine, and explains its errors.

use std::time::Duration;

use indicatif::ProgressBar;
use outbox::{
    ClaimCheck, Destination, Entry, Failure as SendFailure, Outcome, RunPolicy, StoredBody,
};
use outbox_engine::Error;
use outbox_ops::Failure;
use outbox_publish::{AwsPublisher, Publish};
use outbox_store::Store;
use tokio_util::sync::CancellationToken;

use crate::aws::sign_in_for;
use crate::context::{Context, process_name};

pub(crate) type Engine = outbox_engine::Relay<Counted<AwsPublisher>>;

/// Builds the engine from the settings, with `linger` overridden.
pub(crate) async fn engine(
    context: &Context,
    store: Store,
    linger: Duration,
    progress: ProgressBar,
) -> Result<Engine, Failure> {
    let destinations = context.settings.relay.destinations.clone();
    let aws = sign_in_for(&destinations).await?;
    let publisher = Counted { publisher: AwsPublisher::new(&aws), progress };
    let policy = RunPolicy { linger, ..context.settings.relay.policy.clone() };
    Ok(outbox_engine::Relay::new(store, publisher, destinations, policy, process_name()))
}

/// A publisher that moves a progress bar.
pub(crate) struct Counted<P> {
    publisher: P,
    progress: ProgressBar,
}

impl<P: Publish> Publish for Counted<P> {
    async fn publish(&self, destination: &Destination, request: &[Entry]) -> Vec<Outcome> {
        let outcomes = self.publisher.publish(destination, request).await;
        let is_accepted = |outcome: &&Outcome| matches!(outcome, Outcome::Accepted { .. });
        self.progress.inc(outcomes.iter().filter(is_accepted).count() as u64);
        outcomes
    }

    async fn store(&self, claim_check: &ClaimCheck, body: StoredBody) -> Result<(), SendFailure> {
        self.publisher.store(claim_check, body).await
    }
}

/// Waits that long, or until stopped.
pub(crate) async fn wait(pause: Duration, stop: &CancellationToken) {
    _ = tokio::time::timeout(pause, stop.cancelled()).await;
}

/// What a failed run means to the user.
pub(crate) fn run_failure(context: &Context, error: &Error) -> Failure {
    let failure = context.store_failure(error.store());
    match error {
        Error::Claim(_) => failure,
        Error::Mark { n_messages, .. } => {
            failure.and(&format!("{n_messages} messages could not be marked and may be sent again"))
        }
    }
}
