//! The rounds: the same messages through the statements alone and through the whole relay, in
//! turns.

use std::time::{Duration, Instant};

use outbox::{Destination, Destinations, RunPolicy, Target};
use outbox_engine::Relay;
use outbox_ops::{Bench, Written};
use outbox_store::{Error, Store};
use tokio_util::sync::CancellationToken;

use super::load::{BenchLoad, payload};
use super::null::NullPublisher;
use super::progress::BenchProgress;
use super::statements::{DESTINATION, StatementTimes, claim_and_mark};

/// How many round trips to the server are timed.
const ROUND_TRIPS: usize = 50;

/// Everything that the rounds run on.
pub(crate) struct BenchSetup<'a> {
    pub(crate) bench: &'a mut Bench,
    pub(crate) store: Store,
    pub(crate) load: BenchLoad,
    pub(crate) policy: RunPolicy,
    pub(crate) stop: &'a CancellationToken,
    pub(crate) progress: BenchProgress,
}

/// What was measured.
#[derive(Debug, Default)]
pub(crate) struct Measurements {
    pub(crate) round_trips: Vec<Duration>,
    pub(crate) rounds: Vec<BenchRound>,
}

/// One round.
#[derive(Debug)]
pub(crate) struct BenchRound {
    pub(crate) database: Throughput,
    pub(crate) claims: Vec<Duration>,
    pub(crate) marks: Vec<Duration>,
    /// Other clients' writing transactions during the database's part. `None` if the server doesn't
    /// report them.
    pub(crate) other_transactions: Option<u64>,
    pub(crate) relay: Throughput,
}

/// Messages sent through, and what that took.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Throughput {
    pub(crate) dispatched: u64,
    pub(crate) time: Duration,
    /// For the whole server. `None` if it doesn't report that.
    pub(crate) wal_bytes: Option<u64>,
}

/// Why there is no result.
#[derive(Debug)]
pub(crate) enum BenchError {
    Store(Error),
    Relay(outbox_engine::Error),
    /// By a signal.
    Stopped,
    /// Messages are not where they should be, so the figures mean nothing.
    Incomplete {
        dispatched: u64,
        what: &'static str,
    },
}

impl From<Error> for BenchError {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

impl BenchSetup<'_> {
    /// Creates the schema and measures in it. Afterwards nothing uses the schema, and the caller
    /// drops it.
    pub(crate) async fn measure(self) -> Result<Measurements, BenchError> {
        self.bench.create().await?;
        let payload = payload(self.load.payload_bytes);
        let relay = self.relay();
        let mut measured =
            Measurements { round_trips: self.round_trips().await?, ..Measurements::default() };
        self.warm_up(&relay, &payload).await?;

        for number in 1..=self.load.rounds {
            let of = format!("round {number} of {}", self.load.rounds);
            // The two parts alternate in going first, so that a rising or falling load favours
            // neither.
            let relay_first = if number % 2 == 0 {
                Some(self.through_relay(&relay, &payload, &of).await?)
            } else {
                None
            };
            let (database, done, other_transactions) = self.alone(&payload, &of).await?;
            let relay = match relay_first {
                Some(drained) => drained,
                None => self.through_relay(&relay, &payload, &of).await?,
            };

            let claims = done.claims;
            let marks = done.marks;
            measured.rounds.push(BenchRound { database, claims, marks, other_transactions, relay });
        }
        Ok(measured)
    }

    fn relay(&self) -> Relay<NullPublisher> {
        let queue = if self.load.groups == 0 { "bench" } else { "bench.fifo" };
        let target = Target::parse(&format!("arn:aws:sqs:us-east-1:000000000000:{queue}"));
        let target = target.expect("it is the ARN of a queue");
        let destinations: Destinations =
            [Destination::new(DESTINATION.to_owned(), target)].into_iter().collect();
        let publisher = NullPublisher { progress: self.progress.bar() };
        let claimed_by = "outbox bench".to_owned();
        Relay::new(self.store.clone(), publisher, destinations, self.policy.clone(), claimed_by)
    }

    async fn round_trips(&self) -> Result<Vec<Duration>, BenchError> {
        let mut times = Vec::with_capacity(ROUND_TRIPS);
        while times.len() < ROUND_TRIPS {
            let started = Instant::now();
            self.bench.round_trip().await?;
            times.push(started.elapsed());
            self.check_not_stopped()?;
        }
        Ok(times)
    }

    /// Sends one batch through both parts, so that neither pays for new connections or cold caches.
    async fn warm_up(&self, relay: &Relay<NullPublisher>, payload: &str) -> Result<(), BenchError> {
        self.progress.show_step("warming up");
        let few = BenchLoad { messages: self.load.batch_size.min(self.load.messages), ..self.load };
        let hidden = BenchProgress::hidden();
        for _ in 0..2 {
            self.fill(few.messages, payload, &hidden).await?;
            let lease = self.policy.lease;
            claim_and_mark(&self.store, &few, lease, self.stop, &hidden).await?;
            self.fill(few.messages, payload, &hidden).await?;
            relay.run(None, self.stop).await.map_err(BenchError::Relay)?;
            self.bench.empty().await?;
            self.check_not_stopped()?;
        }
        Ok(())
    }

    /// The statements alone.
    async fn alone(
        &self,
        payload: &str,
        of: &str,
    ) -> Result<(Throughput, StatementTimes, Option<u64>), BenchError> {
        self.refill(payload, of).await?;
        self.progress.show_step(&format!("{of}: database alone"));
        let before = self.bench.written().await?;
        let started = Instant::now();
        let done =
            claim_and_mark(&self.store, &self.load, self.policy.lease, self.stop, &self.progress)
                .await?;
        let time = started.elapsed();
        let after = self.bench.written().await?;
        self.check(done.dispatched, "the database alone")?;

        let others = before.zip(after).map(|(before, after)| {
            let all = after.next_transaction - before.next_transaction;
            u64::try_from(all - done.transactions).unwrap_or(0)
        });
        let drained =
            Throughput { dispatched: done.dispatched, time, wal_bytes: wal_bytes(before, after) };
        Ok((drained, done, others))
    }

    /// The whole relay.
    async fn through_relay(
        &self,
        relay: &Relay<NullPublisher>,
        payload: &str,
        of: &str,
    ) -> Result<Throughput, BenchError> {
        self.refill(payload, of).await?;
        self.progress.show_step(&format!("{of}: relay"));
        let before = self.bench.written().await?;
        let started = Instant::now();
        let report = relay.run(None, self.stop).await.map_err(BenchError::Relay)?;
        let time = started.elapsed();
        let after = self.bench.written().await?;
        self.check(report.dispatched, "the relay")?;
        Ok(Throughput { dispatched: report.dispatched, time, wal_bytes: wal_bytes(before, after) })
    }

    /// An empty table, and the round's messages in it.
    async fn refill(&self, payload: &str, of: &str) -> Result<(), BenchError> {
        self.progress.show_step(&format!("{of}: filling"));
        self.bench.empty().await?;
        self.fill(self.load.messages, payload, &self.progress).await
    }

    async fn fill(
        &self,
        n_messages: u32,
        payload: &str,
        progress: &BenchProgress,
    ) -> Result<(), BenchError> {
        let all = i64::from(n_messages);
        let at_once = i64::from(self.load.fill_messages());
        let mut first = 1;
        while first <= all {
            let last = all.min(first + at_once - 1);
            self.bench.fill(first..=last, self.load.groups, payload).await?;
            progress.add((last - first + 1).unsigned_abs());
            first = last + 1;
            self.check_not_stopped()?;
        }
        Ok(())
    }

    fn check_not_stopped(&self) -> Result<(), BenchError> {
        if self.stop.is_cancelled() { Err(BenchError::Stopped) } else { Ok(()) }
    }

    fn check(&self, dispatched: u64, what: &'static str) -> Result<(), BenchError> {
        self.check_not_stopped()?;
        if dispatched != u64::from(self.load.messages) {
            return Err(BenchError::Incomplete { dispatched, what });
        }
        Ok(())
    }
}

fn wal_bytes(before: Option<Written>, after: Option<Written>) -> Option<u64> {
    let bytes = after?.wal_bytes - before?.wal_bytes;
    u64::try_from(bytes).ok()
}
