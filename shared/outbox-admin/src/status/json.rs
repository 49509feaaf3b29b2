//! A status as JSON. It is written by hand to add `is_unknown` to the destinations.
//!
//! A new field in `DestinationStatus` would break users' struct literals, so the flag is taken from the problems.

use outbox_store::DestinationStatus;
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use super::{Status, verdict};

#[derive(Serialize)]
struct Destination<'a> {
    #[serde(flatten)]
    status: &'a DestinationStatus,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_unknown: bool,
}

impl Serialize for Status {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let destinations = self.facts.destinations.iter().map(|status| Destination {
            status,
            is_unknown: self.problems.contains(&verdict::unknown(status)),
        });
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("healthy", &self.healthy)?;
        map.serialize_entry("problems", &self.problems)?;
        map.serialize_entry("notes", &self.notes)?;
        map.serialize_entry("due", &self.due)?;
        map.serialize_entry("retrying", &self.retrying)?;
        map.serialize_entry("scheduled", &self.scheduled)?;
        map.serialize_entry("claimed", &self.claimed)?;
        map.serialize_entry("dead", &self.dead)?;
        map.serialize_entry("oldest_due_seconds", &self.oldest_due_seconds)?;
        map.serialize_entry("held_groups", &self.held_groups)?;
        map.serialize_entry("held", &self.held)?;
        map.serialize_entry("dead_letters", &self.dead_letters)?;
        map.serialize_entry("destinations", &destinations.collect::<Vec<_>>())?;
        map.serialize_entry("pauses", &self.facts.pauses)?;
        map.serialize_entry("breakers", &self.facts.breakers)?;
        map.serialize_entry("last_runs", &self.facts.last_runs)?;
        map.serialize_entry("database", &self.facts.database)?;
        map.end()
    }
}
