//! Decides whether a source may have an outbox that has recorded another source, or none.
//!
//! Names can't show that two hosts are one server, so this looks at the other source's outbox.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::BoxFuture;
use outbox_runtime::advice::Failure;
use outbox_runtime::settings::{SourceList, Sources};
use outbox_runtime::{Database, describe};
use outbox_store::{Admitted, ListedSource, LiveTable, Observation, Refused, Schema};
use tokio::time::Instant;
use uuid::Uuid;

use crate::listing::{Listing, Outbox, OutboxPlace, Resembles, UNFINISHED};
use crate::reader::ListReader;
use crate::spare::SpareConnections;
use crate::wake::DEFAULT_SOURCE;

/// What the sources of one catalogue share.
pub(crate) struct Rivals {
    pub(crate) reader: ListReader,
    spare: SpareConnections,
    last_reading: tokio::sync::Mutex<Option<Reading>>,
    /// The first source that led to each outbox without a recorded source. With it, a command that
    /// only reads notices a second one.
    first_seen: Mutex<HashMap<LiveTable, String>>,
}

struct Reading {
    began_at: Instant,
    listing: Result<Arc<Listing>, Failure>,
}

/// A source as it was listed.
struct Candidate {
    name: String,
    place: OutboxPlace,
    resembles: Resembles,
    rivals: Arc<Rivals>,
}

impl Rivals {
    pub(crate) fn new(reader: ListReader) -> Self {
        Self {
            reader,
            spare: SpareConnections::default(),
            last_reading: tokio::sync::Mutex::default(),
            first_seen: Mutex::default(),
        }
    }

    pub(crate) fn candidate(self: &Arc<Self>, outbox: &Outbox) -> Arc<dyn ListedSource> {
        Arc::new(Candidate {
            name: outbox.name().to_owned(),
            place: outbox.place(),
            resembles: outbox.resembles,
            rivals: Arc::clone(self),
        })
    }

    fn first_at(&self, table: LiveTable, name: &str) -> String {
        let mut first_seen = self.first_seen.lock().unwrap_or_else(PoisonError::into_inner);
        if first_seen.len() > Sources::MAX {
            first_seen.clear();
        }
        first_seen.entry(table).or_insert_with(|| name.to_owned()).clone()
    }

    /// A list that was read after this call began. Callers that wait at the same time share one
    /// query.
    async fn fresh_listing(&self) -> Result<Arc<Listing>, Failure> {
        let asked_at = Instant::now();
        let mut last = self.last_reading.lock().await;
        if let Some(reading) = last.as_ref().filter(|it| it.began_at > asked_at) {
            return reading.listing.clone();
        }
        let began_at = Instant::now();
        let entries = self.reader.entries(self.spare.pool(&self.reader.base)).await;
        let listing = entries.map(|entries| Arc::new(self.reader.listing(entries, |_| None)));
        last.insert(Reading { began_at, listing }).listing.clone()
    }

    async fn look_at(
        &self,
        database: &Database,
        schema: Schema,
    ) -> Result<Option<Observation>, Failure> {
        let (pool, permit) = self.spare.pool(database).await?;
        let seen = pool.store(schema).observe().await;
        pool.close().await;
        seen.map_err(|error| describe(database, &error).into())
            .inspect_err(|failure| permit.report(database, failure))
    }
}

impl ListedSource for Candidate {
    fn name(&self) -> &str {
        &self.name
    }

    fn admit<'a>(&'a self, outbox: &'a Observation) -> BoxFuture<'a, Result<Admitted, Refused>> {
        Box::pin(async move {
            if self.resembles.main_outbox {
                self.leave_main_outbox_alone(outbox).await?;
            }
            match &outbox.source {
                Some(recorded) => self.compare_with(recorded, outbox).await,
                None if self.name == DEFAULT_SOURCE => Ok(Admitted::AsDefault),
                None => self.admit_to_unnamed(outbox).await,
            }
        })
    }

    fn id_of<'a>(&'a self, other: &'a str) -> BoxFuture<'a, Option<Uuid>> {
        Box::pin(async move {
            let other = self.rivals.fresh_listing().await.ok()?.find(other).ok()?;
            self.rivals.look_at(&other.database, other.schema.clone()).await.ok()??.id
        })
    }
}

impl Candidate {
    /// The source `default` has the first right to an outbox that has recorded no source.
    async fn admit_to_unnamed(&self, outbox: &Observation) -> Result<Admitted, Refused> {
        let mut admitted = Admitted::Unrivalled;
        if self.resembles.default_source || outbox.id.is_some() {
            admitted = self.compare_with(DEFAULT_SOURCE, outbox).await?;
        }
        let first = self.rivals.first_at(outbox.table, &self.name);
        if first != self.name {
            self.compare_with(&first, outbox).await?;
        }
        Ok(admitted)
    }

    async fn compare_with(&self, rival: &str, outbox: &Observation) -> Result<Admitted, Refused> {
        let name = &self.name;
        // Without a recorded source the rival is only a guess, so its outage stops nobody.
        let unknown = |Failure { message, is_transient, .. }| {
            let problem = format!(
                "the outbox of {name} has recorded the source {rival}, which can't be checked. \
                 Repair that source or take it off the list: {message}"
            );
            let refused = Refused { problem, is_transient };
            if outbox.source.is_some() { Err(refused) } else { Ok(Admitted::Unrivalled) }
        };

        let listing = self.rivals.fresh_listing().await.map_err(unchecked)?;
        if listing.outboxes.get(name).is_none_or(|it| it.place() != self.place) {
            let problem = format!(
                "the source {name} has changed in OUTBOX_SOURCES, and its old outbox may be \
                 another source's; restart a program that was started with --source"
            );
            return Err(Refused { problem, is_transient: true });
        } else if !listing.has(rival) {
            return Ok(Admitted::Unrivalled);
        }

        let other = match listing.find(rival) {
            Ok(other) => self.rivals.look_at(&other.database, other.schema.clone()).await,
            Err(failure) => Err(failure),
        };
        match other {
            Ok(Some(other)) if other.is_same_outbox(outbox) => Err(for_good(format!(
                "the source {name} leads to the same outbox as the source {rival}, which keeps it; \
                 correct or remove one of them in OUTBOX_SOURCES"
            ))),
            Ok(Some(other)) if other.id.is_some() && other.id == outbox.id => Ok(Admitted::AsCopy),
            Ok(Some(Observation { source: Some(owner), .. }))
                if owner != rival && outbox.source.is_some() =>
            {
                Ok(Admitted::Swapped)
            }
            Ok(_) => Ok(Admitted::Unrivalled),
            Err(failure) => unknown(failure),
        }
    }

    async fn leave_main_outbox_alone(&self, outbox: &Observation) -> Result<(), Refused> {
        let ListReader { sources, base, schema, .. } = &self.rivals.reader;
        let has_catalogue = matches!(sources.list(), Ok(SourceList::Query(_)));
        let Ok(schema) = Schema::new(schema) else { return Ok(()) };
        match self.rivals.look_at(base, schema).await {
            Ok(Some(main)) if main.is_same_outbox(outbox) => {
                Err(for_good(format!("the source {} is defined wrongly: {UNFINISHED}", self.name)))
            }
            Err(failure) if failure.is_transient && has_catalogue => Err(unchecked(failure)),
            // The login of the settings need not have an outbox. With a fixed list, their database
            // need not exist.
            _ => Ok(()),
        }
    }
}

fn for_good(problem: String) -> Refused {
    Refused { problem, is_transient: false }
}

fn unchecked(Failure { message, is_transient, .. }: Failure) -> Refused {
    Refused { problem: format!("cannot check whose outbox this is: {message}"), is_transient }
}
