//! A message id derived from its event.

use std::fmt::Display;

use sha2::{Digest, Sha256};
use uuid::{Builder, Uuid};

/// The message id for the event of this type about this key. The key must name that one event,
/// so that only a retry gets the same id. The SQL function `outbox.message_id_for` gives the same
/// result.
pub fn message_id_for(message_type: &str, key: impl Display) -> Uuid {
    let hash = Sha256::digest(format!("{message_type}\n{key}"));
    Builder::from_custom_bytes(std::array::from_fn(|at| hash[at])).into_uuid()
}
