//! The audit, a page at a time: who did what, and why. For the entries about one message, see `show.rs`.

use serde_json::Value;
use tokio_postgres::types::Type;

use crate::error::Error;
use crate::store::Store;

const PAGE_ENTRIES: i64 = 50;

/// The most rows to read for a page. An operation writes a row for each destination and each 5,000
/// messages.
const PAGE_ROWS: i64 = 10_000;

/// One operation in the audit, described by its newest row.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

impl Store {
    /// Lists about 50 operations, newest first. Also returns the next page's `after`, if there may be more.
    pub async fn audit(
        &self,
        after: Option<i64>,
    ) -> Result<(Vec<AuditedOperation>, Option<i64>), Error> {
        let after = after.unwrap_or(i64::MAX);
        let params = [
            (&after as _, Type::INT8),
            (&PAGE_ENTRIES as _, Type::INT8),
            (&PAGE_ROWS as _, Type::INT8),
        ];
        let [rows] = self.guarded([(include_str!("audit.sql"), &params)]).await?;
        let operations = rows.iter().map(|row| AuditedOperation {
            id: row.get("id"),
            acted_ms: row.get("acted_ms"),
            actor: row.get("actor"),
            db_user: row.get("db_user"),
            action: row.get("action"),
            selection: row.get("selection"),
            n_messages: row.get("n_messages"),
            reason: row.get("reason"),
        });
        Ok((operations.collect(), rows.first().and_then(|row| row.get("next"))))
    }
}
