//! The state of the database: what holds back vacuum, and how large the table is.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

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

/// Reads the state of the outbox's database, from catalogs and statistics only.
pub async fn database_status(store: &Store) -> Result<DatabaseStatus, Error> {
    store.query(sql!("database_status.sql")).await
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
