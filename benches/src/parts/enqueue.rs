//! What `outbox.enqueue` adds to an application's transaction, against the INSERT of a textbook outbox.

use std::path::Path;

use anyhow::Context;

use super::{Bench, earlier};
use crate::cluster::{Cluster, NO_CHECKPOINTS};
use crate::figures::{Results, count, median};
use crate::load;
use crate::pgbench::{self, Script};

pub(super) const TABLES: &str = include_str!("enqueue.sql");

/// The application's own work in each transaction.
pub(super) const INSERT_ORDER: &str = "INSERT INTO orders (customer, total) VALUES (7, 19.90);";

/// Transactions of one round, of all three kinds together.
const TRANSACTIONS: u64 = 6_000;

/// The average microseconds of the bare transaction, the one with the textbook INSERT, and the one with `outbox.enqueue`.
type Round = [f64; 3];

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    // Waiting for the disk or for another core would hide the difference.
    let settings = [NO_CHECKPOINTS, &["fsync=off", "autovacuum=off"]].concat();
    let cluster = Cluster::start(&settings).await?;
    cluster.pin_to_first_core().await?;
    let n_rounds = bench.size(15, 7);
    let rounds = measure(&cluster, None, n_rounds).await?;

    let head = ["transaction", "microseconds"];
    let mut results = Results::new("What enqueue costs a producer", &head);
    results.about = format!(
        "One client inserts a business row in each transaction, and a message of {} bytes. It shares a CPU with Postgres, and `fsync` \
         is off, so this is CPU time. Figures are medians of {n_rounds} rounds of {} transactions.",
        load::PAYLOAD_BYTES,
        count(TRANSACTIONS as f64),
    );
    let labels =
        ["Without a message", "With an INSERT into a hand-written outbox", "With `outbox.enqueue`"];
    for (kind, label) in labels.into_iter().enumerate() {
        results.row(&[label.to_owned(), count(median(rounds.iter().map(|round| round[kind])))]);
    }
    results.figure("enqueue_over_textbook", over_textbook(&rounds));
    if let Some(checkout) = &bench.baseline {
        let rounds = measure(&cluster, Some(checkout), n_rounds).await?;
        results.figure("baseline_enqueue_over_textbook", over_textbook(&rounds));
    }
    Ok(results)
}

/// Compares what the two kinds of message add to the bare transaction.
fn over_textbook(rounds: &[Round]) -> f64 {
    median(rounds.iter().map(|[bare, textbook, enqueue]| (enqueue - bare) / (textbook - bare)))
}

/// Each round mixes the three kinds, which exposes them to the same noise.
async fn measure(
    cluster: &Cluster,
    checkout: Option<&Path>,
    n_rounds: u64,
) -> anyhow::Result<Vec<Round>> {
    earlier::database(cluster, "enqueue", checkout).await?.batch_execute(TABLES).await?;
    let scripts = scripts()?;
    let mut rounds = Vec::new();
    for _ in 0..n_rounds {
        let mut command = pgbench::command_on_first_core();
        command.args(["--client=1", "--transactions", &TRANSACTIONS.to_string()]);
        let report = pgbench::run(&mut command, &scripts, &cluster.url("enqueue")).await?;
        let round = report.micros_of_scripts().try_into().ok();
        rounds.push(round.context("pgbench reported no latency for each script")?);
    }
    Ok(rounds)
}

fn scripts() -> anyhow::Result<Vec<Script>> {
    let payload = load::incompressible(load::PAYLOAD_BYTES as u64);
    let values = format!("'orders', 'order.placed.v1', '{payload}'");
    let messages = [
        String::new(),
        format!("INSERT INTO textbook (destination, message_type, payload) VALUES ({values});"),
        format!("SELECT outbox.enqueue({values});"),
    ];
    let script = |message| Script::new(&format!("BEGIN;\n{INSERT_ORDER}\n{message}\nCOMMIT;\n"));
    messages.into_iter().map(script).collect()
}
