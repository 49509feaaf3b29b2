//! Decides which outbox is visited when, and makes the visits. A single outbox is a list of one
//! unnamed source.
//!
//! **This crate is internal, and any release may change it.**
//!
//! ```text
//! scheduler.rs         makes every decision, and explains the words visit, sweep, lane, slot, turn and share
//! driver.rs            carries the decisions out, for a relay, a purge or a command
//! catalogue.rs         keeps the list of sources
//!   reader.rs          reads it
//!   listing.rs         checks the entries, and finds each one's database
//!   rivals.rs          checks that no other source has the same outbox
//! connections.rs       opens and closes connections
//!   connect_times.rs   tells a busy server from a silent one
//!   spare.rs           the one further connection that rivals.rs may use
//! visitor.rs           the relay's visit
//!   totals.rs          adds those visits up, and names the worst sources
//! wake.rs              the body of a wake that names its source
//! ```
//!
//! Its futures are not spawned. They run side by side in their caller's task.
//!
//! # Where the rules are
//!
//! ```text
//! scheduler/queue.rs    the order of visits, and the cap on connections
//! scheduler/outages.rs  whether a server is down
//! scheduler/health.rs   whether a run fails
//! scheduler/limits.rs   the numbers for sweeps, wakes and outages
//! ```
//!
//! # What must stay true
//!
//! - An engine serves one outbox. Its store and its destinations are made from the same source, and
//!   shared destinations have no target until a source is chosen. A wake only selects among the
//!   listed sources.
//! - With sources, every connection belongs to a slot of its server, and none outlives the work on
//!   that server. Only the rare comparison of two sources' outboxes connects without a slot, and it
//!   has one connection for each server (`spare.rs`). A service's purge also
//!   opens one with the relay's login, to compare the outboxes.

#![expect(missing_docs, reason = "an internal crate explains only what its names don't say")]

mod catalogue;
mod connect_times;
mod connections;
mod driver;
mod listing;
mod reader;
mod rivals;
pub mod scheduler;
mod spare;
#[cfg(feature = "relay")]
mod totals;
#[cfg(feature = "relay")]
mod visitor;
pub mod wake;

pub use catalogue::{Catalogue, EMPTY_CATALOGUE};
pub use connections::{Connections, Slot};
pub use driver::{Driver, Host, about_source, of_source};
pub use listing::{Listing, MOST_NAMED, Outbox, UNNAMED};
#[cfg(feature = "relay")]
pub use totals::{Health, Totals, TroubledSource};
#[cfg(feature = "relay")]
pub use visitor::{
    TIME_TO_CANCEL, TIME_TO_RESPOND, VisitOptions, VisitReport, Visitor, rows_hidden, run_failure,
};
