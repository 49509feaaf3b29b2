//! Explains an id or a name whose messages a list doesn't show under it.

use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::moment::time;
use crate::selection::MessageSelection;

/// No index has a copy's original, so only this many of the newest messages are read.
const NEWEST_ROWS: i64 = 25_000;
const MOST_COPIES: i64 = 5;

/// A fact about what was searched for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Clue {
    /// The message that it names, if any.
    pub id: Option<i64>,
    /// One sentence.
    pub text: String,
}

/// The recent copies that go out under this message id.
pub(super) async fn copies(store: &Store, message_id: Uuid) -> Result<Vec<Clue>, Error> {
    let search = sql!("recent_copies.sql", message_id, NEWEST_ROWS, MOST_COPIES);
    let rows: Vec<Row> = unless_cancelled(store.guarded(search).await)?;
    let clue = |row: &Row| {
        let (id, replay): (i64, i64) = (row.get("id"), row.get("replay_id"));
        let verb =
            if row.get("is_sent") { "was sent" } else { "has not been sent, and would go out" };
        let text = format!("message {id}, a copy by replay {replay}, {verb} with this message id");
        Clue { id: Some(id), text }
    };
    Ok(rows.iter().map(clue).collect())
}

/// The latest erasure that named the selection's message id, group or correlation id.
pub(super) async fn erasure(
    store: &Store,
    selection: &MessageSelection,
) -> Result<Option<Clue>, Error> {
    let MessageSelection { message_id, message_group, correlation_id, .. } = selection;
    if message_id.is_none() && message_group.is_none() && correlation_id.is_none() {
        return Ok(None);
    }
    let search = sql!("last_erasure.sql", message_id, message_group, correlation_id);
    let rows: Vec<Row> = unless_cancelled(store.guarded(search).await)?;
    Ok(rows.first().map(|row| {
        let [named, actor, reason] = ["named", "actor", "reason"].map(|it| row.get::<_, &str>(it));
        let at = time(row.get("acted_ms"));
        Clue {
            id: None,
            text: format!("an erasure by {actor} at {at} named this {named}: {reason}"),
        }
    }))
}

/// A slow lookup must not cost the list.
fn unless_cancelled(rows: Result<Vec<Row>, Error>) -> Result<Vec<Row>, Error> {
    match rows {
        Err(error) if error.is_cancelled() => Ok(Vec::new()),
        rows => rows,
    }
}
