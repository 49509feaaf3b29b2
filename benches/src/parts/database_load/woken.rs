//! The database's CPU for a run of the function that is woken for one message.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use outbox_tests::Function;
use tokio_postgres::Client;

use super::cpu;
use crate::endpoint::{Endpoint, LIKE_SQS};
use crate::figures::Results;
use crate::numbers::two_digits;
use crate::parts::{Bench, earlier};
use crate::programs::Programs;
use crate::{load, wake};

/// Runs that don't count. Postgres plans a prepared statement anew for its first five calls.
const WARM_UP: u64 = 8;

/// Lets the function notice that its connections have ended.
const PAUSE: Duration = Duration::from_millis(30);

const TIMEOUT: Duration = Duration::from_mins(1);

pub(super) async fn measure(bench: &Bench, results: &mut Results) -> anyhow::Result<()> {
    let endpoint = Endpoint::start(LIKE_SQS)?;
    let mut relays = vec![Relay::new(bench, &endpoint, "woken", None).await?];
    if let Some(checkout) = &bench.baseline {
        relays.push(Relay::new(bench, &endpoint, "woken_baseline", Some(checkout)).await?);
    }
    let n_runs = bench.size(30, 5);
    let mut phrases = Vec::new();
    for (connection, is_new) in [("warm", false), ("new", true)] {
        let mut means = [0.0; 2];
        for _ in 0..n_runs {
            for (relay, mean) in relays.iter().zip(&mut means) {
                if is_new {
                    relay.disconnect().await?;
                }
                *mean += relay.send_one(&endpoint).await? / n_runs as f64;
            }
        }
        let [now, then] = means;
        results.figure(&format!("load_woken_{connection}_cpu_ms"), now);
        phrases.push(format!("{} ms on a {connection} connection", two_digits(now)));
        if bench.baseline.is_some() {
            results.figure(&format!("load_woken_{connection}_over_baseline"), now / then);
        }
    }
    results.note(format!(
        "For a woken run with one message, that CPU time is {}.",
        phrases.join(", and ")
    ));
    Ok(())
}

/// The function, with a database of its own.
struct Relay {
    client: Client,
    function: Function,
}

impl Relay {
    async fn new(
        bench: &Bench,
        endpoint: &Endpoint,
        database: &str,
        checkout: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let client = earlier::database(&bench.cluster, database, checkout).await?;
        load::define_enqueue(&client).await?;
        let programs = Programs::new(&bench.cluster.url(database), endpoint, &endpoint.queue_url())
            .of_checkout(checkout)
            .with("OUTBOX_WAKE_QUEUE_URL", &(endpoint.queue_url() + "_wakes"));
        let relay = Self { client, function: Function::start(programs.command("relay")?).await };
        for _ in 0..WARM_UP {
            relay.send_one(endpoint).await?;
        }
        Ok(relay)
    }

    /// Returns the run's milliseconds of CPU.
    async fn send_one(&self, endpoint: &Endpoint) -> anyhow::Result<f64> {
        self.client.execute("SELECT bench_enqueue($1, NULL)", &[&load::numbered_body(0)]).await?;
        let run = async {
            let report = self.function.invoke(&wake::event()?, TIMEOUT).await;
            report.map_err(|error| anyhow!("a woken run failed: {error}"))
        };
        let (_, cpu_ms) = cpu::measure(&self.client, run).await?;
        let n_sent = endpoint.collect(1, Instant::now()).await.n_messages;
        anyhow::ensure!(n_sent == 1, "a woken run did not send its message");
        Ok(cpu_ms)
    }

    async fn disconnect(&self) -> anyhow::Result<()> {
        while let Some(pid) = cpu::sessions(&self.client).await?.first() {
            self.client.execute("SELECT pg_terminate_backend($1)", &[pid]).await?;
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }
}
