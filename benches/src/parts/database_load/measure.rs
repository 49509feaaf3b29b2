//! One round at one rate. Each sender starts on a new database.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;

use super::cpu;
use crate::load::Groups;
use crate::parts::Bench;
use crate::parts::system::{Setup, System};
use crate::peers::Peer;
use crate::rounds::Round;
use crate::traffic::{Deliveries, Producers};

/// Long enough for the relay to start a new run, with a new doorbell connection.
const IDLE_SECONDS: u64 = 60;

/// Messages a second, up to which reconnecting is a real part of the relay's cost.
const LIGHT: u64 = 10;

/// Long enough for the relay to replace its pooled connections.
const LIGHT_SECONDS: u64 = 30;

const USUAL_SECONDS: u64 = 6;

/// These don't count, because a sender connects and prepares its statements after its start.
const WARM_UP_SECONDS: u64 = 2;

/// Messages a second. It is enough to make the relay claim and mark at the same time.
const WARM_UP_RATE: u64 = 100;

/// One system with one kind of groups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Sender<'a> {
    pub(super) system: System<'a>,
    pub(super) groups: Groups,
}

impl Sender<'_> {
    /// Whether it is another project's.
    fn is_foreign(self) -> bool {
        matches!(self.system, System::Peer(peer) if peer != Peer::Poller)
    }
}

/// Why a sample's figures don't count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    LateProducers,
    FellBehind,
}

pub(super) struct Sample<'a> {
    pub(super) sender: Sender<'a>,
    pub(super) name: String,
    /// Milliseconds of CPU in each second.
    pub(super) cpu_ms: f64,
    /// `None` without traffic.
    pub(super) p50_ms: Option<f64>,
    pub(super) trouble: Option<Trouble>,
}

/// One for each sender.
pub(super) struct Samples<'a>(pub(super) Vec<Sample<'a>>);

impl Round for Samples<'_> {
    /// A peer may slow its own producers in every round, so it loses only its own sample.
    fn has_late_producers(&self) -> bool {
        let is_late = |sample: &Sample<'_>| sample.trouble == Some(Trouble::LateProducers);
        self.0.iter().any(|sample| is_late(sample) && !sample.sender.is_foreign())
    }
}

pub(super) async fn round<'a>(
    bench: &Bench,
    senders: &[Sender<'a>],
    rate: u64,
) -> anyhow::Result<Samples<'a>> {
    if rate == 0 {
        return idle(bench, senders).await.map(Samples);
    }
    let mut samples = Vec::new();
    for &sender in senders {
        samples.push(live(bench, sender, rate).await?);
    }
    Ok(Samples(samples))
}

/// Idle senders hardly disturb each other, so they run side by side.
async fn idle<'a>(bench: &Bench, senders: &[Sender<'a>]) -> anyhow::Result<Vec<Sample<'a>>> {
    let mut setups = Vec::new();
    for sender in senders {
        let mut setup = Setup::new(&bench.cluster, sender.system, sender.groups).await?;
        setup.start().await?;
        setups.push(setup);
    }
    tokio::time::sleep(Duration::from_secs(WARM_UP_SECONDS)).await;

    let seconds = bench.size(IDLE_SECONDS, 1);
    let wait = async || {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        anyhow::Ok(())
    };
    let used = try_join_all(setups.iter().map(|setup| cpu::measure(&setup.client, wait()))).await?;
    let mut samples = Vec::new();
    for ((&sender, setup), ((), cpu_ms)) in senders.iter().zip(setups).zip(used) {
        let (name, cpu_ms) = (setup.about.name.clone(), cpu_ms / seconds as f64);
        samples.push(Sample { sender, name, cpu_ms, p50_ms: None, trouble: None });
        setup.stop().await?;
    }
    Ok(samples)
}

/// The CPU counts until the last message has arrived, so a sender gains nothing by falling behind.
async fn live<'a>(bench: &Bench, sender: Sender<'a>, rate: u64) -> anyhow::Result<Sample<'a>> {
    let is_relay = !matches!(sender.system, System::Peer(_));
    let seconds =
        bench.size(if is_relay && rate <= LIGHT { LIGHT_SECONDS } else { USUAL_SECONDS }, 1);
    let mut setup = Setup::new(&bench.cluster, sender.system, sender.groups).await?;
    setup.start().await?;
    let url = format!("{}?application_name={}", bench.cluster.url(&setup.database), cpu::PRODUCER);
    let producers = Producers::connect(&url, WARM_UP_RATE, sender.groups).await?.irregular();
    // Messages that are still unsent would be taken for those of the measurement.
    producers.run(Instant::now(), WARM_UP_SECONDS, &setup.endpoint).await?.require_all()?;

    let producers = producers.at_rate(rate);
    let traffic = async {
        let whole_time = tokio::time::sleep(Duration::from_secs(seconds));
        tokio::join!(producers.run(Instant::now(), seconds, &setup.endpoint), whole_time).0
    };
    let (deliveries, cpu_ms) = cpu::measure(&setup.client, traffic).await?;
    let name = setup.about.name.clone();
    setup.stop().await?;

    let trouble = trouble(&deliveries, seconds);
    let is_fault = trouble == Some(Trouble::FellBehind) && !sender.is_foreign();
    anyhow::ensure!(!is_fault, "{name} fell behind at {rate} messages a second");
    let p50_ms = Some(deliveries.latency(0..seconds).p50_ms);
    Ok(Sample { sender, name, cpu_ms: cpu_ms / seconds as f64, p50_ms, trouble })
}

fn trouble(deliveries: &Deliveries, seconds: u64) -> Option<Trouble> {
    if deliveries.has_late_producers() {
        Some(Trouble::LateProducers)
    } else if deliveries.kept_up(0..seconds) {
        None
    } else {
        Some(Trouble::FellBehind)
    }
}
