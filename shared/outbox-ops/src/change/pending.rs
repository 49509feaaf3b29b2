//! Finding and counting the pending messages that an operator wants to move or discard.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

use crate::change::dead::SortKey;
use crate::change::type_counts::TypeCounts;
use crate::selection::criteria::{Criteria, select};

/// Pending messages of one destination.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct PendingCount {
    /// The destination's logical name.
    pub destination: String,
    /// How many.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// How long ago the oldest of them was enqueued, in seconds.
    pub oldest_seconds: f64,
}

/// The pending messages that a change would take.
#[derive(Debug, Default)]
pub struct PendingCounts {
    /// In order of destination.
    pub by_destination: Vec<PendingCount>,
    /// Set if they were requested.
    pub types: Option<TypeCounts>,
    /// Those of them that are scheduled for after the cutoff.
    pub n_scheduled: u64,
    /// When the last of those is due, in milliseconds since 1970.
    pub last_scheduled_ms: Option<i64>,
    /// The other matches: attempted or claimed ones.
    pub n_left_out: u64,
}

/// Counts the waiting messages that a change would take, and those that it would leave out.
/// For `tried`, see [`crate::Reach`].
pub async fn count_pending(
    store: &Store,
    criteria: &Criteria,
    tried: bool,
    with_types: bool,
) -> Result<PendingCounts, Error> {
    let rows = pending_rows(store, criteria, tried, with_types).await?;
    let types = with_types.then(|| TypeCounts::from_count(&rows));
    let mut counts = PendingCounts { types, ..PendingCounts::default() };
    for row in rows {
        counts.n_scheduled += row.get::<_, i64>("n_scheduled").unsigned_abs();
        counts.last_scheduled_ms = counts.last_scheduled_ms.max(row.get("last_scheduled_ms"));
        counts.n_left_out += row.get::<_, i64>("n_left_out").unsigned_abs();
        if row.get::<_, i64>("n_messages") > 0 {
            counts.by_destination.push(PendingCount::from_row(&row));
        }
    }
    counts.by_destination.sort_unstable_by(|a, b| a.destination.cmp(&b.destination));
    Ok(counts)
}

/// Counts all unfinished matches, except those of one destination.
pub(crate) async fn count_unfinished(
    store: &Store,
    criteria: &Criteria,
    except: Option<&str>,
) -> Result<u64, Error> {
    let rows = pending_rows(store, criteria, true, false).await?;
    let others = rows.iter().filter(|row| Some(row.get::<_, &str>("destination")) != except);
    let count = |row: &Row| row.get::<_, i64>("n_messages") + row.get::<_, i64>("n_left_out");
    Ok(others.map(count).sum::<i64>().unsigned_abs())
}

async fn pending_rows(
    store: &Store,
    criteria: &Criteria,
    tried: bool,
    with_types: bool,
) -> Result<Vec<Row>, Error> {
    select(store, criteria, sql!("count/pending_summary.sql", tried, with_types)).await
}

/// Up to `limit` selected unfinished messages after that position.
pub(crate) async fn next_pending(
    store: &Store,
    criteria: &Criteria,
    after: &SortKey,
    limit: usize,
) -> Result<Vec<SortKey>, Error> {
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let next =
        sql!("batches/next_pending.sql", after.destination, after.message_group, after.id, limit);
    select(store, criteria, next).await
}
