//! The times of the service's relay, and those of its health checks, which depend on them. The
//! purge has its own.

use std::time::Duration;

use outbox_sources::scheduler::WakeRetries;

/// A single outbox's run is stopped after this, so that there is a report a minute.
pub(crate) const RUN: Duration = Duration::from_mins(1);

/// A run after a failed one is shorter. Its row shows the health checks and `outbox status` that
/// the relay works again.
pub(crate) const RUN_AFTER_TROUBLE: Duration = Duration::from_secs(5);

/// The service never gives up on a source. Its wakes are timers of its own, so none comes early.
pub(crate) const RETRIES: WakeRetries = WakeRetries {
    first: Duration::from_secs(1),
    max_delay: Duration::from_secs(30),
    max_retries: usize::MAX,
    clock_error: Duration::ZERO,
};

/// A relay whose own requests keep failing wakes this much later, so that a healthy one gets the
/// breaker's trial. That one's wake can be late by as much, because delays are whole seconds.
pub(crate) const HEAD_START: Duration = Duration::from_secs(1);

/// The wait after the wake queue could not be read. The sweeps go on meanwhile.
pub(crate) const PAUSE_AFTER_FAILED_RECEIVE: Duration = Duration::from_secs(5);

/// How often the heartbeat and the gauges are renewed.
pub(crate) const REPORT_EVERY: Duration = Duration::from_secs(1);

/// A source counts as unvisited if its visit is this late.
pub(crate) const OVERDUE_AFTER: Duration = Duration::from_mins(2);

/// The relay stays ready for this long while its database fails, which outlasts a restart or a
/// failover. ECS replaces a relay that is not ready, and that would not help.
pub(crate) const LONGEST_OUTAGE: Duration = Duration::from_mins(2);

/// The relay is stuck if a visit lasts this long plus the lease, during which a failed mark is
/// retried. It covers a [`RUN`], the longest pause of [`RETRIES`] and the database's timeouts.
pub(crate) const STUCK_AFTER: Duration = Duration::from_mins(5);
