//! Allowed bytes: how large a message producers may enqueue; for operators.

use std::collections::BTreeMap;

use crate::error::Error;
use crate::store::Store;

impl Store {
    /// Most bytes of a message, with all attributes, that `outbox.enqueue` takes for a destination. Only where somebody has
    /// said it; elsewhere it is 1,048,576.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn allowed_bytes(&self) -> Result<BTreeMap<String, usize>, Error> {
        let rows = self.query(include_str!("allowed_bytes.sql"), &[]).await?;
        let allowed = rows.iter().map(|row| {
            // The table takes no less than 1,048,576.
            let max_bytes: i32 = row.get("max_bytes");
            (row.get("name"), max_bytes.unsigned_abs() as usize)
        });
        Ok(allowed.collect())
    }
}
