//! The function's figures for the manual, and those that only the prices need.
//! tools/cost/cost.py reads both tables, and finds the figures by their labels.

use super::SIZES_MB;
use crate::link::ROUND_TRIP;
use crate::numbers::{count, two_digits};
use crate::spread::Spread;
use crate::table::Table;

/// Gives the figure of a name, at the size with an index in [`SIZES_MB`].
type Figures<'a> = &'a dyn Fn(usize, &str) -> Spread;

const FOR_MANUAL: [(&str, &str); 5] = [
    ("linger_p50_ms", "Lingering at 5 a second: median latency, ms"),
    ("linger_p99_ms", "Lingering at 5 a second: 99th percentile, ms"),
    ("thawed_latency_ms", "Woken after a minute: latency, ms"),
    ("backlog_per_second", "Backlog: messages a second"),
    ("backlog_peak_mib", "Backlog: peak memory, MiB"),
];

const FOR_PRICES: [(&str, &str); 13] = [
    ("linger_requests_5", "Lingering at 5 a second: requests a second"),
    ("linger_requests_20", "Lingering at 20 a second: requests a second"),
    ("linger_requests_100", "Lingering at 100 a second: requests a second"),
    ("linger_requests_500", "Lingering at 500 a second: requests a second"),
    ("backlog_cpu_percent", "Backlog: share of the function's CPU in use, %"),
    ("backlog_machine_cpu_percent", "Backlog: share of the machine's CPU in use, %"),
    ("woken_latency_ms", "Woken: latency, ms"),
    ("woken_billed_ms", "Woken: billed ms"),
    ("thawed_billed_ms", "Woken after a minute: billed ms"),
    ("cold_billed_ms", "Woken with a cold start: billed ms"),
    ("idle_billed_ms", "Idle timer: billed ms"),
    ("idle_with_wakes_billed_ms", "Idle timer with `WakeUp`: billed ms"),
    ("timer_billed_ms", "Timer with 300 messages: billed ms"),
];

pub(super) fn for_manual(figures: Figures<'_>) -> Table {
    let mut table = table("The function in a model of Lambda", &FOR_MANUAL, figures, Spread::cell);
    table.about = format!(
        "The function's program gets Lambda's share of a core, and is frozen between runs. The \
         database and SQS are {} ms away, over TLS. The setup `fast` lingers (keeps running), and \
         `pausing` is woken.",
        ROUND_TRIP.as_millis(),
    );
    table
}

pub(super) fn for_prices(figures: Figures<'_>) -> Table {
    let median = |spread: Spread| two_digits(spread.median);
    let mut table = table("The function's requests and billed time", &FOR_PRICES, figures, median);
    "These medians are from the same rounds as [the function's \
     latencies](../docs/reference/performance.md#the-function-in-a-model-of-lambda)."
        .clone_into(&mut table.about);
    table
}

fn table(
    title: &str,
    rows: &[(&str, &str)],
    figures: Figures<'_>,
    cell: fn(Spread) -> String,
) -> Table {
    let mut table = Table::new(title, &[""]);
    table.head.extend(SIZES_MB.map(|it| format!("{} MB", count(it.into()))));
    for &(name, label) in rows {
        table.add_row(label.to_owned(), (0..SIZES_MB.len()).map(|size| cell(figures(size, name))));
    }
    table
}
