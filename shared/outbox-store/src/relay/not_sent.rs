//! Which messages are unsent and why, for a relay that stops when nothing is left.

use std::time::Duration;

use macro_rules_attribute::derive;
use serde::de::IntoDeserializer;
use serde::de::value::{self, StrDeserializer};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::statement::{FromRow, milliseconds, sql};
use crate::store::Store;

/// The most messages to examine. Each needs a lookup of its group's first message, so this many
/// take up to 0.2 s.
const MOST_MESSAGES: i64 = 10_000;

/// One destination's messages that are unfinished for the same reason.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, FromRow!)]
#[non_exhaustive]
pub struct NotSent {
    /// The destination's logical name.
    pub destination: String,
    /// Why they are unsent.
    #[derive_args(map = reason)]
    pub reason: NotSentReason,
    /// The error code of the messages, of the dead message before them, or of the destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_code: Option<String>,
    /// How many there are.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// Whether the destination may have more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_bounded: bool,
    /// Row id of the first of them, or of the message of their group that they wait for.
    pub id: i64,
    /// Seconds until the first of them can be sent. `None` if an operator must act.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[derive_args(map = not_negative)]
    pub next_seconds: Option<f64>,
    /// Seconds until all of them can be sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[derive_args(map = not_negative)]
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
    /// Requests to the destination fail, so that its breaker is open until a trial is accepted.
    BreakerOpen,
    /// A dead message holds their group.
    BehindDead,
    /// An earlier message of their group is scheduled for later.
    BehindScheduled,
    /// They are scheduled for later themselves.
    Scheduled,
    /// They were enqueued after the relay had started, and wait for their turn.
    Newer,
    /// A relay has claimed them, or earlier messages of their group. If that relay was killed, its
    /// lease must end first.
    Claimed,
    /// They, or an earlier message of their group, have failed and wait for another attempt.
    Retrying,
    /// Nothing holds them back. The next claim takes them, unless another transaction has locked
    /// their rows.
    Due,
}

impl Store {
    /// Counts the unfinished messages by destination and reason, for a relay that has these
    /// destinations and started `started_ago` ago. It examines at most 10,000 messages, and takes
    /// those that are merely scheduled last.
    pub async fn not_sent(
        &self,
        destinations: &[String],
        started_ago: Duration,
    ) -> Result<Vec<NotSent>, Error> {
        self.guarded(sql!("not_sent.sql", destinations, MOST_MESSAGES, milliseconds(started_ago)))
            .await
    }
}

/// Parses a reason as `not_sent.sql` names it.
fn reason(name: &str) -> NotSentReason {
    let name: StrDeserializer<'_, value::Error> = name.into_deserializer();
    NotSentReason::deserialize(name).unwrap_or(NotSentReason::Due)
}

fn not_negative(seconds: Option<f64>) -> Option<f64> {
    seconds.map(|seconds| seconds.max(0.0))
}
