//! Finds the messages that are new or have changed state since the last poll.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A message that is followed, or an id that may still be committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Followed {
    /// Its id.
    pub id: i64,
    /// Its last known [`Seen::state`]. Empty for an id that had no row.
    pub state: String,
}

/// A message that is new or has changed state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[expect(missing_docs, reason = "the columns of outbox.message, where each has its comment")]
pub struct Seen {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_type: String,
    pub message_group: Option<String>,
    pub correlation_id: Option<String>,
    pub attempts: i32,
    pub last_error_code: Option<String>,
    pub dead_reason: Option<String>,
    /// Its previous state, or empty if it is new.
    pub known: String,
    /// `pending`, `dispatched`, `dead`, or `failed` and the time of its next attempt.
    pub state: String,
    /// When it was seen, in milliseconds since 1970, by the database's clock.
    pub now_ms: i64,
}

/// Up to `limit` messages after that id, and the followed messages whose state has changed.
/// Deleted messages are not reported.
pub async fn read_tail(
    store: &Store,
    after: i64,
    followed: &[Followed],
    limit: i64,
) -> Result<Vec<Seen>, Error> {
    let ids: Vec<i64> = followed.iter().map(|followed| followed.id).collect();
    let states: Vec<&str> = followed.iter().map(|followed| followed.state.as_str()).collect();
    store.guarded(sql!("tail.sql", after, ids, states, limit)).await
}
