//! A list of the store's statements, for tests and benchmarks: each file, the types of its
//! parameters and its columns.
//!
//! The store's methods don't use it. `make schema` writes it from the files, and
//! `tests/it/database/queries.rs` checks that it is current. Its entries change with the store's
//! SQL, in any release.

use tokio_postgres::types::Type;

pub use crate::connection::settings::{BEGIN_GUARDED, KEEP_PLANS};
use crate::relay::unordered::{CLAIM_UNORDERED, CLAIMABLE_UNORDERED, NEXT_WAKE_UNORDERED};
use crate::schema::name::Schema;

/// A statement as its file has it.
#[derive(Clone, Copy, Debug)]
pub struct Query {
    /// Name of the file and of the function that binds it.
    pub name: &'static str,
    /// The file's text. It may be a variant of another file, so run what [`Query::render`] returns.
    pub sql: &'static str,
    /// Types of the parameters, in order.
    pub params: &'static [Type],
    /// Names of the returned columns, in order.
    pub columns: &'static [&'static str],
}

/// Every statement of this crate.
pub const ALL: &[Query] = &include!("queries/all.rs");

impl Query {
    /// The statement for that schema. Of the file's comments only the first line is kept, which
    /// names the statement in `pg_stat_activity` and in the server's log.
    pub fn render(&self, schema: &Schema) -> String {
        schema.statement(match self.name {
            "claim_unordered" => &CLAIM_UNORDERED,
            "claimable_unordered" => &CLAIMABLE_UNORDERED,
            "next_wake_unordered" => &NEXT_WAKE_UNORDERED,
            _ => self.sql,
        })
    }
}
