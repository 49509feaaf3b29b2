//! The store: a pool, and the schema that its statements are for.

use std::cmp::Ordering;

use deadpool_postgres::Pool;

use crate::error::Error;
use crate::schema::name::{SCHEMA_VERSION, Schema};

/// The relay's, the purge's and the operator's side of the outbox. Cheap to clone.
///
/// Every method takes a connection from the pool and gives it back; none holds a transaction when it returns. A
/// dropped future leaves the statement to the server, which may still carry it out: a claim is then a lease that
/// runs out, a mark has been made or not.
#[derive(Clone)]
pub struct Store {
    pub(crate) pool: Pool,
    pub(crate) schema: Schema,
    pub(crate) run_interval: Option<std::time::Duration>,
    /// See [`Store::record_runs_as_woken`].
    pub(crate) is_woken: std::sync::Arc<std::sync::atomic::AtomicBool>,
    /// Set by a visit that finds no bookmark, until it moves or checks one.
    pub(crate) has_no_bookmark: std::sync::Arc<std::sync::atomic::AtomicBool>,
    /// Set once a connection has turned out to lead through a pooler.
    pub(crate) has_met_pooler: std::sync::Arc<std::sync::atomic::AtomicBool>,
}

impl Store {
    /// A store on that pool; nothing is connected yet.
    pub fn new(pool: Pool, schema: Schema) -> Self {
        Self {
            pool,
            schema,
            run_interval: None,
            is_woken: std::sync::Arc::default(),
            has_no_bookmark: std::sync::Arc::default(),
            has_met_pooler: std::sync::Arc::default(),
        }
    }

    /// The name of the outbox's schema.
    pub fn schema(&self) -> &str {
        self.schema.name()
    }

    /// See [`Store::record_runs_as_woken`].
    #[doc(hidden)]
    pub fn is_woken(&self) -> bool {
        self.is_woken.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Checks that this program works with the database's outbox: it is of the version that the program knows, or of a later one
    /// that still serves it, so that functions can be deployed after a migration. Once, at the first use.
    ///
    /// # Errors
    /// [`Error::NoOutbox`] or [`Error::SchemaVersion`] say what to do; others are the connection's.
    pub async fn check_version(&self) -> Result<(), Error> {
        let schema = self.schema.name().to_owned();
        let rows = match self.query(include_str!("schema_version.sql"), &[]).await {
            Ok(rows) => rows,
            Err(Error::Database(error)) if is_missing(&error) => {
                return Err(Error::NoOutbox { schema });
            }
            Err(error) => return Err(error),
        };
        let found: i32 = rows[0].get("version");
        let advice = match found.cmp(&SCHEMA_VERSION) {
            Ordering::Equal => return Ok(()),
            Ordering::Less => "run `outbox migrate`",
            Ordering::Greater if self.is_served().await? => return Ok(()),
            Ordering::Greater => "deploy the newer program",
        };
        Err(Error::SchemaVersion { schema, found, needed: SCHEMA_VERSION, advice })
    }

    /// Whether a later outbox says that it works with this program.
    async fn is_served(&self) -> Result<bool, Error> {
        let rows = self.query(include_str!("serves_since.sql"), &[]).await?;
        Ok(rows[0].get::<_, i32>("version") <= SCHEMA_VERSION)
    }

    /// Checks that the database takes writes, before something is begun that consists of them.
    ///
    /// # Errors
    /// [`Error::ReadOnly`] if it does not. Idle connections are given up then: after a fail-over they lead to the old server,
    /// and a new one may lead to the right one.
    pub async fn check_takes_writes(&self) -> Result<(), Error> {
        let rows = self.query(include_str!("takes_writes.sql"), &[]).await?;
        if rows[0].get("takes_writes") {
            return Ok(());
        }
        self.pool.retain(|_, _| false);
        Err(Error::ReadOnly)
    }

    /// Whether this login can make an operator's changes here.
    ///
    /// # Errors
    /// See [`Error`].
    #[doc(hidden)]
    pub async fn may_operate(&self) -> Result<bool, Error> {
        let rows = self.query(include_str!("may_operate.sql"), &[]).await?;
        Ok(rows[0].get("may_operate"))
    }
}

fn is_missing(error: &tokio_postgres::Error) -> bool {
    use tokio_postgres::error::SqlState;
    matches!(error.code(), Some(state) if [SqlState::UNDEFINED_FUNCTION, SqlState::INVALID_SCHEMA_NAME].contains(state))
}
