//! Live producers that commit at a fixed rate, and how long their messages take to reach the
//! endpoint.
//!
//! Latency counts from the moment at which a message was due to be enqueued. So a database that
//! holds up the producers raises the latency, and doesn't just lower the load.

use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tokio_postgres::Client;

use crate::cluster;
use crate::endpoint::{Arrivals, Endpoint};
use crate::figures::{Latency, percentile_ms};
use crate::load::{self, Groups};

/// It divides the number of groups, so each group has one producer.
const CONNECTIONS: usize = 10;

/// How long messages may still arrive after the last one was due.
const GRACE: Duration = Duration::from_secs(15);

/// A system keeps up while half of the messages arrive within this time.
pub(crate) const ON_TIME: Duration = Duration::from_secs(1);

/// A table shows this in place of the figures of a system that didn't keep up.
pub(crate) const FELL_BEHIND: &str = "fell behind";

pub(crate) struct Producers {
    clients: Vec<Client>,
    per_second: u64,
    groups: Groups,
    due: Schedule,
}

impl Producers {
    /// The database must have the function `bench_enqueue`.
    pub(crate) async fn connect(
        url: &str,
        per_second: u64,
        groups: Groups,
    ) -> anyhow::Result<Self> {
        let clients = try_join_all((0..CONNECTIONS).map(|_| cluster::connect(url))).await?;
        Ok(Self { clients, per_second, groups, due: evenly })
    }

    /// Commits at random moments, so that the traffic can't fall into step with a sender's polls.
    pub(crate) fn irregular(self) -> Self {
        Self { due: irregularly, ..self }
    }

    /// A session's first enqueue is slow, which would set the 99th percentile of a few messages.
    pub(crate) async fn warm_up(&self) -> anyhow::Result<()> {
        for client in &self.clients {
            client.batch_execute("BEGIN; SELECT bench_enqueue('1', 'warm-up'); ROLLBACK").await?;
        }
        Ok(())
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
        // A message that is not enqueued by the deadline counts as one that never arrived.
        if let Ok(done) = tokio::time::timeout_at(deadline.into(), try_join_all(producers)).await {
            done?;
        }
        let producers_late_by = began.elapsed().saturating_sub(Duration::from_secs(seconds));
        let Arrivals { by_number: mut arrivals, n_requests, .. } =
            endpoint.collect(n_messages, deadline).await;
        arrivals.resize(n_messages as usize, None);
        let arrivals = arrivals.into_iter().map(|at| Some(at? - began)).collect();
        Ok(Deliveries {
            per_second: self.per_second,
            due: self.due,
            arrivals,
            gave_up_at: deadline - began,
            producers_late_by,
            n_requests,
        })
    }

    async fn produce(
        &self,
        client: &Client,
        began: Instant,
        numbers: impl Iterator<Item = u64>,
    ) -> anyhow::Result<()> {
        let enqueue = client.prepare("SELECT bench_enqueue($1, $2)").await?;
        for number in numbers {
            tokio::time::sleep_until((began + (self.due)(number, self.per_second)).into()).await;
            let (body, group) = (load::numbered_body(number), self.groups.of_message(number));
            client.execute(&enqueue, &[&body, &group]).await?;
        }
        Ok(())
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
    /// How far the producers were behind their schedule at the end.
    pub(crate) producers_late_by: Duration,
    pub(crate) n_requests: u64,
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

    /// The latency for a table. For a system that fell behind, a figure would only say how long the
    /// benchmark ran.
    pub(crate) fn latency_cell(&self, seconds: Range<u64>) -> String {
        if self.kept_up(seconds.clone()) {
            self.latency(seconds).cell()
        } else {
            FELL_BEHIND.to_owned()
        }
    }

    /// A sentence for each thing that was measured to go wrong.
    pub(crate) fn troubles(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        if self.producers_late_by > ON_TIME {
            let seconds = self.producers_late_by.as_secs();
            sentences.push(format!(
                "The producers could not commit at this rate, and were {seconds} s late."
            ));
        }
        if self.n_missing() > 0 {
            let seconds = GRACE.as_secs();
            sentences.push(format!("Some messages had not arrived {seconds} s after the end."));
        }
        sentences
    }

    pub(crate) fn slowest_ms(&self, seconds: Range<u64>) -> f64 {
        percentile_ms(&self.times(seconds).collect::<Vec<_>>(), 100.0)
    }

    /// How many messages a second, of those due in these seconds, arrived within `limit`.
    pub(crate) fn rate_within(&self, seconds: Range<u64>, limit: Duration) -> f64 {
        let n_seconds = (seconds.end - seconds.start) as f64;
        self.times(seconds).filter(|&time| time <= limit).count() as f64 / n_seconds
    }

    pub(crate) fn n_missing(&self) -> usize {
        self.arrivals.iter().filter(|at| at.is_none()).count()
    }

    /// The messages that were due and had not arrived, at the end of each second.
    pub(crate) fn backlogs(&self) -> Vec<u64> {
        let mut arrived_in = vec![0; self.arrivals.len() / self.per_second as usize];
        for at in self.arrivals.iter().flatten() {
            if let Some(n_arrived) = arrived_in.get_mut(at.as_secs() as usize) {
                *n_arrived += 1;
            }
        }
        let mut backlog = 0;
        let after_second = |n_arrived| {
            backlog = (backlog + self.per_second).saturating_sub(n_arrived);
            backlog
        };
        arrived_in.into_iter().map(after_second).collect()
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
            producers_late_by: Duration::ZERO,
            n_requests: 5,
        }
    }

    #[test]
    fn a_message_that_never_arrives_counts_as_late() {
        let deliveries = deliveries();
        assert_eq!(deliveries.n_missing(), 1);
        assert_eq!(deliveries.latency(0..1).cell(), "10 / 10");
        assert_eq!(deliveries.latency(0..3).cell(), "10 / 8,500");
        assert!((deliveries.rate_within(0..2, Duration::from_secs(1)) - 1.0).abs() < f64::EPSILON);
    }

    #[test]
    fn a_table_shows_no_latency_for_a_period_with_unsent_messages() {
        assert_eq!(deliveries().latency_cell(0..1), "10 / 10");
        assert_eq!(deliveries().latency_cell(0..3), "fell behind");
    }

    #[test]
    fn a_system_that_sends_everything_but_seconds_late_fell_behind() {
        let arrivals = [Some(Duration::from_secs(7)); 2].into();
        assert_eq!(Deliveries { arrivals, ..deliveries() }.latency_cell(0..1), "fell behind");
    }

    #[test]
    fn the_producers_are_named_as_a_cause_only_if_they_were_late() {
        let unsent = "Some messages had not arrived 15 s after the end.";
        assert_eq!(deliveries().troubles(), [unsent]);

        let late = Deliveries { producers_late_by: Duration::from_secs(3), ..deliveries() };
        let producers = "The producers could not commit at this rate, and were 3 s late.";
        assert_eq!(late.troubles(), [producers, unsent]);
    }

    #[test]
    fn the_backlog_counts_due_messages_that_have_not_arrived() {
        assert_eq!(deliveries().backlogs(), [0, 2, 1]);
    }
}
