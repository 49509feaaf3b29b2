//! What `outbox.enqueue` adds to an application's transaction, against the INSERT of a textbook outbox.

use std::path::{Path, PathBuf};

use anyhow::Context;
use tokio::process::Command;

use super::{Bench, earlier};
use crate::cluster::{Cluster, program};
use crate::figures::{Results, count, median};
use crate::load;

const TABLES: &str = include_str!("enqueue.sql");

/// Transactions of one round, of all three kinds together.
const TRANSACTIONS: u64 = 6_000;

pub(super) async fn run(bench: &Bench, checkout: Option<&Path>) -> anyhow::Result<Results> {
    // Waiting for the disk or for another core would hide the difference.
    let cluster = Cluster::start("replica").await?;
    cluster.set("fsync", "off").await?;
    cluster.set("autovacuum", "off").await?;
    cluster.pin_to_first_core().await?;
    let scripts = write_scripts()?;

    let mut schemas = vec![("now".to_owned(), None, "enqueue_over_textbook")];
    schemas.extend(checkout.map(|checkout| {
        (
            format!("commit {}", earlier::commit(checkout)),
            Some(checkout),
            "baseline_enqueue_over_textbook",
        )
    }));
    let n_rounds = bench.size(15, 7);
    let head = ["schema", "bare, us", "with textbook INSERT", "with enqueue", "ratio"];
    let mut results = Results::new("What enqueue costs a producer", &head);
    for (name, checkout, figure) in schemas {
        earlier::database(&cluster, "enqueue", checkout).await?.batch_execute(TABLES).await?;
        let mut rounds = Vec::new();
        for _ in 0..n_rounds {
            rounds.push(round(&cluster, &scripts).await?);
        }
        let added = |[bare, textbook, enqueue]: &[f64; 3]| (enqueue - bare) / (textbook - bare);
        let ratio = median(rounds.iter().map(added));
        let micros = |kind: usize| count(median(rounds.iter().map(|round| round[kind])));
        results.row(&[name, micros(0), micros(1), micros(2), format!("{ratio:.2}")]);
        results.figure(figure, ratio);
    }
    for script in scripts {
        std::fs::remove_file(script)?;
    }
    results.note(format!(
        "Each transaction inserts a business row, and all but the bare one a message of {} bytes. The ratio compares what the two \
         messages add. One pgbench client mixes the three kinds, on the server's core, with `fsync` off. Figures are medians of \
         {n_rounds} rounds of {} transactions.",
        load::PAYLOAD_BYTES,
        count(TRANSACTIONS as f64),
    ));
    Ok(results)
}

/// The bare transaction, the one with the textbook INSERT, and the one with `outbox.enqueue`.
fn write_scripts() -> anyhow::Result<Vec<PathBuf>> {
    let payload = load::incompressible(load::PAYLOAD_BYTES as u64);
    let values = format!("'orders', 'order.placed.v1', '{payload}'");
    let messages = [
        String::new(),
        format!("INSERT INTO textbook (destination, message_type, payload) VALUES ({values});"),
        format!("SELECT outbox.enqueue({values});"),
    ];
    let write = |(kind, message)| {
        let name = format!("outbox-bench-{}-{kind}.sql", std::process::id());
        let path = std::env::temp_dir().join(name);
        let order = "INSERT INTO orders (customer, total) VALUES (7, 19.90);";
        std::fs::write(&path, format!("BEGIN;\n{order}\n{message}\nCOMMIT;\n"))?;
        Ok(path)
    };
    messages.into_iter().enumerate().map(write).collect()
}

/// The average microseconds of each script. Mixing them exposes all three to the same noise.
async fn round(cluster: &Cluster, scripts: &[PathBuf]) -> anyhow::Result<[f64; 3]> {
    let mut pgbench = Command::new("taskset");
    pgbench.args(["--cpu-list", "0", &program("pgbench"), "--no-vacuum", "--client=1"]);
    pgbench.args(["--transactions", &TRANSACTIONS.to_string()]);
    for script in scripts {
        pgbench.arg("--file").arg(script);
    }
    let output = pgbench.arg(cluster.url("enqueue")).output().await.context("taskset")?;
    anyhow::ensure!(
        output.status.success(),
        "pgbench: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8_lossy(&output.stdout);
    let millis = text.lines().filter_map(|line| line.strip_prefix(" - latency average = "));
    let micros = millis.filter_map(|it| Some(it.strip_suffix(" ms")?.parse::<f64>().ok()? * 1e3));
    micros
        .collect::<Vec<_>>()
        .try_into()
        .ok()
        .context("pgbench reported no latency for each script")
}
