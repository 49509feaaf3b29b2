//! The outboxes of a phase: a single one, or sources in several databases and schemas.

use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fastrand::Rng;
use outbox_store::Schema;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use tokio_postgres::Row;

use crate::cluster::{Cluster, MAIN};
use crate::destination::{self, Destination};

/// The databases of a phase with sources.
pub(crate) const DATABASES: [&str; 3] = [MAIN, "east", "west"];

pub(crate) struct Outbox {
    /// Empty for a single outbox.
    pub(crate) source: String,
    pub(crate) database: &'static str,
    pub(crate) schema: String,
    /// Producers hold it for reading during a transaction.
    in_use: Arc<RwLock<()>>,
}

/// An outbox that a producer may write to, for as long as it holds this.
pub(crate) struct InUse {
    pub(crate) outbox: Arc<Outbox>,
    _guard: OwnedRwLockReadGuard<()>,
}

#[derive(Default)]
pub(crate) struct Outboxes(Mutex<Lists>);

#[derive(Default)]
struct Lists {
    /// Includes the removed outboxes.
    all: Vec<Arc<Outbox>>,
    /// The outboxes that producers write to. Never empty.
    open: Vec<Arc<Outbox>>,
}

/// A message id or a destination's name, as the history has it.
pub(crate) fn qualified(source: &str, name: impl Display) -> String {
    if source.is_empty() { name.to_string() } else { format!("{source}:{name}") }
}

impl Outbox {
    pub(crate) fn single() -> Self {
        let schema = "outbox".to_owned();
        Self { source: String::new(), database: MAIN, schema, in_use: Arc::default() }
    }

    /// Sources are spread over the databases in turn, so the same schema names occur in each.
    pub(crate) fn source(number: usize) -> Self {
        Self {
            source: format!("s{number}"),
            database: DATABASES[number % DATABASES.len()],
            schema: format!("tenant_{}", number / DATABASES.len()),
            in_use: Arc::default(),
        }
    }

    /// Puts its schema into SQL that was written for the schema `outbox`.
    pub(crate) fn sql(&self, sql: &str) -> String {
        sql.replace("outbox.", &format!("{}.", self.schema))
    }

    pub(crate) fn qualified(&self, name: impl Display) -> String {
        qualified(&self.source, name)
    }

    /// Runs a query as the superuser.
    pub(crate) async fn query(&self, cluster: &Cluster, sql: &str) -> anyhow::Result<Vec<Row>> {
        Ok(cluster.superuser_in(self.database).await?.query(&self.sql(sql), &[]).await?)
    }

    /// Migrates it, and adds what the campaign needs. It can be repeated after a fault.
    pub(crate) async fn install(
        &self,
        cluster: &Cluster,
        destinations: &[Destination],
    ) -> anyhow::Result<()> {
        let mut client = cluster.superuser_in(self.database).await?;
        outbox_store::migrate(&mut client, &Schema::new(&self.schema)?).await?;
        let sql = include_str!("triggers.sql").replace("{prefix}", &self.qualified(""))
            + &destination::aggregates(destinations, &self.source)
            + &destination::commit_order(destinations);
        Ok(client.batch_execute(&self.sql(&sql)).await?)
    }

    /// Waits for the producers' last transactions, after [`Outboxes::close_one`].
    pub(crate) async fn unused(&self) {
        drop(self.in_use.write().await);
    }
}

impl Outboxes {
    pub(crate) fn open(&self, outbox: Outbox) {
        let (outbox, mut lists) = (Arc::new(outbox), self.lists());
        lists.all.push(Arc::clone(&outbox));
        lists.open.push(outbox);
    }

    /// Closes a random outbox to new producer transactions, unless it is the last open one.
    pub(crate) fn close_one(&self, rng: &mut Rng) -> Option<Arc<Outbox>> {
        let open = &mut self.lists().open;
        (open.len() > 1).then(|| open.swap_remove(rng.usize(..open.len())))
    }

    pub(crate) fn all(&self) -> Vec<Arc<Outbox>> {
        self.lists().all.clone()
    }

    /// A random open outbox.
    pub(crate) fn any(&self, rng: &mut Rng) -> Arc<Outbox> {
        self.take(rng, 1).remove(0).outbox
    }

    /// Picks between one and `most` different open outboxes.
    pub(crate) fn take(&self, rng: &mut Rng, most: usize) -> Vec<InUse> {
        let take = |outbox: &Arc<Outbox>| {
            let guard = Arc::clone(&outbox.in_use).try_read_owned();
            InUse {
                outbox: Arc::clone(outbox),
                _guard: guard.expect("only a closed outbox is locked for writing"),
            }
        };
        let lists = self.lists();
        // With a single outbox, use no random number, so that a seed's faults stay the same.
        if let [only] = &lists.open[..] {
            return vec![take(only)];
        }
        let mut open = Vec::from_iter(&lists.open);
        rng.shuffle(&mut open);
        open.into_iter().take(rng.usize(1..=most)).map(take).collect()
    }

    /// The rows of a query in each outbox, with one connection to each database.
    pub(crate) async fn query_each(
        &self,
        cluster: &Cluster,
        sql: &str,
    ) -> anyhow::Result<Vec<(Arc<Outbox>, Vec<Row>)>> {
        let mut all = self.all();
        all.sort_by_key(|outbox| outbox.database);
        let mut found = Vec::new();
        for of_database in all.chunk_by(|a, b| a.database == b.database) {
            let client = cluster.superuser_in(of_database[0].database).await?;
            for outbox in of_database {
                found.push((Arc::clone(outbox), client.query(&outbox.sql(sql), &[]).await?));
            }
        }
        Ok(found)
    }

    fn lists(&self) -> MutexGuard<'_, Lists> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
