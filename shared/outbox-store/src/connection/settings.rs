//! The planner settings and timeouts that a *guarded* statement runs with.

/// The settings of [`BEGIN_GUARDED`], each after that command.
#[rustfmt::skip]
macro_rules! guards {
    ($set:literal) => {
        concat!(
            $set, " enable_seqscan = off; ", $set, " enable_bitmapscan = off; ", $set, " enable_sort = off; ",
            $set, " enable_hashjoin = off; ", $set, " enable_mergejoin = off; ", $set, " enable_nestloop = on; ",
            $set, " enable_indexscan = on; ", $set, " enable_indexonlyscan = on; ", $set, " enable_material = off; ",
            $set, " jit = off; ", $set, " statement_timeout = '15s'; ", $set, " lock_timeout = '2s'; ",
            $set, " idle_in_transaction_session_timeout = '20s'"
        )
    };
}

/// Opens the transaction of a guarded statement.
///
/// The settings allow only index scans and nested loops, because an outbox's statistics mislead.
/// They are mostly taken while it is drained, and a plan for an empty table takes minutes on a full
/// one.
///
/// The timeouts make the server cancel a statement before we abandon the call, and limit the wait
/// for a lock. They also free the rows of a relay that vanished before its COMMIT.
pub const BEGIN_GUARDED: &str =
    concat!("BEGIN ISOLATION LEVEL READ COMMITTED; ", guards!("SET LOCAL"));

/// Opens the transaction of a statement that needs only the server's timeouts. They are just below
/// our own limit of 20 s, so a check still outlasts the lock of a migration.
///
/// JIT is off, because the planner overestimates catalog queries, and compiling one takes far
/// longer than running it.
pub(crate) const BEGIN_TIMED: &str = "BEGIN; SET LOCAL statement_timeout = '19s'; \
    SET LOCAL lock_timeout = '18s'; SET LOCAL idle_in_transaction_session_timeout = '20s'; \
    SET LOCAL jit = off";

/// Follows [`BEGIN_GUARDED`] before prepared statements. Otherwise the server would go on planning
/// them for their parameters.
pub const KEEP_PLANS: &str = "SET LOCAL plan_cache_mode = force_generic_plan";

/// The settings of [`BEGIN_GUARDED`] and [`KEEP_PLANS`], for a whole session.
pub(super) const SESSION_SETTINGS: &str = concat!(
    guards!("SET"),
    "; SET plan_cache_mode = force_generic_plan; SET default_transaction_isolation = 'read committed'"
);
