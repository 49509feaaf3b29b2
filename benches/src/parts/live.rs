//! The relay's latency with live producers, the purge and autovacuum, an endpoint as slow as SQS,
//! and a snapshot that stays open for a while.

mod measure;

use self::measure::{PER_SECOND, Schedule, measure};
use super::Bench;
use super::system::System;
use crate::figures::Results;
use crate::load::Groups;
use crate::rounds::Rounds;
use crate::spread::Spread;
use crate::traffic::Deliveries;

const WHOLE: Schedule =
    Schedule { before: 2..10, snapshot: 10..28, after: 31..35, purge_seconds: 4 };
const QUICK: Schedule = Schedule { before: 1..4, snapshot: 4..7, after: 8..9, purge_seconds: 2 };

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let schedule = if bench.quick { &QUICK } else { &WHOLE };
    let head = ["groups", "before", "during", "after", "99th percentile"];
    let mut results = Results::new("Live traffic and an open snapshot", &head);
    results.table.about = format!(
        "The median latency in milliseconds at {PER_SECOND} messages a second, while the purge runs. \
         A [long transaction](../operating/long-transactions.md) holds a snapshot for {} s. The \
         99th percentile covers the whole round.",
        schedule.snapshot.end - schedule.snapshot.start,
    );
    let baseline = bench.baseline.as_deref().map(System::Baseline);
    for groups in [Groups::None, Groups::THOUSAND] {
        for system in std::iter::once(System::Relay).chain(baseline) {
            let name = format!("live_{}_{}", system.key(), groups.key());
            let round = async || measure(schedule, system, groups).await;
            let rounds = Rounds::measure(bench.size(3, 1), round).await?;
            results.count_dropped(&name, &rounds);
            let latencies = add_figures(&mut results, &name, schedule, rounds.counted());
            if system == System::Relay {
                results.row(&[vec![groups.label()], latencies.map(Spread::cell).into()].concat());
            }
        }
    }
    Ok(results)
}

/// Returns the latencies of the table's columns.
fn add_figures(
    results: &mut Results,
    name: &str,
    schedule: &Schedule,
    runs: &[Deliveries],
) -> [Spread; 4] {
    let Schedule { before, snapshot, after, .. } = schedule;
    let mut add = |figure: &str, of_run: &dyn Fn(&Deliveries) -> f64| {
        let spread = Spread::of(runs.iter().map(of_run));
        results.spread(&format!("{name}_{figure}"), spread);
        spread
    };
    add("producers_late_ms", &|run| run.producers_late_ms());
    [
        add("before_p50_ms", &|run| run.latency(before.clone()).p50_ms),
        add("during_p50_ms", &|run| run.latency(snapshot.clone()).p50_ms),
        add("after_p50_ms", &|run| run.latency(after.clone()).p50_ms),
        add("p99_ms", &|run| run.latency(before.start..after.end).p99_ms),
    ]
}
