//! Polls `outbox status` and `/readyz`, and records the results for the checker.

use std::sync::Arc;
use std::time::Duration;

use outbox_tests::{Process, program};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::log::{flag, now};
use crate::world::World;

/// The default of five minutes is longer than a campaign. The checker knows this limit.
const OLDEST_DUE_LIMIT: &str = "2s";

pub(crate) const BETWEEN_STATUSES: Duration = Duration::from_secs(2);

const TIMEOUT: Duration = Duration::from_secs(30);

/// Polls the status of random outboxes until the phase is over.
pub(crate) async fn watch_status(world: Arc<World>) {
    let mut rng = world.rng("status");
    while !world.shutdown.is_cancelled() {
        let of = world.outboxes.any(&mut rng);
        let url = world.cluster.url("operator", world.cluster.port, of.database);
        let asked = check_status(&world, &of.source, &url, &of.schema);
        world.shutdown.run_until_cancelled(asked).await;
        world.shutdown.run_until_cancelled(sleep(BETWEEN_STATUSES)).await;
    }
}

/// It counts as healthy if either the JSON or the exit code says so.
pub(crate) async fn check_status(world: &World, name: &str, url: &str, schema: &str) {
    let mut command = program("outbox");
    command.args(["status", "--output", "json", "--oldest-due-limit", OLDEST_DUE_LIMIT]);
    command.envs([("OUTBOX_DATABASE_URL", url), ("OUTBOX_SCHEMA", schema)]);
    let (from, process) = (now(), Process::start(command));
    let Ok(ended) = timeout(TIMEOUT, process.ended_at_last()).await else { return };
    let status: Value = serde_json::from_str(&ended.stdout).unwrap_or_default();
    let is_healthy = ended.code == Some(0) || status["healthy"] == true;
    world.log.status(&[&name, &from, &now(), &flag(is_healthy)]);
}

/// Returns whether the service at that address is ready.
pub(crate) async fn check_readyz(world: &World, name: &str, address: &str) -> bool {
    let from = now();
    let Ok(Ok(response)) = timeout(TIMEOUT, get_readyz(address)).await else { return false };
    let is_ready = response.starts_with("HTTP/1.1 200");
    world.log.readiness(&[&name, &from, &now(), &flag(is_ready)]);
    is_ready
}

async fn get_readyz(address: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /readyz HTTP/1.1\r\nhost: relay\r\nconnection: close\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}
