//! Finds the messages that are new or have changed state since the last poll.

use serde::{Deserialize, Serialize};
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::error::Error;
use crate::store::Store;

/// A message that is followed, or an id that may still be committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Followed {
    /// Its id.
    pub id: i64,
    /// Its last known [`Seen::state`]. Empty for an id that had no row.
    pub state: String,
}

/// A message that is new or has changed state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

impl Store {
    /// Up to `limit` messages after that id, and the followed messages whose state has changed.
    /// Deleted messages are not reported.
    pub async fn tail(
        &self,
        after: i64,
        followed: &[Followed],
        limit: i64,
    ) -> Result<Vec<Seen>, Error> {
        let ids: Vec<i64> = followed.iter().map(|followed| followed.id).collect();
        let states: Vec<&str> = followed.iter().map(|followed| followed.state.as_str()).collect();
        let params = [
            (&after as _, Type::INT8),
            (&ids as _, Type::INT8_ARRAY),
            (&states as _, Type::TEXT_ARRAY),
            (&limit as _, Type::INT8),
        ];
        let [rows] = self.guarded([(include_str!("tail.sql"), &params)]).await?;
        let seen = rows.iter().map(|row| Seen {
            id: row.get("id"),
            message_id: row.get("message_id"),
            destination: row.get("destination"),
            message_type: row.get("message_type"),
            message_group: row.get("message_group"),
            correlation_id: row.get("correlation_id"),
            attempts: row.get("attempts"),
            last_error_code: row.get("last_error_code"),
            dead_reason: row.get("dead_reason"),
            known: row.get("known"),
            state: row.get("state"),
            now_ms: row.get("now_ms"),
        });
        Ok(seen.collect())
    }
}
