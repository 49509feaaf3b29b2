//! Redrives and discards that have not reached their end.

use serde_json::Value;

use crate::error::Error;
use crate::store::Store;

/// The last audit row of an unfinished redrive or discard.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the columns of stopped_operations.sql")]
pub struct StoppedOperation {
    pub id: i64,
    pub is_discard: bool,
    pub selection: Value,
    pub actor: String,
    pub idle_seconds: f64,
}

#[doc(hidden)]
impl Store {
    /// The latest redrives and discards that have messages left.
    pub async fn stopped_operations(&self) -> Result<Vec<StoppedOperation>, Error> {
        let [rows] = self.guarded([(include_str!("stopped_operations.sql"), &[])]).await?;
        let operations = rows.iter().map(|row| StoppedOperation {
            id: row.get("id"),
            is_discard: row.get("is_discard"),
            selection: row.get("selection"),
            actor: row.get("actor"),
            idle_seconds: row.get("idle_seconds"),
        });
        Ok(operations.collect())
    }
}
