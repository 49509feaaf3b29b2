//! A relay in the test's own process.

use std::time::Duration;

use aws_config::SdkConfig;
use outbox::{Backoff, Destination, Destinations, RunPolicy, Target};
use outbox_engine::Relay;
use outbox_publish::AwsPublisher;

use crate::database::Database;

/// A relay on that database, publishing through that configuration.
pub fn relay(
    database: &Database,
    config: &SdkConfig,
    destinations: Destinations,
    policy: RunPolicy,
) -> Relay<AwsPublisher> {
    let publisher = AwsPublisher::new(config);
    Relay::new(database.store(), publisher, destinations, policy, "test".to_owned())
}

/// The default policy, but a failed message waits minutes for its retry.
/// [`Database::everything_is_due`] ends the wait.
///
/// By default it may wait only 100 ms. A run on a busy machine would then retry it, and report
/// other counts.
pub fn late_retries() -> RunPolicy {
    let hour = Duration::from_hours(1);
    RunPolicy { backoff: Backoff { base: hour, max: hour }, ..RunPolicy::default() }
}

/// A destination whose target is the queue at `url`. Its groups are ordered even on a standard queue.
pub fn queue_at(name: &str, url: &str) -> Destination {
    Destination { ordered_groups: true, ..Destination::new(name, Target::parse(url).unwrap()) }
}

/// The map of these destinations.
pub fn destinations(destinations: impl IntoIterator<Item = Destination>) -> Destinations {
    destinations.into_iter().collect()
}
