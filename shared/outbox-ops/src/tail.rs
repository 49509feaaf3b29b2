//! The two requests behind `outbox tail`.

pub(crate) mod query;

use outbox_store::Store;

use crate::failure::VerbError;
use crate::list::listing::Listing;
use crate::tail::query::{Followed, Seen, read_tail};

/// The most new messages that one poll returns.
pub const TAIL_LIMIT: i64 = 1_000;

/// A tail starts by following this many pending messages, and this many dead ones.
const FOLLOWED_AT_START: i64 = 500;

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

pub(crate) async fn poll(
    store: &Store,
    after: i64,
    followed: &[Followed],
) -> Result<Vec<Seen>, VerbError> {
    Ok(read_tail(store, after, followed, TAIL_LIMIT).await?)
}
