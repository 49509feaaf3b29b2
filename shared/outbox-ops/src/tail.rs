//! The two requests behind `outbox tail`.

use macro_rules_attribute::derive;
use outbox_store::Store;
use outbox_store::statement::{FromRow, sql};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::list::listing::Listing;

/// The most new messages that one poll returns.
pub const TAIL_LIMIT: i64 = 1_000;

/// A tail starts by following this many pending messages, and this many dead ones.
const FOLLOWED_AT_START: i64 = 500;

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

/// Returns the ids of the latest messages, and of the latest that are pending or dead.
pub(crate) async fn start(store: &Store) -> Result<(Vec<i64>, Vec<i64>), VerbError> {
    store.check_version().await?;
    let latest = Listing::newest(store, 100).list().await?.ids();
    let kept = match newest_kept(store).await {
        // The backlog is too long to read. New messages are still followed.
        Err(error) if error.is_cancelled() => Vec::new(),
        kept => kept?,
    };
    Ok((latest, kept))
}

async fn newest_kept(store: &Store) -> Result<Vec<i64>, outbox_store::Error> {
    let listing = Listing::newest(store, FOLLOWED_AT_START);
    Ok([listing.by_index(false).await?.ids(), listing.by_index(true).await?.ids()].concat())
}

/// The messages after that id, and the followed messages whose state has changed.
pub(crate) async fn poll(
    store: &Store,
    after: i64,
    followed: &[Followed],
) -> Result<Vec<Seen>, VerbError> {
    let ids: Vec<i64> = followed.iter().map(|followed| followed.id).collect();
    let states: Vec<&str> = followed.iter().map(|followed| followed.state.as_str()).collect();
    Ok(store.guarded(sql!("tail/tail.sql", after, ids, states, TAIL_LIMIT)).await?)
}
