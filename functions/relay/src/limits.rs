//! The function's limits for sweeps and wakes.

use std::time::Duration;

use outbox_sources::scheduler::WakeRetries;

// Sweeps.

/// The sources that one invocation takes on. It hands the others to the wake queue, in slices of
/// this size.
pub(crate) const SLICE: usize = 1_000;

/// With a wake queue, an invocation also hands on the visits that it has not begun by then.
pub(crate) const SWEEP_TIME: Duration = Duration::from_secs(20);

/// Slices start one after the other, so that they leave instances for wakes and don't hit a server
/// all at once.
pub(crate) const SLICES_APART: Duration = Duration::from_secs(5);

/// The last slice starts within this time, which is before the next timer by default.
pub(crate) const SLICES_WITHIN: Duration = Duration::from_secs(50);

/// A sweep starts no visit with less time than this, beyond the engine's own margin.
pub(crate) const MIN_VISIT: Duration = Duration::from_secs(2);

/// Visits to sources end this long before the invocation does, which leaves time for the last sends
/// to the wake queue.
pub(crate) const TIME_TO_FINISH: Duration = Duration::from_secs(1);

// Wakes.

/// How far the clocks of SQS and of two containers may differ.
pub(crate) const CLOCK_ERROR_MS: u64 = 1_000;

/// The relay plans at most a day ahead, so a wake for a later time is not its own.
pub(crate) const MAX_WAIT_MS: u64 = 24 * 3_600_000;

/// Newer wakes may be queued behind old ones, so producers' old wakes are skipped in only this many
/// invocations in a row.
pub(crate) const MAX_SKIPPED: u64 = 3;

/// A woken visit waits for a connection only for this part of the time limit. Otherwise a silent
/// server would occupy every instance.
pub(crate) const CONNECT_DIVISOR: u32 = 5;

/// A wake that has come back this often gets its visit, even while its source keeps another
/// instance waiting.
pub(crate) const MAX_SKIPS_FOR_PENDING_CLAIM: u8 = 2;

// Retries. The template moves a wake to the failure queue after 15 deliveries.

/// A source is woken again as often as SQS would deliver a single outbox's wake. After that, the
/// timer takes over.
pub(crate) const RETRIES: WakeRetries = WakeRetries {
    first: Duration::from_secs(3),
    max_delay: Duration::from_mins(1),
    max_retries: 15,
    clock_error: Duration::from_millis(CLOCK_ERROR_MS),
};

/// From this delivery on, a failed send no longer fails the invocation. Otherwise a missing route
/// to SQS would use up every wake's deliveries, and hold up the producers' wakes.
pub(crate) const MAX_DELIVERIES_FOR_A_SEND: u32 = 3;

/// From this delivery on, even a failed invocation resends its early wakes.
pub(crate) const NEAR_FAILURE_QUEUE: u32 = 12;

/// How long a thawed run waits for a new connection before it uses its old ones.
pub(crate) const WAIT_FOR_RENEWAL: Duration = Duration::from_secs(2);
