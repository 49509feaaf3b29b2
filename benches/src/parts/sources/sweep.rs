//! The timer's sweep over sources that have nothing to send.

use std::ops::Range;
use std::time::Instant;

use super::add_row;
use super::connections::Counter;
use super::functions::Functions;
use super::tenants::Tenants;
use crate::figures::{Results, count, median};
use crate::parts::Bench;

const ROUNDS: usize = 5;

#[derive(Default)]
struct Sweep {
    seconds: f64,
    most_connections: f64,
    n_left_open: f64,
    peak_mib: f64,
}

/// Sweeps all sources, and then each quarter of them. So both sides visit the same sources, equally
/// long after their last visit.
pub(super) async fn measure(
    bench: &Bench,
    tenants: &Tenants<'_>,
    results: &mut Results,
) -> anyhow::Result<()> {
    let (mut whole, mut quarter) = (Vec::new(), Vec::new());
    let size = tenants.n / 4;
    // A source's first idle visit adds a row, which later ones only update.
    let first = sweep(bench, tenants, 0..tenants.n).await?;
    for _ in 0..ROUNDS {
        whole.push(sweep(bench, tenants, 0..tenants.n).await?);
        for part in 0..4 {
            quarter.push(sweep(bench, tenants, part * size..(part + 1) * size).await?);
        }
    }
    let most = |figure: fn(&Sweep) -> f64| {
        whole.iter().chain(&quarter).map(figure).fold(figure(&first), f64::max)
    };
    let seconds = median(whole.iter().map(|it| it.seconds));
    let means = quarter.chunks(4).map(|round| round.iter().map(|it| it.seconds / 4.0).sum::<f64>());
    let growth = median(whole.iter().zip(means).map(|(all, mean)| all.seconds / mean));
    let (connections, left_open) = (most(|it| it.most_connections), most(|it| it.n_left_open));
    let mib = most(|it| it.peak_mib);

    let kind = tenants.kind;
    let servers = if tenants.servers.len() > 1 { " on two servers" } else { "" };
    let title = format!("**Idle sweep of {} {kind}{servers}**", count(tenants.n as f64));
    let against = format!("Slowdown compared with a sweep of {size} {kind}");
    for (key, value, row) in [
        ("seconds", seconds, [title.as_str(), &format!("{seconds:.1} s")]),
        ("growth", growth, [against.as_str(), &format!("{growth:.1} times")]),
        ("connections", connections, ["Most connections to a server", &count(connections)]),
        ("left_open", left_open, ["Connections left open", &count(left_open)]),
        ("peak_mib", mib, ["Peak memory", &format!("{mib:.0} MiB")]),
    ] {
        add_row(results, &format!("{kind}_sweep_{key}"), value, row);
    }
    Ok(())
}

/// There is no wake queue, so one invocation must visit them all. Its time includes the start of
/// the process.
async fn sweep(bench: &Bench, tenants: &Tenants<'_>, rows: Range<u64>) -> anyhow::Result<Sweep> {
    let n = rows.end - rows.start;
    let functions = Functions::new(tenants.programs_for(rows, &bench.endpoint));
    let counters: Vec<_> = tenants.servers.iter().map(|server| Counter::start(server)).collect();
    let began = Instant::now();
    let report = functions.sweep().await?;
    let seconds = began.elapsed().as_secs_f64();
    anyhow::ensure!(report["sources_visited"] == n, "not all of {n} were visited: {report}");

    let mut sweep = Sweep { seconds, peak_mib: functions.peak_mib()?, ..Sweep::default() };
    for counter in counters {
        let connections = counter.finish().await;
        anyhow::ensure!(connections.n_opened > 0, "a server has logged no connection");
        sweep.most_connections = sweep.most_connections.max(connections.most_at_once as f64);
        sweep.n_left_open += connections.n_open as f64;
    }
    Ok(sweep)
}
