//! What is not sent, and why: for a relay that is to stop when nothing is left.

use std::time::Duration;

use serde::de::IntoDeserializer;
use serde::de::value::{self, StrDeserializer};
use serde::{Deserialize, Serialize};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::milliseconds;
use crate::error::Error;
use crate::store::Store;

/// Most messages that are looked at. The first of a group is looked up for each, so that this takes up to 0.2 s.
const MOST_MESSAGES: i64 = 10_000;

/// Messages of one destination that are neither dispatched nor dead, and have one reason.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[non_exhaustive]
pub struct NotSent {
    /// The destination's logical name.
    pub destination: String,
    /// What keeps them.
    pub reason: NotSentReason,
    /// Error code of what failed: of the messages, of the dead one before them, or of the destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_code: Option<String>,
    /// How many they are.
    pub messages: i64,
    /// Whether the destination may have more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_bounded: bool,
    /// Row id of the first of them, or of the message of their group that they wait for.
    pub id: i64,
    /// Until the first of them may go on by itself, in seconds; `None` if a person must act.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_seconds: Option<f64>,
    /// Until all of them may.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seconds: Option<f64>,
}

/// Why messages are not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum NotSentReason {
    /// The relay's settings don't have the destination.
    NotInSettings,
    /// The destination is paused.
    Paused,
    /// All destinations are paused.
    AllPaused,
    /// Requests to the destination fail, so that its breaker is open until a probe is accepted.
    BreakerOpen,
    /// A dead message holds their group.
    BehindDead,
    /// An earlier message of their group is scheduled for later.
    BehindScheduled,
    /// They are scheduled for later themselves.
    Scheduled,
    /// They were enqueued after the relay had started, and wait for their turn.
    Newer,
    /// A relay has claimed them, or those before them in their group. If it was killed, its lease must end first.
    Claimed,
    /// They have failed, or the one before them in their group has, and wait for another attempt.
    Retrying,
    /// Nothing: the next claim takes them, unless another transaction has locked their rows.
    Due,
}

impl Store {
    /// Says which messages are neither dispatched nor dead, by destination and reason, for a relay that has these destinations in
    /// its settings and started so long ago. It looks at 10,000 messages at most, those that are not only scheduled first.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn not_sent(
        &self,
        destinations: &[String],
        started_ago: Duration,
    ) -> Result<Vec<NotSent>, Error> {
        let params = [
            (&destinations as _, Type::TEXT_ARRAY),
            (&MOST_MESSAGES as _, Type::INT8),
            (&milliseconds(started_ago) as _, Type::INT8),
        ];
        let [rows] = self.guarded([(include_str!("not_sent.sql"), &params)]).await?;
        Ok(rows.iter().map(not_sent).collect())
    }
}

fn not_sent(row: &Row) -> NotSent {
    let seconds = |column| row.get::<_, Option<f64>>(column).map(|seconds| seconds.max(0.0));
    NotSent {
        destination: row.get("destination"),
        reason: reason(row.get("reason")),
        error_code: row.get("error_code"),
        messages: row.get("n_messages"),
        is_bounded: row.get("is_bounded"),
        id: row.get("id"),
        next_seconds: seconds("next_seconds"),
        last_seconds: seconds("last_seconds"),
    }
}

/// As `not_sent.sql` calls them.
pub(crate) fn reason(name: &str) -> NotSentReason {
    let name: StrDeserializer<'_, value::Error> = name.into_deserializer();
    NotSentReason::deserialize(name).unwrap_or(NotSentReason::Due)
}
