//! Live producers that commit at a fixed rate, and how long their messages take to reach the
//! endpoint.
//!
//! Latency counts from the moment at which a message was due to be enqueued. So a database that
//! holds up the producers raises the latency, and doesn't just lower the load. [`crate::rounds`]
//! drops a round in which they were late.

use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tokio_postgres::Client;

use crate::cluster;
use crate::endpoint::{Arrivals, Endpoint};
use crate::figures::{Latency, percentile_ms};
use crate::load::{self, Groups};
use crate::rounds::Round;

/// It divides the number of groups, so each group has one producer.
const CONNECTIONS: usize = 10;

/// How long messages may still arrive after the last one was due.
const GRACE: Duration = Duration::from_secs(15);

/// A system keeps up while half of the messages arrive within this time.
const ON_TIME: Duration = Duration::from_secs(1);

/// The producers were late if more than one enqueue in 100 began this long after it was due.
const LATE: Duration = Duration::from_millis(20);

pub(crate) struct Producers {
    clients: Vec<Client>,
    per_second: u64,
    groups: Groups,
    due: Schedule,
}

impl Producers {
    /// The database must have the function `bench_enqueue`. A session's first enqueue is slow, so
    /// each makes one and rolls it back.
    pub(crate) async fn connect(
        url: &str,
        per_second: u64,
        groups: Groups,
    ) -> anyhow::Result<Self> {
        let clients = try_join_all((0..CONNECTIONS).map(|_| cluster::connect(url))).await?;
        for client in &clients {
            client.batch_execute("BEGIN; SELECT bench_enqueue('1', NULL); ROLLBACK").await?;
        }
        Ok(Self { clients, per_second, groups, due: evenly })
    }

    pub(crate) fn at_rate(self, per_second: u64) -> Self {
        Self { per_second, ..self }
    }

    /// Commits at random moments, so that the traffic can't fall into step with a sender's polls.
    pub(crate) fn irregular(self) -> Self {
        Self { due: irregularly, ..self }
    }

    /// Commits each message in a transaction of its own, and waits for all of them at the endpoint.
    pub(crate) async fn run(
        &self,
        began: Instant,
        seconds: u64,
        endpoint: &Endpoint,
    ) -> anyhow::Result<Deliveries> {
        let n_messages = seconds * self.per_second;
        let deadline = began + Duration::from_secs(seconds) + GRACE;
        let producers = self.clients.iter().zip(0..).map(|(client, first)| {
            self.produce(client, began, (first..n_messages).step_by(CONNECTIONS))
        });
        let delays = match tokio::time::timeout_at(deadline.into(), try_join_all(producers)).await {
            Ok(delays) => delays?.concat(),
            Err(_) => vec![GRACE],
        };
        let Arrivals { by_number: mut arrivals, n_requests, .. } =
            endpoint.collect(n_messages, deadline).await;
        arrivals.resize(n_messages as usize, None);
        let arrivals = arrivals.into_iter().map(|at| Some(at? - began)).collect();
        Ok(Deliveries {
            per_second: self.per_second,
            due: self.due,
            arrivals,
            gave_up_at: deadline - began,
            delays,
            n_requests,
        })
    }

    /// Returns how long after it was due each enqueue began.
    async fn produce(
        &self,
        client: &Client,
        began: Instant,
        numbers: impl Iterator<Item = u64>,
    ) -> anyhow::Result<Vec<Duration>> {
        let mut delays = Vec::new();
        let enqueue = client.prepare("SELECT bench_enqueue($1, $2)").await?;
        for number in numbers {
            let due = began + (self.due)(number, self.per_second);
            tokio::time::sleep_until(due.into()).await;
            delays.push(due.elapsed());
            let (body, group) = (load::numbered_body(number), self.groups.of_message(number));
            client.execute(&enqueue, &[&body, &group]).await?;
        }
        Ok(delays)
    }
}

/// When the message with a number is due, at a rate per second.
type Schedule = fn(u64, u64) -> Duration;

/// Each connection commits once in a period, at a moment that depends only on the message's number.
fn irregularly(number: u64, per_second: u64) -> Duration {
    let n = CONNECTIONS as u64;
    let chance = fastrand::Rng::with_seed(number).fork().f64();
    evenly(number - number % n, per_second) + evenly(n, per_second).mul_f64(chance)
}

fn evenly(number: u64, per_second: u64) -> Duration {
    Duration::from_micros(number * 1_000_000 / per_second)
}

/// When each message arrived. All times count from the start of the traffic.
pub(crate) struct Deliveries {
    per_second: u64,
    due: Schedule,
    arrivals: Vec<Option<Duration>>,
    gave_up_at: Duration,
    /// How long after they were due the enqueues began.
    delays: Vec<Duration>,
    pub(crate) n_requests: u64,
}

impl Round for Deliveries {
    fn has_late_producers(&self) -> bool {
        self.producers_late_ms() > LATE.as_secs_f64() * 1e3
    }
}

impl Deliveries {
    /// The latency of the messages that were due in these seconds.
    pub(crate) fn latency(&self, seconds: Range<u64>) -> Latency {
        Latency::of(&self.times(seconds).collect::<Vec<_>>())
    }

    /// Whether every message that was due in these seconds arrived, and half of them on time.
    pub(crate) fn kept_up(&self, seconds: Range<u64>) -> bool {
        let mut numbers = seconds.start * self.per_second..seconds.end * self.per_second;
        numbers.all(|number| self.arrivals[number as usize].is_some())
            && self.latency(seconds).p50_ms <= ON_TIME.as_secs_f64() * 1e3
    }

    /// The 99th percentile of the enqueues' delays.
    pub(crate) fn producers_late_ms(&self) -> f64 {
        percentile_ms(&self.delays, 99.0)
    }

    /// Fails if the sender left messages unsent. Late producers may not have enqueued them all.
    pub(crate) fn require_all(&self) -> anyhow::Result<()> {
        let n_missing = self.n_missing();
        let is_complete = n_missing == 0 || self.has_late_producers();
        anyhow::ensure!(
            is_complete,
            "{n_missing} messages had not arrived {GRACE:?} after the end"
        );
        Ok(())
    }

    pub(crate) fn slowest_ms(&self, seconds: Range<u64>) -> f64 {
        percentile_ms(&self.times(seconds).collect::<Vec<_>>(), 100.0)
    }

    pub(crate) fn n_missing(&self) -> usize {
        self.arrivals.iter().filter(|at| at.is_none()).count()
    }

    /// A message that never arrived counts with the time that it had waited at the end.
    fn times(&self, seconds: Range<u64>) -> impl Iterator<Item = Duration> {
        (seconds.start * self.per_second..seconds.end * self.per_second).map(|number| {
            let arrived = self.arrivals[number as usize].unwrap_or(self.gave_up_at);
            arrived.saturating_sub((self.due)(number, self.per_second))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two messages a second for three seconds. The third is late, and the fourth never arrives.
    fn deliveries() -> Deliveries {
        let arrivals = [Some(10), Some(510), Some(2_500), None, Some(2_010), Some(2_510)];
        let arrivals = arrivals.map(|ms| ms.map(Duration::from_millis)).into();
        Deliveries {
            per_second: 2,
            due: evenly,
            arrivals,
            gave_up_at: Duration::from_secs(10),
            delays: Vec::new(),
            n_requests: 5,
        }
    }

    #[test]
    fn a_message_that_never_arrives_counts_as_late() {
        let deliveries = deliveries();
        assert_eq!(deliveries.n_missing(), 1);
        assert_eq!(deliveries.latency(0..1).cell(), "10 / 10");
        assert_eq!(deliveries.latency(0..3).cell(), "10 / 8,500");
        assert!(deliveries.require_all().is_err());
    }

    #[test]
    fn a_system_that_leaves_a_message_unsent_fell_behind() {
        assert!(deliveries().kept_up(0..1));
        assert!(!deliveries().kept_up(0..3));
    }

    #[test]
    fn a_system_that_sends_everything_but_seconds_late_fell_behind() {
        let arrivals = [Some(Duration::from_secs(7)); 2].into();
        assert!(!Deliveries { arrivals, ..deliveries() }.kept_up(0..1));
    }

    /// A thousand enqueues, of which some in the middle began 100 ms late.
    fn with_late_enqueues(n_late: usize) -> Deliveries {
        let mut delays = vec![Duration::from_millis(1); 1_000];
        delays[500..][..n_late].fill(Duration::from_millis(100));
        Deliveries { delays, ..deliveries() }
    }

    #[tokio::test]
    async fn a_round_is_dropped_even_if_its_late_producers_caught_up() -> anyhow::Result<()> {
        let mut n_late = [20, 5].into_iter();
        let round = async || Ok(with_late_enqueues(n_late.next().unwrap_or_default()));
        let rounds = crate::rounds::Rounds::measure(1, round).await?;
        assert_eq!((rounds.n_dropped(), rounds.counted().len()), (1, 1));
        assert!(rounds.counted()[0].producers_late_ms() < 2.0);
        Ok(())
    }
}
