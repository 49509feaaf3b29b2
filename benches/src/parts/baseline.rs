//! This relay against that of an earlier commit, each on its own schema. The figures go only into
//! summary.json.

use std::path::Path;

use super::earlier::{database, program};
use super::{Bench, storage};
use crate::figures::{Results, median_ratio};
use crate::{child, load};

/// `checkout` is a folder that is named after its commit, and has a release build of `bench`.
pub(super) async fn run(bench: &Bench, checkout: &Path) -> anyhow::Result<Results> {
    let mut results = Results::default();
    let servers = storage::Servers::start().await?;
    let n_rounds = bench.size(9, 3);
    for size in storage::PAYLOAD_BYTES {
        let (then, now) = rates(bench, checkout, size, n_rounds).await?;
        let rate = median_ratio(&now, &then, |rate| *rate);
        results.figure(&format!("relay_over_baseline_{size}"), rate);

        let then = servers.measure(bench, Some(checkout), size, 1).await?;
        let now = servers.measure(bench, None, size, 1).await?;
        for ((name, then), (_, now)) in then.into_iter().zip(now) {
            results.figure(&format!("{name}_over_baseline_{size}"), now / then);
        }
    }
    Ok(results)
}

/// The measured rates in messages a second: the baseline's, and this build's.
async fn rates(
    bench: &Bench,
    checkout: &Path,
    size: u64,
    n_rounds: u64,
) -> anyhow::Result<(Vec<f64>, Vec<f64>)> {
    let (mut then, mut now) = (Vec::new(), Vec::new());
    for _ in 0..n_rounds {
        then.push(rate(bench, Some(checkout), size).await?);
        now.push(rate(bench, None, size).await?);
    }
    Ok((then, now))
}

async fn rate(bench: &Bench, checkout: Option<&Path>, size: u64) -> anyhow::Result<f64> {
    let n = (50_000_000 / size).min(15_000);
    let client = database(&bench.cluster, "baseline", checkout).await?;
    // The worker first warms up with up to 5,000 messages, and may claim a few batches more than it
    // needs.
    load::enqueue(&client, n + n.min(5_000) + n.min(3_000), size).await?;
    client.batch_execute("VACUUM").await?;
    let args = bench.worker_args("relay", &bench.cluster.url("baseline"), n);
    Ok(child::worker(checkout.map(program).as_deref(), &args).await?.per_second())
}
