//! The number behind the alarm `dead-waiting`.

use crate::error::Error;
use crate::statement::sql;
use crate::store::Store;

const MOST_COUNTED: i64 = 1_000;

impl Store {
    /// Counts up to 1,000 dead messages that are neither expired nor erased.
    pub async fn count_dead_waiting(&self) -> Result<u64, Error> {
        let count = sql!("dead_waiting.sql", MOST_COUNTED);
        let answers = self.guarded_briefly(&[count]).await?;
        Ok(answers[0][0].get::<_, i64>("n_messages").unsigned_abs())
    }
}
