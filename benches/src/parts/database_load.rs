//! How much of the database's CPU each sender takes, when it is idle and under live traffic.

pub(super) mod cpu;
mod measure;
mod tables;
mod woken;

use self::measure::{Sample, Samples, Sender, Trouble};
use super::Bench;
use super::system::System;
use crate::figures::Results;
use crate::load::Groups;
use crate::peers::{self, Peer};
use crate::rounds::Rounds;
use crate::spread::Spread;

/// All senders are connected at once while they are idle.
pub(super) const SERVER: &[&str] =
    &["checkpoint_timeout=1h", "max_wal_size=6GB", "max_connections=400"];

/// Messages a second.
const RATES: [u64; 4] = [0, 10, 100, 400];

const POLLER: Sender<'_> = Sender { system: System::Peer(Peer::Poller), groups: Groups::None };
const RELAY: Sender<'_> = Sender { system: System::Relay, groups: Groups::None };

/// The manual compares these with the poller.
const RELAYS: [Sender<'_>; 3] = [
    RELAY,
    Sender { system: System::Relay, groups: Groups::THOUSAND },
    Sender { system: System::PooledRelay, groups: Groups::None },
];

/// The rounds at one rate. Every sender has a turn in each round.
struct AtRate<'a> {
    rate: u64,
    rounds: Rounds<Samples<'a>>,
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let missing = peers::report_missing();
    let peers =
        peers::installed().into_iter().map(|it| Sender { system: System::Peer(it), ..RELAY });
    let peers: Vec<Sender<'_>> = peers.collect();
    let with_baselines = baselines(bench);
    let baselines: Vec<Sender<'_>> = with_baselines.iter().map(|&(_, then)| then).collect();
    let senders = [&[POLLER][..], &RELAYS, &baselines, &peers].concat();

    let mut all = Vec::new();
    for rate in RATES {
        eprintln!("  {rate} a second");
        let round = async || measure::round(bench, &senders, rate).await;
        all.push(AtRate { rate, rounds: Rounds::measure(bench.size(3, 1), round).await? });
    }

    let mut comparison = tables::with_peers(&all, &peers);
    comparison.notes.extend(missing);
    let table = tables::over_poller(&all);
    let mut results = Results { table, details: Some(comparison), ..Results::default() };
    for at_rate in &all {
        results.count_dropped(&format!("load_{}", at_rate.rate), &at_rate.rounds);
        for &sender in &senders {
            at_rate.add_figures(sender, &mut results);
        }
        for &(over, under) in RELAYS.map(|relay| (relay, POLLER)).iter().chain(&with_baselines) {
            let name = format!("{}_over_{}", at_rate.key(over), under.system.key());
            results.spread(&name, at_rate.cpu_ratio(over, under));
        }
    }
    woken::measure(bench, &mut results).await?;
    Ok(results)
}

/// Today's relay without and with groups, each with the earlier commit's.
fn baselines(bench: &Bench) -> Vec<(Sender<'_>, Sender<'_>)> {
    let Some(checkout) = &bench.baseline else { return Vec::new() };
    let direct = RELAYS.into_iter().filter(|relay| relay.system == System::Relay);
    direct.map(|now| (now, Sender { system: System::Baseline(checkout), ..now })).collect()
}

impl<'a> AtRate<'a> {
    fn key(&self, sender: Sender<'a>) -> String {
        format!("load_{}_{}_{}", sender.system.key(), sender.groups.key(), self.rate)
    }

    /// One for each round.
    fn samples(&self, sender: Sender<'a>) -> Vec<&Sample<'a>> {
        let all = self.rounds.counted().iter().flat_map(|round| &round.0);
        all.filter(|sample| sample.sender == sender).collect()
    }

    /// The milliseconds of CPU in a second.
    fn cpu_ms(&self, sender: Sender<'a>) -> Option<Spread> {
        self.spread(sender, |sample| Some(sample.cpu_ms))
    }

    /// The median latency. An idle sender has none.
    fn p50_ms(&self, sender: Sender<'a>) -> Option<Spread> {
        self.spread(sender, |sample| sample.p50_ms)
    }

    /// Leaves out samples with late producers. A sender that fell behind in any round gets no
    /// figure, because its other rounds would flatter it.
    fn spread(&self, sender: Sender<'a>, of: fn(&Sample<'a>) -> Option<f64>) -> Option<Spread> {
        let samples = self.samples(sender);
        if samples.iter().any(|sample| sample.trouble == Some(Trouble::FellBehind)) {
            return None;
        }
        let on_time = samples.into_iter().filter(|sample| sample.trouble.is_none());
        let values: Vec<f64> = on_time.filter_map(of).collect();
        (!values.is_empty()).then(|| Spread::of(values))
    }

    /// Each ratio is from one round, so that changes in the host's speed cancel out.
    fn cpu_ratio(&self, over: Sender<'a>, under: Sender<'a>) -> Spread {
        let pairs = self.samples(over).into_iter().zip(self.samples(under));
        Spread::of(pairs.map(|(over, under)| over.cpu_ms / under.cpu_ms))
    }

    fn add_figures(&self, sender: Sender<'a>, results: &mut Results) {
        for (figure, spread) in [("cpu_ms", self.cpu_ms(sender)), ("p50_ms", self.p50_ms(sender))] {
            if let Some(spread) = spread {
                results.spread(&format!("{}_{figure}", self.key(sender)), spread);
            }
        }
    }
}
