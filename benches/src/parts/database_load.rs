//! How much of the database's CPU each sender takes, when it is idle and under live traffic.

pub(super) mod cpu;
mod woken;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Bench;
use super::system::{DATABASE, Setup, System};
use crate::endpoint::LIKE_SQS;
use crate::figures::{Results, two_digits};
use crate::load::Groups;
use crate::peers::{self, Peer};
use crate::table::Table;
use crate::traffic::{FELL_BEHIND, Producers};

/// Messages a second.
const RATES: [u64; 4] = [0, 10, 100, 500];

const POLLER: System<'_> = System::Peer(Peer::Poller);

/// No purge runs during a measurement.
const PURGE_SECONDS: u64 = 600;

/// Under light load, reconnecting is a real part of the relay's cost. This is long enough for it to
/// replace its pooled connections.
const LIGHT_SECONDS: u64 = 30;

/// Long enough for the relay to also start a new run, with a new doorbell connection.
const IDLE_SECONDS: u64 = 60;

/// Messages a second, up to which the load is light.
const LIGHT: u64 = 10;

/// One system with one kind of groups.
struct Series<'a> {
    system: System<'a>,
    groups: Groups,
    name: String,
    by_rate: BTreeMap<u64, Sample>,
}

struct Sample {
    /// Milliseconds of CPU per second.
    cpu_ms: f64,
    /// `None` without traffic.
    p50_ms: Option<f64>,
    n_missing: usize,
    kept_up: bool,
    troubles: Vec<String>,
}

impl Sample {
    fn cell(&self) -> String {
        match self.p50_ms {
            _ if !self.kept_up => FELL_BEHIND.to_owned(),
            Some(p50_ms) => format!("{} ({})", two_digits(self.cpu_ms), two_digits(p50_ms)),
            None => two_digits(self.cpu_ms),
        }
    }
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let missing = peers::report_missing();
    let earlier =
        bench.baseline.as_deref().map(|it| [System::Baseline(it), System::PooledBaseline(it)]);
    let ours = [POLLER, System::Relay, System::PooledRelay].into_iter();
    let peers = peers::installed().into_iter().map(System::Peer);
    let mut all = Vec::new();
    for system in ours.chain(earlier.into_iter().flatten()).chain(peers) {
        for groups in [Groups::None, Groups::THOUSAND] {
            if system.supports(groups) {
                all.push(Series::measure(bench, system, groups).await?);
            }
        }
    }

    let is_ours =
        |it: &&Series<'_>| [POLLER, System::Relay, System::PooledRelay].contains(&it.system);
    let mut comparison =
        table(all.iter().filter(|it| matches!(it.system, System::Relay | System::Peer(_))));
    comparison.notes.extend(missing);
    let mut results = Results {
        table: table(all.iter().filter(is_ours)),
        comparison: Some(comparison),
        ..Results::default()
    };
    for series in &all {
        series.add_figures(&mut results);
    }
    let of = |system| all.iter().filter(move |it| it.system == system);
    for relay in of(System::Relay).chain(of(System::PooledRelay)) {
        relay.add_ratios(&all[0], &mut results);
    }
    let pairs = [System::Relay, System::PooledRelay].into_iter().zip(earlier.into_iter().flatten());
    for (now, then) in pairs.flat_map(|(now, then)| of(now).zip(of(then))) {
        now.add_ratios(then, &mut results);
    }
    woken::measure(bench, &mut results).await?;
    Ok(results)
}

fn table<'a>(all: impl Iterator<Item = &'a Series<'a>>) -> Table {
    let mut table = Table::new("Load on the database", &["system", "groups", "idle"]);
    table.head.extend(RATES[1..].iter().map(|rate| format!("{rate} a second")));
    table.about = format!(
        "Milliseconds of CPU that Postgres spends on the sender's sessions in each second. The median latency in milliseconds is \
         in brackets. Producers, vacuum and a pooler don't count. Messages come at random moments, and the endpoint answers in \
         {} ms. The textbook poller keeps no order.",
        LIKE_SQS.as_millis(),
    );
    let mut troubles = Vec::new();
    for series in all {
        troubles.extend(series.troubles());
        let cells =
            RATES.map(|rate| series.by_rate.get(&rate).map(Sample::cell).unwrap_or_default());
        table
            .rows
            .push([series.name.clone(), series.groups.label()].into_iter().chain(cells).collect());
    }
    if !troubles.is_empty() {
        table.notes.push(troubles.join("\n"));
    }
    table
}

/// How long a system is measured at that rate.
fn seconds(bench: &Bench, system: System<'_>, rate: u64) -> u64 {
    let seconds = match (system, rate) {
        (System::Peer(_), _) => 6,
        (_, 0) => IDLE_SECONDS,
        (_, ..=LIGHT) => LIGHT_SECONDS,
        _ => 6,
    };
    bench.size(seconds, 1)
}

impl<'a> Series<'a> {
    async fn measure(bench: &Bench, system: System<'a>, groups: Groups) -> anyhow::Result<Self> {
        let mut setup = Setup::new(&bench.cluster, system, groups, PURGE_SECONDS).await?;
        setup.start().await?;
        let mut by_rate = BTreeMap::new();
        if groups == Groups::None {
            by_rate.insert(0, idle(&setup, seconds(bench, system, 0)).await?);
        }
        live(bench, &setup, groups, 50, 1).await?; // A warm-up.
        for &rate in &RATES[1..] {
            let sample = live(bench, &setup, groups, rate, seconds(bench, system, rate)).await?;
            let n_missing = sample.n_missing;
            if n_missing > 0 {
                let is_peer = matches!(system, System::Peer(peer) if peer != Peer::Poller);
                anyhow::ensure!(is_peer, "{} did not send {n_missing} messages", setup.about.name);
            }
            by_rate.insert(rate, sample);
            if n_missing > 0 {
                break; // They would count at the next rate.
            }
        }
        let name = setup.about.name.clone();
        setup.stop().await?;
        Ok(Self { system, groups, name, by_rate })
    }

    /// An item of a list for each rate at which something was measured to go wrong.
    fn troubles(&self) -> impl Iterator<Item = String> {
        let troubled = self.by_rate.iter().filter(|(_, sample)| !sample.troubles.is_empty());
        troubled.map(|(rate, sample)| {
            let (name, groups) = (&self.name, self.groups.label());
            format!(
                "- **{name} (groups: {groups}), {rate} a second.** {}",
                sample.troubles.join(" ")
            )
        })
    }

    fn key(&self, rate: u64) -> String {
        format!("load_{}_{}_{rate}", self.system.key(), self.groups.key())
    }

    fn add_figures(&self, results: &mut Results) {
        for (&rate, sample) in self.by_rate.iter().filter(|(_, sample)| sample.n_missing == 0) {
            results.figure(&format!("{}_cpu_ms", self.key(rate)), sample.cpu_ms);
            if let Some(p50_ms) = sample.p50_ms {
                results.figure(&format!("{}_p50_ms", self.key(rate)), p50_ms);
            }
        }
    }

    /// Adds this system's CPU time divided by the other's to the figures.
    fn add_ratios(&self, other: &Self, results: &mut Results) {
        for (&rate, sample) in &self.by_rate {
            let ratio = sample.cpu_ms / other.by_rate[&rate].cpu_ms;
            results.figure(&format!("{}_over_{}", self.key(rate), other.system.key()), ratio);
        }
    }
}

async fn idle(setup: &Setup, seconds: u64) -> anyhow::Result<Sample> {
    let wait = async |seconds| {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        anyhow::Ok(())
    };
    wait(2).await?; // A sender works more just after its start.
    let ((), cpu_ms) = cpu::measure(&setup.client, wait(seconds)).await?;
    Ok(Sample {
        cpu_ms: cpu_ms / seconds as f64,
        p50_ms: None,
        n_missing: 0,
        kept_up: true,
        troubles: Vec::new(),
    })
}

/// The CPU counts until the last message has arrived, so a sender gains nothing by falling behind.
async fn live(
    bench: &Bench,
    setup: &Setup,
    groups: Groups,
    rate: u64,
    seconds: u64,
) -> anyhow::Result<Sample> {
    let url = format!("{}?application_name={}", bench.cluster.url(DATABASE), cpu::PRODUCER);
    let producers = Producers::connect(&url, rate, groups).await?.irregular();
    let traffic = async {
        let whole_time = tokio::time::sleep(Duration::from_secs(seconds));
        tokio::join!(producers.run(Instant::now(), seconds, &setup.endpoint), whole_time).0
    };
    let (deliveries, cpu_ms) = cpu::measure(&setup.client, traffic).await?;
    Ok(Sample {
        cpu_ms: cpu_ms / seconds as f64,
        p50_ms: Some(deliveries.latency(0..seconds).p50_ms),
        n_missing: deliveries.n_missing(),
        kept_up: deliveries.kept_up(0..seconds),
        troubles: deliveries.troubles(),
    })
}
