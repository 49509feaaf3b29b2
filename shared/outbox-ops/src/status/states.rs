//! The pauses and the open circuit breakers.

use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

/// A pause that is in force.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct ActivePause {
    /// The destination's logical name; [`crate::ALL_DESTINATIONS`] for the pause of all.
    pub destination: String,
    /// Since when, in UTC.
    pub since: String,
    /// How long it has been paused.
    pub seconds: f64,
    /// Who paused it.
    pub by: String,
    /// Why.
    pub reason: String,
}

/// A circuit breaker that is open.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct OpenBreaker {
    /// The destination's logical name.
    pub destination: String,
    /// Since when, in UTC.
    pub since: String,
    /// How long it has been open.
    pub seconds: f64,
    /// Error code of the latest request that failed.
    pub error_code: Option<String>,
    /// Trial requests that failed since it opened.
    pub failed_probes: i32,
    /// The time until a relay may send a trial request, or 0 if one may now.
    pub probe_in_seconds: f64,
}

/// The pauses and open breakers, sorted by destination. That includes destinations without
/// messages.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DestinationStates {
    /// The pauses, including a pause of all destinations.
    pub(crate) pauses: Vec<ActivePause>,
    /// The open breakers.
    pub(crate) breakers: Vec<OpenBreaker>,
}

/// Lists pauses and open breakers, also of destinations without any message.
pub(crate) async fn destination_states(store: &Store) -> Result<DestinationStates, Error> {
    let rows: Vec<Row> = store.query(sql!("destination_states.sql")).await?;
    let mut states = DestinationStates::default();
    for row in &rows {
        let destination: String = row.get("name");
        if let Some(since) = row.get("paused_at") {
            states.pauses.push(ActivePause {
                destination: destination.clone(),
                since,
                seconds: row.get("paused_seconds"),
                by: row.get("paused_by"),
                reason: row.get::<_, Option<_>>("pause_reason").unwrap_or_default(),
            });
        }

        if let Some(since) = row.get("opened_at") {
            states.breakers.push(OpenBreaker {
                destination,
                since,
                seconds: row.get("open_seconds"),
                error_code: row.get("error_code"),
                failed_probes: row.get("failed_probes"),
                probe_in_seconds: row.get("probe_in_seconds"),
            });
        }
    }
    Ok(states)
}
