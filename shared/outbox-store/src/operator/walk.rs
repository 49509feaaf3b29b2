//! Walks the message table in order of id. No index covers sent messages by group or time, because every enqueue would pay for it.

use std::time::{Duration, Instant};

use macro_rules_attribute::derive;
use tokio_postgres::Row;
use uuid::Uuid;

use crate::error::Error;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// Ids that one statement searches, which takes some milliseconds.
const IDS_AT_ONCE: i64 = 20_000;

/// What a walk looks for. Every part that is given must match.
#[derive(Clone, Copy, Debug, Default)]
#[expect(missing_docs, reason = "walk.sql describes them")]
pub struct Sought<'a> {
    pub destination: Option<&'a str>,
    pub message_type: Option<&'a str>,
    pub message_group: Option<&'a str>,
    pub correlation_id: Option<&'a str>,
    pub since_ms: Option<i64>,
    pub until_ms: Option<i64>,
    pub sent_by_ms: Option<i64>,
}

/// A message that a walk found.
#[derive(Clone, Debug, FromRow!)]
#[expect(missing_docs, reason = "the columns of walk.sql")]
pub struct Found {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_group: Option<String>,
    pub n_bytes: i32,
    pub is_pending: bool,
    pub is_erased: bool,
}

/// One stretch of a walk.
#[derive(Clone, Debug)]
pub struct Walked {
    /// The matches, in order of id.
    pub found: Vec<Found>,
    /// Every match up to this id is found. The walk goes on after it.
    pub to_id: i64,
    /// Whether nothing is left to search.
    pub is_last: bool,
}

impl Store {
    /// Searches the ids after `after_id` and up to `last_id`, until it has found `most` messages or `time` has passed.
    #[doc(hidden)]
    pub async fn walk_table(
        &self,
        sought: Sought<'_>,
        (after_id, last_id): (i64, i64),
        most: usize,
        time: Duration,
    ) -> Result<Walked, Error> {
        let started = Instant::now();
        let mut walked = Walked { found: Vec::new(), to_id: after_id, is_last: false };
        loop {
            let n_wanted = i64::try_from(most - walked.found.len()).unwrap_or(i64::MAX);
            let walk = sql!(
                "walk.sql",
                walked.to_id,
                last_id,
                IDS_AT_ONCE,
                n_wanted,
                sought.destination,
                sought.message_type,
                sought.message_group,
                sought.correlation_id,
                sought.since_ms,
                sought.until_ms,
                sought.sent_by_ms
            );
            let rows: Vec<Row> = self.guarded(walk).await?;
            let is_match = |row: &&Row| row.get::<_, Option<i64>>("id").is_some();
            walked.found.extend(rows.iter().filter(is_match).map(Found::from_row));
            if let Some(last) = walked.found.get(most - 1) {
                return Ok(Walked { to_id: last.id, ..walked });
            }
            walked.to_id = rows[0].get("to_id");
            walked.is_last = rows[0].get("is_last");
            if walked.is_last || started.elapsed() >= time {
                return Ok(walked);
            }
        }
    }
}
