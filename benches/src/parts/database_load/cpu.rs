//! The CPU time of the Postgres processes that serve a sender, as Linux's scheduler counts it.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::Context;
use tokio_postgres::Client;

/// Sessions with this `application_name` don't count.
pub(super) const PRODUCER: &str = "producer";

/// A session's count is gone once it has ended, so the meter reads this often.
const INTERVAL: Duration = Duration::from_millis(250);

/// Runs `work`, and adds up the milliseconds that the database's other sessions use meanwhile. A
/// new one counts from its start.
pub(in crate::parts) async fn measure<T>(
    client: &Client,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<(T, f64)> {
    let mut latest = nanoseconds(client).await?;
    let at_start: u64 = latest.values().sum();
    let watch = async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            match nanoseconds(client).await {
                Ok(read) => latest.extend(read),
                Err(error) => return error,
            }
        }
    };
    let result = tokio::select! {
        result = Box::pin(work) => result?,
        error = watch => return Err(error),
    };
    latest.extend(nanoseconds(client).await?);
    let at_end: u64 = latest.values().sum();
    anyhow::ensure!(at_end > 0, "the sender has no session, or /proc has no schedstat");
    Ok((result, (at_end - at_start) as f64 / 1e6))
}

/// The process ids of the sender's sessions.
pub(super) async fn sessions(client: &Client) -> anyhow::Result<Vec<i32>> {
    let rows = client.query(include_str!("sessions.sql"), &[&PRODUCER]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

async fn nanoseconds(client: &Client) -> anyhow::Result<HashMap<i32, u64>> {
    let mut by_process = HashMap::new();
    for pid in sessions(client).await? {
        // The session may have just ended.
        if let Ok(text) = std::fs::read_to_string(format!("/proc/{pid}/schedstat")) {
            let (on_cpu, _) = text.split_once(' ').context("schedstat has three fields")?;
            by_process.insert(pid, on_cpu.parse()?);
        }
    }
    Ok(by_process)
}
