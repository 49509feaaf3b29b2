//! Live producers, the purge and autovacuum, an endpoint as slow as SQS, and a snapshot that stays
//! open for a while. It compares the relay with its peers.

mod measure;

use self::measure::{PER_SECOND, Run, Schedule, measure};
use super::Bench;
use super::system::System;
use crate::endpoint::LIKE_SQS;
use crate::figures::{Results, two_digits};
use crate::load::Groups;
use crate::peers::{self, Peer};
use crate::plot::{Line, Panel, Plot, Scale};
use crate::table::Table;
use crate::traffic::ON_TIME;

const WHOLE: Schedule =
    Schedule { before: 2..10, snapshot: 10..28, after: 31..35, purge_seconds: 4, step: 1 };
const QUICK: Schedule =
    Schedule { before: 1..4, snapshot: 4..7, after: 8..9, purge_seconds: 2, step: 1 };

/// The figures' names begin with `day`, as in the summaries of earlier commits.
pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let schedule = if bench.quick { &QUICK } else { &WHOLE };
    let (peers, missing) = (peers::installed(), peers::report_missing());
    let mut runs = Vec::new();
    for groups in [Groups::None, Groups::THOUSAND] {
        runs.extend(measure_all(schedule, &peers, groups).await?);
    }

    let relays: Vec<_> = runs.iter().filter(|run| run.system == System::Relay).collect();
    let mut comparison = table(schedule, &Vec::from_iter(&runs));
    comparison.notes.extend(missing);
    let mut results = Results {
        table: table(schedule, &relays),
        comparison: Some(comparison),
        ..Results::default()
    };
    for run in &runs {
        add_figures(&mut results, schedule, run);
    }
    if let Some(checkout) = &bench.baseline {
        for now in relays {
            let then = measure(schedule, System::Baseline(checkout), now.groups).await?;
            let name = format!("day_baseline_{}_before", now.groups.key());
            results.latency(&name, then.deliveries.latency(schedule.before.clone()));
        }
    }
    if peers.len() == Peer::ALL.len() {
        results.figure("day_rate_over_fastest_peer", rate_over_fastest_peer(schedule, &runs));
    }
    Ok(results)
}

/// The relay's run comes first.
async fn measure_all(
    schedule: &Schedule,
    peers: &[Peer],
    groups: Groups,
) -> anyhow::Result<Vec<Run<'static>>> {
    let systems = std::iter::once(System::Relay).chain(peers.iter().copied().map(System::Peer));
    let mut runs = Vec::new();
    for system in systems.filter(|system| system.supports(groups)) {
        eprintln!("  {}, {}", system.key(), groups.key());
        runs.push(measure(schedule, system, groups).await?);
    }
    Ok(runs)
}

fn table(schedule: &Schedule, runs: &[&Run<'_>]) -> Table {
    let head = [
        "system",
        "groups",
        "latency before",
        "latency during",
        "latency after",
        "most waiting",
        "largest size, MB",
    ];
    let mut table = Table::new("Live traffic and an open snapshot", &head);
    let Schedule { before, snapshot, after, .. } = schedule;
    table.about = format!(
        "Producers commit {PER_SECOND} messages a second, and the endpoint answers in {} ms. Sent messages are purged. \
         After {} s of clean traffic, a transaction keeps a snapshot open for {} s.",
        LIKE_SQS.as_millis(),
        before.end - before.start,
        snapshot.end - snapshot.start,
    );
    for run in runs {
        let mut row = vec![run.about.name.clone(), run.groups.label()];
        row.extend([before, snapshot, after].map(|it| run.deliveries.latency_cell(it.clone())));
        row.extend([two_digits(most_waiting(run) as f64), two_digits(largest_megabytes(run))]);
        table.rows.push(row);
    }
    let troubles: Vec<String> = runs.iter().filter_map(|run| trouble(run)).collect();
    if !troubles.is_empty() {
        table.notes.push(troubles.join("\n"));
    }
    table.plot = Some(plot(schedule, runs));
    table
}

/// An item of a list that says what was measured to go wrong in the run, if anything did.
fn trouble(run: &Run<'_>) -> Option<String> {
    let mut sentences = run.deliveries.troubles();
    if run.n_failed_purges > 0 {
        sentences.push(format!("{} of the purges failed.", run.n_failed_purges));
    }
    let subject = format!("{} (groups: {})", run.about.name, run.groups.label());
    (!sentences.is_empty()).then(|| format!("- **{subject}.** {}", sentences.join(" ")))
}

fn add_figures(results: &mut Results, schedule: &Schedule, run: &Run<'_>) {
    let name = format!("day_{}_{}", run.system.key(), run.groups.key());
    let Schedule { before, snapshot, after, .. } = schedule;
    for (phase, seconds) in [("before", before), ("during", snapshot), ("after", after)] {
        results.latency(&format!("{name}_{phase}"), run.deliveries.latency(seconds.clone()));
    }
    let figures = [
        ("rate", clean_rate(schedule, run)),
        ("backlog_max", most_waiting(run) as f64),
        ("table_mb_max", largest_megabytes(run)),
        ("undelivered", run.deliveries.n_missing() as f64),
        ("producers_late_seconds", run.deliveries.producers_late_by.as_secs_f64()),
    ];
    for (figure, value) in figures {
        results.figure(&format!("{name}_{figure}"), value);
    }
    if run.system == System::Relay {
        results.figure(&format!("{name}_failed_purges"), run.n_failed_purges.into());
    }
}

fn largest_megabytes(run: &Run<'_>) -> f64 {
    run.megabytes.iter().copied().fold(0.0, f64::max)
}

/// Only messages that arrive on time count, so no table shows this rate: it can be 0 for a system
/// that sends everything.
fn clean_rate(schedule: &Schedule, run: &Run<'_>) -> f64 {
    run.deliveries.rate_within(schedule.before.clone(), ON_TIME)
}

fn most_waiting(run: &Run<'_>) -> u64 {
    run.deliveries.backlogs().into_iter().max().unwrap_or_default()
}

/// The relay's clean rate divided by the best peer's, with or without groups, whichever is lower.
/// It is 1 if both keep up.
fn rate_over_fastest_peer(schedule: &Schedule, runs: &[Run<'_>]) -> f64 {
    let (relays, peers): (Vec<&Run<'_>>, Vec<&Run<'_>>) =
        runs.iter().partition(|run| run.system == System::Relay);
    let ratios = relays.into_iter().map(|relay| {
        let alike = peers.iter().filter(|peer| peer.groups == relay.groups);
        clean_rate(schedule, relay) / alike.map(|it| clean_rate(schedule, it)).fold(1.0, f64::max)
    });
    ratios.fold(f64::INFINITY, f64::min)
}

/// A column of panels for each kind of groups.
fn plot(schedule: &Schedule, runs: &[&Run<'_>]) -> String {
    let latencies = |run: &Run<'_>| -> Vec<_> {
        schedule.steps().map(|end| run.deliveries.latency(end - schedule.step..end)).collect()
    };
    let column = |runs: &[&Run<'_>]| {
        let panel = |title: &str, scale, values: &dyn Fn(&Run<'_>) -> Vec<f64>| Panel {
            title: format!("{title} (groups: {})", runs[0].groups.label()),
            scale,
            lines: runs
                .iter()
                .map(|run| Line { name: run.about.name.clone(), values: values(run) })
                .collect(),
        };
        let p50 = |run: &Run<'_>| latencies(run).iter().map(|it| it.p50_ms).collect();
        let p99 = |run: &Run<'_>| latencies(run).iter().map(|it| it.p99_ms).collect();
        vec![
            panel("Median latency, ms", Scale::Logarithmic, &p50),
            panel("99th percentile of latency, ms", Scale::Logarithmic, &p99),
            panel("Tables and indexes, MB", Scale::Linear, &|run| run.megabytes.clone()),
        ]
    };
    let columns = runs.chunk_by(|a, b| a.groups == b.groups).map(column).collect();
    Plot { seconds: schedule.steps().collect(), snapshot: schedule.snapshot.clone(), columns }.svg()
}
