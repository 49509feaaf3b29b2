//! A list of the store's statements, for tests and benchmarks: each file, the types of its parameters and its columns.
//!
//! The store's methods don't use it. `make schema` writes it from the files, and `tests/it/database/queries.rs` checks that it is current.
//! Its entries change with the store's SQL, in any release.

use tokio_postgres::types::Type;

use crate::operator::messages::list::{LIST_COPIES, LIST_DEAD, LIST_UNFINISHED};
use crate::relay::unordered::{CLAIM_UNORDERED, CLAIMABLE_UNORDERED, NEXT_WAKE_UNORDERED};
use crate::schema::name::Schema;

/// A statement as its file has it.
#[derive(Clone, Copy, Debug)]
pub struct Query {
    /// Name of the file and of the function that binds it.
    pub name: &'static str,
    /// The file's text. It may include lines of another file, so run what [`Query::render`] returns.
    pub sql: &'static str,
    /// Types of the parameters, in order.
    pub params: &'static [Type],
    /// Names of the returned columns, in order.
    pub columns: &'static [&'static str],
}

/// Every statement of this crate.
pub const ALL: &[Query] = &include!("queries/all.rs");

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

/// Follows [`BEGIN_GUARDED`] before prepared statements. Otherwise the server would go on planning them for their parameters.
#[doc(hidden)]
pub const KEEP_PLANS: &str = "SET LOCAL plan_cache_mode = force_generic_plan";

/// The settings of [`BEGIN_GUARDED`] and [`KEEP_PLANS`], for a whole session.
pub(crate) const SESSION_SETTINGS: &str = concat!(
    guards!("SET"),
    "; SET plan_cache_mode = force_generic_plan; SET default_transaction_isolation = 'read committed'"
);

impl Query {
    /// The statement for that schema. Of the file's comments only the first line is kept, which names the
    /// statement in `pg_stat_activity` and in the server's log.
    pub fn render(&self, schema: &Schema) -> String {
        schema.statement(match self.name {
            "claim_unordered" => &CLAIM_UNORDERED,
            "claimable_unordered" => &CLAIMABLE_UNORDERED,
            "list_copies" => &LIST_COPIES,
            "list_dead" => &LIST_DEAD,
            "list_unfinished" => &LIST_UNFINISHED,
            "next_wake_unordered" => &NEXT_WAKE_UNORDERED,
            _ => self.sql,
        })
    }
}
