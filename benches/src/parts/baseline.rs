//! This relay against that of an earlier commit, each on its own schema.

use std::path::Path;
use std::time::Instant;

use outbox_store::{Schema, migrations};
use tokio_postgres::Client;

use super::Bench;
use crate::figures::{Results, count, median, median_ratio};
use crate::{child, load};

/// `checkout` is a folder that is named after its commit, and has a release build of `bench`.
pub(super) async fn run(bench: &Bench, checkout: &Path) -> anyhow::Result<Results> {
    let commit = checkout.file_name().unwrap_or_default().to_string_lossy();
    let head = ["", "messages/s then", "messages/s now", "ratio"];
    let mut results = Results::new(&format!("Against commit {commit}"), &head);
    let n = 20_000;
    let program = checkout.join("target/release/bench");
    // Small payloads need more rounds, because their difference is close to the noise.
    let rounds = [(300, bench.size(21, 5)), (1_900, bench.size(5, 3))];
    for (size, n_rounds) in rounds {
        let clients =
            [database(bench, "old", Some(checkout)).await?, database(bench, "new", None).await?];
        let (mut then, mut now) = (Vec::new(), Vec::new());
        for _ in 0..n_rounds {
            let enqueued =
                [enqueue(&clients[0], n, size).await?, enqueue(&clients[1], n, size).await?];
            then.push([enqueued[0], relay(bench, "old", Some(&program), n).await?]);
            now.push([enqueued[1], relay(bench, "new", None, n).await?]);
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
        "Run with `BASELINE={commit}`. Figures are medians of {} and {} alternating rounds of {} messages.",
        rounds[0].1, rounds[1].1, count(n as f64),
    ));
    Ok(results)
}

/// A database with the migrations that the checkout has, or with all.
async fn database(bench: &Bench, name: &str, checkout: Option<&Path>) -> anyhow::Result<Client> {
    bench.cluster.empty(name).await?;
    let client = bench.cluster.client_of(name).await?;
    for migration in migrations(&Schema::default()) {
        let file = format!("sql/migrations/{}.sql", migration.name);
        if checkout.is_none_or(|checkout| checkout.join(file).exists()) {
            client.batch_execute(&migration.sql).await?;
        }
    }
    // A vacuum of one database would slow a round of the other.
    client.batch_execute("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await?;
    Ok(client)
}

/// Enqueues enough for a round and its warm-up, and returns the messages a second.
async fn enqueue(client: &Client, n: u64, size: u64) -> anyhow::Result<f64> {
    let (started, n) = (Instant::now(), n + 7_000);
    load::enqueue(client, n, size).await?;
    let rate = n as f64 / started.elapsed().as_secs_f64();
    client.batch_execute("VACUUM").await?;
    Ok(rate)
}

async fn relay(
    bench: &Bench,
    database: &str,
    program: Option<&Path>,
    n: u64,
) -> anyhow::Result<f64> {
    let args = bench.worker_args("relay", &bench.cluster.url(database), n);
    Ok(child::worker(program, &args).await?.per_second())
}
