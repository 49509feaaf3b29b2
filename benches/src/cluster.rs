//! The benchmark's own Postgres server, with default durability.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use outbox_tests::postgres_bin;
use outbox_tests::server::{as_server, free_port, fresh_directory, output, write};
use outbox_tests::tls::Certificate;
use tokio::process::Child;
use tokio_postgres::{Client, NoTls};

/// None of these settings weakens durability.
const SETTINGS: [&str; 4] = [
    "listen_addresses=127.0.0.1",
    "shared_buffers=4GB",
    "shared_preload_libraries=pg_stat_statements",
    "log_min_messages=fatal",
];

/// No checkpoint during the first 3 GB of WAL, so that rounds are alike and WAL figures hold no
/// full page images.
pub(crate) const NO_CHECKPOINTS: &[&str] = &["checkpoint_timeout=1h", "max_wal_size=6GB"];

/// For a server that is filled with millions of rows, whose WAL would take more disk than the rows.
pub(crate) const LITTLE_WAL: &[&str] = &["checkpoint_timeout=1h", "max_wal_size=2GB"];

/// A running server; it is stopped and its data removed when dropped.
pub(crate) struct Cluster {
    directory: PathBuf,
    pub(crate) port: u16,
    process: Child,
}

impl Cluster {
    pub(crate) async fn start(settings: &[&str]) -> anyhow::Result<Self> {
        let directory = fresh_directory("bench").await;
        let data = directory.join("data").display().to_string();
        let how = ["-D", &data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale"];
        output(&program("initdb"), &how).await;
        let port = free_port().await;
        let mut command = as_server(&program("postgres"));
        command.args(["-D", &data, "-p", &port.to_string(), "-k", ""]);
        command.args(SETTINGS.iter().chain(settings).flat_map(|setting| ["-c", setting]));
        let log = File::options().create(true).append(true).open(directory.join("log"))?;
        let process = command.stderr(log).kill_on_drop(true).spawn()?;
        let cluster = Self { directory, port, process };
        cluster.wait_until_ready().await?;
        Ok(cluster)
    }

    async fn wait_until_ready(&self) -> anyhow::Result<()> {
        for _ in 0..300 {
            if self.client_of("postgres").await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        anyhow::bail!("Postgres did not start")
    }

    /// Keeps all later sessions on the first core.
    pub(crate) async fn pin_to_first_core(&self) -> anyhow::Result<()> {
        let lock_file = std::fs::read_to_string(self.directory.join("data/postmaster.pid"))?;
        let pid = lock_file.lines().next().context("the server's process id")?;
        output("taskset", &["--cpu-list", "--pid", "0", pid]).await;
        Ok(())
    }

    /// Lets later sessions use TLS.
    pub(crate) async fn offer_tls(&self, certificate: &Certificate) -> anyhow::Result<()> {
        write(&self.file("data/server.crt").to_string_lossy(), &certificate.certificate).await;
        write(&self.file("data/server.key").to_string_lossy(), &certificate.key).await;
        let server = self.client_of("postgres").await?;
        server.batch_execute("ALTER SYSTEM SET ssl = on").await?;
        Ok(server.batch_execute("SELECT pg_reload_conf()").await?)
    }

    /// The path of a file that is removed with the server.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// All that the server has logged.
    pub(crate) fn log(&self) -> anyhow::Result<String> {
        Ok(std::fs::read_to_string(self.directory.join("log"))?)
    }

    /// Runs `set_up` without waiting for the disk. Afterwards all is on disk, and commits are
    /// durable again.
    pub(crate) async fn without_fsync(
        &self,
        set_up: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let server = self.client_of("postgres").await?;
        let reload = "SELECT pg_reload_conf()";
        for sql in ["ALTER SYSTEM SET fsync = off", reload] {
            server.batch_execute(sql).await?;
        }
        set_up.await?;
        for sql in ["CHECKPOINT", "ALTER SYSTEM RESET fsync", reload] {
            server.batch_execute(sql).await?;
        }
        output("sync", &["--file-system", &self.directory.display().to_string()]).await;
        Ok(())
    }

    /// Recreates the database, with an empty outbox.
    pub(crate) async fn fresh(&self, name: &str) -> anyhow::Result<Client> {
        self.empty(name).await?;
        let mut client = self.client_of(name).await?;
        let schema = outbox_store::Schema::new("outbox".to_owned())?;
        outbox_store::migrate(&mut client, &schema).await?;
        client.batch_execute("CREATE EXTENSION pg_stat_statements").await?;
        Ok(client)
    }

    /// Recreates the database, without an outbox.
    pub(crate) async fn empty(&self, name: &str) -> anyhow::Result<()> {
        let server = self.client_of("postgres").await?;
        server.batch_execute(&format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await?;
        server.batch_execute(&format!("CREATE DATABASE {name}")).await?;
        Ok(())
    }

    pub(crate) async fn client_of(&self, database: &str) -> anyhow::Result<Client> {
        connect(&self.url(database)).await
    }

    /// Opens a transaction like that of a report or `pg_dump`. It ends when the client is dropped.
    pub(crate) async fn hold_snapshot(&self, database: &str) -> anyhow::Result<Client> {
        let client = self.client_of(database).await?;
        client.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await?;
        Ok(client)
    }

    pub(crate) fn url(&self, database: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/{database}", self.port)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(id) = self.process.id() {
            // SIGQUIT stops it at once. SIGKILL would leak its shared memory.
            _ = std::process::Command::new("kill").args(["-QUIT", &id.to_string()]).status();
        }
        for _ in 0..500 {
            if !matches!(self.process.try_wait(), Ok(None)) {
                break;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        _ = std::fs::remove_dir_all(&self.directory);
    }
}

pub(crate) async fn connect(url: &str) -> anyhow::Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

pub(crate) fn program(name: &str) -> String {
    postgres_bin().join(name).display().to_string()
}

/// Runs a query that returns one `float8`.
pub(crate) async fn number(client: &Client, sql: &str) -> anyhow::Result<f64> {
    let row = client.query_one(sql, &[]).await.with_context(|| sql.to_owned())?;
    Ok(row.try_get::<_, f64>(0)?)
}

/// Bytes of WAL that the server has written so far.
pub(crate) async fn wal_bytes(client: &Client) -> anyhow::Result<f64> {
    number(client, "SELECT (pg_current_wal_insert_lsn() - '0/0')::float8").await
}
