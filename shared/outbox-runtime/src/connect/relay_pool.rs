//! Hands out a relay's connections to its store, by the rule of `lifetime.rs`.
//!
//! If its only connection is in use, a plain pool makes the caller sign in, and fails it if that is
//! refused. Here the caller gets whichever is ready first: the one in use, or a new one.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::{Hook, HookError, Object, Pool, PoolError, TimeoutType};
use outbox_store::{RenewingPool, Schema, Store, Unrenewed};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::connect::connector::Connector;
use crate::connect::credentials;
use crate::connect::database::{pool_on, store_on, wait_timeout};
use crate::connect::error::Error;
use crate::connect::idle::Idle;
use crate::connect::lifetime::{Lifetime, Supplier};
use crate::settings::Database;

struct RelayPool {
    pool: Pool,
    lifetime: Arc<Lifetime>,
    wait_timeout: Duration,
    /// Serves the callers in the order of their arrival.
    queue: Mutex<()>,
}

/// Like [`store`](crate::store), for a relay. It waits for no sign-in while it has a connection.
pub fn relay_store(database: &Database, schema: Schema) -> Result<Store, Error> {
    Ok(relay_store_on(database, schema, Connector::new(database, credentials::of(database))?))
}

pub(super) fn relay_store_on(database: &Database, schema: Schema, connector: Connector) -> Store {
    let cancel = connector.cancel();
    let lifetime = Lifetime::new(database, connector);
    let idle = Idle::new(database.idle_timeout);
    // The store pings an idle connection itself.
    let check = Hook::sync_fn(move |_, metrics| {
        let has_expired = idle.needs_ping(metrics) && idle.has_expired(metrics);
        if has_expired { Err(HookError::message("idle for too long")) } else { Ok(()) }
    });
    let pool = pool_on(database, Supplier(Arc::clone(&lifetime)), check);
    lifetime.attach(&pool);
    let store = store_on(database, schema, pool.clone(), cancel);
    let wait_timeout = wait_timeout(database);
    store.with_renewing_pool(Arc::new(RelayPool {
        pool,
        lifetime,
        wait_timeout,
        queue: Mutex::new(()),
    }))
}

impl RelayPool {
    /// Waits until the pool can answer without a sign-in, or has no connection at all.
    async fn ready(&self) {
        let _turn = self.queue.lock().await;
        loop {
            let changed = self.lifetime.changed.notified();
            self.renew_if_due();
            let status = self.pool.status();
            let has_room = status.size < status.max_size;
            if status.size == 0 || status.available > 0 || (has_room && self.lifetime.has_spare()) {
                return;
            }
            if has_room {
                self.lifetime.start_sign_in();
            }
            changed.await;
        }
    }

    fn close_retired(&self) {
        self.pool
            .retain(|client, metrics| !client.is_closed() && !self.lifetime.has_retired(&metrics));
    }
}

impl RenewingPool for RelayPool {
    fn acquire(&self) -> Pin<Box<dyn Future<Output = Result<Object, PoolError>> + Send + '_>> {
        Box::pin(async {
            let ready = timeout(self.wait_timeout, self.ready()).await;
            ready.map_err(|_| PoolError::Timeout(TimeoutType::Wait))?;
            self.pool.get().await
        })
    }

    fn released(&self) {
        self.lifetime.changed.notify_waiters();
    }

    fn close_spare(&self) {
        self.lifetime.close_spare();
    }

    fn renew_if_due(&self) {
        self.close_retired();
        if self.pool.status().size > 0 || self.lifetime.has_spare() {
            self.lifetime.renew_if_due();
        }
    }

    fn settled(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            self.lifetime.settled().await;
            self.close_retired();
        })
    }

    fn unrenewed(&self) -> Option<Unrenewed> {
        self.lifetime.unrenewed()
    }
}
