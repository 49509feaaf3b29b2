//! The two requests behind `outbox tail`.

use outbox_store::{Filter, Followed, ListedMessage, Seen, Store};

use crate::failure::VerbError;

/// The most new messages that one poll returns.
pub const TAIL_LIMIT: i64 = 1_000;

/// A tail starts by following this many pending messages, and this many dead ones.
const FOLLOWED_AT_START: i64 = 500;

/// Returns the ids of the latest messages, and of the latest that are pending or dead.
pub(crate) async fn start(store: &Store) -> Result<(Vec<i64>, Vec<i64>), VerbError> {
    store.check_version().await?;
    let latest = store.list(&Filter { limit: 100, ..Filter::default() }).await?.messages;
    let kept = match store.newest_kept(FOLLOWED_AT_START).await {
        // The backlog is too long to read. New messages are still followed.
        Err(error) if error.is_cancelled() => Vec::new(),
        kept => kept?,
    };
    let ids = |messages: &[ListedMessage]| messages.iter().map(|message| message.id).collect();
    Ok((ids(&latest), ids(&kept)))
}

pub(crate) async fn poll(
    store: &Store,
    after: i64,
    followed: &[Followed],
) -> Result<Vec<Seen>, VerbError> {
    Ok(store.tail(after, followed, TAIL_LIMIT).await?)
}
