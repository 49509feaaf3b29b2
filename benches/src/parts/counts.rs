//! What each message of a backlog costs, in counts that the host's speed hardly changes.

use std::time::{Duration, Instant};

use anyhow::ensure;

use super::Bench;
use super::storage::DISK_BYTES;
use crate::cluster::{Cluster, number, wal_bytes};
use crate::endpoint::{Endpoint, LIKE_SQS};
use crate::figures::Results;
use crate::load::{self, Groups};
use crate::numbers::{count, two_digits};
use crate::programs::Programs;

/// Vacuum's work would count as the relay's.
pub(super) const SERVER: &[&str] = &["checkpoint_timeout=1h", "max_wal_size=6GB", "autovacuum=off"];

const DATABASE: &str = "counts";

/// Postgres counts a session's work a moment after the session has ended.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Each figure's name and column.
const FIGURES: [(&str, &str); 5] = [
    ("transactions", "transactions"),
    ("buffers", "buffers"),
    ("wal_bytes", "WAL, bytes"),
    ("disk_bytes", "disk, bytes"),
    ("requests", "requests to AWS"),
];

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let n = bench.size(50_000, 10_000);
    let mut results = Results::new("What sending a message costs", &["groups"]);
    results.table.head.extend(FIGURES.map(|(_, column)| column.to_owned()));
    results.table.about = format!(
        "The relay clears a backlog of {} messages. These are its counts for each message, without \
         the enqueue. Buffers are the pages that Postgres accesses. Disk is all that the message \
         takes afterwards, before any vacuum.",
        count(n as f64),
    );
    for groups in [Groups::None, Groups::THOUSAND] {
        let mut row = vec![groups.label()];
        for ((name, _), total) in FIGURES.into_iter().zip(measure(bench, n, groups).await?) {
            // summary.json has only three decimal places.
            let key = format!("counts_{}_{name}_per_1000", groups.key());
            results.figure(&key, 1e3 * total / n as f64);
            row.push(two_digits(total / n as f64));
        }
        results.row(&row);
    }
    Ok(results)
}

/// The totals, in the order of [`FIGURES`].
async fn measure(bench: &Bench, n: u64, groups: Groups) -> anyhow::Result<[f64; 5]> {
    let cluster = &bench.cluster;
    let client = cluster.fresh(DATABASE).await?;
    load::define_enqueue(&client).await?;
    load::backlog(&client, n, groups).await?;
    drop(client);

    let endpoint = Endpoint::start(LIKE_SQS)?;
    let programs = Programs::new(&cluster.url(DATABASE), &endpoint, &endpoint.queue_for(groups));
    let before = Counters::read(cluster).await?;
    programs.must(&["relay", "--until-drained"]).await?;
    let after = Counters::read(cluster).await?;

    let arrivals = endpoint.collect(n, Instant::now()).await;
    ensure!(arrivals.n_messages == n, "the relay sent {} of {n} messages", arrivals.n_messages);
    let disk_bytes = number(&cluster.client_of(DATABASE).await?, DISK_BYTES).await?;
    Ok([
        after.transactions - before.transactions,
        after.buffers - before.buffers,
        after.wal_bytes - before.wal_bytes,
        disk_bytes,
        arrivals.n_requests as f64,
    ])
}

struct Counters {
    transactions: f64,
    buffers: f64,
    wal_bytes: f64,
}

impl Counters {
    /// It connects to another database, so that its own queries don't count.
    async fn read(cluster: &Cluster) -> anyhow::Result<Self> {
        tokio::time::sleep(SETTLE_TIME).await;
        let server = cluster.client_of("postgres").await?;
        let row = server.query_one(include_str!("counts.sql"), &[&DATABASE]).await?;
        ensure!(row.get::<_, i32>("sessions") == 0, "an open session may have uncounted work");
        Ok(Self {
            transactions: row.get("transactions"),
            buffers: row.get("buffers"),
            wal_bytes: wal_bytes(&server).await?,
        })
    }
}
