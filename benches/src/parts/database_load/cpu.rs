//! The CPU time of the Postgres processes that serve a sender, as Linux's scheduler counts it.

use std::collections::HashMap;
use std::time::Duration;

use tokio_postgres::Client;

use crate::process::main_thread_cpu_seconds;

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
    let mut latest = seconds_by_session(client).await?;
    let at_start: f64 = latest.values().sum();
    let watch = async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            match seconds_by_session(client).await {
                Ok(read) => latest.extend(read),
                Err(error) => return error,
            }
        }
    };
    let result = tokio::select! {
        result = Box::pin(work) => result?,
        error = watch => return Err(error),
    };
    latest.extend(seconds_by_session(client).await?);
    let at_end: f64 = latest.values().sum();
    anyhow::ensure!(at_end > 0.0, "the sender has no session, or /proc has no schedstat");
    Ok((result, (at_end - at_start) * 1e3))
}

/// The process ids of the sender's sessions.
pub(super) async fn sessions(client: &Client) -> anyhow::Result<Vec<i32>> {
    let rows = client.query(include_str!("sessions.sql"), &[&PRODUCER]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

async fn seconds_by_session(client: &Client) -> anyhow::Result<HashMap<i32, f64>> {
    let mut by_process = HashMap::new();
    for pid in sessions(client).await? {
        // The session may have just ended.
        if let Ok(seconds) = main_thread_cpu_seconds(&pid.to_string()) {
            by_process.insert(pid, seconds);
        }
    }
    Ok(by_process)
}
