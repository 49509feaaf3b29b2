//! Dead letters by destination and code, at a limited cost. `dead.rs` counts a selection exactly,
//! however large it is.

use tokio_postgres::Row;

use crate::error::Error;
use crate::operator::messages::dead::DeadCount;
use crate::operator::status::overview::COUNTED_ROWS;
use crate::statement::{FromRows, sql};
use crate::store::Store;

/// A cold disk takes about three seconds for this many table pages.
const MAX_PAGES: i64 = 6_000;

impl Store {
    /// Counts dead messages by destination and code, largest count first. Also returns whether the
    /// counts are only lower bounds, which can happen above [`COUNTED_ROWS`] messages, or if thousands
    /// are scattered over the table.
    pub async fn dead_groups(
        &self,
        destination: Option<&str>,
    ) -> Result<(Vec<DeadCount>, bool), Error> {
        let rows: Vec<Row> = self
            .guarded(sql!("dead_groups.sql", destination, i64::from(COUNTED_ROWS), MAX_PAGES))
            .await?;
        let is_partial = rows.iter().any(|row| row.get("is_partial"));
        Ok((Vec::from_rows(rows), is_partial))
    }
}
