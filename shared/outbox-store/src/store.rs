//! The store: a pool, and the schema that its statements are for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use deadpool_postgres::Pool;

use crate::connection::cancel::Canceller;
use crate::connection::renewing_pool::RenewingPool;
use crate::connection::session::Sessions;
use crate::connection::settings::{BEGIN_GUARDED, BEGIN_TIMED};
use crate::error::Error;
use crate::identity::observation::{ListedSource, Observation};
use crate::relay::doorbell_config::Doorbell;
use crate::relay::targets::{OwnTargets, Poller};
use crate::schema::name::Schema;
use crate::statement::sql;

/// One outbox, as the relay, the purge and the operator's commands reach it. Cheap to clone.
///
/// Every method borrows a connection from the pool, and leaves no transaction open. If a future is
/// dropped, the server may still run its statement. A claim's lease then runs out, and a mark may
/// or may not be written.
#[derive(Clone)]
pub struct Store {
    pub(crate) pool: Pool,
    pub(crate) schema: Schema,
    pub(crate) run_interval: Option<std::time::Duration>,
    /// See [`Store::with_settings_digest`].
    pub(crate) settings_digest: Option<Arc<str>>,
    /// See [`Store::record_runs_as_woken`].
    pub(crate) is_woken: Arc<std::sync::atomic::AtomicBool>,
    /// See [`Store::interrupt`].
    pub(crate) is_interrupted: Arc<std::sync::atomic::AtomicBool>,
    /// Set while the last scan found no bookmark. Statements then use whole bounds
    /// (`connection/whole_bounds.rs`).
    pub(crate) has_no_bookmark: Arc<std::sync::atomic::AtomicBool>,
    /// Set while the last poll found that row security applies to this login.
    pub(crate) has_row_security: Arc<std::sync::atomic::AtomicBool>,
    pub(crate) sessions: Arc<Sessions>,
    /// See [`Store::owning_its_pool`].
    pub(crate) owns_pool: bool,
    /// Opens a transaction around each [`Store::query`]. See [`Store::with_server_timeouts`].
    pub(crate) begin_query: Option<&'static str>,
    /// `None` without sources.
    pub(crate) source: Option<Arc<dyn ListedSource>>,
    /// See [`Store::last_adopted`].
    pub(crate) adopted: Arc<Mutex<Option<(SystemTime, Observation)>>>,
    /// The destinations whose groups are unordered. See [`Store::for_destinations`].
    pub(crate) unordered: Arc<BTreeSet<String>>,
    /// The destinations whose holds end, each with that age in seconds. See [`Store::for_destinations`].
    pub(crate) hold_limits: Arc<BTreeMap<String, i64>>,
    /// See [`Store::for_destinations`].
    pub(crate) own_targets: Arc<OwnTargets>,
    /// See [`Store::with_poller`].
    pub(crate) poller: Arc<Poller>,
    /// See [`Store::cancelling_with`].
    pub(crate) canceller: Option<Canceller>,
    /// See [`Store::with_doorbell`].
    pub(crate) doorbell: Option<Arc<Doorbell>>,
    /// See [`Store::with_doorbell_setting`].
    pub(crate) is_doorbell_wanted: bool,
    /// See [`Store::with_renewing_pool`].
    pub(crate) renewing_pool: Option<Arc<dyn RenewingPool>>,
}

impl Store {
    /// A store on that pool. It doesn't connect yet.
    pub fn new(pool: Pool, schema: Schema) -> Self {
        Self {
            pool,
            schema,
            run_interval: None,
            settings_digest: None,
            is_woken: Arc::default(),
            is_interrupted: Arc::default(),
            has_no_bookmark: Arc::default(),
            has_row_security: Arc::default(),
            sessions: Arc::default(),
            owns_pool: false,
            begin_query: None,
            source: None,
            adopted: Arc::default(),
            unordered: Arc::default(),
            hold_limits: Arc::default(),
            own_targets: Arc::default(),
            poller: Arc::default(),
            canceller: None,
            doorbell: None,
            is_doorbell_wanted: true,
            renewing_pool: None,
        }
    }

    /// Promises that nothing else uses the pool. The store may then change the settings of its
    /// sessions.
    #[must_use]
    pub fn owning_its_pool(self) -> Self {
        Self { owns_pool: true, ..self }
    }

    /// The same store, but the server also ends the statements of [`Store::query`], shortly before
    /// we would abandon them. A program that exits then leaves no session waiting for a lock.
    /// The statements also run without JIT.
    #[must_use]
    pub fn with_server_timeouts(&self) -> Self {
        Self { begin_query: Some(BEGIN_TIMED), ..self.clone() }
    }

    /// The same store, but [`Store::query`] waits for a lock only as long as a change does.
    #[must_use]
    pub fn with_guards(&self) -> Self {
        Self { begin_query: Some(BEGIN_GUARDED), ..self.clone() }
    }

    /// A new store for another schema, which shares this one's connections.
    #[must_use]
    pub fn neighbour(&self, schema: Schema) -> Self {
        Self {
            sessions: Arc::clone(&self.sessions),
            owns_pool: self.owns_pool,
            begin_query: self.begin_query,
            renewing_pool: self.renewing_pool.clone(),
            ..Self::new(self.pool.clone(), schema)
        }
    }

    /// The same for a source among many. [`Store::check_version`] then refuses another source's
    /// outbox.
    #[must_use]
    pub fn for_source(self, source: Option<Arc<dyn ListedSource>>) -> Self {
        Self { source, adopted: Arc::default(), ..self }
    }

    /// The source that it was opened for.
    pub fn source_name(&self) -> Option<&str> {
        self.source.as_deref().map(ListedSource::name)
    }

    /// The name of the outbox's schema.
    pub fn schema(&self) -> &str {
        self.schema.name()
    }

    /// See [`Store::record_runs_as_woken`].
    pub fn is_woken(&self) -> bool {
        self.is_woken.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Asks long work on this store and its clones to stop between two statements, from now on.
    pub fn interrupt(&self) {
        self.is_interrupted.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// See [`Store::interrupt`].
    pub fn is_interrupted(&self) -> bool {
        self.is_interrupted.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Checks that the database accepts writes. Call it before work that must write.
    ///
    /// # Errors
    /// [`Error::ReadOnly`] if it doesn't. The idle connections are then closed: after a failover
    /// they lead to the old server, and a new connection may reach the new one.
    pub async fn check_takes_writes(&self) -> Result<(), Error> {
        if self.query(sql!("takes_writes.sql")).await? {
            return Ok(());
        }
        self.close_idle();
        Err(Error::ReadOnly)
    }

    /// Whether this login can make an operator's changes here.
    pub async fn may_operate(&self) -> Result<bool, Error> {
        self.query(sql!("may_operate.sql")).await
    }
}
