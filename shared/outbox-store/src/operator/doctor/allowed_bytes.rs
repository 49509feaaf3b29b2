//! How large a message producers may enqueue.

use std::collections::BTreeMap;

use crate::error::Error;
use crate::statement::sql;
use crate::store::Store;

impl Store {
    /// The size limit of `outbox.enqueue` for each destination that has its own, in bytes and
    /// including attributes. All others have 1,048,576.
    pub async fn allowed_bytes(&self) -> Result<BTreeMap<String, usize>, Error> {
        let allowed: Vec<(String, i32)> = self.query(sql!("allowed_bytes.sql")).await?;
        // The table allows no value below 1,048,576, so it is never negative.
        Ok(allowed.into_iter().map(|(name, bytes)| (name, bytes.unsigned_abs() as usize)).collect())
    }
}
