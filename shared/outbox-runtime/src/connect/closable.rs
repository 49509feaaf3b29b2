//! Pools that are opened for a moment and then closed, for a process that visits many databases.
//!
//! An ordinary pool closes its connections in the background, and nobody can wait for that. A
//! function must, because it is frozen as soon as it has answered.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use deadpool_postgres::{Connect, Pool};
use outbox_store::{Cancel, Schema, Store};
use tokio::task::JoinHandle;
use tokio_postgres::Config;
use tokio_postgres::types::Type;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connect::connector::{CLOSE_WITHIN, Connector, OpenResult};
use crate::connect::database::{check_before_use, pool_on};
use crate::connect::error::Error;
use crate::connect::lifetime::{LIFETIME, is_within};
use crate::connect::{credentials, tls};
use crate::settings::{Database, Security};

/// Makes pools. They share certificates, secrets and AWS clients, so a new one costs almost
/// nothing.
#[derive(Default)]
pub struct Connectors {
    /// By security, and by whether TLS is direct.
    tls: Vec<((Security, bool), MakeRustlsConnect)>,
    credentials: credentials::SharedCredentials,
}

/// A pool of at most two connections. Dropping it cuts them, without telling the server.
pub struct ClosablePool {
    pool: Pool,
    /// The stores of all schemas are made from this one, so they share what is known about the
    /// connections.
    first: Store,
    cancel: Cancel,
    made_at: SystemTime,
    tasks: Tasks,
}

/// The tasks that move the bytes of a pool's connections. Each ends when its connection is closed.
#[derive(Clone, Default)]
struct Tasks(Arc<Mutex<Vec<JoinHandle<()>>>>);

struct Tracked {
    connector: Connector,
    tasks: Tasks,
}

impl Connectors {
    /// A pool that has no connection yet.
    pub fn pool(&mut self, database: &Database) -> Result<ClosablePool, Error> {
        let tls = self.tls(database)?;
        let connector = Connector::with_tls(database, self.credentials.of(database), tls);
        let tasks = Tasks::default();
        let cancel = connector.cancel();
        let pool = pool_on(
            database,
            Tracked { connector, tasks: tasks.clone() },
            check_before_use(database, None),
        );
        let first = Store::new(pool.clone(), Schema::default())
            .behind_session_pooler(database.is_session_pooler);
        Ok(ClosablePool { pool, first, cancel, made_at: SystemTime::now(), tasks })
    }

    fn tls(&mut self, database: &Database) -> Result<MakeRustlsConnect, Error> {
        let kind = (database.security.clone(), database.parameters.has_direct_tls());
        if let Some((_, tls)) = self.tls.iter().find(|(known, _)| *known == kind) {
            return Ok(tls.clone());
        }
        let tls = tls::connector(database)?;
        self.tls.push((kind, tls.clone()));
        Ok(tls)
    }
}

impl ClosablePool {
    /// The outbox in that schema, on this pool.
    pub fn store(&self, schema: Schema) -> Store {
        self.first.neighbour(schema).cancelling_with(Arc::clone(&self.cancel))
    }

    /// Whether further work needs a new pool, because the host name may have moved.
    pub fn is_old(&self) -> bool {
        !is_within(self.made_at, LIFETIME)
    }

    /// Makes sure that the pool has a connection.
    pub async fn open(&self) -> Result<(), outbox_store::Error> {
        self.pool.get().await.map(drop).map_err(|source| outbox_store::Error::Connection { source })
    }

    /// Runs the user's query for sources, and returns up to `limit` rows as JSON. After an error,
    /// close the pool.
    pub async fn read_catalogue(
        &self,
        query: &str,
        limit: i64,
    ) -> Result<Vec<String>, outbox_store::Error> {
        let client =
            self.pool.get().await.map_err(|source| outbox_store::Error::Connection { source })?;
        let sql = include_str!("catalogue.sql").replace("{query}", query);
        client.batch_execute(include_str!("catalogue_begin.sql")).await?;
        let rows = client.query_typed(&sql, &[(&limit, Type::INT8)]).await?;
        // A rollback also undoes any setting that the query has changed.
        client.batch_execute("ROLLBACK").await?;
        Ok(rows.iter().map(|row| row.get("entry")).collect())
    }

    /// Closes the connections, and returns when their sockets are closed.
    pub async fn close(self) {
        self.pool.close();
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        let deadline = tokio::time::Instant::now() + CLOSE_WITHIN;
        for task in &mut tasks {
            if tokio::time::timeout_at(deadline, &mut *task).await.is_err() {
                task.abort();
                _ = task.await;
            }
        }
    }
}

impl Drop for ClosablePool {
    fn drop(&mut self) {
        self.pool.close();
        self.tasks.lock().iter().for_each(JoinHandle::abort);
    }
}

impl Tasks {
    fn lock(&self) -> MutexGuard<'_, Vec<JoinHandle<()>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connect for Tracked {
    fn connect(&self, _: &Config) -> Pin<Box<dyn Future<Output = OpenResult> + Send + '_>> {
        Box::pin(async move {
            let (client, task) = self.connector.open_for_pool().await?;
            self.tasks.lock().push(task);
            // The pool aborts the task that it gets, so it gets a stand-in.
            Ok((client, tokio::spawn(async {})))
        })
    }
}
