//! The admin function with many outboxes. A request works on the source that its event names, and
//! leaves no connection open.

use std::sync::Arc;

use outbox_ops::{Failure, Reply, catalogue};
use outbox_runtime::Settings;
use outbox_runtime::settings::{self, Migration, SourceRole};
use outbox_sources::{Catalogue, Listing, Outbox};

const NAME_A_SOURCE: &str =
    r#"In an event, add "source": "NAME"; {"command": "sources"} lists them"#;

pub(crate) struct AdminSources {
    pub(crate) catalogue: Catalogue,
    /// Runs the query with the migration secret, because the function's own login may not exist
    /// before the first migration.
    as_owner: Option<Catalogue>,
}

impl AdminSources {
    /// `None` with a single outbox.
    pub(crate) fn from_env(settings: &Settings, migration: Option<&Migration>) -> Option<Self> {
        let catalogue = Catalogue::of_sources(
            settings::Sources::from_env()?,
            settings.database.clone(),
            &settings.schema,
            SourceRole::Admin,
        );
        let as_owner = migration.zip(settings::Sources::from_env()).map(|(migration, sources)| {
            Catalogue::of_sources(
                sources,
                migration.database.clone(),
                &settings.schema,
                SourceRole::Owner,
            )
        });
        Some(Self { catalogue, as_owner })
    }

    pub(crate) async fn list(&self, for_migrate: bool, for_doctor: bool) -> Result<Reply, Failure> {
        let mut names = self.read(for_migrate, catalogue::names).await?;
        if for_doctor {
            names.notes.extend(Box::pin(catalogue::unlisted_outbox(&self.catalogue)).await);
        }
        Ok(Reply::new(&names))
    }

    pub(crate) async fn all_to_migrate(&self) -> Result<Arc<Listing>, Failure> {
        self.read(true, Catalogue::read).await
    }

    pub(crate) async fn find(&self, name: &str, for_migrate: bool) -> Result<Arc<Outbox>, Failure> {
        self.read(for_migrate, async |catalogue: &Catalogue| catalogue.find(name).await).await
    }

    async fn read<T>(
        &self,
        for_migrate: bool,
        read: impl AsyncFn(&Catalogue) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        match (Box::pin(read(&self.catalogue)).await, &self.as_owner) {
            (Err(failure), Some(as_owner))
                if for_migrate && failure.code != "usage" && !failure.is_transient =>
            {
                Box::pin(read(as_owner)).await
            }
            (answer, _) => answer,
        }
    }
}

/// The refusal of an event without a source. `outbox --via` gets it before each command for all
/// sources, so it is not logged.
pub(crate) fn none_named(is_via: bool) -> Failure {
    let mut failure = Failure::source_needed();
    if !is_via {
        failure.message = format!("{}. {NAME_A_SOURCE}", failure.message);
    }
    failure
}
