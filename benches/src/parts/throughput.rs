//! Messages a second when only the CPUs limit them: the relay, a hand-written outbox and the peers.

use std::time::{Duration, Instant};

use super::{Bench, earlier};
use crate::cluster::{Cluster, NO_CHECKPOINTS};
use crate::endpoint::Endpoint;
use crate::figures::{Results, count, median, median_ratio};
use crate::load::{self, Groups};
use crate::peers::{self, About, Peer, Workload};
use crate::worker::{Figures, naive};
use crate::{child, process};

/// `PgQ` has no program of its own whose CPU time could be measured. The part `catch_up` has its
/// rate.
const PEERS: [Peer; 3] = [Peer::PgBoss, Peer::GraphileWorker, Peer::OutboxCore];

const PEER_ENDS_WITHIN: Duration = Duration::from_mins(2);

/// No purge runs before a peer has ended.
const PURGE_SECONDS: u64 = 3_600;

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let (n_pending, n_rounds) = (bench.size(1_000_000, 200_000), bench.size(5, 3));
    let n = n_pending / n_rounds / 5;
    let client = bench.cluster.fresh("bench").await?;
    load::fill(&client, n_pending).await?;
    let naive_client = bench.cluster.fresh("naive").await?;
    naive_client.batch_execute(naive::TABLE).await?;
    load::fill_naive(&naive_client, n_pending / 4).await?;
    client.batch_execute("VACUUM ANALYZE").await?;
    if let Some(checkout) = &bench.baseline {
        let client = earlier::database(&bench.cluster, "baseline", Some(checkout)).await?;
        load::fill(&client, n_pending).await?;
        client.batch_execute("VACUUM ANALYZE").await?;
    }

    let head = ["system", "messages a second", "CPU microseconds a message", "memory, MiB"];
    let mut results = Results::new("Throughput when the CPU is the limit", &head);
    results.about = format!(
        "Each system sends a backlog of {} messages to an endpoint that answers at once. CPU and memory are the sender's, without \
         Postgres. The peers are timed from their start, and the relay after a warm-up of 5,000 messages, which favours it.",
        count(n as f64),
    );
    let peers = peers::installed(&PEERS, &mut results);
    // Dropping a peer's database makes a checkpoint, which would add to the relay's WAL on a shared
    // server.
    let peers_cluster = Cluster::start(NO_CHECKPOINTS).await;
    let [mut database, mut wire, mut relay, mut naive, mut baseline] =
        <[Vec<Figures>; 5]>::default();
    let mut others = vec![(String::new(), Vec::new()); peers.len()];
    for _ in 0..n_rounds {
        database.push(bench.worker("database", "bench", n).await?);
        wire.push(bench.worker("wire", "bench", n).await?);
        relay.push(bench.worker("relay", "bench", n).await?);
        naive.push(bench.worker("naive", "naive", n).await?);
        if let Some(checkout) = &bench.baseline {
            let args = bench.worker_args("relay", &bench.cluster.url("baseline"), n);
            baseline.push(child::worker(Some(&earlier::program(checkout)), &args).await?);
        }
        for (&peer, (label, rounds)) in peers.iter().zip(&mut others) {
            let (about, figures) = measure_peer(&peers_cluster, peer, n).await?;
            *label = format!("{} ({})", about.name, about.settings);
            rounds.push(figures);
        }
    }

    results.row(&row("Relay", &relay));
    results.row(&row("A hand-written outbox in Rust, with batches of 500", &naive));
    for (label, rounds) in &others {
        results.row(&row(label, rounds));
    }
    results.figure("relay_per_second", median(relay.iter().map(Figures::per_second)));
    results.figure("relay_over_naive", median_ratio(&relay, &naive, Figures::per_second));
    results
        .figure("wal_over_naive_w1", median_ratio(&relay, &naive, Figures::wal_bytes_per_message));
    results
        .figure("relay_cpu_over_sdk_cpu", median_ratio(&relay, &wire, Figures::cpu_us_per_message));
    // The relay against the database's work and the SDK's, done one after the other.
    let over_serial =
        relay.iter().zip(database.iter().zip(&wire)).map(|(relay, (database, wire))| {
            relay.per_second() * (1.0 / database.per_second() + 1.0 / wire.per_second())
        });
    results.figure("relay_over_h", median(over_serial));
    if peers.len() == PEERS.len() {
        let over_fastest_peer = |relay: &[Figures]| {
            let ratios =
                others.iter().map(|(_, peer)| median_ratio(relay, peer, Figures::per_second));
            ratios.fold(f64::INFINITY, f64::min)
        };
        results.figure("relay_over_fastest_peer", over_fastest_peer(&relay));
        if bench.baseline.is_some() {
            results.figure("baseline_over_fastest_peer", over_fastest_peer(&baseline));
        }
    }
    Ok(results)
}

fn row(label: &str, rounds: &[Figures]) -> [String; 4] {
    let of = |figure: fn(&Figures) -> f64| count(median(rounds.iter().map(figure)));
    let memory = of(|figures| figures.peak_rss_mib);
    [label.to_owned(), of(Figures::per_second), of(Figures::cpu_us_per_message), memory]
}

async fn measure_peer(cluster: &Cluster, peer: Peer, n: u64) -> anyhow::Result<(About, Figures)> {
    cluster.empty("peer").await?;
    let endpoint = Endpoint::start(Duration::ZERO)?;
    let (url, queue) = (cluster.url("peer"), endpoint.queue_url());
    let mut sender = peer.prepare(&url, &queue, Workload::Instant, PURGE_SECONDS).await?;
    load::backlog(&cluster.client_of("peer").await?, n, Groups::None).await?;
    let id = sender.id()?;
    let (began, cpu_before) = (Instant::now(), process::cpu_seconds_of(&id)?);
    sender.start_sending().await?;
    let messages = endpoint.collect(n, began + PEER_ENDS_WITHIN).await.n_messages;
    anyhow::ensure!(messages == n, "{} sent {messages} of {n} messages", peer.name());
    let figures = Figures {
        messages,
        seconds: began.elapsed().as_secs_f64(),
        cpu_seconds: process::cpu_seconds_of(&id)? - cpu_before,
        peak_rss_mib: process::peak_rss_mib(&id)?,
        ..Figures::default()
    };
    let about = sender.about.clone();
    sender.stop().await?;
    Ok((about, figures))
}
