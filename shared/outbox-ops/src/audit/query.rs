//! The audit, a page at a time: who did what, and why. For the entries about one message, see
//! `show.rs`.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, FromRows, Row, sql};
use outbox_store::{Error, Store};
use serde_json::Value;

/// The operations on a page. A person reads them, so a screenful is enough.
const PAGE_ENTRIES: i64 = 50;

/// The most rows to read for a page. An operation writes a row for each destination and each 5,000
/// messages.
const PAGE_ROWS: i64 = 10_000;

/// One operation in the audit, described by its newest row.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
#[expect(missing_docs, reason = "the columns of outbox.audit, where each has its comment")]
pub struct AuditedOperation {
    pub id: i64,
    /// In milliseconds since 1970.
    pub acted_ms: i64,
    pub actor: String,
    pub db_user: String,
    pub action: String,
    pub selection: Value,
    /// The sum of all its rows.
    pub n_messages: i64,
    pub reason: String,
}

/// Lists about 50 operations, newest first. Also returns the next page's `after`, if there may
/// be more.
pub async fn read_audit(
    store: &Store,
    after: Option<i64>,
) -> Result<(Vec<AuditedOperation>, Option<i64>), Error> {
    let after = after.unwrap_or(i64::MAX);
    let rows: Vec<Row> = store.guarded(sql!("audit.sql", after, PAGE_ENTRIES, PAGE_ROWS)).await?;
    let next = rows.first().and_then(|row| row.get("next"));
    Ok((Vec::from_rows(rows), next))
}
