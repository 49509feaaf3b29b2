//! What `outbox.enqueue` adds to an application's transaction, against the INSERT of a textbook
//! outbox.

mod connection;

use anyhow::Context;
use serde_json::{Value, json};

use super::{Bench, earlier};
use crate::cluster::{Cluster, NO_CHECKPOINTS};
use crate::figures::{Results, median_ratio};
use crate::load;
use crate::numbers::{median, two_digits};
use crate::pgbench::{self, Script};
use crate::spread::Spread;

const DATABASE: &str = "enqueue";

pub(super) const TABLES: &str = include_str!("enqueue.sql");

/// The application's own work in each transaction.
pub(super) const INSERT_ORDER: &str = "INSERT INTO orders (customer, total) VALUES (7, 19.90);";

/// Transactions of one round, of all scripts together.
const TRANSACTIONS: u64 = 7_000;

const USUAL_ARGUMENTS: &str = r#", message_group => 'customer-' || :customer, headers => '{"eventType": "order.placed"}',
    traceparent => '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'"#;

struct Message {
    /// The start of its figures' names.
    figure: &'static str,
    payload: String,
    /// The arguments after the payload.
    arguments: &'static str,
}

impl Message {
    fn values(&self) -> String {
        format!("'orders', 'order.placed.v1', '{}'", self.payload)
    }

    fn insert(&self) -> String {
        format!(
            "INSERT INTO textbook (destination, message_type, payload) VALUES ({});",
            self.values()
        )
    }

    fn enqueue(&self, schema: &str) -> String {
        format!("SELECT {schema}.enqueue({}{});", self.values(), self.arguments)
    }
}

/// The average microseconds that each message adds to the bare transaction.
struct Round {
    textbook: Vec<f64>,
    enqueue: Vec<f64>,
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    // Waiting for the disk or for another core would hide the difference.
    let settings = [NO_CHECKPOINTS, &["fsync=off", "autovacuum=off"]].concat();
    let cluster = Cluster::start(&settings).await;
    cluster.pin_to_first_core().await;
    cluster.fresh(DATABASE).await?.batch_execute(TABLES).await?;
    let baseline = bench.baseline.as_deref();
    if baseline.is_some() {
        earlier::database(&cluster, "baseline", baseline).await?.batch_execute(TABLES).await?;
    }

    let messages = messages();
    let scripts = scripts(&messages)?;
    let (mut rounds, mut baseline_rounds) = (Vec::new(), Vec::new());
    for _ in 0..bench.size(7, 3) {
        rounds.push(measure(&scripts, &cluster.url(DATABASE)).await?);
        if baseline.is_some() {
            baseline_rounds.push(measure(&scripts, &cluster.url("baseline")).await?);
        }
    }

    let head = ["message", "hand-written `INSERT`, µs", "`outbox.enqueue`, times that"];
    let mut results = Results::new("What enqueue costs a producer", &head);
    "The CPU time that a message adds to a transaction. Messages over 300 bytes also have a group, \
     a header and a trace context, which the hand-written outbox doesn't store."
        .clone_into(&mut results.table.about);
    for (index, Message { figure, payload, .. }) in messages.iter().enumerate() {
        let over_textbook = |round: &Round| round.enqueue[index] / round.textbook[index];
        let ratios = Spread::of(rounds.iter().map(over_textbook));
        results.spread(&format!("{figure}_over_textbook"), ratios);
        let row = [
            format!("{} bytes", two_digits(payload.len() as f64)),
            two_digits(median(rounds.iter().map(|round| round.textbook[index]))),
            ratios.cell(),
        ];
        if baseline.is_some() {
            // The textbook INSERT is the same in both databases, so dividing by it cancels changes
            // in the machine's speed.
            let ratio = median_ratio(&rounds, &baseline_rounds, over_textbook);
            results.figure(&format!("{figure}_over_baseline"), ratio);
            let before = median(baseline_rounds.iter().map(over_textbook));
            results.figure(&format!("baseline_{figure}_over_textbook"), before);
        }
        results.row(&row);
    }
    let [_, usual, _] = &messages;
    add_connection(bench, &cluster, usual, &mut results).await?;
    Ok(results)
}

async fn add_connection(
    bench: &Bench,
    cluster: &Cluster,
    message: &Message,
    results: &mut Results,
) -> anyhow::Result<()> {
    let mut rounds = Vec::new();
    for _ in 0..bench.size(7, 3) {
        rounds.push(connection::first_calls_us(cluster, message, bench.size(15, 3)).await?);
    }
    let ratios = Spread::of(rounds.iter().map(|[textbook, enqueue]| enqueue / textbook));
    results.figure("enqueue_first_call_us", median(rounds.iter().map(|[_, enqueue]| *enqueue)));
    results.spread("enqueue_first_call_over_textbook", ratios);
    results.row(&[
        format!("{} bytes, first on its connection", two_digits(message.payload.len() as f64)),
        two_digits(median(rounds.iter().map(|[textbook, _]| *textbook))),
        ratios.cell(),
    ]);

    let megabytes =
        connection::megabytes_for_each_outbox(cluster, message, bench.size(30, 5)).await?;
    results.figure("enqueue_mb_for_each_outbox", megabytes);
    results.note(format!(
        "The first call compiles the outbox's functions, which then take {} MB of the connection's \
         memory [for each outbox](../many-outboxes/sources.md#memory-for-each-outbox).",
        two_digits(megabytes),
    ));
    Ok(())
}

/// A round mixes all scripts, which exposes them to the same noise.
async fn measure(scripts: &[Script], url: &str) -> anyhow::Result<Round> {
    let mut command = pgbench::command_on_first_core();
    command.args(["--client=1", "--transactions", &TRANSACTIONS.to_string()]);
    let micros = pgbench::run(&mut command, scripts, url).await?.micros_of_scripts();
    anyhow::ensure!(micros.len() == scripts.len(), "pgbench left out a script's latency");
    let (&bare, pairs) = micros.split_first().context("there is no script")?;
    let (textbook, enqueue) = pairs.chunks(2).map(|pair| (pair[0] - bare, pair[1] - bare)).unzip();
    Ok(Round { textbook, enqueue })
}

/// The bare transaction, and then for each message the textbook INSERT and the enqueue.
fn scripts(messages: &[Message]) -> anyhow::Result<Vec<Script>> {
    let mut statements = vec![String::new()];
    for message in messages {
        statements.extend([message.insert(), message.enqueue("outbox")]);
    }
    let start = format!("\\set customer random(1, 1000)\nBEGIN;\n{INSERT_ORDER}");
    statements.iter().map(|it| Script::new(&format!("{start}\n{it}\nCOMMIT;\n"))).collect()
}

fn messages() -> [Message; 3] {
    let small = load::incompressible(load::PAYLOAD_BYTES as u64);
    [
        ("enqueue", small, ""),
        ("enqueue_usual", order().to_string(), USUAL_ARGUMENTS),
        ("enqueue_webhook", webhook().to_string(), USUAL_ARGUMENTS),
    ]
    .map(|(figure, payload, arguments)| Message { figure, payload, arguments })
}

/// About 2 kB of JSON.
fn order() -> Value {
    let item = |_| json!({ "sku": load::incompressible(12), "title": load::incompressible(50), "cents": fastrand::u16(..) });
    json!({ "id": fastrand::u32(..), "city": "Zürich", "items": (0..20).map(item).collect::<Value>() })
}

/// About 10 kB in the shape of a code host's webhook: nested objects with ids, many similar links,
/// and some text that is not ASCII.
pub(super) fn webhook() -> Value {
    let resource = |_| {
        let url = format!("https://api.example.com/projects/{}", load::incompressible(16));
        let link = |name| (format!("{name}_url"), format!("{url}/{name}"));
        let links =
            ["comments", "commits", "events", "issues", "labels", "members", "releases", "tags"];
        json!({
            "id": fastrand::u32(..),
            "revision": load::incompressible(40),
            "description": format!("Größe prüfen 📦 {}", load::incompressible(80)),
            "created_at": "2026-01-15T09:30:00Z",
            "closed_at": null,
            "links": links.into_iter().map(link).collect::<Value>(),
        })
    };
    json!({ "action": "edited", "resources": (0..12).map(resource).collect::<Value>() })
}
