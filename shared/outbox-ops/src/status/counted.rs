//! Counts each destination's messages, with what the verdict needs besides.

use std::collections::BTreeMap;

use outbox_store::statement::{FromRow, Json};
use outbox_store::{Error, Store};
use serde::Deserialize;

use crate::change::dead::DeadCount;
use crate::status::overview::{COUNTED_ROWS, DestinationStatus, destination_rows, unknown_among};

#[derive(Default)]
pub(super) struct Counted {
    /// The destinations that have unfinished or dead messages, by name.
    pub(super) destinations: Vec<DestinationStatus>,
    /// Those with due messages that no recent relay has in its settings.
    pub(super) unknown: Vec<String>,
    /// Those that no relay has recorded among its destinations, although relays record them.
    pub(super) unrecorded: Vec<String>,
    /// By destination, a message for each entry of its `dead_letters`.
    pub(super) first_dead: BTreeMap<String, Vec<FirstDead>>,
    /// By destination and error code, the first unfinished message that has failed with it.
    pub(super) failures: BTreeMap<String, BTreeMap<String, i64>>,
}

/// A destination's dead messages with this error code, as far as they were read.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct FirstDead {
    pub(super) code: Option<String>,
    pub(super) first_id: i64,
    latest_dead_seconds: f64,
}

/// Orders causes of death: the latest first, and of those the most frequent.
pub(super) fn latest_first(counts: &mut [DeadCount], read: &BTreeMap<String, Vec<FirstDead>>) {
    let seconds = |count: &DeadCount| {
        let mut causes = read.get(&count.destination).into_iter().flatten();
        causes.find(|it| it.code == count.code).map_or(0.0, |it| it.latest_dead_seconds)
    };
    counts.sort_by(|a, b| seconds(a).total_cmp(&seconds(b)).then(b.messages.cmp(&a.messages)));
}

impl Counted {
    pub(super) async fn count(store: &Store) -> Result<Self, Error> {
        let rows = destination_rows(store, COUNTED_ROWS).await?;
        let mut counted = Self { unknown: unknown_among(store, &rows).await?, ..Self::default() };
        for row in rows {
            let name: String = row.get("destination");
            if row.get("is_unrecorded") {
                counted.unrecorded.push(name.clone());
            }
            let (Json(first_dead), Json(failures)) = (row.get("dead_codes"), row.get("failures"));
            counted.first_dead.insert(name.clone(), first_dead);
            counted.failures.insert(name, failures);
            counted.destinations.push(DestinationStatus::from_row(&row));
        }
        Ok(counted)
    }
}
