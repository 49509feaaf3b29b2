//! The check before every run and verb. It never writes, and makes one query unless something has
//! happened to the outbox.

use std::cmp::Ordering;

use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use super::history::IdentityChange;
use super::observation::{Admitted, Location, Observation, Refused};
use crate::error::Error;
use crate::schema::name::{SCHEMA_VERSION, Schema};
use crate::statement::sql;
use crate::store::Store;

impl Store {
    /// Checks that this program works with the database's outbox. It must have the version that the
    /// program knows, or a later one that still serves it, so that functions can be deployed after
    /// a migration. With sources, it must not belong to another source.
    ///
    /// # Errors
    /// [`Error::NoOutbox`], [`Error::SchemaVersion`] and [`Error::WrongSource`] say what to do. So
    /// does [`Error::Database`] for a schema that was renamed or copied.
    pub async fn check_version(&self) -> Result<(), Error> {
        self.check().await.map(drop)
    }

    /// Like [`Store::check_version`], for work that is possible at any version, such as a pause
    /// during an upgrade.
    ///
    /// # Errors
    /// The same as that method's, except [`Error::SchemaVersion`].
    pub async fn check_source(&self) -> Result<(), Error> {
        match self.check_version().await {
            Err(Error::SchemaVersion { .. }) => Ok(()),
            checked => checked,
        }
    }

    /// Reads the identity without any check. Returns `None` if there is no outbox, or it is too old
    /// to have one.
    pub async fn observe(&self) -> Result<Option<Observation>, Error> {
        match self.query::<Vec<Row>>(sql!("sighting.sql")).await {
            Ok(rows) => Ok(Some(Observation::of(&rows, self.schema()))),
            Err(error) if is_missing(&error) => Ok(None),
            Err(error) if error.code() == SqlState::INVALID_CATALOG_NAME.code() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Also returns what has happened to the outbox since its identity was recorded.
    pub(super) async fn check(&self) -> Result<(Observation, Option<IdentityChange>), Error> {
        let rows: Vec<Row> = match self.query(sql!("check_version.sql")).await {
            Err(error) if is_missing(&error) => {
                self.accept_version(self.version_alone().await?).await?;
                return Err(error);
            }
            rows => rows?,
        };
        self.accept_version(rows[0].get("version")).await?;
        let seen = Observation::of(&rows, self.schema());
        let change = Box::pin(self.find_change(&seen)).await?;
        Ok((seen, change))
    }

    async fn version_alone(&self) -> Result<i32, Error> {
        match self.query(sql!("../schema_version.sql")).await {
            Err(error) if is_missing(&error) => Err(self.no_outbox()),
            version => version,
        }
    }

    async fn accept_version(&self, found: i32) -> Result<(), Error> {
        let advice = match found.cmp(&SCHEMA_VERSION) {
            Ordering::Equal => return Ok(()),
            Ordering::Less => "run `outbox migrate`",
            Ordering::Greater if self.is_served().await? => return Ok(()),
            Ordering::Greater => "deploy the newer program",
        };
        let schema = self.schema().to_owned();
        Err(Error::SchemaVersion { schema, found, needed: SCHEMA_VERSION, advice })
    }

    /// Whether a later outbox says that it works with this program.
    async fn is_served(&self) -> Result<bool, Error> {
        Ok(self.query::<i32>(sql!("../serves_since.sql")).await? <= SCHEMA_VERSION)
    }

    fn no_outbox(&self) -> Error {
        Error::NoOutbox { schema: self.schema().to_owned() }
    }

    async fn find_change(&self, seen: &Observation) -> Result<Option<IdentityChange>, Error> {
        let admitted = self.admit_new_source(seen).await?;
        let Some(home) = &seen.home else {
            let had_own_folders = admitted == Some(Admitted::Unrivalled);
            return Ok(Some(IdentityChange::FirstUse { had_own_folders }));
        };
        // Only a source can confirm that its outbox has moved. Otherwise a copy could later pass
        // for the original.
        let update =
            (self.source.is_some() || seen.source.is_none()).then_some(IdentityChange::Update);
        if admitted == Some(Admitted::AsCopy) {
            return Ok(Some(IdentityChange::Copy));
        } else if home.is_same(&seen.here) {
            return Ok(update.filter(|_| admitted.is_some() || seen.here.has_restarted(home)));
        }
        let is_renamed = admitted == Some(Admitted::Unrivalled);
        let keeps_source = self.source.is_some() && !is_renamed;
        let is_copy = (is_renamed && !home.is_same_table(&seen.here))
            || self.has_original_nearby(seen, home, keeps_source).await?;
        Ok(if is_copy { Some(IdentityChange::Copy) } else { update })
    }

    /// `None` if the store has no source, or the one that the outbox has recorded.
    async fn admit_new_source(&self, seen: &Observation) -> Result<Option<Admitted>, Error> {
        let source = self.source.as_ref().filter(|it| Some(it.name()) != seen.source.as_deref());
        let Some(source) = source else { return Ok(None) };
        match source.admit(seen).await {
            Ok(Admitted::Swapped) => {
                let (name, former) = (source.name(), seen.source.as_deref().unwrap_or_default());
                let problem = format!(
                    "the source {name} leads to the outbox of {former}, and {former} to another \
                     source's. Correct OUTBOX_SOURCES. To swap names on purpose, rename one source \
                     at a time, through a spare name"
                );
                Err(Error::WrongSource(Refused { problem, is_transient: false }))
            }
            Ok(admitted) => Ok(Some(admitted)),
            Err(refused) => Err(Error::WrongSource(refused)),
        }
    }

    /// Recognises a copy without the list of sources, because its original is on the same server.
    async fn has_original_nearby(
        &self,
        seen: &Observation,
        home: &Location,
        keeps_source: bool,
    ) -> Result<bool, Error> {
        let former_home = sql!("former_home.sql", home.database_oid, home.schema, home.table_oid);
        let (has_database, schemas): (bool, Vec<String>) = self.query(former_home).await?;

        let has_new_name = !keeps_source && home.schema != seen.here.schema;
        for name in &schemas {
            let Ok(schema) = Schema::new(name) else { continue };
            let twin = match self.neighbour(schema).observe().await {
                Ok(other) => other.filter(|other| other.id == seen.id),
                Err(error) if !error.is_forbidden() => return Err(error),
                Err(_) if has_new_name && !home.is_same_table(&seen.here) => return Ok(true),
                Err(_) => None,
            };
            // The second case is a dump that was restored after its original had taken the id to
            // another source.
            if twin.is_some_and(|twin| has_new_name || twin.has_left(seen)) {
                return Ok(true);
            }
        }

        Ok(!keeps_source && home.is_template_of(&seen.here) && has_database)
    }
}

fn is_missing(error: &Error) -> bool {
    error.is_undefined() || error.code() == SqlState::INVALID_SCHEMA_NAME.code()
}
