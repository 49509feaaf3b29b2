//! The audit, a page at a time: who did what, and why.

use macro_rules_attribute::derive;
use outbox_store::Store;
use outbox_store::statement::{FromRow, FromRows, Row, sql};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::failure::VerbError;
use crate::moment::time;

/// The operations on a page. A person reads them, so a screenful is enough.
const PAGE_ENTRIES: i64 = 50;

/// The most rows to read for a page. An operation writes a row for each destination and each 5,000
/// messages.
const PAGE_ROWS: i64 = 10_000;

/// The reply to `audit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct AuditPage {
    /// The operations, newest first.
    pub entries: Vec<AuditRow>,
    /// Pass it as `after` for older ones.
    pub next: Option<i64>,
}

/// One operation, with all its batches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[expect(missing_docs, reason = "the columns of outbox.audit, where each has its comment")]
pub struct AuditRow {
    pub id: i64,
    #[derive_args(column = "acted_ms", map = time)]
    pub acted_at: String,
    pub actor: String,
    pub db_user: String,
    pub action: String,
    #[cfg_attr(feature = "_typescript", ts(type = "Record<string, unknown>"))]
    pub selection: Value,
    pub n_messages: i64,
    pub reason: String,
}

pub(crate) async fn page(store: &Store, after: Option<i64>) -> Result<AuditPage, VerbError> {
    store.check_version().await?;
    let after = after.unwrap_or(i64::MAX);
    let rows: Vec<Row> =
        store.guarded(sql!("audit/audit.sql", after, PAGE_ENTRIES, PAGE_ROWS)).await?;
    let next = rows.first().and_then(|row| row.get("next"));
    Ok(AuditPage { entries: Vec::from_rows(rows), next })
}
