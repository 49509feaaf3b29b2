//! The relay function as it ships, under Lambda's conditions: a share of a core, a freeze between
//! runs, TLS, and a network.

pub(super) mod purge;
mod scenarios;
mod stack;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;

use self::scenarios::Frozen;
use self::stack::{Stack, Tls};
use super::Bench;
use crate::endpoint::LIKE_SQS;
use crate::figures::{Results, count, two_digits};
use crate::limit::limit;
use crate::link::ROUND_TRIP;

/// Frozen instances keep their sessions.
pub(super) const SERVER: &[&str] =
    &["checkpoint_timeout=1h", "max_wal_size=6GB", "max_connections=400"];

const SIZES_MB: [u32; 3] = [128, 256, 1_769];

/// The stacks linger concurrently. This offset keeps their commits and cold starts from coinciding.
const STAGGER: Duration = Duration::from_millis(700);

/// The figures that the page shows. tools/cost/cost.py finds them by these labels.
const ROWS: [(&str, &str); 19] = [
    ("linger_p50_ms", "Lingering at 5 a second: median latency, ms"),
    ("linger_p99_ms", "Lingering at 5 a second: 99th percentile, ms"),
    ("linger_requests_5", "Lingering at 5 a second: requests a second"),
    ("linger_requests_20", "Lingering at 20 a second: requests a second"),
    ("linger_requests_100", "Lingering at 100 a second: requests a second"),
    ("linger_requests_500", "Lingering at 500 a second: requests a second"),
    ("backlog_per_second", "Backlog: messages a second"),
    ("backlog_cpu_percent", "Backlog: share of the function's CPU in use, %"),
    ("backlog_machine_cpu_percent", "Backlog: share of the machine's CPU in use, %"),
    ("backlog_peak_mib", "Backlog: peak memory, MiB"),
    ("woken_latency_ms", "Woken: latency, ms"),
    ("woken_billed_ms", "Woken: billed ms"),
    ("thawed_latency_ms", "Woken after a minute: latency, ms"),
    ("thawed_billed_ms", "Woken after a minute: billed ms"),
    ("cold_latency_ms", "Woken with a cold start: latency, ms"),
    ("cold_billed_ms", "Woken with a cold start: billed ms"),
    ("idle_billed_ms", "Idle timer: billed ms"),
    ("idle_with_wakes_billed_ms", "Idle timer with `WakeUp`: billed ms"),
    ("timer_billed_ms", "Timer with 300 messages: billed ms"),
];

/// One stack's figures, by name.
type Column = BTreeMap<String, f64>;

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let tls = Tls::install(&bench.cluster).await?;
    let mut stacks = Vec::new();
    for checkout in std::iter::once(None).chain(bench.baseline.as_deref().map(Some)) {
        for memory_mb in SIZES_MB {
            stacks.push(Stack::new(&bench.cluster, &tls, memory_mb, checkout).await?);
        }
    }
    let columns = Box::pin(measure(bench, &stacks)).await?;
    let (now, then) = columns.split_at(SIZES_MB.len());
    let mut results = table(now);
    for (index, memory_mb) in SIZES_MB.into_iter().enumerate() {
        for (name, &value) in &now[index] {
            results.figure(&format!("lambda_{memory_mb}_{name}"), value);
            if let Some(&earlier) = then.get(index).and_then(|it| it.get(name)) {
                results.figure(&format!("lambda_{memory_mb}_{name}_baseline"), earlier);
            }
        }
    }
    Ok(results)
}

/// The stacks linger concurrently, because they mostly wait. All other scenarios run one at a time.
async fn measure(bench: &Bench, stacks: &[Stack<'_>]) -> anyhow::Result<Vec<Column>> {
    let (mut columns, mut frozen) = (Vec::new(), Vec::new());
    for stack in stacks {
        columns.push(Column::from_iter(scenarios::woken(stack, bench.size(15, 3)).await?));
        frozen.push(Frozen::new(stack, bench.size(3, 1)).await?);
    }
    let lingering = stacks.iter().zip(0..).map(|(stack, n)| scenarios::linger(stack, STAGGER * n));
    let lingered = try_join_all(lingering).await?;
    for ((column, lingered), frozen) in columns.iter_mut().zip(lingered).zip(frozen) {
        column.extend(lingered);
        column.extend(frozen.thaw().await?);
    }
    for (column, stack) in columns.iter_mut().zip(stacks) {
        let n = (u64::from(stack.memory_mb) * 80).min(50_000);
        column.extend(scenarios::backlog(stack, bench.size(n, n / 10)).await?);
        if stack.checkout.is_none() {
            column.extend(scenarios::requests(stack, bench.size(4, 1)).await?);
        }
    }
    Ok(columns)
}

fn table(columns: &[Column]) -> Results {
    let mut results = Results::new("The function in a model of Lambda", &[""]);
    results.table.head.extend(SIZES_MB.map(|it| format!("{} MB", count(it.into()))));
    "The program from the relay function's zip runs under Lambda's limits on a local machine. \
     The setup `fast` lingers (keeps running), `pausing` is woken, and `cheapest` has only the \
     timer. Messages have 300 bytes and no group."
        .clone_into(&mut results.table.about);
    for (name, label) in ROWS {
        let cells = columns.iter().map(|column| two_digits(column[name]));
        results.table.rows.push([label.to_owned()].into_iter().chain(cells).collect());
    }
    let limits = SIZES_MB.into_iter().zip(columns).map(|(memory_mb, column)| {
        let cpu_percent = column["backlog_cpu_percent"].max(column["backlog_machine_cpu_percent"]);
        let limit = limit(column["backlog_per_second"], cpu_percent / 100.0);
        format!("\n- At {} MB: {limit}.", count(memory_mb.into()))
    });
    results.note(format!("What limits the rate of a backlog:\n{}", limits.collect::<String>()));
    results.note(
        "\"The CPU\" is the function's or the machine's, whichever is busier. The machine also runs \
         Postgres and the model's network.",
    );
    results.note(format!(
        "The model assumes:\n\n\
         - The function starts on a whole core. It then gets its share of every 20 ms, which is a \
         whole core at 1,769 MB. It is frozen between runs.\n\
         - The database and SQS are {} ms away, over TLS. SQS answers in {} ms, and the database \
         accepts an IAM token at once.",
        ROUND_TRIP.as_millis(),
        LIKE_SQS.as_millis(),
    ));
    results.note(
        "It leaves out DNS, the loading of the zip, and the time that AWS takes to deliver a wake. \
         Lambda's arm64 cores may be slower or faster than this machine's.",
    );
    results
}
