//! The highest rate of each system on a clean database: how fast it clears a backlog when the
//! endpoint takes as long as SQS.

use std::time::{Duration, Instant};

use super::Bench;
use super::system::{Setup, System};
use crate::endpoint::LIKE_SQS;
use crate::figures::{Results, count, median};
use crate::load::{self, Groups};
use crate::peers::{self, Peer};

const GROUPS: [Groups; 2] = [Groups::None, Groups::THOUSAND];

/// A system that takes longer is measured by what it has sent in this time, and not again.
const LIMIT: Duration = Duration::from_secs(25);

/// No purge runs while the backlog is loaded and sent.
const PURGE_SECONDS: u64 = 600;

const CONNECT_TIME: Duration = Duration::from_secs(1);

/// A system's rounds, for each of [`GROUPS`].
struct Series<'a> {
    system: System<'a>,
    name: String,
    rounds: [Rounds; 2],
}

#[derive(Default)]
struct Rounds {
    rates: Vec<f64>,
    /// Whether the last round reached [`LIMIT`] with messages unsent.
    is_unfinished: bool,
}

impl Rounds {
    /// `None` if the system doesn't support these groups.
    fn rate(&self) -> Option<f64> {
        (!self.rates.is_empty()).then(|| median(self.rates.iter().copied()))
    }

    fn cell(&self) -> String {
        match self.rate().map(count) {
            None => "has no groups".to_owned(),
            Some(rate) if self.is_unfinished => {
                format!("{rate} (unfinished after {} s)", LIMIT.as_secs())
            }
            Some(rate) => rate,
        }
    }
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let (n, n_rounds) = (bench.size(200_000, 5_000), bench.size(3, 1));
    let head = ["messages a second", "no groups", "1,000 groups"];
    let mut results = Results::new("Catching up", &head);
    results.about = format!(
        "Each system sends a backlog of {} messages. \
         The endpoint answers in {} ms, so the number of parallel requests matters. By default the relay sends up to 64 at once, and \
         its peers may send as many.",
        count(n as f64),
        LIKE_SQS.as_millis(),
    );
    let peers = peers::installed(&Peer::ALL, &mut results);
    let systems =
        std::iter::once(System::Relay).chain(bench.baseline.as_deref().map(System::Baseline));
    let systems = systems.chain(peers.iter().copied().map(System::Peer));
    let mut all: Vec<Series<'_>> = systems
        .map(|system| Series { system, name: String::new(), rounds: Default::default() })
        .collect();
    for _ in 0..n_rounds {
        for series in &mut all {
            series.measure_round(bench, n).await?;
        }
    }

    for series in &all {
        let mut row = vec![series.name.clone()];
        for (groups, rounds) in GROUPS.into_iter().zip(&series.rounds) {
            if let Some(rate) = rounds.rate() {
                results.figure(&format!("catch_up_{}_{}", series.system.key(), groups.key()), rate);
            }
            row.push(rounds.cell());
        }
        if series.system.checkout().is_none() {
            results.row(&row);
        }
    }
    let (relay, others) = (&all[0], &all[1..]);
    for other in others {
        let both = relay.rounds.iter().zip(&other.rounds);
        for (groups, (ours, theirs)) in GROUPS.into_iter().zip(both) {
            if let (Some(ours), Some(theirs)) = (ours.rate(), theirs.rate()) {
                let name = format!("catch_up_over_{}_{}", other.system.key(), groups.key());
                results.figure(&name, ours / theirs);
            }
        }
    }
    Ok(results)
}

impl Series<'_> {
    async fn measure_round(&mut self, bench: &Bench, n: u64) -> anyhow::Result<()> {
        for (groups, rounds) in GROUPS.into_iter().zip(&mut self.rounds) {
            if rounds.is_unfinished || !self.system.supports(groups) {
                continue;
            }
            let mut setup = Setup::new(&bench.cluster, self.system, groups, PURGE_SECONDS).await?;
            load::backlog(&setup.client, n, groups).await?;
            setup.stand_by().await?;
            tokio::time::sleep(CONNECT_TIME).await;
            setup.start().await?;
            let began = Instant::now();
            let arrivals = setup.endpoint.collect(n, began + LIMIT).await;
            self.name.clone_from(&setup.about.name);
            setup.stop().await?;
            rounds.is_unfinished = arrivals.n_messages < n;
            rounds.rates.push(arrivals.per_second_since(began)?);
        }
        Ok(())
    }
}
