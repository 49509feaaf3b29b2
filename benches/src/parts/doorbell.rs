//! What the doorbell costs producers where it costs most: on a slow disk, in bursts that find the
//! relay asleep.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tokio_postgres::Client;

use super::Bench;
use crate::endpoint::{Endpoint, LIKE_SQS};
use crate::figures::{Results, count, median, median_ratio, percentile_ms};
use crate::load;
use crate::programs::Programs;

/// Each flush waits 10 ms, as on a slow disk. Commits then depend on locks, and hardly on the CPU.
pub(super) const SERVER: &[&str] =
    &["checkpoint_timeout=1h", "commit_delay=10000", "commit_siblings=0"];

const DATABASE: &str = "doorbell";
const PRODUCERS: usize = 16;
const BURSTS: u32 = 3;
const BURST: Duration = Duration::from_millis(500);
const SILENCE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Relay {
    Running,
    /// It is stopped in its sleep, before the first burst.
    Frozen,
}

struct Round {
    per_second: f64,
    p99_ms: f64,
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let n_rounds = bench.size(5, 1);
    let head = ["relay", "commits a second, off", "on", "99th percentile in ms, off", "on"];
    let mut results = Results::new("What the doorbell (`NOTIFY`) costs producers", &head);
    results.about = format!(
        "{PRODUCERS} producers commit as fast as they can, in bursts of {} ms that follow {} s of silence. Each write to disk is slowed \
         by 10 ms. The relay runs with the doorbell off and on.",
        BURST.as_millis(),
        SILENCE.as_secs(),
    );
    for (label, relay) in [("Running", Relay::Running), ("Frozen", Relay::Frozen)] {
        let (mut off, mut on) = (Vec::new(), Vec::new());
        for _ in 0..n_rounds {
            off.push(round(bench, relay, "false").await?);
            on.push(round(bench, relay, "true").await?);
        }
        let name = format!("doorbell_{}", label.to_lowercase());
        let (rate, p99) = (|it: &Round| it.per_second, |it: &Round| it.p99_ms);
        results.figure(&format!("{name}_commits_ratio"), median_ratio(&on, &off, rate));
        results.figure(&format!("{name}_p99_ratio"), median_ratio(&on, &off, p99));
        let mut row = vec![label.to_owned()];
        row.extend([&off, &on].map(|rounds| count(median(rounds.iter().map(rate)))));
        row.extend([&off, &on].map(|rounds| count(median(rounds.iter().map(p99)))));
        results.row(&row);
    }
    Ok(results)
}

async fn round(bench: &Bench, relay: Relay, doorbell: &str) -> anyhow::Result<Round> {
    load::define_enqueue(&bench.cluster.fresh(DATABASE).await?).await?;
    let producers = try_join_all((0..PRODUCERS).map(|_| bench.cluster.client_of(DATABASE))).await?;
    // A session's first enqueue loads the catalog.
    try_join_all(producers.iter().map(commit_one)).await?;

    let endpoint = Endpoint::start(LIKE_SQS)?;
    let programs = Programs::new(&bench.cluster.url(DATABASE), &endpoint, &endpoint.queue_url());
    let service = programs.with("OUTBOX_DOORBELL", doorbell).service()?;
    let (mut commits, mut busy) = (Vec::new(), Duration::ZERO);
    for _ in 0..BURSTS {
        tokio::time::sleep(SILENCE).await;
        if relay == Relay::Frozen {
            service.signal("STOP").await?;
        }
        let began = Instant::now();
        let burst = producers.iter().map(|producer| commit_until(producer, began + BURST));
        commits.extend(try_join_all(burst).await?.concat());
        busy += began.elapsed();
    }
    service.signal("CONT").await?;
    service.stop().await?;
    Ok(Round {
        per_second: commits.len() as f64 / busy.as_secs_f64(),
        p99_ms: percentile_ms(&commits, 99.0),
    })
}

/// Returns how long each commit took.
async fn commit_until(producer: &Client, end: Instant) -> anyhow::Result<Vec<Duration>> {
    let mut commits = Vec::new();
    while Instant::now() < end {
        commits.push(commit_one(producer).await?);
    }
    Ok(commits)
}

async fn commit_one(producer: &Client) -> anyhow::Result<Duration> {
    let began = Instant::now();
    producer.execute("SELECT bench_enqueue($1, NULL)", &[&load::numbered_body(0)]).await?;
    Ok(began.elapsed())
}
