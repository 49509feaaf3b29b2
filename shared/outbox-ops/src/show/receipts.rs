//! What the consumers of this database have done with a message.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::give_up::FailureSelection;
use crate::moment::{optional_time, time};

/// A message at one consumer. Times are in UTC, by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Receipt {
    /// The consumer's name.
    pub consumer: String,
    /// The message id that the consumer got.
    pub message_id: Uuid,
    /// The source that sent it, if its relay serves many.
    pub sent_by: Option<String>,
    /// `handled`, `failing` or `given_up`. `begun` is a redelivery that has neither failed nor
    /// finished.
    pub state: String,
    /// Since when it is in that state.
    #[derive_args(column = "since_ms", map = time)]
    pub since: String,
    /// How often it has failed. A handled message's record of that is soon deleted.
    pub n_failures: i32,
    /// When its last recorded delivery failed or began.
    #[derive_args(column = "last_failed_ms", map = optional_time)]
    pub last_failed_at: Option<String>,
    /// Its type, if it has failed.
    pub message_type: Option<String>,
    /// The last error's class, SQLSTATE or code.
    pub error_type: Option<String>,
    /// Who gave it up.
    pub given_up_by: Option<String>,
    /// Why it was given up.
    pub reason: Option<String>,
    /// The command that gives it up, if it is failing.
    #[derive_args(with = give_up)]
    pub give_up: Option<String>,
}

fn give_up(row: &Row) -> Option<String> {
    let one = FailureSelection::one(row.get("consumer"), row.get("message_id"), row.get("sent_by"));
    (row.get::<_, &str>("state") == "failing").then(|| one.command().to_string())
}

/// Returns `None` if this login may not read the inbox, or it is locked. The rest of `show` still
/// works then.
pub(super) async fn find(
    store: &Store,
    message_ids: &[Uuid],
    sent_by: Option<&str>,
) -> Result<Option<Vec<Receipt>>, Error> {
    if message_ids.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let source = sent_by.or(store.source_name());
    match store.guarded(sql!("receipts.sql", message_ids, source, sent_by.is_some())).await {
        Err(error) if error.is_forbidden() || error.is_lock_timeout() => Ok(None),
        found => found.map(Some),
    }
}
