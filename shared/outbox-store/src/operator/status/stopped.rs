//! Redrives and discards that have not reached their end.

use macro_rules_attribute::derive;
use serde_json::Value;

use crate::error::Error;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// The last audit row of an unfinished redrive or discard.
#[derive(Clone, Debug, FromRow!)]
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
        self.guarded(sql!("stopped_operations.sql")).await
    }
}
