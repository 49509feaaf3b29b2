//! Lends out connections to the sources' servers.
//!
//! Each server has a few *slots*, and a slot has one pool of at most two connections. So the cap on connections can't be exceeded.
//! Slots are given out in the order of the requests. A pool is kept for the next source of the same database only while somebody
//! still works on that server.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant, SystemTime};

use futures_util::{StreamExt, future, stream};
use outbox_ops::Failure;
use outbox_runtime::{ClosablePool, Connectors, Database, logs};
use outbox_store::Store;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::listing::Place;
use crate::lock;
use crate::outages::{BUSY, Outages};

/// A sweep works on this many servers at once. That bounds its sockets and its memory.
const SERVERS_AT_ONCE: usize = 32;

/// A session caches the plans of every schema that it has served. So a pool is replaced after this many sources.
const USES_OF_A_POOL: u32 = 32;

/// Somebody in a hurry waits for a connection only for the time limit divided by this.
const HURRY: u32 = 5;

/// How often a source that got no connection of its own looks for a free one.
const LOOK_EVERY: Duration = Duration::from_millis(5);

const TOO_MANY_CONNECTIONS: &str = "53300";

/// The servers that a process has worked on.
pub struct Servers {
    n_slots: usize,
    by_address: Mutex<HashMap<String, Arc<Server>>>,
    connectors: Mutex<Connectors>,
    sweeping: Semaphore,
}

struct Server {
    slots: Arc<Semaphore>,
    /// The queue of sources that wait for another slot's pool.
    sharing: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    n_users: usize,
    /// The pools of free slots.
    idle: Vec<Held>,
    /// The database of each pool, idle or not.
    pooled: Vec<Weak<Database>>,
    outages: Outages,
    /// Connections that took too long for somebody in a hurry. They are kept apart, so that the others still try them.
    delays: Outages,
}

struct Held {
    pool: ClosablePool,
    database: Arc<Database>,
    n_uses: u32,
}

/// Somebody who works on a server, or waits for a slot there. The last one closes the idle pools.
struct User(Arc<Server>);

/// The right to use two connections to one database. Call [`Slot::leave`], because dropping it doesn't wait for them to close.
pub struct Slot {
    held: Held,
    permit: OwnedSemaphorePermit,
    user: User,
}

impl Servers {
    pub(crate) fn new(n_slots: usize) -> Self {
        Self {
            n_slots,
            by_address: Mutex::default(),
            connectors: Mutex::default(),
            sweeping: Semaphore::new(SERVERS_AT_ONCE),
        }
    }

    /// Waits for a slot on the database's server, and connects.
    ///
    /// # Errors
    /// If it can't connect, or failed to do so within the last ten seconds.
    pub async fn enter(&self, database: &Database) -> Result<Slot, Failure> {
        self.enter_within(database, None).await
    }

    /// Like [`Servers::enter`], but it gives up a slow connection early.
    ///
    /// # Errors
    /// As [`Servers::enter`], or if the connection is slow.
    pub async fn enter_in_a_hurry(&self, database: &Database) -> Result<Slot, Failure> {
        self.enter_within(database, Some(database.connect_timeout() / HURRY)).await
    }

    async fn enter_within(
        &self,
        database: &Database,
        patience: Option<Duration>,
    ) -> Result<Slot, Failure> {
        let user = self.user_of(database);
        match self.connect(&user.0, database, patience).await {
            Ok((held, permit)) => Ok(Slot { held, permit, user }),
            Err(failure) => {
                user.leave().await;
                Err(failure)
            }
        }
    }

    /// Forgets which connections have just failed. An operator who tries again expects a new attempt.
    pub fn forget_outages(&self) {
        for server in lock(&self.by_address).values() {
            lock(&server.state).outages = Outages::default();
        }
    }

    /// Calls `visit(source, is_first_turn)` for each source, and again in further rounds while it returns true. Each server has its own
    /// rounds, so a slow one delays only its own sources.
    pub async fn in_turns(
        &self,
        places: Vec<Arc<Place>>,
        visit: impl AsyncFn(Arc<Place>, bool) -> bool,
    ) {
        let servers = Self::by_server(places).into_values();
        future::join_all(servers.map(|places| self.in_turns_on_one_server(places, &visit))).await;
    }

    async fn in_turns_on_one_server(
        &self,
        mut places: Vec<Arc<Place>>,
        visit: &impl AsyncFn(Arc<Place>, bool) -> bool,
    ) {
        let mut is_first_turn = true;
        while !places.is_empty() {
            let again = Mutex::new(Vec::new());
            let take_turn = async |place: Arc<Place>| {
                if visit(Arc::clone(&place), is_first_turn).await {
                    lock(&again).push(place);
                }
            };
            self.each_on_one_server(places, &take_turn).await;
            places = again.into_inner().unwrap_or_default();
            is_first_turn = false;
        }
    }

    /// Groups sources by their server's address, and keeps their order.
    pub fn by_server(places: Vec<Arc<Place>>) -> BTreeMap<String, Vec<Arc<Place>>> {
        let mut by_server: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for place in places {
            by_server.entry(place.database.server()).or_default().push(place);
        }
        by_server
    }

    /// Calls `visit` for each source of one group of [`Servers::by_server`]. It never asks for more slots than there are, so a wake
    /// doesn't queue behind the whole sweep. Whatever `visit` logs names the source.
    pub async fn each_on_one_server(
        &self,
        places: Vec<Arc<Place>>,
        visit: &impl AsyncFn(Arc<Place>),
    ) {
        let Some(first) = places.first() else { return };
        let _sweeping = self.sweeping.acquire().await;
        let user = self.user_of(&first.database);
        let named = async |place: Arc<Place>| {
            Box::pin(logs::of_source(place.name(), visit(Arc::clone(&place)))).await;
        };
        stream::iter(places).for_each_concurrent(self.n_slots, named).await;
        user.leave().await;
    }

    fn user_of(&self, database: &Database) -> User {
        let new = || {
            Arc::new(Server {
                slots: Arc::new(Semaphore::new(self.n_slots)),
                sharing: Semaphore::new(1),
                state: Mutex::default(),
            })
        };
        let server =
            Arc::clone(lock(&self.by_address).entry(database.server()).or_insert_with(new));
        lock(&server.state).n_users += 1;
        User(server)
    }

    async fn connect(
        &self,
        server: &Server,
        database: &Database,
        patience: Option<Duration>,
    ) -> Result<(Held, OwnedSemaphorePermit), Failure> {
        // A database that refuses a further connection may still serve those that it has.
        let may_share = || patience.is_none() && !server.is_down() && server.has_pool(database);
        if !may_share() {
            server.check(database, patience)?;
        }
        let permit = Arc::clone(&server.slots).acquire_owned().await.expect("it is never closed");
        let held = match self.own_pool(server, database, patience).await {
            Err(failure) if may_share() => server.shared_pool(database, failure).await?,
            own => own?,
        };
        Ok((held, permit))
    }

    /// An idle pool of that database, or else a new one.
    async fn own_pool(
        &self,
        server: &Server,
        database: &Database,
        patience: Option<Duration>,
    ) -> Result<Held, Failure> {
        server.check(database, patience)?;
        match server.take_idle(database) {
            Some(held) if held.serves(database) => return server.opened(held, patience).await,
            Some(other) => other.pool.close().await,
            None => {}
        }
        let pool = lock(&self.connectors).pool(database)?;
        server.opened(server.hold(pool, database), patience).await
    }
}

impl Server {
    /// Why a new connection would fail now, if that is known.
    fn check(&self, database: &Database, patience: Option<Duration>) -> Result<(), Failure> {
        let (state, now) = (lock(&self.state), SystemTime::now());
        state.outages.check(database, now)?;
        if patience.is_some() { state.delays.check(database, now) } else { Ok(()) }
    }

    fn is_down(&self) -> bool {
        lock(&self.state).outages.is_down(SystemTime::now())
    }

    fn hold(&self, pool: ClosablePool, database: &Database) -> Held {
        let database = Arc::new(database.clone());
        let pooled = &mut lock(&self.state).pooled;
        pooled.retain(|database| database.strong_count() > 0);
        pooled.push(Arc::downgrade(&database));
        Held { pool, database, n_uses: 0 }
    }

    fn has_pool(&self, database: &Database) -> bool {
        lock(&self.state).pooled.iter().filter_map(Weak::upgrade).any(|it| it.is_same(database))
    }

    /// Another slot's pool, after a new connection has failed. Waiting occupies a slot that other databases could use. So it waits for
    /// the whole timeout only if the server answered that it is busy.
    async fn shared_pool(&self, database: &Database, failure: Failure) -> Result<Held, Failure> {
        let time = database.connect_timeout() / if failure.code == BUSY { 1 } else { HURRY };
        let held = tokio::time::timeout(time, self.wait_for_pool(database)).await;
        let held = held.ok().flatten().ok_or(failure)?;
        self.opened(held, None).await
    }

    /// Waits until a pool of that database is idle, however often it was used. `None` once they are all closed.
    async fn wait_for_pool(&self, database: &Database) -> Option<Held> {
        let _first_in_queue = self.sharing.acquire().await;
        while self.has_pool(database) {
            let idle =
                lock(&self.state).idle.extract_if(.., |it| it.database.is_same(database)).next();
            if idle.is_some() {
                return idle;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        None
    }

    /// Returns the pool with a connection, or closes it.
    async fn opened(&self, mut held: Held, patience: Option<Duration>) -> Result<Held, Failure> {
        if let Err(failure) = self.open(&held, patience).await {
            held.pool.close().await;
            return Err(failure);
        }
        held.n_uses += 1;
        Ok(held)
    }

    /// Makes sure that the pool has a connection, and remembers how that went.
    async fn open(&self, held: &Held, patience: Option<Duration>) -> Result<(), Failure> {
        let Held { pool, database, .. } = held;
        let started = Instant::now();
        let opened = match patience {
            Some(time) => tokio::time::timeout(time, pool.open()).await.map_err(|_| time),
            None => Ok(pool.open().await),
        };
        let (mut state, now) = (lock(&self.state), SystemTime::now());
        match opened {
            Ok(Ok(())) => {
                state.outages.connected();
                state.delays.connected();
                Ok(())
            }
            Ok(Err(error)) => {
                let mut failure = Failure::of_store(database, &error);
                if error.code() == TOO_MANY_CONNECTIONS {
                    failure = failure
                        .and("or lower OUTBOX_SOURCE_CONNECTIONS to the login's CONNECTION LIMIT");
                }
                state.outages.failed(database, &failure, started.elapsed(), now);
                Err(failure)
            }
            Err(time) => {
                let message = format!(
                    "no connection to {database} within {time:?}, and a wake waits no longer. If the database is only slow, \
                     raise OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS"
                );
                let failure = Failure::new("database_unreachable", message);
                state.delays.failed(database, &failure, time, now);
                Err(failure)
            }
        }
    }

    /// An idle pool of that database, or else any idle pool, which the caller must close before it opens its own.
    fn take_idle(&self, database: &Database) -> Option<Held> {
        let idle = &mut lock(&self.state).idle;
        let index = idle.iter().position(|held| held.serves(database)).unwrap_or(0);
        (index < idle.len()).then(|| idle.swap_remove(index))
    }
}

impl Held {
    fn serves(&self, database: &Database) -> bool {
        self.n_uses < USES_OF_A_POOL && self.database.is_same(database)
    }
}

impl User {
    async fn leave(self) {
        let idle = {
            let mut state = lock(&self.0.state);
            if state.n_users == 1 { std::mem::take(&mut state.idle) } else { Vec::new() }
        };
        drop(self);
        future::join_all(idle.into_iter().map(|held| held.pool.close())).await;
    }
}

impl Drop for User {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.n_users -= 1;
        if state.n_users == 0 {
            state.idle.clear();
            state.outages.all_closed();
        }
    }
}

impl Slot {
    /// The source's outbox, on this slot's connections. Don't use it after leaving the slot.
    pub fn store(&self, place: &Place) -> Store {
        self.held.pool.store(place.schema.clone())
    }

    pub(crate) fn pool(&self) -> &ClosablePool {
        &self.held.pool
    }

    /// Frees the slot. Its connections stay open only if somebody else works on the server.
    pub async fn leave(self) {
        let Self { held, permit, user } = self;
        lock(&user.0.state).idle.push(held);
        drop(permit);
        user.leave().await;
    }

    /// Frees the slot and closes its connections. Call it after a failure, because a statement may still be running.
    pub async fn close(self) {
        let Self { held, permit, user } = self;
        held.pool.close().await;
        drop(permit);
        user.leave().await;
    }
}
