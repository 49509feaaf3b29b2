//! This relay against that of an earlier commit, each on its own schema.

use std::path::Path;
use std::time::Instant;

use outbox_store::{Schema, migrations};

use super::Bench;
use crate::figures::{Results, count, median, median_ratio};
use crate::{child, load};

/// `checkout` is a folder that is named after its commit, and has a release build of `bench`.
pub(super) async fn run(bench: &Bench, checkout: &Path) -> anyhow::Result<Results> {
    let commit = checkout.file_name().unwrap_or_default().to_string_lossy();
    let head = ["", "messages/s then", "messages/s now", "ratio"];
    let mut results = Results::new(&format!("Against commit {commit}"), &head);
    let (n, n_rounds) = (bench.size(40_000, 20_000), bench.size(9, 3));
    for size in [300, 1_900] {
        let (mut then, mut now) = (Vec::new(), Vec::new());
        for _ in 0..n_rounds {
            then.push(round(bench, Some(checkout), size, n).await?);
            now.push(round(bench, None, size, n).await?);
        }
        for (place, step) in ["enqueue", "relay"].into_iter().enumerate() {
            let rate = |rounds: &[[f64; 2]]| count(median(rounds.iter().map(|rates| rates[place])));
            let ratio = median_ratio(&now, &then, |rates| rates[place]);
            results.row(&[
                format!("{step}, {size} bytes"),
                rate(&then),
                rate(&now),
                format!("{ratio:.2}"),
            ]);
            results.figure(&format!("{step}_over_baseline_{size}"), ratio);
        }
    }
    results.note(format!(
        "Run with `BASELINE={commit}`. Figures are medians of {n_rounds} alternating rounds of {} messages, each on a new database.",
        count(n as f64),
    ));
    Ok(results)
}

/// Returns the messages enqueued per second, and those relayed per second.
async fn round(
    bench: &Bench,
    checkout: Option<&Path>,
    size: u64,
    n: u64,
) -> anyhow::Result<[f64; 2]> {
    bench.cluster.empty("baseline").await?;
    let client = bench.cluster.client_of("baseline").await?;
    for migration in migrations(&Schema::default()) {
        let file = format!("sql/migrations/{}.sql", migration.name);
        if checkout.is_none_or(|checkout| checkout.join(file).exists()) {
            client.batch_execute(&migration.sql).await?;
        }
    }
    let (started, n_with_warm_up) = (Instant::now(), n + 10_000);
    load::enqueue(&client, n_with_warm_up, size).await?;
    let enqueued = n_with_warm_up as f64 / started.elapsed().as_secs_f64();
    client.batch_execute("VACUUM ANALYZE").await?;
    let program = checkout.map(|checkout| checkout.join("target/release/bench"));
    let args = bench.worker_args("relay", &bench.cluster.url("baseline"), n);
    Ok([enqueued, child::worker(program.as_deref(), &args).await?.per_second()])
}
