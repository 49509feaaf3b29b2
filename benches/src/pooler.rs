//! `PgBouncer` in transaction mode, in front of one database of the bench's server. It tracks
//! prepared statements, which is the default since 1.24.

use std::path::PathBuf;
use std::process::Stdio;

use outbox_tests::server::{as_server, free_port, fresh_directory, write};
use outbox_tests::{eventually, tracking_pgbouncer};
use tokio::process::Child;

use crate::cluster::{Cluster, connect};

/// It is killed when dropped.
pub(crate) struct Pooler {
    pub(crate) url: String,
    directory: PathBuf,
    _process: Child,
}

impl Pooler {
    pub(crate) async fn start(cluster: &Cluster, database: &str) -> anyhow::Result<Self> {
        let (directory, port) = (fresh_directory("pgbouncer").await, free_port().await);
        let file = directory.join("pgbouncer.ini").display().to_string();
        let settings = format!(
            "[databases]\n{database} = host=127.0.0.1 port={} user=postgres\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = any\npool_mode = transaction\nmax_prepared_statements = 200\n",
            cluster.port
        );
        write(&file, &settings).await;
        let mut command = as_server(&tracking_pgbouncer().display().to_string());
        let process = command.arg(file).stderr(Stdio::null()).kill_on_drop(true).spawn()?;
        let url = format!("postgres://postgres@127.0.0.1:{port}/{database}");
        eventually("PgBouncer", async || connect(&url).await.ok().map(drop)).await;
        Ok(Self { url, directory, _process: process })
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.directory);
    }
}
