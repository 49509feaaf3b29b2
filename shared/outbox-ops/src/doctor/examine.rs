//! What kind of server this is, and what the login may do there.

use std::time::Duration;

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};

/// Facts about the server and the login.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub struct Examination {
    /// The version that the server reports.
    pub server_version: String,
    /// The database's encoding; an outbox needs UTF8.
    pub encoding: String,
    /// The database's name.
    pub database: String,
    /// The role that signed in.
    pub role: String,
    /// False on a replica or a read-only server.
    pub takes_writes: bool,
    /// The server's clock, as the time since 1970.
    #[derive_args(with = clock)]
    pub clock: Duration,
    /// The outbox's roles that the login is a member of. A superuser is a member of all.
    pub member_of: Vec<String>,
}

/// Reads facts about the server and the login. It reads only catalogs, so it also works without
/// an outbox.
pub(crate) async fn read_examination(store: &Store) -> Result<Examination, Error> {
    store.query(sql!("examine.sql")).await
}

fn clock(row: &Row) -> Duration {
    Duration::from_millis(row.get::<_, i64>("clock_ms").unsigned_abs())
}
