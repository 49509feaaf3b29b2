//! Keeps the purge to the outboxes that the service serves.
//!
//! The purge has a URL of its own, which may lead around a pooler. So names can't show that both URLs
//! reach one outbox, and neither can its id, which a copy shares. The running server's tables can.

use std::cell::RefCell;

use outbox_runtime::advice::Failure;
use outbox_runtime::settings::{SourceRole, Sources};
use outbox_runtime::{Connectors, Database, Settings};
use outbox_sources::{Catalogue, Outbox};
use outbox_store::{LiveTable, Store};

const CODE: &str = "purge_other_outbox";

/// Where the relay's own settings lead.
pub(crate) struct Served {
    database: Database,
    /// `None` for a single outbox.
    catalogue: Option<Catalogue>,
    connectors: RefCell<Connectors>,
}

impl Served {
    pub(crate) fn new(sources: Option<Sources>, settings: &Settings) -> Self {
        let Settings { database, schema, .. } = settings;
        let list =
            |sources| Catalogue::of_sources(sources, database.clone(), schema, SourceRole::Relay);
        Self {
            database: database.clone(),
            catalogue: sources.map(list),
            connectors: RefCell::default(),
        }
    }

    /// Reads the relay's list of sources. The purge's own list may come from another database.
    pub(crate) async fn read_list(&self) -> Result<(), Failure> {
        if let Some(catalogue) = &self.catalogue {
            catalogue.read().await?;
        }
        Ok(())
    }

    /// Fails unless the relay's login reaches the very outbox that the purge has reached. It opens
    /// one connection, and closes it again.
    pub(crate) async fn check(&self, purged: &Outbox, store: &Store) -> Result<(), Failure> {
        let other = |why: String| {
            let advice = "so nothing was deleted. Correct OUTBOX_PURGE_DATABASE_URL";
            Failure::new(
                CODE,
                format!("the purge reaches {}, but {why}, {advice}", purged.database),
            )
        };
        let (database, schema) = match &self.catalogue {
            None => (self.database.clone(), purged.schema.clone()),
            Some(catalogue) => {
                let missing = |_| other("the relay's list lacks this source".to_owned());
                let served = catalogue.last().find(purged.name()).map_err(missing)?;
                (served.database.clone(), served.schema.clone())
            }
        };

        let pool = self.connectors.borrow_mut().pool(&database)?;
        let served = live_table(&pool.store(schema.clone())).await;
        pool.close().await;
        let served =
            served.map_err(|error| database.failure(&error, Some("outbox_relay"), &schema))?;
        let reached = live_table(store).await.map_err(|error| {
            // The relay's login works, so no alert of the relay reports this one.
            let failure = purge_failure(purged, &error);
            Failure { is_transient: failure.is_transient && self.catalogue.is_some(), ..failure }
        })?;
        if served.is_none() || served != reached {
            return Err(other(format!("the relay serves another outbox at {database}")));
        }
        Ok(())
    }
}

/// Explains an error of the purge's own connection.
pub(crate) fn purge_failure(outbox: &Outbox, error: &outbox_store::Error) -> Failure {
    outbox.database.failure(error, Some("outbox_admin"), &outbox.schema)
}

async fn live_table(store: &Store) -> Result<Option<LiveTable>, outbox_store::Error> {
    Ok(store.observe().await?.map(|seen| seen.table))
}
