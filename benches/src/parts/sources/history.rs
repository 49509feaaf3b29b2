//! Gives an outbox a past backlog, because a new one may be cheaper to visit than one in use.
//!
//! Sending millions of messages would take longer than all measurements together. So the relay
//! sends only each backlog's end.

use tokio_postgres::Client;

use super::functions::Functions;
use crate::endpoint::Endpoint;
use crate::programs::Programs;

/// More than the 4,000 entries from which `outbox.scans_are_slow` can start a bookmark.
const BACKLOG: u64 = 5_000;
const SENT_BY_RELAY: u64 = 100;

/// The outbox must be new.
pub(super) async fn add_backlog(client: &Client, schema: &str) -> anyhow::Result<()> {
    let sql = include_str!("history.sql")
        .replace("$schema", schema)
        .replace("$n_messages", &BACKLOG.to_string())
        .replace("$n_purged", &(BACKLOG - SENT_BY_RELAY).to_string());
    Ok(client.batch_execute(&sql).await?)
}

pub(super) async fn send_backlogs(programs: Programs, n_outboxes: u64) -> anyhow::Result<()> {
    let functions = Functions::new(programs);
    let mut n_sent = 0;
    while n_sent < n_outboxes * SENT_BY_RELAY {
        let report = functions.sweep().await?;
        let n_dispatched = report["dispatched"].as_u64().unwrap_or(0);
        anyhow::ensure!(n_dispatched > 0, "the backlogs stopped after {n_sent} messages: {report}");
        n_sent += n_dispatched;
    }
    Ok(())
}

/// Adds and sends a backlog in a database's ordinary outbox.
pub(super) async fn add_to_single_outbox(url: &str, endpoint: &Endpoint) -> anyhow::Result<()> {
    add_backlog(&crate::cluster::connect(url).await?, "outbox").await?;
    send_backlogs(Programs::new(url, endpoint, &endpoint.queue_url()), 1).await
}
