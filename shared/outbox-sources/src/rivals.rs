//! Decides whether a source may have an outbox that has recorded another source, or none.
//!
//! Names can't show that two hosts are one server, so this looks at the other source's outbox. It uses one brief connection at a time,
//! outside the slots: its caller holds a slot already, and could wait forever for a second.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::BoxFuture;
use outbox_advice::Failure;
use outbox_runtime::settings::{SourceList, Sources};
use outbox_runtime::{ClosablePool, Connectors, Database, describe};
use outbox_store::{Admitted, ListedSource, LiveTable, Refused, Schema, Sighting};

use crate::listing::{Listing, Outbox, Place, Resembles, UNFINISHED};
use crate::reader::Reader;
use crate::wake::DEFAULT_SOURCE;

/// What the sources of one catalogue share.
pub(crate) struct Rivals {
    pub(crate) reader: Reader,
    connectors: Mutex<Connectors>,
    /// The first source that led to each outbox without a recorded source. With it, a command that only reads notices a second one.
    first_seen: Mutex<HashMap<LiveTable, String>>,
}

/// A source as it was listed.
struct Candidate {
    name: String,
    place: Place,
    resembles: Resembles,
    rivals: Arc<Rivals>,
}

impl Rivals {
    pub(crate) fn new(reader: Reader) -> Self {
        Self { reader, connectors: Mutex::default(), first_seen: Mutex::default() }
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

    async fn fresh_listing(&self) -> Result<Listing, Failure> {
        let connect = async { Ok((self.pool(&self.reader.base)?, ())) };
        let entries = self.reader.entries(connect).await?;
        Ok(self.reader.listing(entries, |_| None))
    }

    async fn look_at(
        &self,
        database: &Database,
        schema: Schema,
    ) -> Result<Option<Sighting>, Failure> {
        let pool = self.pool(database)?;
        let seen = pool.store(schema).sighting().await;
        pool.close().await;
        seen.map_err(|error| describe(database, &error).into())
    }

    fn pool(&self, database: &Database) -> Result<ClosablePool, Failure> {
        Ok(self.connectors.lock().unwrap_or_else(PoisonError::into_inner).pool(database)?)
    }
}

impl ListedSource for Candidate {
    fn name(&self) -> &str {
        &self.name
    }

    fn admit<'a>(&'a self, outbox: &'a Sighting) -> BoxFuture<'a, Result<Admitted, Refused>> {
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
}

impl Candidate {
    /// The source `default` has the first right to an outbox that has recorded no source.
    async fn admit_to_unnamed(&self, outbox: &Sighting) -> Result<Admitted, Refused> {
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

    async fn compare_with(&self, rival: &str, outbox: &Sighting) -> Result<Admitted, Refused> {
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
            Ok(Some(Sighting { source: Some(owner), .. }))
                if owner != rival && outbox.source.is_some() =>
            {
                Ok(Admitted::IfSwapIsConfirmed)
            }
            Ok(_) => Ok(Admitted::Unrivalled),
            Err(failure) => unknown(failure),
        }
    }

    async fn leave_main_outbox_alone(&self, outbox: &Sighting) -> Result<(), Refused> {
        let Reader { sources, base, schema, .. } = &self.rivals.reader;
        let has_catalogue = matches!(sources.list(), Ok(SourceList::Query(_)));
        let Ok(schema) = Schema::new(schema) else { return Ok(()) };
        match self.rivals.look_at(base, schema).await {
            Ok(Some(main)) if main.is_same_outbox(outbox) => {
                Err(for_good(format!("the source {} is defined wrongly: {UNFINISHED}", self.name)))
            }
            Err(failure) if failure.is_transient && has_catalogue => Err(unchecked(failure)),
            // The login of the settings need not have an outbox. With a fixed list, their database need not exist.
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
