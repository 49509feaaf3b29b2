//! The layer that lets one program serve many outboxes, the *sources*. Everything below it serves one.
//!
//! **This crate is internal, and any release may change it.**
//!
//! ```text
//! catalogue.rs   reads the list of sources, and keeps it for a minute
//!   listing.rs   checks the entries, and finds each one's database
//!   names.rs     the list for a client that visits the sources one by one
//! servers.rs     lends out connections: a few for each server, closed when nobody needs them
//!   outages.rs   remembers what just failed to connect
//! visitor.rs     gives one source a turn of the relay engine
//!   totals.rs    adds the turns up
//! purge.rs       purges all sources
//! doctor.rs      a function's checks of one source
//! wake.rs        the body of a wake that names its source
//! ```
//!
//! Its futures are not spawned. They run side by side in their caller's task.

mod catalogue;
mod doctor;
mod listing;
mod names;
mod outages;
#[cfg(feature = "purge")]
mod purge;
mod servers;
#[cfg(feature = "relay")]
mod totals;
#[cfg(feature = "relay")]
mod visitor;
pub mod wake;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use catalogue::Catalogue;
pub use listing::{Listing, Place};
#[cfg(feature = "purge")]
pub use purge::{PurgeAll, Purged};
pub use servers::{Servers, Slot};
#[cfg(feature = "relay")]
pub use totals::Totals;
#[cfg(feature = "relay")]
pub use visitor::{OVERRUN, TURNS_AT_ONCE, Turn, Visitor};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
