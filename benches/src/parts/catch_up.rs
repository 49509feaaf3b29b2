//! The highest rate of each system on a clean database: how fast it clears a backlog when the
//! endpoint takes as long as SQS.

use std::time::{Duration, Instant};

use super::Bench;
use super::database_load::cpu;
use super::system::{DATABASE, Setup, System};
use crate::endpoint::LIKE_SQS;
use crate::figures::{Results, count, median};
use crate::load::{self, Groups};
use crate::peers::{self, Peer};
use crate::process::cpu_seconds_of;

const GROUPS: [Groups; 2] = [Groups::None, Groups::THOUSAND];

/// A system that takes longer is measured by what it has sent in this time, and not again.
const LIMIT: Duration = Duration::from_secs(25);

/// No purge runs while the backlog is loaded and sent.
const PURGE_SECONDS: u64 = 600;

const CONNECT_TIME: Duration = Duration::from_secs(1);

/// Whose CPU time is measured. The endpoint is a thread of this program, which only waits otherwise.
const CPU_USERS: [&str; 3] = ["sender", "postgres", "endpoint"];

/// A system's rounds, for each of [`GROUPS`].
struct Series<'a> {
    system: System<'a>,
    name: String,
    rounds: [Rounds; 2],
}

#[derive(Default)]
struct Rounds {
    rates: Vec<f64>,
    /// Microseconds of CPU for a message, for each of [`CPU_USERS`].
    cpu_us: Vec<[f64; 3]>,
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
    report_cpu(&all, &mut results);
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

/// Adds the medians to the figures, and lists them below the table.
fn report_cpu(all: &[Series<'_>], results: &mut Results) {
    let mut lines = vec![
        "Microseconds of CPU for a message, in the sender, its Postgres sessions and the endpoint:\n"
            .to_owned(),
    ];
    for series in all {
        let measured = GROUPS.into_iter().zip(["no groups", "1,000 groups"]).zip(&series.rounds);
        for ((groups, label), rounds) in measured.filter(|(_, it)| !it.cpu_us.is_empty()) {
            let medians = [0, 1, 2].map(|user| median(rounds.cpu_us.iter().map(|it| it[user])));
            let key = format!("catch_up_{}_{}", series.system.key(), groups.key());
            for (user, cpu_us) in CPU_USERS.into_iter().zip(medians) {
                results.figure(&format!("{key}_{user}_cpu_us"), cpu_us);
            }
            if series.system.checkout().is_none() {
                lines.push(format!(
                    "- {}, {label}: {}",
                    series.name,
                    medians.map(count).join(" / ")
                ));
            }
        }
    }
    results.note(lines.join("\n"));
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
            let sender = setup.sender_id()?;
            let before = [cpu_seconds_of(&sender)?, cpu_seconds_of("self")?];
            // The meter has its own session, because starting the sender borrows the setup.
            let meter = bench.cluster.client_of(DATABASE).await?;
            let send = async {
                setup.start().await?;
                let began = Instant::now();
                Ok((began, setup.endpoint.collect(n, began + LIMIT).await))
            };
            let ((began, arrivals), postgres_ms) = Box::pin(cpu::measure(&meter, send)).await?;
            let seconds = [
                cpu_seconds_of(&sender)? - before[0],
                postgres_ms / 1e3,
                cpu_seconds_of("self")? - before[1],
            ];
            rounds.cpu_us.push(seconds.map(|it| it * 1e6 / arrivals.n_messages as f64));
            self.name.clone_from(&setup.about.name);
            setup.stop().await?;
            rounds.is_unfinished = arrivals.n_messages < n;
            rounds.rates.push(arrivals.per_second_since(began)?);
        }
        Ok(())
    }
}
