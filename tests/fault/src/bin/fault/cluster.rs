//! The campaign's own Postgres: it is killed and started again, becomes read-only, and runs out of
//! connections.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use outbox_tests::postgres_bin;
use outbox_tests::server::{as_server, free_port, fresh_directory, output};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;
use tokio::sync::Mutex;
use tokio_postgres::{Client, NoTls};

use crate::log::now;

/// The database that every server has. It holds the catalogue.
pub(crate) const MAIN: &str = "postgres";

/// The connection limit for logins other than superusers.
pub(crate) const CONNECTIONS: usize = 80;

/// `fsync` can be off, because a campaign kills only the server's processes, never the machine.
/// Frequent checkpoints keep a restart short.
const SETTINGS: [&str; 10] = [
    "listen_addresses=127.0.0.1",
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
    directory: PathBuf,
    pub(crate) port: u16,
    process: Mutex<Child>,
}

impl Cluster {
    /// A server with these databases. Each has the campaign's own tables, and no outbox yet.
    pub(crate) async fn start(databases: &[&str]) -> anyhow::Result<Self> {
        let directory = fresh_directory("fault").await;
        let data = directory.join("data").display().to_string();
        let how = ["-D", &data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale"];
        output(&program("initdb"), &[&how[..], &["--no-sync"]].concat()).await;
        let cluster = Self::start_in(directory).await?;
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
        let file = copy.directory.join("dump").display().to_string();
        let [from, to] = [self, &copy].map(|it| it.url("postgres", it.port, MAIN));
        output(&program("pg_dump"), &["-Fc", "--schema=outbox", "-f", &file, &from]).await;
        output(&program("pg_restore"), &["--exit-on-error", "-d", &to, &file]).await;
        Ok(copy)
    }

    async fn start_from_backup(&self, more: &[&str]) -> anyhow::Result<Self> {
        let directory = fresh_directory("fault").await;
        let data = directory.join("data").display().to_string();
        let from = self.url("postgres", self.port, MAIN);
        let how = ["-D", &data, "-d", &from, "--checkpoint=fast", "--no-sync", "--no-manifest"];
        output(&program("pg_basebackup"), &[&how[..], more].concat()).await;
        Self::start_in(directory).await
    }

    /// Returns once the server accepts connections.
    async fn start_in(directory: PathBuf) -> anyhow::Result<Self> {
        let port = free_port().await;
        let process = Mutex::new(spawn(&directory.join("data").display().to_string(), port)?);
        let cluster = Self { directory, port, process };
        cluster.superuser().await?;
        Ok(cluster)
    }

    /// Crashes the server and restarts it. Waits until it accepts connections, and returns the time
    /// of the crash.
    pub(crate) async fn crash(&self) -> anyhow::Result<i64> {
        let mut process = self.process.lock().await;
        let at = now();
        quit(&process);
        process.wait().await?;
        *process = spawn(&self.directory.join("data").display().to_string(), self.port)?;
        // Hold the lock until the server is up. A background job may ignore SIGQUIT, and a starting
        // server inherits that, so it would miss the next crash's signal.
        self.superuser().await?;
        drop(process);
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

impl Drop for Cluster {
    fn drop(&mut self) {
        let process = self.process.get_mut();
        quit(process);
        for _ in 0..500 {
            if !matches!(process.try_wait(), Ok(None)) {
                break;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        _ = std::fs::remove_dir_all(&self.directory);
    }
}

fn spawn(data: &str, port: u16) -> anyhow::Result<Child> {
    let mut command = as_server(&program("postgres"));
    command.args(["-D", data, "-p", &port.to_string(), "-k", ""]);
    command.args(SETTINGS.iter().flat_map(|setting| ["-c", setting]));
    Ok(command.stderr(Stdio::null()).kill_on_drop(true).spawn()?)
}

/// SIGQUIT stops the server at once, without a checkpoint. SIGKILL would leak its shared memory.
fn quit(process: &Child) {
    if let Some(id) = process.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
        _ = kill_process(id, Signal::QUIT);
    }
}

fn program(name: &str) -> String {
    postgres_bin().join(name).display().to_string()
}
