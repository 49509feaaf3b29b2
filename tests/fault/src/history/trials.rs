//! The part of a history about `status`, `/readyz`, switchovers and staging copies.

/// An answer of `outbox status` (`statuses.tsv`) or of `/readyz` (`readiness.tsv`): its fields in
/// their order.
#[derive(Clone, Debug)]
pub struct HealthCheck {
    /// The outbox that was checked: a source's name, a trial's schema, or empty for a single
    /// outbox.
    pub outbox: String,
    /// When the check started.
    pub from: i64,
    /// When the check ended.
    pub until: i64,
    /// Whether the answer was "healthy" or "ready".
    pub has_passed: bool,
}

/// A time in which the host name led to a read-only database (`read_only.tsv`), or in which a
/// message waited: its fields in their order.
#[derive(Clone, Debug)]
pub struct Span {
    /// The outbox that it is about.
    pub outbox: String,
    /// Its start.
    pub from: i64,
    /// Its end.
    pub until: i64,
}

/// A message that was enqueued in the new database of a switchover. `switchovers.tsv`: its fields
/// in their order.
#[derive(Clone, Debug)]
pub struct Switchover {
    /// Its outbox.
    pub outbox: String,
    /// What became of the old database.
    pub kind: String,
    /// When the message had been committed.
    pub committed_at: i64,
    /// When the host name moved.
    pub moved_at: i64,
    /// The last moment at which the message was seen unsent.
    pub unsent_at: i64,
    /// Whether it was marked as sent in the end, and the endpoint had it.
    pub has_arrived: bool,
}

/// The original's bucket after a step on a staging copy. `staging.tsv`: its fields in their order.
/// The first line has no step.
#[derive(Clone, Debug)]
pub struct Listing {
    /// The kind of copy, and the command that ran on it.
    pub step: String,
    /// The key and a digest of every version of every object.
    pub objects: Vec<String>,
}
