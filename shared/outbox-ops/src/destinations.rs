//! The destinations that relays have in their settings, as `record_targets.sql` noted them.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

/// The name that stands for all destinations.
pub const ALL_DESTINATIONS: &str = "*";

/// The most destinations in a list. Even with the longest names and targets, it then fits into a
/// Lambda function's response.
const MAX_LISTED: u16 = 2_000;

/// The destinations that a relay has had in its settings in the last seven days.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct KnownDestinations {
    /// The first 2,000, by name.
    pub destinations: Vec<KnownDestination>,
    /// Whether there are more.
    pub is_partial: bool,
}

/// A destination in a relay's settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct KnownDestination {
    /// Its logical name.
    pub name: String,
    /// A queue's URL, or the ARN of a topic or bus. If relays disagree, it is that of one which
    /// has polled lately.
    pub target: String,
    /// When a relay last recorded it. A running relay does so every hour.
    pub seen_seconds_ago: f64,
}

/// Lists the destinations that relays have in their settings, with or without messages.
pub(crate) async fn known_destinations(store: &Store) -> Result<KnownDestinations, Error> {
    let limit = i64::from(MAX_LISTED) + 1;
    let mut destinations: Vec<KnownDestination> =
        store.guarded(sql!("destinations/known_destinations.sql", limit)).await?;
    let is_partial = destinations.len() > MAX_LISTED.into();
    destinations.truncate(MAX_LISTED.into());
    Ok(KnownDestinations { destinations, is_partial })
}

/// Whether a relay has recorded this destination, or a message has it. Dispatched messages
/// count only among the last 10,000 rows.
pub(crate) async fn knows_destination(store: &Store, destination: &str) -> Result<bool, Error> {
    store.guarded(sql!("destinations/knows_destination.sql", destination)).await
}
