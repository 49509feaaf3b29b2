//! What commit order costs producers, on different groups and on one that they share.

use tokio_postgres::Client;

use super::Bench;
use super::enqueue::{INSERT_ORDER, TABLES};
use crate::figures::{Results, change, median_ratio};
use crate::load::{self, DESTINATION};
use crate::numbers::{median, two_digits};
use crate::pgbench::{self, Script};

const PRODUCERS: u32 = 16;

/// The row's label, its figure, and the number of a transaction's group as pgbench computes it.
const CASES: [(&str, &str, &str); 2] = [
    ("Each producer has its own 1,000", "commit_order_ratio", ":client_id * 1000 + random(0, 999)"),
    ("All share one", "commit_order_shared_group_ratio", "0"),
];

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let (n_rounds, seconds) = (bench.size(16, 4), bench.size(2, 1));
    let head =
        ["groups", "commits a second, off", "commits a second, on", "median change in a round"];
    let mut results = Results::new("What commit order costs producers", &head);
    results.table.about = format!(
        "{PRODUCERS} producers commit as fast as they can, with [commit order](../docs/reference/commit-order.md#taking-turns) off and on. Each transaction inserts a \
         business row and then enqueues one message."
    );
    for (label, figure, group) in CASES {
        let client = bench.cluster.fresh("commit_order").await?;
        client.batch_execute(TABLES).await?;
        let scripts = [script(group)?];
        let (mut off, mut on) = (Vec::new(), Vec::new());
        for round in 0..n_rounds {
            // The table grows, so neither setting may always go first.
            for is_on in [round % 2 == 1, round % 2 == 0] {
                set_commit_order(&client, is_on).await?;
                let mut command = pgbench::command();
                command.args([format!("--client={PRODUCERS}"), format!("--time={seconds}")]);
                let url = bench.cluster.url("commit_order");
                let rate = pgbench::run(&mut command, &scripts, &url).await?.per_second()?;
                if is_on { &mut on } else { &mut off }.push(rate);
            }
        }
        let ratio = median_ratio(&on, &off, |rate| *rate);
        results.figure(figure, ratio);
        results.row(&[
            label.to_owned(),
            two_digits(median(off)),
            two_digits(median(on)),
            change(ratio),
        ]);
    }
    results.note(
        "Transactions of one group take turns from `enqueue` until they commit. So a shared group gets slower with a slower disk, and \
         with any work that follows the `enqueue`.",
    );
    Ok(results)
}

fn script(group: &str) -> anyhow::Result<Script> {
    let payload = load::incompressible(load::PAYLOAD_BYTES as u64);
    let enqueue =
        format!("outbox.enqueue('{DESTINATION}', 'order.placed.v1', '{payload}', 'order-' || :n)");
    Script::new(&format!("\\set n {group}\nBEGIN;\n{INSERT_ORDER}\nSELECT {enqueue};\nCOMMIT;\n"))
}

async fn set_commit_order(client: &Client, is_on: bool) -> anyhow::Result<()> {
    let sql = "INSERT INTO outbox.destination (name, commit_order) VALUES ($1, $2)
               ON CONFLICT (name) DO UPDATE SET commit_order = excluded.commit_order";
    client.execute(sql, &[&DESTINATION, &is_on]).await?;
    Ok(())
}
