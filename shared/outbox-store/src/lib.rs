//! The outbox in Postgres: enqueue, claim, mark, purge, redrive, discard, backlog, inbox and migrations.
//!
//! What a claim means is decided in SQL, in the files of `src/sql`, one beside each function here. This crate
//! binds their parameters, reads their rows and bounds their time. It never sends a message.
//!
//! An application needs [`enqueue`] (and a consumer [`receive`]); a relay needs [`Store`]. All time is the
//! database's: nothing here reads a clock to compare it with a row.
//!
//! ```no_run
//! # async fn place_order(client: &mut tokio_postgres::Client) -> Result<(), outbox_store::Error> {
//! use outbox::NewMessage;
//!
//! let transaction = client.transaction().await?;
//! transaction.execute("INSERT INTO orders (id) VALUES (42)", &[]).await?;
//! let message = NewMessage::new("orders", "order.placed.v1", r#"{"id":42}"#).in_group("customer-7");
//! outbox_store::enqueue(&transaction, &message).await?;
//! transaction.commit().await?;
//! # Ok(())
//! # }
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod activity;
mod allowed_bytes;
mod archived;
mod audit;
mod backlog;
mod bench;
mod breaker;
mod catalog;
mod checkup;
mod claim;
mod connection;
mod dead;
mod dead_groups;
mod discard;
mod due;
mod error;
mod examine;
mod groups;
mod hidden;
mod list;
mod local_breaker;
mod mark;
mod migrate;
mod not_sent;
mod operation;
mod pause;
mod pending;
mod plans;
mod pooler;
mod producer;
mod purge;
pub mod queries;
mod redrive;
mod repair;
mod rights;
mod role;
mod run;
mod schema;
mod script;
mod set_up;
mod show;
mod status;
mod store;
mod tail;
mod time_limits;
mod wake;

pub use activity::{Activity, ActivityStep, RecentRun};
pub use archived::{ArchivedRow, PurgeableMessage};
pub use audit::AuditedOperation;
pub use backlog::Backlog;
pub use bench::{Bench, BenchServer, LeftOver, Written};
pub use breaker::FailedRequests;
pub use catalog::{Cure, Difference};
pub use checkup::Fact;
pub use claim::{Claim, GroupQuota, Quota, Terms, Wanted};
pub use dead::{DeadCount, Selection};
pub use discard::Discard;
pub use due::{Breaker, DueDestination};
pub use error::Error;
pub use examine::Examination;
pub use groups::{GroupsFrom, Visited};
pub use hidden::HiddenRows;
pub use list::{Filter, Listed, ListedMessage, State, When};
pub use local_breaker::LocalBreaker;
pub use mark::{Marks, Tally};
pub use migrate::{UpToDate, bring_up_to_date, lacking_in, migrate, pending_migrations};
pub use not_sent::{NotSent, NotSentReason};
pub use operation::{Done, Interrupted, Progress, Reach};
#[cfg(feature = "wake")]
pub use outbox_wake::{WakeError, Waker};
pub use pause::ALL_DESTINATIONS;
pub use pending::PendingCount;
pub use plans::Plan;
pub use producer::{Producer, enqueue, receive};
pub use purge::{BEFORE_FIRST_ID, PurgeWindow, PurgeableCount, PurgedWindow};
pub use redrive::{Redrive, Rerouted};
pub use repair::{EVERYBODY, Repair, Repairs};
pub use rights::{Lacking, Login, Right};
pub use role::Role;
pub use run::{EndedRun, Function, LastRun, LastRuns};
pub use schema::{SCHEMA_VERSION, Schema, SchemaError};
pub use script::{Migration, install_sql, migrations, roles_sql, upgrade_sql};
pub use set_up::{LoginStep, end_session_when_idle, set_up_login, stop_with_client};
pub use show::{AuditEntry, BreakerOf, GroupHead, Message, PauseOf, WantedContent};
pub use status::{
    ActivePause, COUNTED_ROWS, DatabaseStatus, DestinationStates, DestinationStatus, OpenBreaker,
    OpenTransaction, PreparedTransaction, SlotHorizon, Storage,
};
pub use store::Store;
pub use tail::{Followed, Seen};
pub use time_limits::TimeLimits;
pub use tokio_postgres::Client;
pub use wake::NextWake;
