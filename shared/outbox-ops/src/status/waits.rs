//! What due messages wait for, so that a status can name the cause of an age.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, NotSentReason, Store};

use crate::json::variant;

/// How many rows of each kind of index to sample. Each may cost a read from disk, and another for
/// its group's first message.
const SAMPLED_ROWS: i64 = 1_000;

/// The due or retrying messages of one destination that wait for the same reason.
#[derive(Clone, Debug, PartialEq, FromRow!)]
pub struct Wait {
    /// The destination's logical name.
    pub destination: String,
    /// `BehindDead`, `BehindScheduled`, `Retrying`, `Claimed` or `Due`.
    #[derive_args(map = reason)]
    pub reason: NotSentReason,
    /// How many of them the sample has.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// How long the oldest has been due.
    pub oldest_seconds: f64,
    /// Row id of the message that the oldest waits for, which may be itself.
    pub id: i64,
    /// That message's group.
    pub message_group: Option<String>,
    /// That message's last error code.
    pub error_code: Option<String>,
    /// Seconds until that message's scheduled time or next attempt. It may be infinite.
    pub next_seconds: f64,
}

impl Wait {
    /// Says what the due and retrying messages of these destinations wait for, judging by a sample
    /// of limited size.
    pub async fn of(store: &Store, destinations: &[&str]) -> Result<Vec<Self>, Error> {
        if destinations.is_empty() {
            return Ok(Vec::new());
        }
        store.guarded(sql!("waits.sql", destinations, SAMPLED_ROWS)).await
    }
}

fn reason(name: &str) -> NotSentReason {
    variant(name).unwrap_or(NotSentReason::Due)
}
