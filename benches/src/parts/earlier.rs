//! The schema of an earlier commit.

use std::path::Path;

use outbox_store::{Schema, migrations};
use tokio_postgres::Client;

use crate::cluster::Cluster;

/// A database with the checkout's schema, or with today's.
pub(super) async fn database(
    cluster: &Cluster,
    name: &str,
    checkout: Option<&Path>,
) -> anyhow::Result<Client> {
    let Some(checkout) = checkout else { return cluster.fresh(name).await };
    cluster.empty(name).await?;
    let client = cluster.client_of(name).await?;
    for migration in migrations(&Schema::default()) {
        if checkout.join(format!("sql/migrations/{}.sql", migration.name)).exists() {
            client.batch_execute(&migration.sql).await?;
        }
    }
    Ok(client)
}
