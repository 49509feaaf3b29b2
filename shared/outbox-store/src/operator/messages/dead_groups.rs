//! Dead letters by destination and code, at a limited cost. `dead.rs` counts a selection exactly, however large it is.

use tokio_postgres::types::Type;

use crate::error::Error;
use crate::operator::messages::dead::DeadCount;
use crate::operator::status::overview::COUNTED_ROWS;
use crate::store::Store;

impl Store {
    /// Counts dead messages by destination and code, largest count first. Also returns whether the counts are only lower
    /// bounds, which can happen above [`COUNTED_ROWS`] messages.
    pub async fn dead_groups(
        &self,
        destination: Option<&str>,
    ) -> Result<(Vec<DeadCount>, bool), Error> {
        let params = [(&destination as _, Type::TEXT), (&i64::from(COUNTED_ROWS) as _, Type::INT8)];
        let [rows] = self.guarded([(include_str!("dead_groups.sql"), &params)]).await?;
        let groups = rows.iter().map(|row| DeadCount {
            destination: row.get("destination"),
            code: row.get("code"),
            messages: row.get("n_messages"),
            oldest_dead_seconds: row.get("oldest_dead_seconds"),
        });
        Ok((groups.collect(), rows.iter().any(|row| row.get("is_partial"))))
    }
}
