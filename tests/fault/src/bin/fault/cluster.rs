//! The campaign's own Postgres: it is killed and started again, becomes read-only, and runs out of
//! connections.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use outbox_tests::postgres::{Folder, Postgres, program};
use outbox_tests::server::output;
use tokio::sync::Mutex;
use tokio_postgres::{Client, NoTls};

use crate::log::now;

/// The database that every server has. It holds the catalogue.
pub(crate) const MAIN: &str = "postgres";

/// The connection limit for logins other than superusers.
pub(crate) const CONNECTIONS: usize = 80;

/// `fsync` can be off, because a campaign kills only the server's processes, never the machine.
/// Frequent checkpoints keep a restart short.
const SETTINGS: &[&str] = &[
    "fsync=off",
    "full_page_writes=off",
    "max_connections=88",
    "superuser_reserved_connections=8",
    "shared_buffers=512MB",
    "max_wal_size=512MB",
    "checkpoint_timeout=60s",
    "log_min_messages=fatal",
    // The checker gets the order of commits from this.
    "track_commit_timestamp=on",
];

/// A running server; it is stopped and its data removed when dropped.
pub(crate) struct Cluster {
    postgres: Mutex<Postgres>,
    pub(crate) port: u16,
}

impl Cluster {
    /// A server with these databases. Each has the campaign's own tables, and no outbox yet.
    pub(crate) async fn start(databases: &[&str]) -> anyhow::Result<Self> {
        let folder = Folder::new().await;
        folder.initdb(&["--no-sync"]).await;
        let cluster = Self::start_in(folder).await?;

        let client = cluster.superuser().await?;
        for sql in [outbox_store::roles_sql(), include_str!("server.sql")] {
            client.batch_execute(sql).await?;
        }
        for &database in databases {
            if database != MAIN {
                client.batch_execute(&format!("CREATE DATABASE {database}")).await?;
            }
            cluster.superuser_in(database).await?.batch_execute(include_str!("schema.sql")).await?;
        }
        Ok(cluster)
    }

    /// Another server that starts from a base backup of this one, as after a snapshot.
    pub(crate) async fn backup(&self) -> anyhow::Result<Self> {
        self.start_from_backup(&[]).await
    }

    /// A standby that replicates from this server.
    pub(crate) async fn standby(&self) -> anyhow::Result<Self> {
        self.start_from_backup(&["--write-recovery-conf"]).await
    }

    /// Another server, into which a dump of the schema `outbox` is restored.
    pub(crate) async fn dump(&self) -> anyhow::Result<Self> {
        let copy = Self::start(&[MAIN]).await?;
        let file = copy.postgres.lock().await.folder.path("dump");
        let [from, to] = [self, &copy].map(|it| it.url("postgres", it.port, MAIN));
        output(&program("pg_dump"), &["-Fc", "--schema=outbox", "-f", &file, &from]).await;
        output(&program("pg_restore"), &["--exit-on-error", "-d", &to, &file]).await;
        Ok(copy)
    }

    async fn start_from_backup(&self, more: &[&str]) -> anyhow::Result<Self> {
        let folder = Folder::new().await;
        let data = folder.path("data");
        let from = self.url("postgres", self.port, MAIN);
        let how = ["-D", &data, "-d", &from, "--checkpoint=fast", "--no-sync", "--no-manifest"];
        output(&program("pg_basebackup"), &[&how[..], more].concat()).await;
        Self::start_in(folder).await
    }

    /// Returns once the server accepts connections.
    async fn start_in(folder: Folder) -> anyhow::Result<Self> {
        let postgres = Postgres::start(folder, SETTINGS).await;
        let cluster = Self { port: postgres.port, postgres: Mutex::new(postgres) };
        cluster.superuser().await?;
        Ok(cluster)
    }

    /// Crashes the server and restarts it. Waits until it accepts connections, and returns the time
    /// of the crash.
    pub(crate) async fn crash(&self) -> anyhow::Result<i64> {
        let mut postgres = self.postgres.lock().await;
        let at = now();
        postgres.crash().await;
        self.superuser().await?;
        Ok(at)
    }

    /// Connects as the superuser, and retries for up to two minutes.
    pub(crate) async fn superuser(&self) -> anyhow::Result<Client> {
        self.superuser_in(MAIN).await
    }

    pub(crate) async fn superuser_in(&self, database: &str) -> anyhow::Result<Client> {
        let started = Instant::now();
        loop {
            match self.connect("postgres", database).await {
                Ok(client) => return Ok(client),
                Err(error) if started.elapsed() > Duration::from_mins(2) => {
                    return Err(error).context("could not connect to Postgres");
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }

    pub(crate) async fn connect(&self, login: &str, database: &str) -> anyhow::Result<Client> {
        let url = self.url(login, self.port, database);
        let connecting = tokio_postgres::connect(&url, NoTls);
        let (client, connection) =
            tokio::time::timeout(Duration::from_secs(10), connecting).await??;
        tokio::spawn(connection);
        Ok(client)
    }

    /// Runs SQL as the superuser, and retries for up to two minutes.
    pub(crate) async fn run(&self, sql: &str) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            let error = match self.superuser().await?.batch_execute(sql).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            if started.elapsed() > Duration::from_mins(2) {
                bail!("{error}: {sql}");
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// The connection URL for that login. `port` is the server's or a proxy's.
    #[expect(clippy::unused_self, reason = "an address of this server")]
    pub(crate) fn url(&self, login: &str, port: u16, database: &str) -> String {
        format!("postgres://{login}@127.0.0.1:{port}/{database}?sslmode=disable")
    }
}
