//! Disk and WAL per message, by payload size.

mod drain;

use futures_util::future::try_join_all;

use self::drain::drain;
use super::Bench;
use crate::cluster::{Cluster, NO_CHECKPOINTS, number, wal_bytes};
use crate::figures::Results;
use crate::load;
use crate::numbers::{count, two_digits};

/// The last size is 1 MiB minus room for the attributes.
const PAYLOAD_BYTES: [u64; 8] = [100, 300, 700, 1_200, 1_900, 5_000, 65_536, 1_048_000];

/// The payload size that is also measured under an open snapshot.
const SNAPSHOT_PAYLOAD_BYTES: u64 = 1_200;

const DATABASE: &str = "storage";

pub(super) const DISK_BYTES: &str = "SELECT sum(pg_total_relation_size(oid))::float8 FROM pg_class
                          WHERE relnamespace = 'outbox'::regnamespace AND relname IN ('message', 'payload')";

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let servers = Servers::start().await?;
    let head = ["payload", "disk", "WAL", "WAL with `wal_level = logical`"];
    let mut results = Results::new("Disk and WAL", &head);
    results.table.about = format!(
        "Bytes per message, after up to {} payloads that can't be compressed were enqueued in bulk and sent.",
        count(most_messages(bench) as f64),
    );
    for size in PAYLOAD_BYTES {
        let mut row = vec![count(size as f64)];
        for (name, bytes) in servers.measure(bench, size, 1).await? {
            results.figure(&format!("{name}_{size}"), bytes.round());
            row.push(two_digits(bytes));
        }
        results.row(&row);
        for (name, bytes) in servers.measure(bench, size, 4).await? {
            results.figure(&format!("{name}_{size}_relays_4"), bytes.round());
        }
    }
    results.note(
        "Disk includes all indexes, before any vacuum. WAL leaves out the full pages after a checkpoint.",
    );

    let more_bytes = servers.more_disk_under_snapshot(bench).await?;
    results.figure("disk_more_under_snapshot", more_bytes.round());
    results.note(format!(
        "Under an open snapshot, a message of {} bytes takes {} bytes more on disk.",
        count(SNAPSHOT_PAYLOAD_BYTES as f64),
        two_digits(more_bytes),
    ));
    Ok(results)
}

/// WAL is counted for a whole server, so the other parts' databases must not be on these.
struct Servers {
    replica: Cluster,
    logical: Cluster,
}

impl Servers {
    async fn start() -> anyhow::Result<Self> {
        let replica = Cluster::start(&[NO_CHECKPOINTS, &["autovacuum=off"]].concat()).await;
        let logical = [NO_CHECKPOINTS, &["autovacuum=off", "wal_level=logical"]].concat();
        let logical = Cluster::start(&logical).await;
        Ok(Self { replica, logical })
    }

    /// Bytes per message by name.
    async fn measure(
        &self,
        bench: &Bench,
        size: u64,
        n_relays: usize,
    ) -> anyhow::Result<[(&'static str, f64); 3]> {
        self.replica.fresh(DATABASE).await?;
        self.logical.fresh(DATABASE).await?;

        let (disk, wal) = disk_and_wal(bench, &self.replica, size, n_relays).await?;
        let (_, wal_logical) = disk_and_wal(bench, &self.logical, size, n_relays).await?;
        Ok([("disk", disk), ("wal", wal), ("wal_logical", wal_logical)])
    }

    /// Bytes per message. The snapshot keeps Postgres from reusing the space of old row versions.
    async fn more_disk_under_snapshot(&self, bench: &Bench) -> anyhow::Result<f64> {
        let (cluster, size) = (&self.replica, SNAPSHOT_PAYLOAD_BYTES);
        cluster.fresh(DATABASE).await?;
        let (without, _) = disk_and_wal(bench, cluster, size, 1).await?;

        cluster.fresh(DATABASE).await?;
        let _snapshot = cluster.hold_snapshot(DATABASE).await?;
        let (with, _) = disk_and_wal(bench, cluster, size, 1).await?;
        Ok(with - without)
    }
}

fn most_messages(bench: &Bench) -> u64 {
    bench.size(20_000, 10_000)
}

/// Fills the empty outbox in [`DATABASE`], and sends its messages.
async fn disk_and_wal(
    bench: &Bench,
    cluster: &Cluster,
    size: u64,
    n_relays: usize,
) -> anyhow::Result<(f64, f64)> {
    let n = most_messages(bench).min(most_messages(bench) * 2_000 / size);
    let client = cluster.client_of(DATABASE).await?;
    let wal_before = wal_bytes(&client).await?;
    load::enqueue(&client, n, size).await?;
    let (database_url, queue_url) = (cluster.url(DATABASE), bench.endpoint.queue_url());
    let relays = (0..n_relays).map(|_| drain(&database_url, &queue_url));
    let n_sent: u64 = try_join_all(relays).await?.iter().sum();
    anyhow::ensure!(n_sent == n, "{n_sent} of {n} messages of {size} bytes were sent");
    let wal = wal_bytes(&client).await? - wal_before;
    Ok((number(&client, DISK_BYTES).await? / n as f64, wal / n as f64))
}
