//! Opens and closes the connections to the sources' servers.
//!
//! Each slot of a server has one pool of at most two connections. So the cap on connections also
//! holds for work outside the scheduler, such as the catalogue's query. A pool is kept for the next
//! source of the same database.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use futures_util::future;
use outbox_runtime::advice::Failure;
use outbox_runtime::{ClosablePool, Connectors, Database, describe};
use outbox_store::Store;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::connect_times::ConnectTimes;
use crate::listing::Outbox;

/// A session caches the plans of every schema that it has served. So a pool is replaced after this
/// many sources.
const USES_OF_A_POOL: u32 = 32;

/// Over all servers, so that idle pools can't use up the sockets.
const MOST_IDLE_POOLS: usize = 64;

/// The codes of an outbox that has the wrong version, schema name or source.
const FAILED_CHECKS: [&str; 3] = ["schema_version", "OB003", "wrong_source"];

const TOO_MANY_CONNECTIONS: &str = "53300";

/// The connections of a process.
pub struct Connections {
    /// How many sources of one server can be connected at once.
    pub n_slots: usize,
    slots: RefCell<HashMap<String, Arc<Semaphore>>>,
    idle: RefCell<Vec<Pool>>,
    connectors: RefCell<Connectors>,
    connect_times: RefCell<ConnectTimes>,
}

pub(crate) struct Pool {
    pub(crate) connections: ClosablePool,
    database: Database,
    server: String,
    n_uses: u32,
}

/// An outbox that is connected. Call [`Slot::leave`] or [`Slot::close`], because dropping it cuts
/// its connections.
pub struct Slot<'a> {
    /// Don't use it after leaving the slot.
    pub store: Store,
    /// `None` for a single outbox, which keeps its own connections.
    pooled: Option<(Pool, OwnedSemaphorePermit)>,
    owner: &'a Connections,
}

impl Connections {
    pub(crate) fn new(n_slots: usize) -> Self {
        Self {
            n_slots,
            slots: RefCell::default(),
            idle: RefCell::default(),
            connectors: RefCell::default(),
            connect_times: RefCell::default(),
        }
    }

    /// Waits for a slot on the outbox's server, and connects.
    pub async fn enter(&self, outbox: &Outbox) -> Result<Slot<'_>, Failure> {
        if let Some(store) = &outbox.permanent_store {
            return Ok(Slot { store: store.clone(), pooled: None, owner: self });
        }
        let (pool, permit) = Box::pin(self.connect(&outbox.database)).await?;
        let store = pool.connections.store(outbox.schema.clone()).for_source(outbox.listed.clone());
        Ok(Slot { store, pooled: Some((pool, permit)), owner: self })
    }

    pub(crate) async fn connect(
        &self,
        database: &Database,
    ) -> Result<(Pool, OwnedSemaphorePermit), Failure> {
        let server = database.server();
        let new = || Arc::new(Semaphore::new(self.n_slots));
        let slots = Arc::clone(self.slots.borrow_mut().entry(server.clone()).or_insert_with(new));
        let permit = slots.acquire_owned().await.expect("it is never closed");
        let mut pool = self.pool_for(database, server).await?;
        pool.n_uses += 1;
        let started = Instant::now();
        let Err(error) = pool.connections.open().await else {
            self.connect_times.borrow_mut().add(&pool.server, started.elapsed(), SystemTime::now());
            return Ok((pool, permit));
        };
        pool.connections.close().await;
        let failure = Failure::from(describe(database, &error));
        Err(match error.code() {
            TOO_MANY_CONNECTIONS => {
                failure.and("or lower OUTBOX_SOURCE_CONNECTIONS to the login's CONNECTION LIMIT")
            }
            _ => failure,
        })
    }

    /// How long a connection to that database may take, judging by the last ones to its server.
    pub fn longest_expected(&self, database: &Database) -> Duration {
        self.connect_times.borrow().longest_expected(&database.server(), SystemTime::now())
    }

    /// An idle pool of that database, or else a new one. A new one replaces any idle pool of its
    /// server.
    async fn pool_for(&self, database: &Database, server: String) -> Result<Pool, Failure> {
        let is_usable = |it: &Pool| it.n_uses < USES_OF_A_POOL && !it.connections.is_old();
        if let Some(pool) = self.take_idle(|it| is_usable(it) && it.database.is_same(database)) {
            return Ok(pool);
        }
        if let Some(other) = self.take_idle(|it| it.server == server) {
            other.connections.close().await;
        }
        let connections = self.connectors.borrow_mut().pool(database)?;
        Ok(Pool { connections, database: database.clone(), server, n_uses: 0 })
    }

    fn take_idle(&self, fits: impl Fn(&Pool) -> bool) -> Option<Pool> {
        self.idle.borrow_mut().extract_if(.., |pool| fits(pool)).next()
    }

    pub(crate) async fn close_idle(&self, server: &str) {
        let idle = std::iter::from_fn(|| self.take_idle(|it| it.server == server));
        future::join_all(idle.map(|pool| pool.connections.close())).await;
    }
}

impl Slot<'_> {
    /// Ends a scheduled visit. If it has not failed, its connections stay open until the scheduler
    /// has no visit left on the server.
    pub async fn leave(self, failure: Option<&Failure>) {
        // After most failures, a statement may still be running.
        let is_usable = failure.is_none_or(|it| FAILED_CHECKS.contains(&it.code.as_str()));
        if !is_usable || self.owner.idle.borrow().len() >= MOST_IDLE_POOLS {
            return self.close().await;
        }
        self.owner.idle.borrow_mut().extend(self.pooled.map(|(pool, _permit)| pool));
    }

    /// Frees the slot and closes its connections.
    pub async fn close(self) {
        if let Some((pool, _permit)) = self.pooled {
            pool.connections.close().await;
        }
    }
}
