//! Finds the copies of a message that replays have made, and that have not been sent. No index has
//! them, so it reads a limited number of waiting and dead messages.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Of the waiting messages, and of the dead ones. Each may lie on a page of its own.
const MOST_ROWS: i64 = 5_000;
const MOST_COPIES: i64 = 20;

/// An unfinished or dead copy that goes out under its original's message id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[expect(missing_docs, reason = "the columns of outbox.message, where each has its comment")]
pub struct ReplayCopy {
    pub id: i64,
    pub destination: String,
    /// `pending`, `claimed` or `dead`.
    pub status: String,
    pub replay_id: Option<i64>,
    pub last_error_code: Option<String>,
}

/// Also returns whether there may be more.
pub(super) async fn find(
    store: &Store,
    message_ids: &[Uuid],
) -> Result<(Vec<ReplayCopy>, bool), Error> {
    if message_ids.is_empty() {
        return Ok((Vec::new(), false));
    }
    let search = sql!("copies.sql", message_ids, MOST_ROWS, MOST_COPIES);
    let rows: Vec<Row> = match store.guarded(search).await {
        Err(error) if error.is_cancelled() => {
            return Ok((Vec::new(), may_have_replays(store).await?));
        }
        rows => rows?,
    };
    let copies = rows.iter().filter(|row| row.get::<_, Option<i64>>("id").is_some());
    let copies: Vec<_> = copies.map(ReplayCopy::from_row).collect();
    let is_cut: bool = rows[0].get("is_cut");
    let may_have_more = is_cut && (!copies.is_empty() || may_have_replays(store).await?);
    Ok((copies, may_have_more))
}

/// Without a replay there is no copy to miss. A login that can't read the replays can't rule one
/// out.
async fn may_have_replays(store: &Store) -> Result<bool, Error> {
    match store.guarded(sql!("has_replays.sql")).await {
        Err(error) if error.is_forbidden() => Ok(true),
        has_replays => has_replays,
    }
}
