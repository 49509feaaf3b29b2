//! Where a relay's store gets its connections. `outbox-runtime/src/connect/lifetime.rs` has the
//! rule for their life.

use std::time::SystemTime;

use deadpool_postgres::{Object, PoolError};
use futures_util::future::BoxFuture;

/// Hands out the connections of a store's pool, and signs in in the background.
pub trait RenewingPool: Send + Sync {
    /// A connection, which the store must ping if it has been idle.
    fn acquire(&self) -> BoxFuture<'_, Result<Object, PoolError>>;

    /// The store has returned a connection to the pool, or has closed it.
    fn released(&self);

    /// Closes the connection that the pool has not taken yet, if there is one.
    fn close_spare(&self);

    /// Starts to replace the connections if they are old.
    fn renew_if_due(&self);

    /// Waits until no sign-in is under way.
    fn settled(&self) -> BoxFuture<'_, ()>;

    /// Set while old connections are in use because no new one can be opened.
    fn unrenewed(&self) -> Option<Unrenewed>;
}

/// Why a pool could not replace its connections.
#[derive(Clone, Debug)]
pub struct Unrenewed {
    /// The time of the first failure.
    pub since: SystemTime,
    /// The code of the last one.
    pub code: &'static str,
    /// Its explanation.
    pub reason: String,
}
