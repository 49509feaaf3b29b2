//! Keeps the list of sources, and decides when to read it again.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use outbox_runtime::advice::Failure;
use outbox_runtime::settings::{SourceEntry, SourceRole, Sources};
use outbox_runtime::{Database, Settings, logs};
use outbox_store::{ListedSource, Schema, Store};

use crate::connections::Connections;
use crate::listing::{Listing, MOST_NAMED, Outbox, Resembles, UNNAMED};
use crate::reader::ListReader;
use crate::rivals::Rivals;

/// The code of a list without a valid source.
pub const EMPTY_CATALOGUE: &str = "empty_catalogue";

/// How long wakes rely on a list that has their sources.
const KEEP_FOR: Duration = Duration::from_mins(1);

/// How long an operator's commands rely on a list. A command for all sources then doesn't read it
/// once for each source.
const KEEP_FOR_OPERATORS: Duration = Duration::from_secs(10);

/// Wakes for an unknown source read the list again, but no more often than this.
const SHORTEST_GAP: Duration = Duration::from_secs(1);

/// How long wakes wait for a new list if there is an old one, and how long they then keep to the
/// old one.
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);

/// Once in this time, wakes wait for the list however long it takes. Otherwise a slow catalogue
/// would never be read.
const WAIT_IN_FULL_EVERY: Duration = Duration::from_mins(3);

/// The sources of a program, and its connections to them.
pub struct Catalogue {
    pub connections: Connections,
    /// Which of a source's logins it uses.
    pub role: SourceRole,
    /// `None` for a single outbox, whose list never changes.
    pub sources: Option<Sources>,
    rivals: Option<Arc<Rivals>>,
    known: RefCell<Option<CachedListing>>,
}

/// The times are the wall clock's, because the monotonic one may stand still in a frozen function.
#[derive(Clone)]
struct CachedListing {
    listing: Arc<Listing>,
    read_at: SystemTime,
    failed_at: Option<SystemTime>,
    /// When wakes last waited in full for a list, or got one.
    waited_at: SystemTime,
}

impl CachedListing {
    fn new(listing: Arc<Listing>, read_at: SystemTime) -> Self {
        Self { listing, read_at, failed_at: None, waited_at: read_at }
    }
}

impl Catalogue {
    /// The sources of the settings, or their single outbox. It connects to nothing yet.
    pub fn new(
        sources: Option<Sources>,
        settings: &Settings,
        role: SourceRole,
    ) -> Result<Self, Failure> {
        match sources {
            Some(sources) => {
                Ok(Self::of_sources(sources, settings.database.clone(), &settings.schema, role))
            }
            None => Self::single(settings, role, None),
        }
    }

    /// A query runs on `base`. The sources get `base` and `schema`, except for what they name
    /// themselves.
    pub fn of_sources(sources: Sources, base: Database, schema: &str, role: SourceRole) -> Self {
        let connections = Connections::new(sources.n_at_once);
        let reader = ListReader { sources: sources.clone(), base, schema: schema.to_owned(), role };
        let rivals = Some(Arc::new(Rivals::new(reader)));
        Self { connections, role, sources: Some(sources), rivals, known: RefCell::default() }
    }

    /// A list of one unnamed source. Give `listed` if the settings are those of a source that
    /// `--source` has chosen.
    pub fn single(
        settings: &Settings,
        role: SourceRole,
        listed: Option<Arc<dyn ListedSource>>,
    ) -> Result<Self, Failure> {
        let database = settings.database.clone();
        let schema = Schema::new(&settings.schema).map_err(|it| Failure::usage(it.to_string()))?;

        let has_doorbell = settings.relay.has_doorbell;
        let open = match role {
            SourceRole::Relay if has_doorbell && listed.is_none() => {
                outbox_runtime::store_with_doorbell
            }
            SourceRole::Relay => outbox_runtime::relay_store,
            _ => outbox_runtime::store,
        };
        let store = open(&database, schema.clone())?.with_doorbell_setting(has_doorbell);
        let permanent_store = Some(store.for_source(listed.clone()));

        let (source, resembles) = (SourceEntry::default(), Resembles::default());
        let outbox =
            Arc::new(Outbox { source, database, schema, listed, resembles, permanent_store });
        let listing =
            Listing { outboxes: [(UNNAMED.to_owned(), outbox)].into(), ..Listing::default() };
        Ok(Self {
            connections: Connections::new(1),
            role,
            sources: None,
            rivals: None,
            known: RefCell::new(Some(CachedListing::new(Arc::new(listing), SystemTime::now()))),
        })
    }

    pub fn is_single(&self) -> bool {
        self.sources.is_none()
    }

    /// A single outbox, on the connections that it keeps.
    pub fn single_store(&self) -> Option<Store> {
        self.last().outboxes.get(UNNAMED)?.permanent_store.clone()
    }

    /// The outbox in the database and schema of the settings, whether or not it exists or is listed.
    /// `None` for a single outbox.
    pub fn outbox_of_settings(&self) -> Option<Outbox> {
        let ListReader { base, schema, .. } = &self.rivals.as_ref()?.reader;
        Some(Outbox {
            source: SourceEntry::default(),
            database: base.clone(),
            schema: Schema::new(schema).ok()?,
            listed: None,
            resembles: Resembles::default(),
            permanent_store: None,
        })
    }

    /// Reads the list now.
    ///
    /// # Errors
    /// If the file or the query fails, or has too many sources.
    pub async fn read(&self) -> Result<Arc<Listing>, Failure> {
        let Some(rivals) = &self.rivals else { return Ok(self.last()) };
        let (reader, read_at) = (&rivals.reader, SystemTime::now());
        let connect = async {
            let (pool, slot) = self.connections.connect(&reader.base).await?;
            Ok((pool.connections, slot))
        };
        let entries = Box::pin(reader.entries(connect)).await?;
        let listing = Arc::new(reader.listing(entries, |outbox| Some(rivals.candidate(outbox))));
        self.known.replace(Some(CachedListing::new(Arc::clone(&listing), read_at)));
        Ok(listing)
    }

    /// Reads the list for a relay's or a purge's sweep, and logs the entries that have become
    /// wrong.
    ///
    /// # Errors
    /// As [`Catalogue::read`], or if no source is left to visit.
    pub async fn read_for_sweep(&self) -> Result<(), Failure> {
        let before = self.last();
        let listing = self.read().await?;
        let new = listing.broken.iter().filter(|(name, _)| !before.broken.contains_key(*name));
        for (name, error) in new.take(MOST_NAMED) {
            logs::about_source(name, || tracing::error!(error, "source is defined wrongly"));
        }
        if listing.outboxes.is_empty() {
            let message = "OUTBOX_SOURCES lists no valid source; check its entries, and that row security \
                           doesn't hide them from this login";
            return Err(Failure::new(EMPTY_CATALOGUE, message.to_owned()));
        }
        Ok(())
    }

    /// The list that was read last, or an empty one. Sweeps fall back on it while the catalogue is
    /// down.
    pub fn last(&self) -> Arc<Listing> {
        self.known.borrow().as_ref().map_or_default(|known| Arc::clone(&known.listing))
    }

    /// A list for serving these sources at once. It is read again if it is old or lacks one of
    /// them. If that fails or is slow, the old list is used.
    ///
    /// # Errors
    /// As [`Catalogue::read`], if there is no old list.
    pub async fn recent<'a>(
        &self,
        mut names: impl Iterator<Item = &'a str>,
    ) -> Result<Arc<Listing>, Failure> {
        let known = self.known.borrow().clone();
        let Some(CachedListing { listing, read_at, failed_at, waited_at }) = known else {
            return self.read().await;
        };

        let keep_for = if names.all(|name| listing.has(name)) { KEEP_FOR } else { SHORTEST_GAP };
        if is_within(read_at, keep_for)
            || failed_at.is_some_and(|at| is_within(at, PAUSE_AFTER_FAILURE))
        {
            return Ok(listing);
        }

        let waits_in_full = !is_within(waited_at, WAIT_IN_FULL_EVERY);
        let connect_limit = if waits_in_full { Duration::MAX } else { PATIENCE };
        let error = match tokio::time::timeout(connect_limit, self.read()).await {
            Ok(Ok(listing)) => return Ok(listing),
            Ok(Err(failure)) => failure.message,
            Err(_) => "no answer within a second".to_owned(),
        };

        tracing::warn!(error, "could not list the sources, so the last list is used");
        if let Some(known) = &mut *self.known.borrow_mut() {
            known.failed_at = Some(SystemTime::now());
            known.waited_at = if waits_in_full { SystemTime::now() } else { waited_at };
        }
        Ok(listing)
    }

    /// The source of that name, for an operator. The list is read again unless it is ten seconds
    /// old at most and has the source.
    pub async fn find(&self, name: &str) -> Result<Arc<Outbox>, Failure> {
        let known = self
            .known
            .borrow()
            .clone()
            .filter(|known| is_within(known.read_at, KEEP_FOR_OPERATORS));
        match known.and_then(|known| known.listing.find(name).ok()) {
            Some(outbox) => Ok(outbox),
            None => self.read().await?.find(name),
        }
    }
}

fn is_within(time: SystemTime, limit: Duration) -> bool {
    time.elapsed().is_ok_and(|age| age < limit)
}
