//! The commands behind the console's pages, on a large outbox.

use std::time::Instant;

use deadpool_postgres::{Manager, Pool};
use outbox_ops::Request;
use outbox_store::{Schema, Store, TimeLimits};
use serde_json::Value;
use tokio_postgres::{Config, NoTls};

use super::Bench;
use crate::cluster::number;
use crate::figures::{Results, count, median, median_ratio};

const N_ROUNDS: usize = 5;

/// Commands and their options. The first is the one that all are compared with.
const COMMANDS: &[(&str, &str)] = &[
    ("status", "{}"),
    ("activity", r#"{"hours": 1}"#),
    ("activity", r#"{"hours": 168}"#),
    ("dead", "{}"),
    ("redrive", r#"{"dry_run": true, "all": true}"#),
    ("redrive", r#"{"dry_run": true, "destination": "orders", "code": "too_large"}"#),
    ("search", r#"{"correlation_id": "order-42"}"#),
    ("search", r#"{"message_id": "00000000-0000-0000-0000-00000000002a"}"#),
    ("search", r#"{"group": "customer-8"}"#),
    ("search", r#"{"type": "order.placed.v1"}"#),
    ("search", r#"{"type": "missing"}"#),
    ("search", r#"{"since": "3h", "until": "2h"}"#),
    ("search", r#"{"destination": "queue-7"}"#),
    ("search", r#"{"code": "too_large"}"#),
    ("search", r#"{"status": "pending"}"#),
    ("search", r#"{"status": "dead", "code": "too_large"}"#),
    ("search", r#"{"status": "dead", "correlation_id": "missing"}"#),
    ("show", r#"{"id": 1000}"#),
    ("show", r#"{"id": 999999999}"#),
    ("audit", "{}"),
];

/// One call of a command.
#[derive(Clone)]
struct Timing {
    total_ms: f64,
    statement_ms: f64,
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let n = bench.size(10_000_000, 1_000_000);
    let client = bench.cluster.fresh("console").await?;
    client.batch_execute(&format!("SET bench.messages = {n}")).await?;
    client.batch_execute(include_str!("console.sql")).await?;
    client.batch_execute("VACUUM (ANALYZE)").await?;
    let mut results = measure(&bench.cluster.url("console")).await?;
    results.note(format!(
        "{} messages, {} dead letters, 1,000 destinations and 50,000 runs (median of {N_ROUNDS} rounds). A search's time is that of \
         its first reply.",
        count(n as f64),
        count((n / 100) as f64)
    ));
    bench.cluster.empty("console").await?;
    Ok(results)
}

/// Times the commands under the role `outbox_admin`. The URL is a superuser's.
pub(crate) async fn measure(url: &str) -> anyhow::Result<Results> {
    let mut config: Config = url.parse()?;
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);
    config.options("-c role=outbox_admin");
    let store = Store::new(Pool::builder(Manager::new(config, NoTls)).build()?, Schema::default());
    let longest =
        "SELECT max(max_exec_time) FROM pg_stat_statements WHERE userid = 'outbox_admin'::regrole";
    let mut timings = vec![Vec::new(); COMMANDS.len()];
    for _ in 0..N_ROUNDS {
        for ((command, options), rounds) in COMMANDS.iter().zip(&mut timings) {
            client.batch_execute("SELECT pg_stat_statements_reset()").await?;
            let started = Instant::now();
            call(&store, command, options).await?;
            let total_ms = started.elapsed().as_secs_f64() * 1e3;
            rounds.push(Timing { total_ms, statement_ms: number(&client, longest).await? });
        }
    }
    Ok(results(&timings))
}

async fn call(store: &Store, command: &str, options: &str) -> anyhow::Result<String> {
    let mut request: Value = serde_json::from_str(options)?;
    request["command"] = command.into();
    let request: Request = serde_json::from_value(request)?;
    let reply = Box::pin(request.run(store, "bench", TimeLimits::default())).await?;
    Ok(reply.json().to_owned())
}

fn results(timings: &[Vec<Timing>]) -> Results {
    let head = ["command", "ms", "longest statement ms", "ratio to status"];
    let mut results = Results::new("The console's commands", &head);
    let (mut slowest_ms, mut highest_ratio) = (0.0, 0.0);
    for (&(command, options), rounds) in COMMANDS.iter().zip(timings) {
        let total_ms = median(rounds.iter().map(|timing| timing.total_ms));
        let statement_ms = median(rounds.iter().map(|timing| timing.statement_ms));
        let ratio = median_ratio(rounds, &timings[0], |timing| timing.statement_ms);
        let name = format!("{command} `{options}`");
        results.row(&[name, count(total_ms), count(statement_ms), format!("{ratio:.2}")]);
        slowest_ms = total_ms.max(slowest_ms);
        if command != "status" {
            highest_ratio = ratio.max(highest_ratio);
        }
    }
    results.note(format!(
        "The slowest command takes {slowest_ms:.0} ms (target: 1,000 or less). The highest ratio is {highest_ratio:.2} (target: 1 or less)."
    ));
    results.figure("console_slowest_command_ms", slowest_ms);
    results.figure("console_statement_over_status", highest_ratio);
    results
}
