//! The audit, a page at a time: who did what, and why.

pub(crate) mod query;

use outbox_store::Store;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::audit::query::read_audit;
use crate::failure::VerbError;
use crate::moment::time;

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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[expect(missing_docs, reason = "the columns of outbox.audit, where each has its comment")]
pub struct AuditRow {
    pub id: i64,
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
    let (operations, next) = read_audit(store, after).await?;
    let entries = operations.into_iter().map(|operation| AuditRow {
        id: operation.id,
        acted_at: time(operation.acted_ms),
        actor: operation.actor,
        db_user: operation.db_user,
        action: operation.action,
        selection: operation.selection,
        n_messages: operation.n_messages,
        reason: operation.reason,
    });
    Ok(AuditPage { entries: entries.collect(), next })
}
