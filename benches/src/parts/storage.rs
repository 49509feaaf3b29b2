//! Disk and WAL per message, by payload size.

use futures_util::future::try_join_all;

use super::Bench;
use crate::cluster::{Cluster, number, wal_bytes};
use crate::figures::{Results, count};
use crate::{child, load};

/// The last is 1 MiB, less room for the attributes.
const PAYLOAD_BYTES: [u64; 8] = [100, 300, 700, 1_200, 1_900, 5_000, 65_536, 1_048_000];

const DISK_BYTES: &str = "SELECT (pg_total_relation_size('outbox.message') + pg_total_relation_size('outbox.payload'))::float8";

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    // WAL is counted for a whole server, so the other parts' databases must not be on it.
    let (replica, logical) = (Cluster::start("replica").await?, Cluster::start("logical").await?);
    let head = [
        "payload",
        "disk",
        "WAL",
        "WAL, logical",
        "disk, 4 relays",
        "WAL, 4 relays",
        "WAL, logical, 4 relays",
    ];
    let mut results = Results::new("Disk and WAL", &head);
    let most = bench.size(20_000, 10_000);
    for size in PAYLOAD_BYTES {
        let n = most.min(most * 2_000 / size);
        let mut row = vec![count(size as f64)];
        for (n_relays, suffix) in [(1, ""), (4, "_relays_4")] {
            let (disk, wal) = disk_and_wal(bench, &replica, size, n, n_relays).await?;
            let (_, wal_logical) = disk_and_wal(bench, &logical, size, n, n_relays).await?;
            for (name, bytes) in [("disk", disk), ("wal", wal), ("wal_logical", wal_logical)] {
                results.figure(&format!("{name}_{size}{suffix}"), bytes.round());
                row.push(count(bytes));
            }
        }
        results.row(&row);
    }
    results.note(format!(
        "Bytes per message, after up to {} incompressible payloads were enqueued in bulk and relayed. Disk includes all indexes, \
         before any vacuum. \"Logical\" means `wal_level = logical`. While an older transaction stays open, a message \
         takes about 250 bytes more on disk.",
        count(most as f64),
    ));
    Ok(results)
}

async fn disk_and_wal(
    bench: &Bench,
    cluster: &Cluster,
    size: u64,
    n: u64,
    n_relays: usize,
) -> anyhow::Result<(f64, f64)> {
    let client = cluster.fresh("storage").await?;
    client.batch_execute("ALTER SYSTEM SET autovacuum = off").await?;
    client.batch_execute("SELECT pg_reload_conf()").await?;
    let wal_before = wal_bytes(&client).await?;
    load::enqueue(&client, n, size).await?;
    let args = bench.worker_args("drain", &cluster.url("storage"), n);
    let relays = try_join_all((0..n_relays).map(|_| child::worker(None, &args))).await?;
    let n_sent: u64 = relays.iter().map(|figures| figures.messages).sum();
    anyhow::ensure!(n_sent == n, "{n_sent} of {n} messages of {size} bytes were sent");
    let wal = wal_bytes(&client).await? - wal_before;
    Ok((number(&client, DISK_BYTES).await? / n as f64, wal / n as f64))
}
