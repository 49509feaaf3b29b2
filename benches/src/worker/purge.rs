//! Runs the purge until it has deleted the requested number of messages.

use std::time::Duration;

use outbox_store::BEFORE_FIRST_ID;

use super::{Args, Figures, Stopwatch};

/// Every dispatched message is old enough to be purged.
const RETENTION: Duration = Duration::ZERO;

pub(super) async fn run(args: &Args) -> anyhow::Result<Figures> {
    let settings = super::settings(args)?;
    let store = super::store(&settings)?;
    let watch = Stopwatch::start(args).await?;
    let (mut n_purged, mut after) = (0, BEFORE_FIRST_ID);
    while n_purged < args.messages {
        let purged = store.purge(RETENTION, after, settings.purge.batch_size).await?;
        after = purged.last_id.unwrap_or(after);
        n_purged += purged.n_deleted;
        anyhow::ensure!(purged.last_id.is_some(), "there are too few messages");
    }
    watch.stop(n_purged, &[]).await
}
