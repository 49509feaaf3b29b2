//! The one connection that a server gets beyond its slots. It is for a caller that holds a slot
//! already, and could wait forever for a second.

use std::collections::HashMap;
use std::sync::Arc;

use outbox_runtime::advice::Failure;
use outbox_runtime::{ClosablePool, Connectors, Database};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct SpareConnections {
    connectors: Mutex<Connectors>,
    servers: Mutex<HashMap<String, Arc<Mutex<Option<LastFailure>>>>>,
}

/// Keep it until the pool is closed.
pub(crate) struct Permit(OwnedMutexGuard<Option<LastFailure>>);

struct LastFailure {
    database: Database,
    failure: Failure,
    seen_at: Instant,
}

impl SpareConnections {
    /// Waits until the server's spare connection is free. The pool is not connected yet.
    pub(crate) async fn pool(
        &self,
        database: &Database,
    ) -> Result<(ClosablePool, Permit), Failure> {
        let asked_at = Instant::now();
        let server = Arc::clone(self.servers.lock().await.entry(database.server()).or_default());
        let last_outage = server.lock_owned().await;
        if let Some(outage) = &*last_outage
            && outage.seen_at > asked_at
            && outage.database.is_same(database)
        {
            return Err(outage.failure.clone());
        }
        Ok((self.connectors.lock().await.pool(database)?, Permit(last_outage)))
    }
}

impl Permit {
    /// Passes an outage on to the callers that wait for the same database. Otherwise their timeouts
    /// would add up.
    pub(crate) fn report(mut self, database: &Database, failure: &Failure) {
        *self.0 = failure.is_transient.then(|| LastFailure {
            database: database.clone(),
            failure: failure.clone(),
            seen_at: Instant::now(),
        });
    }
}
