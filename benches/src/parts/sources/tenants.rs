//! Makes the sources, and the catalogue that lists them.

use std::ops::Range;

use futures_util::future::try_join_all;
use outbox_store::{Schema, install_sql};
use tokio_postgres::Client;

use super::history;
use crate::cluster::Cluster;
use crate::endpoint::Endpoint;
use crate::programs::Programs;

/// The database of the catalogue, and of the sources that are schemas.
const DATABASE: &str = "tenants";

/// Sessions that install schemas side by side.
const INSTALLERS: usize = 2;

pub(super) struct Tenants<'a> {
    /// "schemas" or "databases".
    pub(super) kind: &'static str,
    /// The first server holds the catalogue.
    pub(super) servers: Vec<&'a Cluster>,
    pub(super) n: u64,
    /// Connected to the catalogue.
    pub(super) client: Client,
}

/// The name of a source, and of its schema or database.
pub(super) fn name(number: u64) -> String {
    format!("t{number:04}")
}

impl<'a> Tenants<'a> {
    pub(super) async fn schemas(
        server: &'a Cluster,
        n: u64,
        endpoint: &Endpoint,
    ) -> anyhow::Result<Self> {
        let tenants = Self::catalogue("schemas", vec![server], n).await?;
        let install = async |first: u64| {
            let client = server.client_of(DATABASE).await?;
            for name in (first..n).step_by(INSTALLERS).map(name) {
                client.batch_execute(&install_sql(&Schema::new(&name)?)).await?;
                history::add_backlog(&client, &name).await?;
                tenants.list(&name, &name, server.port, DATABASE).await?;
            }
            anyhow::Ok(())
        };
        let set_up = async {
            try_join_all((0..INSTALLERS as u64).map(install)).await?;
            history::send_backlogs(tenants.programs(n, endpoint), n).await?;
            history::add_to_single_outbox(&tenants.url(), endpoint).await?;
            Ok(tenants.client.batch_execute("VACUUM ANALYZE").await?)
        };
        server.without_fsync(set_up).await?;
        Ok(tenants)
    }

    /// The servers get the databases in turn.
    pub(super) async fn databases(
        servers: [&'a Cluster; 2],
        n: u64,
        endpoint: &Endpoint,
    ) -> anyhow::Result<Self> {
        let tenants = Self::catalogue("databases", servers.into(), n).await?;
        let copy = async |server: &Cluster, first: u64| {
            server.fresh("model").await?;
            history::add_to_single_outbox(&server.url("model"), endpoint).await?;
            server.client_of("model").await?.batch_execute("VACUUM ANALYZE").await?;
            let client = server.client_of("postgres").await?;
            for name in (first..n).step_by(servers.len()).map(name) {
                client.batch_execute(&format!("CREATE DATABASE {name} TEMPLATE model")).await?;
                tenants.list(&name, "outbox", server.port, &name).await?;
            }
            anyhow::Ok(())
        };
        let set_ups = servers.into_iter().zip(0..);
        try_join_all(set_ups.map(|(server, first)| server.without_fsync(copy(server, first))))
            .await?;
        Ok(tenants)
    }

    /// Creates the catalogue. Its database also has an ordinary outbox, which is not listed as a
    /// source.
    async fn catalogue(
        kind: &'static str,
        servers: Vec<&'a Cluster>,
        n: u64,
    ) -> anyhow::Result<Self> {
        let client = servers[0].fresh(DATABASE).await?;
        let table = "CREATE TABLE public.tenant (name text, schema text, port int, database text)";
        client.batch_execute(table).await?;
        Ok(Self { kind, servers, n, client })
    }

    pub(super) async fn list(
        &self,
        name: &str,
        schema: &str,
        port: u16,
        database: &str,
    ) -> anyhow::Result<()> {
        let sql = "INSERT INTO public.tenant VALUES ($1, $2, $3, $4)";
        self.client.execute(sql, &[&name, &schema, &i32::from(port), &database]).await?;
        Ok(())
    }

    /// Adds a new source in the catalogue's database. It doesn't count in `n`.
    pub(super) async fn add_schema(&self, name: &str) -> anyhow::Result<()> {
        self.client.batch_execute(&install_sql(&Schema::new(name)?)).await?;
        self.list(name, name, self.servers[0].port, DATABASE).await
    }

    pub(super) fn url(&self) -> String {
        self.servers[0].url(DATABASE)
    }

    /// Set up for the catalogue's first `n` sources.
    pub(super) fn programs(&self, n: u64, endpoint: &Endpoint) -> Programs {
        self.programs_for(0..n, endpoint)
    }

    pub(super) fn programs_for(&self, rows: Range<u64>, endpoint: &Endpoint) -> Programs {
        let (offset, n) = (rows.start, rows.end - rows.start);
        let query = format!("SELECT * FROM public.tenant ORDER BY name OFFSET {offset} LIMIT {n}");
        Programs::new(&self.url(), endpoint, &(endpoint.queue_url() + "-{source}"))
            .with("OUTBOX_SOURCES", &query)
    }
}

/// Commits one message in that schema.
pub(super) async fn enqueue(client: &Client, schema: &str, body: &str) -> anyhow::Result<()> {
    let sql = format!("SELECT {schema}.enqueue($1, 'bench.made.v1', $2)");
    client.execute(&sql, &[&crate::load::DESTINATION, &body]).await?;
    Ok(())
}
