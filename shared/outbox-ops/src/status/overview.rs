//! The queries behind `outbox status`. Each does a limited amount of work.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, FromRows, Json, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

use crate::change::dead::DeadCount;
use crate::status::backlog::Backlog;

/// The most rows to count in each kind of index, over all destinations. With a backlog of a million
/// on a busy machine, this takes 0.9 s, and counting everything takes 6 s.
pub const COUNTED_ROWS: u32 = 100_000;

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
pub struct DestinationStates {
    /// The pauses, including a pause of all destinations.
    pub pauses: Vec<ActivePause>,
    /// The open breakers.
    pub breakers: Vec<OpenBreaker>,
}

/// The state of the outbox's database.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct DatabaseStatus {
    /// False on a replica or a read-only database.
    pub takes_writes: bool,
    /// Number of the outbox's latest migration.
    pub schema_version: i32,
    /// This database's oldest open transaction, among those that the schema's owner may see.
    #[derive_args(with = oldest_transaction)]
    pub oldest_transaction: Option<OpenTransaction>,
    /// How many of this database's sessions the owner may not see.
    pub hidden_sessions: i64,
    /// The oldest transaction that is prepared for a two-phase commit.
    #[derive_args(with = prepared_transaction)]
    pub prepared_transaction: Option<PreparedTransaction>,
    /// The replication slot that holds back vacuum most.
    #[derive_args(with = replication_slot)]
    pub replication_slot: Option<SlotHorizon>,
    /// How large the table of messages is.
    #[derive_args(with = Storage::from_row)]
    pub storage: Storage,
}

/// An open transaction: vacuum removes no row version that it might still see.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct OpenTransaction {
    /// How long it has been open.
    pub age_seconds: f64,
    /// Process id of its session.
    pub pid: i32,
    /// `active`, or `idle in transaction`.
    pub state: Option<String>,
    /// Its session's `application_name`.
    pub application_name: Option<String>,
}

/// A transaction that waits for COMMIT PREPARED or ROLLBACK PREPARED.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct PreparedTransaction {
    /// Its name.
    pub name: String,
    /// How long ago it was prepared.
    pub age_seconds: f64,
}

/// A replication slot: vacuum removes no row version that its consumer might still see.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct SlotHorizon {
    /// Its name.
    pub name: String,
    /// Whether a consumer is connected.
    pub in_use: bool,
    /// How many transactions have begun since the oldest one that it holds back.
    pub age_transactions: i32,
}

/// The size of `outbox.message`, by the server's statistics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, FromRow!)]
// Browsers have a Storage.
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS), ts(rename = "TableStorage"))]
pub struct Storage {
    /// The estimated number of rows.
    pub live_rows: i64,
    /// The estimated number of row versions that wait for vacuum.
    pub dead_rows: i64,
    /// Bytes of the table.
    pub table_bytes: i64,
    /// Bytes of its indexes.
    pub index_bytes: i64,
    /// When it was vacuumed last, by autovacuum or by hand.
    pub vacuumed_seconds_ago: Option<f64>,
}

#[derive(Deserialize)]
struct CodeCount {
    code: Option<String>,
    messages: i64,
    oldest_dead_seconds: f64,
}

/// Counts each destination's unfinished and dead messages, up to `counted_rows` of each kind
/// over all destinations. It stops earlier if they are scattered over thousands of pages. The
/// result says which counts stopped at a limit. Each row has the columns of a
/// [`DestinationStatus`], and more.
pub async fn destination_rows(store: &Store, counted_rows: u32) -> Result<Vec<Row>, Error> {
    store.guarded(sql!("destination_status.sql", i64::from(counted_rows), FREE_PAGES)).await
}

/// Which of these [`Store::destination_rows`] have due messages, but are in no recent relay's
/// settings.
pub(crate) async fn unknown_among(store: &Store, rows: &[Row]) -> Result<Vec<String>, Error> {
    let names: Vec<&str> = rows.iter().map(|row| row.get("destination")).collect();
    let due_since: Vec<Option<i64>> = rows.iter().map(|row| row.get("due_since_us")).collect();
    if due_since.iter().all(Option::is_none) {
        return Ok(Vec::new());
    }
    let unknown: Vec<Row> =
        store.guarded(sql!("unknown_destinations.sql", names, due_since)).await?;
    Ok(unknown.iter().map(|row| row.get("destination")).collect())
}

/// Like [`Store::backlog`], with the limits of [`Store::destination_rows`]. It ignores the
/// bookmark, which may be damaged.
pub(crate) async fn limited_backlog(store: &Store) -> Result<Vec<Backlog>, Error> {
    Ok(Vec::from_rows(destination_rows(&store.assuming_no_bookmark(true), COUNTED_ROWS).await?))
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

/// Reads the state of the outbox's database, from catalogs and statistics only.
pub async fn database_status(store: &Store) -> Result<DatabaseStatus, Error> {
    store.query(sql!("database_status.sql")).await
}

/// Whether a relay has recorded this destination, or a message has it. Dispatched messages
/// count only among the last 10,000 rows.
pub(crate) async fn knows_destination(store: &Store, destination: &str) -> Result<bool, Error> {
    store.guarded(sql!("../destinations/knows_destination.sql", destination)).await
}

fn dead_letters(row: &Row) -> Vec<DeadCount> {
    let Json(codes): Json<Vec<CodeCount>> = row.get("dead_codes");
    let counts = codes.into_iter().map(|of| DeadCount {
        destination: row.get("destination"),
        code: of.code,
        messages: of.messages,
        oldest_dead_seconds: of.oldest_dead_seconds,
    });
    counts.collect()
}

fn oldest_transaction(row: &Row) -> Option<OpenTransaction> {
    row.get::<_, Option<f64>>("age_seconds").map(|_| OpenTransaction::from_row(row))
}

fn prepared_transaction(row: &Row) -> Option<PreparedTransaction> {
    let name = row.get::<_, Option<String>>("prepared_name")?;
    Some(PreparedTransaction { name, age_seconds: row.get("prepared_seconds") })
}

fn replication_slot(row: &Row) -> Option<SlotHorizon> {
    Some(SlotHorizon {
        name: row.get::<_, Option<String>>("slot_name")?,
        in_use: row.get("slot_in_use"),
        age_transactions: row.get("slot_age_transactions"),
    })
}
