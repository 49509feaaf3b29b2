//! The benchmark's own Postgres server, with default durability.

use std::path::PathBuf;

use anyhow::Context;
use outbox_tests::postgres::{Folder, Postgres};
use outbox_tests::server::output;
use outbox_tests::tls::Certificate;
use tokio_postgres::{Client, NoTls};

/// None of these settings weakens durability.
const SETTINGS: &[&str] = &[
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
    postgres: Postgres,
    pub(crate) port: u16,
}

impl Cluster {
    pub(crate) async fn start(settings: &[&str]) -> Self {
        let folder = Folder::new().await;
        folder.initdb(&[]).await;
        let postgres = Postgres::start(folder, &[SETTINGS, settings].concat()).await;
        Self { port: postgres.port, postgres }
    }

    /// Keeps all later sessions on the first core.
    pub(crate) async fn pin_to_first_core(&self) {
        let id = self.postgres.process_id().to_string();
        output("taskset", &["--cpu-list", "--pid", "0", &id]).await;
    }

    /// Lets later sessions use TLS.
    pub(crate) async fn offer_tls(&self, certificate: &Certificate) -> anyhow::Result<()> {
        self.postgres.folder.write("data/server.crt", &certificate.certificate).await;
        self.postgres.folder.write("data/server.key", &certificate.key).await;
        let server = self.client_of("postgres").await?;
        server.batch_execute("ALTER SYSTEM SET ssl = on").await?;
        Ok(server.batch_execute("SELECT pg_reload_conf()").await?)
    }

    /// The path of a file that is removed with the server.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.postgres.folder.path(name).into()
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
        self.remove(name).await?;
        let server = self.client_of("postgres").await?;
        Ok(server.batch_execute(&format!("CREATE DATABASE {name}")).await?)
    }

    /// Drops the database, if there is one.
    pub(crate) async fn remove(&self, name: &str) -> anyhow::Result<()> {
        let server = self.client_of("postgres").await?;
        Ok(server.batch_execute(&format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await?)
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

pub(crate) async fn connect(url: &str) -> anyhow::Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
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
