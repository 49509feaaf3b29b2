//! Dead letters by destination and code, at a limited cost. `dead.rs` counts a selection exactly,
//! however large it is.

use outbox_store::statement::{FromRows, Row, sql};
use outbox_store::{Error, Store};

use crate::change::dead::DeadCount;
use crate::status::overview::COUNTED_ROWS;

/// A cold disk takes about three seconds for this many table pages.
const MAX_PAGES: i64 = 6_000;

/// Counts dead messages by destination and code, largest count first. Also returns whether the
/// counts are only lower bounds, which can happen above [`COUNTED_ROWS`] messages, or if thousands
/// are scattered over the table.
pub(crate) async fn dead_groups(
    store: &Store,
    destination: Option<&str>,
) -> Result<(Vec<DeadCount>, bool), Error> {
    let rows: Vec<Row> = store
        .guarded(sql!("dead_groups.sql", destination, i64::from(COUNTED_ROWS), MAX_PAGES))
        .await?;
    let is_partial = rows.iter().any(|row| row.get("is_partial"));
    Ok((Vec::from_rows(rows), is_partial))
}
