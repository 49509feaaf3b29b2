//! How large a message producers may enqueue.

use std::collections::BTreeMap;

use crate::error::Error;
use crate::store::Store;

impl Store {
    /// The size limit of `outbox.enqueue` for each destination that has its own, in bytes and
    /// including attributes. All others have 1,048,576.
    pub async fn allowed_bytes(&self) -> Result<BTreeMap<String, usize>, Error> {
        let rows = self.query(include_str!("allowed_bytes.sql"), &[]).await?;
        let allowed = rows.iter().map(|row| {
            // The table allows no value below 1,048,576, so it is never negative.
            let max_bytes: i32 = row.get("max_bytes");
            (row.get("name"), max_bytes.unsigned_abs() as usize)
        });
        Ok(allowed.collect())
    }
}
