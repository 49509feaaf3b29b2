//! How large a message producers may enqueue.

use std::collections::BTreeMap;

use outbox_store::statement::sql;
use outbox_store::{Error, Store};

/// The size limit of `outbox.enqueue` for each destination that has its own, in bytes and
/// including attributes. All others have 1,048,576.
pub(crate) async fn read_allowed_bytes(store: &Store) -> Result<BTreeMap<String, usize>, Error> {
    let allowed: Vec<(String, i32)> = store.query(sql!("allowed_bytes.sql")).await?;
    // The table allows no value below 1,048,576, so it is never negative.
    Ok(allowed.into_iter().map(|(name, bytes)| (name, bytes.unsigned_abs() as usize)).collect())
}
