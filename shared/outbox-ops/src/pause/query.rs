//! Pauses and resumes one destination or all of them, from the next claim on. Also resumes a group
//! that a dead message holds, and accepts a new target.

use outbox::Target;
use outbox_store::statement::sql;
use outbox_store::{Error, Store};

/// The name that stands for all destinations.
pub const ALL_DESTINATIONS: &str = "*";

/// The pause that a resume may end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhichPause<'a> {
    /// Whoever made it.
    Any,
    /// One that this operator made.
    Own,
    /// One that this operator made with the same reason.
    Mine,
    /// The one that began at this time, as [`ActivePause`](crate::ActivePause) has it.
    Since(&'a str),
    /// None, so the resume only closes a breaker.
    None,
}

/// Leaves a destination out of all further claims. Producers can still enqueue, and messages
/// that are already claimed are sent. Returns `false` if it was already paused, and keeps the
/// first reason.
///
/// # Errors
/// After [`Error::Timeout`] or a lost connection, it may be paused. After any other error, it
/// isn't.
pub async fn write_pause(
    store: &Store,
    destination: &str,
    actor: &str,
    reason: &str,
) -> Result<bool, Error> {
    store.guarded(sql!("pause.sql", destination, actor, reason)).await
}

/// Ends a destination's pause and closes its circuit breaker. Returns `false` if it had neither
/// a pause nor an open breaker. The pause of [`ALL_DESTINATIONS`] is separate from those of
/// single destinations, so ending one leaves the other.
///
/// # Errors
/// After [`Error::Timeout`] or a lost connection, it may be resumed. After any other error, it
/// isn't.
pub async fn write_resume(
    store: &Store,
    destination: &str,
    actor: &str,
    reason: &str,
) -> Result<bool, Error> {
    resume_only(store, WhichPause::Any, destination, actor, reason).await
}

/// Like [`Store::resume`], but it changes nothing and returns `false` if the destination has
/// any other pause.
pub(crate) async fn resume_only(
    store: &Store,
    pause: WhichPause<'_>,
    destination: &str,
    actor: &str,
    reason: &str,
) -> Result<bool, Error> {
    let (which, since) = match pause {
        WhichPause::Any => ("any", None),
        WhichPause::Own => ("own", None),
        WhichPause::Mine => ("mine", None),
        WhichPause::Since(since) => ("none", Some(since)),
        WhichPause::None => ("none", None),
    };
    store.guarded(sql!("resume.sql", destination, actor, reason, which, since)).await
}

/// Makes a destination keep this target. Returns the one that it kept before, or `None` if
/// nothing has changed, because it keeps this one or none.
///
/// # Errors
/// After [`Error::Timeout`] or a lost connection, it may have changed. After any other error,
/// it hasn't.
pub(crate) async fn accept_target(
    store: &Store,
    destination: &str,
    target: &Target,
    actor: &str,
    reason: &str,
) -> Result<Option<String>, Error> {
    store.guarded(sql!("accept_target.sql", destination, target.address(), actor, reason)).await
}

/// Resumes a group that dead messages hold (`on_dead: hold`). They stay dead, and can be
/// redriven or discarded later. Returns `false` if nothing held it. The next message that dies
/// holds it again.
///
/// # Errors
/// After [`Error::Timeout`] or a lost connection, it may be resumed. After any other error, it
/// is still held.
pub async fn resume_group(
    store: &Store,
    destination: &str,
    message_group: &str,
    actor: &str,
    reason: &str,
) -> Result<bool, Error> {
    store.guarded(sql!("resume_group.sql", destination, message_group, actor, reason)).await
}
