//! Reads and writes the identity and the places. A reader sees the identity that the next writer
//! will record.

use std::sync::PoisonError;
use std::time::{Duration, SystemTime};

use tokio_postgres::types::Json;
use uuid::Uuid;

use super::history::{Identity, IdentityChange, PlacesInS3, Renamed};
use super::observation::{Location, Observation, Refused};
use crate::error::Error;
use crate::statement::sql;
use crate::store::Store;

/// How long a relay relies on a check. It is longer than a turn.
const RELY_FOR: Duration = Duration::from_secs(2);

/// A try fails only if somebody else has just recorded a change.
const TRIES: usize = 3;

impl Store {
    /// Checks the outbox, and returns its identity as [`Store::adopt`] would leave it. It writes
    /// nothing.
    pub async fn identity(&self) -> Result<Identity, Error> {
        for _ in 0..TRIES {
            let (seen, change) = self.check().await?;
            if let Some((identity, _)) = self.history_after(&seen, change).await? {
                return Ok(identity);
            }
        }
        Err(keeps_changing())
    }

    /// Like [`Store::identity`], for a search in S3. While a copy's original is still a source, the
    /// unsure past is the original's alone.
    pub async fn own_past(&self) -> Result<Identity, Error> {
        let mut identity = self.identity().await?;
        let (Some(source), Some(&original)) = (&self.source, identity.unsure_ids.last()) else {
            return Ok(identity);
        };
        for name in identity.names_of_original() {
            if name != source.name() && source.id_of(&name).await == Some(original) {
                identity.unsure_ids.clear();
                identity.unsure_archives.clear();
                identity.unsure_bodies.clear();
                break;
            }
        }
        Ok(identity)
    }

    /// Checks the outbox, and records a first use, a move, a new name or a copy. A read-only
    /// database is only checked.
    pub async fn adopt(&self) -> Result<(), Error> {
        self.adopted_id().await.map(drop)
    }

    /// Calls [`Store::adopt`] unless that has just succeeded.
    pub async fn adopt_unless_recent(&self) -> Result<(), Error> {
        let age = self.last_adopted().and_then(|(at, _)| at.elapsed().ok());
        if age.is_some_and(|age| age < RELY_FOR) { Ok(()) } else { self.adopt().await }
    }

    /// Like [`Store::adopt`], but it returns any change of the outbox's name.
    /// A logical subscriber is only checked, because it gets its identity from its publisher.
    pub async fn adopt_after_migration(&self, is_dry_run: bool) -> Result<Option<Renamed>, Error> {
        let is_subscriber: bool = self.query(sql!("is_subscriber.sql")).await?;
        if is_dry_run || is_subscriber {
            return self.check_version().await.map(|()| None);
        }

        let (before, change) = Box::pin(self.check()).await?;
        self.adopt().await?;
        let name = self.last_adopted().and_then(|(_, after)| after.source);
        // An outbox without an id is new, and its first name changes nothing.
        if before.id.is_none() || name == before.source {
            return Ok(None);
        }
        let is_clone = change == Some(IdentityChange::Copy);
        Ok(name.map(|to| Renamed { from: before.source, to, is_clone }))
    }

    /// When [`Store::adopt`] last succeeded, and the outbox as it left it.
    pub fn last_adopted(&self) -> Option<(SystemTime, Observation)> {
        self.adopted.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records and confirms an archive before an object goes there. Returns the id that marks the
    /// objects.
    pub async fn record_archive(&self, address: &str) -> Result<Uuid, Error> {
        self.record_place("archive", address).await
    }

    /// The same for a place for large bodies.
    pub async fn record_bodies(&self, address: &str) -> Result<Uuid, Error> {
        self.record_place("bodies", address).await
    }

    /// Records the settings of the deployed purge. Call [`Store::adopt`] first.
    pub async fn record_purge(&self, settings: &serde_json::Value) -> Result<(), Error> {
        self.guarded(sql!("record_purge.sql", settings)).await
    }

    async fn record_place(&self, kind: &str, address: &str) -> Result<Uuid, Error> {
        let id = self.adopted_id().await?;
        self.guarded::<()>(sql!("record_place.sql", kind, address)).await?;
        id.ok_or(Error::ReadOnly)
    }

    /// `None` if there is a change that a read-only database can't record.
    async fn adopted_id(&self) -> Result<Option<Uuid>, Error> {
        for _ in 0..=TRIES {
            let (seen, change) = Box::pin(self.check()).await?;
            let Some(change) = change else {
                let id = seen.id;
                let adopted = Some((SystemTime::now(), seen));
                *self.adopted.lock().unwrap_or_else(PoisonError::into_inner) = adopted;
                return Ok(id);
            };
            match Box::pin(self.try_to_record(&seen, change)).await {
                Err(Error::ReadOnly) => return Ok(None),
                tried => tried?,
            }
        }
        Err(keeps_changing())
    }

    /// It does nothing if somebody else has changed the identity since it was `seen`.
    async fn try_to_record(&self, seen: &Observation, change: IdentityChange) -> Result<(), Error> {
        let Some((new, disowned)) = self.history_after(seen, Some(change)).await? else {
            return Ok(());
        };

        let id = if new.id.is_nil() { Uuid::new_v4() } else { new.id };
        let [old_source, source] =
            [&seen.source, &new.source].map(|it| it.as_deref().map(str::as_bytes));
        let unsure = [new.unsure_archives, new.unsure_bodies].concat();
        let Location { server, database_oid, schema, table_oid, .. } = &seen.here;
        let (schema, names) = (schema.as_bytes(), Json(&new.names));
        let record = sql!(
            "record_identity.sql",
            seen.id,
            old_source,
            id,
            source,
            server,
            database_oid,
            schema,
            table_oid,
            new.created_ms,
            names,
            new.unsure_ids,
            disowned,
            unsure
        );
        let is_recorded = self.guarded::<Option<bool>>(record).await?.ok_or(Error::ReadOnly)?;

        let former_source = seen.source.as_deref();
        if is_recorded && new.is_new_copy {
            tracing::info!(former_source, "the outbox is a copy, and got an id of its own");
        } else if is_recorded && former_source.is_some() && old_source != source {
            tracing::info!(former_source, "the outbox has a new source name");
        }
        Ok(())
    }

    /// The identity after that change, and the places that it disowns. `None` if the id is no
    /// longer the one that was `seen`.
    async fn history_after(
        &self,
        seen: &Observation,
        change: Option<IdentityChange>,
    ) -> Result<Option<(Identity, Vec<String>)>, Error> {
        let history = sql!("identity_history.sql");
        let rows = match self.source {
            Some(_) => self.guarded_briefly(&[history]).await?.swap_remove(0),
            None => self.guarded(history).await?,
        };

        let row = &rows[0];
        let mut identity = Identity {
            id: seen.id.unwrap_or_default(),
            source: seen.source.clone(),
            created_ms: row.get("created_ms"),
            names: row.try_get::<_, Json<_>>("names")?.0,
            archives: row.try_get("archives")?,
            bodies: row.try_get("bodies")?,
            confirmed: PlacesInS3 {
                archives: row.try_get("confirmed_archives")?,
                bodies: row.try_get("confirmed_bodies")?,
            },
            unsure_ids: row.try_get("unsure_ids")?,
            unsure_archives: row.try_get("unsure_archives")?,
            unsure_bodies: row.try_get("unsure_bodies")?,
            purge: row.try_get("purge")?,
            is_new_copy: false,
        };

        let disowned = change.map(|it| identity.apply(it, self.source_name(), row.get("now_ms")));
        let is_current = row.get::<_, Option<Uuid>>("id") == seen.id;
        Ok(is_current.then(|| (identity, disowned.unwrap_or_default())))
    }
}

fn keeps_changing() -> Error {
    let problem =
        "other programs keep changing whose outbox this is; give them all the same OUTBOX_SOURCES";
    Error::WrongSource(Refused { problem: problem.to_owned(), is_transient: true })
}
