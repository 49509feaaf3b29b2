//! The application in the part `wake`: it installs the schema, and commits 1,000 messages a second.
//! `tests/e2e/wake_bench.py` starts it, with the database and the emulator in its environment.

use std::time::Duration;

use futures_util::future::try_join_all;
use outbox_runtime::{Program, Settings};
use outbox_wake::Waker;
use tokio::time::{Instant, sleep_until};

use crate::figures::percentile_ms;
use crate::load::{DESTINATION, PAYLOAD_BYTES};

const CONNECTIONS: usize = 10;

pub(crate) async fn migrate() -> anyhow::Result<()> {
    let mut client = connect().await?;
    outbox_store::migrate(&mut client, &outbox_store::Schema::new("outbox".to_owned())?).await?;
    Ok(())
}

/// Commits one message every millisecond, and prints its figures as JSON.
pub(crate) async fn produce(seconds: u64, wake_queue: Option<String>) -> anyhow::Result<()> {
    let aws = aws_config::load_from_env().await;
    let waker = wake_queue.map(|url| Waker::new(&aws, url));
    let clients = try_join_all((0..CONNECTIONS).map(|_| connect())).await?;
    let began = Instant::now();
    let producers = clients.iter().zip(0..).map(|(client, first)| {
        let turns = (first..seconds * 1_000).step_by(CONNECTIONS);
        commit_at(turns.map(move |ms| began + Duration::from_millis(ms)), client, waker.as_ref())
    });
    let times = try_join_all(producers).await?.concat();
    let figures = serde_json::json!({
        "commits": times.len(),
        "seconds": began.elapsed().as_secs_f64(),
        "p99_ms": percentile_ms(&times, 99.0),
    });
    if let Some(waker) = waker {
        waker.flush().await;
    }
    println!("{figures}");
    Ok(())
}

/// Returns how long each commit took, with its wake.
async fn commit_at(
    turns: impl Iterator<Item = Instant>,
    client: &tokio_postgres::Client,
    waker: Option<&Waker>,
) -> anyhow::Result<Vec<Duration>> {
    let enqueue = client.prepare("SELECT outbox.enqueue($1, 'bench.made.v1', $2)").await?;
    let payload = "1".repeat(PAYLOAD_BYTES);
    let mut times = Vec::new();
    for turn in turns {
        sleep_until(turn).await;
        let began = Instant::now();
        client.execute(&enqueue, &[&DESTINATION, &payload]).await?;
        if let Some(waker) = waker {
            waker.wake();
        }
        times.push(began.elapsed());
    }
    Ok(times)
}

async fn connect() -> anyhow::Result<deadpool_postgres::Client> {
    let settings = Settings::from_env(Program::CommandLine)?;
    Ok(outbox_runtime::pool(&settings.database)?.get().await?)
}
