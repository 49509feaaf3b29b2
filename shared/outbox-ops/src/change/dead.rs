//! Finding and counting dead messages. For pending ones, see `pending.rs`.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

use crate::change::type_counts::TypeCounts;
use crate::selection::criteria::{Criteria, select};

/// Dead messages of one destination with one code.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct DeadCount {
    /// The destination's logical name.
    pub destination: String,
    /// The code of their last error, if they have one.
    pub code: Option<String>,
    /// How many.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// How long ago the oldest of them died, in seconds.
    pub oldest_dead_seconds: f64,
}

/// The dead messages that a change would take.
#[derive(Debug)]
pub struct DeadCounts {
    /// In order of destination and code.
    pub by_code: Vec<DeadCount>,
    /// Set if they were requested.
    pub types: Option<TypeCounts>,
}

/// A message's position in the order in which an operation finds messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
pub(crate) struct SortKey {
    pub(crate) destination: String,
    /// Empty if the message has no group. Also empty for dead messages, which are found in order of
    /// id.
    pub(crate) message_group: String,
    pub(crate) id: i64,
}

/// Counts the selected dead messages by destination and code. It reads every one of them, so it
/// is too slow for a relay's run.
pub async fn count_dead(
    store: &Store,
    criteria: &Criteria,
    with_types: bool,
) -> Result<DeadCounts, Error> {
    let rows: Vec<Row> =
        select(store, criteria, sql!("count/dead_summary.sql", with_types)).await?;
    let mut by_code: Vec<_> = rows.iter().map(DeadCount::from_row).collect();
    by_code.sort_unstable_by(|a, b| (&a.destination, &a.code).cmp(&(&b.destination, &b.code)));
    Ok(DeadCounts { by_code, types: with_types.then(|| TypeCounts::from_count(&rows)) })
}

/// Up to `limit` selected dead messages after that destination and id, in that order.
pub(crate) async fn next_dead(
    store: &Store,
    criteria: &Criteria,
    (destination, id): (&str, i64),
    limit: usize,
) -> Result<Vec<SortKey>, Error> {
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let next = sql!("batches/next_dead.sql", destination, id, limit);
    Ok(sort_keys(select(store, criteria, next).await?))
}

/// All dead messages of a selection that has ids, in order of destination and id.
pub(crate) async fn dead_among(store: &Store, criteria: &Criteria) -> Result<Vec<SortKey>, Error> {
    let mut found = sort_keys(select(store, criteria, sql!("batches/dead_among.sql")).await?);
    found.sort_unstable_by(|a, b| (&a.destination, a.id).cmp(&(&b.destination, b.id)));
    Ok(found)
}

fn sort_keys(found: Vec<(String, i64)>) -> Vec<SortKey> {
    found
        .into_iter()
        .map(|(destination, id)| SortKey { destination, id, ..SortKey::default() })
        .collect()
}
