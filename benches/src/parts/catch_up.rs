//! The highest rate of each system on a clean database: how fast it clears a backlog when the
//! endpoint takes as long as SQS.

use std::time::{Duration, Instant};

use super::Bench;
use super::database_load::cpu;
use super::system::{Setup, System};
use crate::endpoint::LIKE_SQS;
use crate::figures::Results;
use crate::load::{self, Groups};
use crate::numbers::{count, median, two_digits};
use crate::peers;
use crate::process::cpu_seconds_of;
use crate::spread::{Ranking, Spread};

const GROUPS: [Groups; 2] = [Groups::None, Groups::THOUSAND];

/// A system that takes longer is measured by what it has sent in this time.
const LIMIT: Duration = Duration::from_secs(25);

const CONNECT_TIME: Duration = Duration::from_secs(1);

/// The default of `OUTBOX_CONCURRENCY`. The peers have the same limit.
const REQUESTS_AT_ONCE: u32 = 64;

const MESSAGES_PER_REQUEST: u32 = 10;

/// Whose CPU time is measured. The endpoint is a thread of this program, which only waits otherwise.
const CPU_USERS: [&str; 3] = ["sender", "postgres", "endpoint"];

/// The rounds of one system with one kind of groups.
struct Series<'a> {
    system: System<'a>,
    groups: Groups,
    name: String,
    rates: Vec<f64>,
    /// Microseconds of CPU for a message, for each of [`CPU_USERS`].
    cpu_us: Vec<[f64; 3]>,
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let n = bench.size(200_000, 5_000);
    let missing = peers::report_missing();
    let systems = std::iter::once(System::Relay)
        .chain(bench.baseline.as_deref().map(System::Baseline))
        .chain(peers::installed().into_iter().map(System::Peer));
    let mut all: Vec<Series<'_>> = systems
        .flat_map(|system| GROUPS.map(|groups| Series::new(system, groups)))
        .filter(|series| series.system.supports(series.groups))
        .collect();
    for _ in 0..bench.size(3, 1) {
        for series in &mut all {
            series.measure_round(bench, n).await?;
        }
    }

    let head = ["system", "groups", "messages a second", "sender", "Postgres", "endpoint"];
    let mut results = Results::new("Catching up", &head);
    results.table.about = about(n);
    for series in &all {
        series.add_to(&mut results);
    }
    compare(&all, &mut results);
    results.table.notes.extend(missing);
    Ok(results)
}

fn about(n_messages: u64) -> String {
    format!(
        "Each system sends a backlog of {} messages, for at most {} s. It makes up to \
         {REQUESTS_AT_ONCE} requests at once, and each takes {} ms, which allows at most {} \
         messages a second. The last three columns are the microseconds of CPU for a message.",
        count(n_messages as f64),
        LIMIT.as_secs(),
        LIKE_SQS.as_millis(),
        count(f64::from(REQUESTS_AT_ONCE * MESSAGES_PER_REQUEST) / LIKE_SQS.as_secs_f64()),
    )
}

/// Compares the relay with each other system that had the same groups.
fn compare(all: &[Series<'_>], results: &mut Results) {
    let mut ranking = Ranking::where_more_is_better();
    for relay in all.iter().filter(|it| it.system == System::Relay) {
        let mut peers = Vec::new();
        for other in all.iter().filter(|it| it.system != System::Relay && it.groups == relay.groups)
        {
            let name = format!("catch_up_over_{}_{}", other.system.key(), other.groups.key());
            results.figure(&name, relay.rate().median / other.rate().median);
            if let System::Peer(peer) = other.system {
                peers.push((peer.name(), other.rate()));
            }
        }
        ranking.add(&format!("Rate (groups: {})", relay.groups.label()), relay.rate(), &peers);
    }
    results.table.notes.extend(ranking.markdown());
}

impl<'a> Series<'a> {
    fn new(system: System<'a>, groups: Groups) -> Self {
        Self { system, groups, name: String::new(), rates: Vec::new(), cpu_us: Vec::new() }
    }

    fn rate(&self) -> Spread {
        Spread::of(self.rates.iter().copied())
    }

    /// Adds its figures, and its row unless it is an earlier commit's relay.
    fn add_to(&self, results: &mut Results) {
        let key = format!("catch_up_{}_{}", self.system.key(), self.groups.key());
        results.spread(&key, self.rate());
        let mut row = vec![self.name.clone(), self.groups.label(), self.rate().cell()];
        for (index, user) in CPU_USERS.into_iter().enumerate() {
            let cpu_us = median(self.cpu_us.iter().map(|round| round[index]));
            results.figure(&format!("{key}_{user}_cpu_us"), cpu_us);
            row.push(two_digits(cpu_us));
        }
        if self.system.checkout().is_none() {
            results.row(&row);
        }
    }

    async fn measure_round(&mut self, bench: &Bench, n: u64) -> anyhow::Result<()> {
        let mut setup = Setup::new(&bench.cluster, self.system, self.groups).await?;
        load::backlog(&setup.client, n, self.groups).await?;
        setup.stand_by().await?;
        tokio::time::sleep(CONNECT_TIME).await;
        let sender = setup.sender_id()?;
        let before = [cpu_seconds_of(&sender)?, cpu_seconds_of("self")?];
        // The meter has its own session, because starting the sender borrows the setup.
        let meter = bench.cluster.client_of(&setup.database).await?;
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
        self.cpu_us.push(seconds.map(|it| it * 1e6 / arrivals.n_messages as f64));
        self.rates.push(arrivals.per_second_since(began)?);
        self.name.clone_from(&setup.about.name);
        setup.stop().await
    }
}
