//! Counts each destination's messages, with what the verdict needs besides.

use std::collections::BTreeMap;

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, FromRows, Json, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

use crate::dead::DeadCount;
use crate::limits::COUNTED_ROWS;
use crate::status::backlog::Backlog;

/// After this many table pages, each count reads only a few more. A cold disk takes a second for
/// them.
const FREE_PAGES: i64 = 2_000;

/// A destination that has unfinished or dead messages.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct DestinationStatus {
    /// Its counts.
    #[serde(flatten)]
    #[derive_args(with = Backlog::from_row)]
    pub backlog: Backlog,
    /// Whether counting stopped at the limit, so that the counts are lower bounds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_bounded: bool,
    /// Whether an uncounted message may be older, so that `oldest_due_seconds` is a lower bound
    /// too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub age_is_bounded: bool,
    /// How long ago the oldest unfinished message was enqueued, scheduled ones included, in
    /// seconds.
    #[serde(skip)]
    pub oldest_waiting_seconds: f64,
    /// One of the groups that a dead message holds.
    #[serde(skip)]
    pub held_group: Option<String>,
    /// Its dead messages by code. They add up to less than `dead` if only the newest were read.
    #[serde(skip)]
    #[derive_args(with = dead_letters)]
    pub dead_letters: Vec<DeadCount>,
}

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

/// Counts each destination's unfinished and dead messages, up to `most` of each kind over all
/// destinations. It stops earlier if they are scattered over thousands of pages.
pub async fn count_destinations(store: &Store, most: u32) -> Result<Vec<DestinationStatus>, Error> {
    destination_rows(store, most).await.map(Vec::from_rows)
}

async fn destination_rows(store: &Store, most: u32) -> Result<Vec<Row>, Error> {
    store.guarded(sql!("destination_status.sql", i64::from(most), FREE_PAGES)).await
}

/// Which of these destinations have due messages, but are in no recent relay's settings.
async fn unknown_among(store: &Store, rows: &[Row]) -> Result<Vec<String>, Error> {
    let names: Vec<&str> = rows.iter().map(|row| row.get("destination")).collect();
    let due_since: Vec<Option<i64>> = rows.iter().map(|row| row.get("due_since_us")).collect();
    if due_since.iter().all(Option::is_none) {
        return Ok(Vec::new());
    }
    let unknown: Vec<Row> =
        store.guarded(sql!("unknown_destinations.sql", names, due_since)).await?;
    Ok(unknown.iter().map(|row| row.get("destination")).collect())
}

fn dead_letters(row: &Row) -> Vec<DeadCount> {
    #[derive(Deserialize)]
    struct CodeCount {
        code: Option<String>,
        messages: i64,
        oldest_dead_seconds: f64,
    }
    let Json(codes): Json<Vec<CodeCount>> = row.get("dead_codes");
    let count = |CodeCount { code, messages, oldest_dead_seconds }| DeadCount {
        destination: row.get("destination"),
        code,
        messages,
        oldest_dead_seconds,
    };
    codes.into_iter().map(count).collect()
}
