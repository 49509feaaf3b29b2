//! The outbox in Postgres: connections, the relay's queries, the outbox's identity and the schema.
//!
//! Each statement is a `.sql` file beside the method that runs it, and `statement.rs` shows such a
//! call. This crate never sends a message. The operator's queries are in `outbox-ops`.
//!
//! | Folder | Serves |
//! | --- | --- |
//! | `connection`, `statement` | Everybody: running a statement, and reading its rows |
//! | `relay` | The engine and the relay function |
//! | `identity` | Everybody: the check of the version and the source, and the places in S3 |
//! | `schema` | Installing, upgrading and repairing the schema |
//!
//! Other programs may rely on [`migrate`] and [`Schema`], and may pass a [`Store`] to
//! `outbox-engine`. Any release may change the rest. Applications use `outbox-producer`.
//!
//! ```no_run
//! # async fn install(client: &mut outbox_store::Client) -> Result<(), outbox_store::Error> {
//! outbox_store::migrate(client, &outbox_store::Schema::default()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Times in rows are only ever compared with the database's clock.
//!
//! # Where the rules are
//!
//! ```text
//! claim.sql                   expired leases, paused destinations and a claim's byte limit
//! claim_groups.sql            a group's first messages, without a gap
//! mark_dispatched.sql         a mark needs its claim's token
//! requests_failed.sql         opens a circuit breaker for all relays, and times its trials
//! missed.sql                  finds a message that the bookmark hides
//! relay/doorbell.rs           the doorbell's locks (doorbell_obstacle.sql: where it stays off)
//! connection/prepared.rs      prepared statements, and a session's settings
//! connection/pooled.rs        a statement that times out, and a database that became read-only
//! connection/route.rs         recognises a pooler, and whether it tracks prepared statements
//! connection/signature.rs     a pooler that stops tracking them
//! identity/check.rs           accepted schema versions, and a moved, renamed or copied outbox
//! schema/script.rs            upgrading while producers write
//! schema/catalog.rs           what doctor compares, and what migrate repairs
//! schema/set_up/obstacles.rs  missing privileges, found before a deploy
//! ```
//!
//! # What must stay true
//!
//! - A store changes a session's settings only in its own pool, on a connection that has a session
//!   to itself. Only prepared statements run under them.
//! - Behind a transaction pooler, no query depends on session state. Behind any pooler, a prepared
//!   statement has a signature, so that no other can run in its place.
//!   The trigger of commit order uses session state only to
//!   recognise the id that its own statement drew, which works through a pooler.
//! - A `FATAL` answer to a statement is a lost connection, whatever its code.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod connection;
mod error;
mod identity;
mod producer;
mod relay;
mod schema;
pub mod statement;
mod store;
mod time_limits;

pub use connection::cancel::Cancel;
pub use connection::ping;
pub use connection::renewing_pool::{RenewingPool, Unrenewed};
pub use error::{Error, found_no_writer};
pub use identity::history::{Identity, PlacesInS3, Renamed};
pub use identity::observation::{Admitted, ListedSource, LiveTable, Observation, Refused};
pub use identity::renames::FormerName;
pub use producer::{Producer, RawMessage};
pub use relay::bookmark::{Bookmark, TableCheck};
pub use relay::breaker::FailedRequests;
pub use relay::claim::{Ages, Claim, GroupQuota, Quota, Terms, Wanted};
pub use relay::doorbell::{Listener, Ring};
pub use relay::doorbell_config::Connect;
pub use relay::doorbell_state::DoorbellState;
pub use relay::due::{Breaker, DueDestination, Scan};
pub use relay::expire::Candidates;
pub use relay::figures::Figures;
pub use relay::groups::{GroupPage, GroupPages, GroupsFrom, Visited};
pub use relay::holds::EndedHolds;
pub use relay::mark::{Marks, Tally};
pub use relay::not_sent::{NotSent, NotSentReason};
pub use relay::plans::Plan;
pub use relay::run::{EndedRun, Function, LastRun, LastRuns};
pub use relay::targets::{PROBE_DESTINATION, Poller, RefusedTarget};
pub use relay::unfinished::Outlook;
pub use relay::wake::NextWake;
pub use schema::admission::Admission;
pub use schema::catalog::{Cure, Difference};
pub use schema::hidden::HiddenRows;
pub use schema::migrate::{UpToDate, bring_up_to_date, lacking_in, migrate, pending_migrations};
pub use schema::name::{SCHEMA_VERSION, Schema, SchemaError};
pub use schema::repair::{EVERYBODY, Repair, Repairs};
pub use schema::rights::{Lacking, Login, Right};
pub use schema::script::{Migration, install_sql, migrations, roles_sql, upgrade_sql};
pub use schema::set_up::access::{
    Access, AccessStep, become_owner, ensure_access, missing_access, who_may_grant,
};
pub use schema::set_up::obstacles::{
    obstacle_to_admit, obstacle_to_grant, obstacles_to_new_logins, obstacles_to_schema,
};
pub use schema::set_up::{
    IfMissing, LoginStep, end_session_when_idle, ensure_login, is_schema_newer, stop_with_client,
};
pub use store::Store;
pub use time_limits::TimeLimits;
pub use tokio_postgres::{Client, Transaction};
