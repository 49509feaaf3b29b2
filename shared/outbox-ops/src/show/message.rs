//! What a message may be waiting for: its own state, and that of its destination and its group.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row};
use uuid::Uuid;

/// Columns of `show.sql`. Times are in milliseconds since 1970, by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub(crate) struct MessageState {
    pub(crate) id: i64,
    pub(crate) message_id: Uuid,
    pub(crate) destination: String,
    pub(crate) message_group: Option<String>,
    /// As in `outbox.message_status`.
    pub(crate) status: String,
    pub(crate) created_ms: i64,
    pub(crate) available_ms: Option<i64>,
    pub(crate) first_failed_ms: Option<i64>,
    pub(crate) locked_until_ms: Option<i64>,
    /// The time of the query.
    pub(crate) now_ms: i64,
    pub(crate) claimed_by: Option<String>,
    pub(crate) last_error_code: Option<String>,
    pub(crate) holds_group: bool,
    /// The pause of its destination, or of all.
    #[derive_args(with = pause)]
    pub(crate) pause: Option<PauseOf>,
    /// The open circuit breaker of its destination.
    #[derive_args(with = breaker)]
    pub(crate) breaker: Option<BreakerOf>,
    /// The first message of its group, if that is another one.
    #[derive_args(with = head)]
    pub(crate) head: Option<GroupHead>,
}

/// Who paused a destination, since when and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PauseOf {
    /// The destination's name, or `*` for a pause of all.
    pub(crate) name: String,
    pub(crate) paused_ms: i64,
    pub(crate) paused_by: String,
    pub(crate) reason: Option<String>,
}

/// When a destination's breaker opened, and when it is tried again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BreakerOf {
    pub(crate) opened_ms: i64,
    pub(crate) probe_ms: Option<i64>,
    pub(crate) code: Option<String>,
}

/// The message that the rest of a group waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupHead {
    /// Its id.
    pub(crate) id: i64,
    /// Whether it is dead and holds the group until a person decides.
    pub(crate) is_dead: bool,
}

fn pause(row: &Row) -> Option<PauseOf> {
    Some(PauseOf {
        paused_ms: row.get::<_, Option<i64>>("paused_ms")?,
        name: row.get("paused_name"),
        paused_by: row.get("paused_by"),
        reason: row.get("pause_reason"),
    })
}

fn breaker(row: &Row) -> Option<BreakerOf> {
    let opened_ms = row.get::<_, Option<i64>>("breaker_opened_ms")?;
    Some(BreakerOf { opened_ms, probe_ms: row.get("probe_ms"), code: row.get("breaker_code") })
}

fn head(row: &Row) -> Option<GroupHead> {
    let id = row.get::<_, Option<i64>>("head_id")?;
    Some(GroupHead { id, is_dead: row.get("head_is_dead") })
}
