//! Searches the whole message table in order of id. No index covers sent messages by group or time,
//! because every enqueue would pay for it. So a search works in short steps, and rests as long as
//! it worked.

use std::time::{Duration, Instant};

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use uuid::Uuid;

use crate::selection::criteria::{Criteria, select};

/// How long one step searches.
const STEP_TIME: Duration = Duration::from_millis(100);

/// Ids that one statement searches, which takes some milliseconds.
const IDS_AT_ONCE: i64 = 20_000;

/// What a walk looks for. Every part that is given must match.
#[derive(Default)]
pub(crate) struct WalkFilter<'a> {
    pub(crate) criteria: Criteria,
    /// An erasure's two keys, which also match their digests.
    pub(crate) message_group: Option<&'a str>,
    pub(crate) correlation_id: Option<&'a str>,
    pub(crate) sent_by_ms: Option<i64>,
    /// For an erasure by id. A message matches by either list.
    pub(crate) message_ids: Option<Vec<Uuid>>,
    pub(crate) row_ids: Vec<i64>,
}

#[derive(FromRow!)]
pub(crate) struct Found {
    pub(crate) id: i64,
    pub(crate) message_id: Uuid,
    pub(crate) destination: String,
    pub(crate) message_group: Option<String>,
    pub(crate) n_bytes: i32,
    /// When it was sent or died, in microseconds since 1970. A pending message has no such time.
    pub(crate) finished_us: Option<i64>,
    pub(crate) is_erased: bool,
    /// The replay that has made it, if any.
    pub(crate) replay_id: Option<i64>,
}

/// One step of a walk.
pub(crate) struct Walked {
    /// The matches, in order of id.
    pub(crate) found: Vec<Found>,
    /// Every match up to this id is found. The walk goes on after it.
    pub(crate) to_id: i64,
    /// Whether nothing is left to search.
    pub(crate) is_last: bool,
}

impl WalkFilter<'_> {
    /// Searches the ids after `after_id` and up to `last_id`, until it has found `most` messages or
    /// the step's time is up.
    pub(crate) async fn walk(
        self,
        store: &Store,
        (after_id, last_id): (i64, i64),
        most: usize,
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
                self.message_group,
                self.correlation_id,
                self.sent_by_ms,
                self.message_ids,
                self.row_ids
            );
            let rows: Vec<Row> = select(store, &self.criteria, walk).await?;
            let is_match = |row: &&Row| row.get::<_, Option<i64>>("id").is_some();
            walked.found.extend(rows.iter().filter(is_match).map(Found::from_row));

            if let Some(last) = walked.found.get(most - 1) {
                return Ok(Walked { to_id: last.id, ..walked });
            }
            walked.to_id = rows[0].get("to_id");
            walked.is_last = rows[0].get("is_last");
            if walked.is_last || started.elapsed() >= STEP_TIME {
                return Ok(walked);
            }
        }
    }
}

/// How long to rest after a step that began then, so that the search takes at most half of one of
/// the database's cores.
pub(crate) fn rest_ms(started: Instant) -> u64 {
    u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX).min(1_000)
}
