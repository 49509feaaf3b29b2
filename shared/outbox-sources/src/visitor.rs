//! The relay's visit to an outbox.
//!
//! One of many sources gets a cheap query, and then a turn of a second unless it is idle. A single
//! outbox gets a whole run.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox::{Destination, Destinations, RunPolicy};
use outbox_engine::{Error, FinishedRun, FullReport, ROWS_HIDDEN, Relay, RunProgress, RunReport};
use outbox_publish::Publish;
use outbox_runtime::advice::Failure;
use outbox_runtime::aws_access::{poller, settings_digest};
use outbox_runtime::settings::run_interval;
use outbox_runtime::{Database, SdkConfig, describe};
use outbox_store::{EndedRun, Function, NextWake, Observation, Poller, RefusedTarget, Store};
use tokio_util::sync::CancellationToken;

use crate::connections::{Connections, Slot};
use crate::driver::Driver;
use crate::listing::Outbox;
use crate::scheduler::{Visit, VisitOutcome};

/// A longer turn would drain a backlog a little faster, but keep a slot from the other sources for
/// longer.
const TURN: Duration = Duration::from_secs(1);

/// A visit gives up each of its own queries, and each turn, after this long. A single outbox's run
/// has only the host's deadline.
const STEP_TIMEOUT: Duration = Duration::from_secs(40);

/// Queries and sends end this long before the deadline, so that the function can still respond.
pub const TIME_TO_RESPOND: Duration = Duration::from_millis(200);

/// How long a relay waits for the server to cancel a statement that has timed out.
pub const TIME_TO_CANCEL: Duration = Duration::from_secs(1);

/// A slow server gets up to this many times [`VisitOptions::connect_within`]. That stays below the
/// full time limit, after which sweeps would skip the database too.
const MAX_CONNECT_FACTOR: u32 = 4;

/// Engines that are kept between turns. Each remembers which groups are next, so that none starves
/// in a backlog.
const MAX_CACHED_ENGINES: usize = 256;

const ROLE: Option<&str> = Some("outbox_relay");

/// Relays the messages of any outbox.
pub struct Visitor<P> {
    /// One more destination for every outbox: that of `outbox verify`.
    pub verify_destination: Option<Destination>,
    /// The longest gap between two visits, which is recorded for `outbox status`.
    pub run_interval: Option<Duration>,
    /// It is called at each step of the engine.
    pub observer: Arc<dyn Fn(RunProgress<'_>) + Send + Sync>,
    /// Whether a lingering run waits for a database in trouble. The service fails early instead,
    /// because its readiness must show the trouble.
    pub retries_while_lingering: bool,
    publisher: P,
    destinations: Destinations,
    settings_digest: String,
    poller: Arc<Poller>,
    policy: RunPolicy,
    claimed_by: String,
    /// The one used last is at the end.
    engines: RefCell<VecDeque<CachedEngine<P>>>,
    /// By source, if any destination refused the relay in the last visit.
    refused: RefCell<BTreeMap<String, Vec<RefusedTarget>>>,
}

struct CachedEngine<P> {
    outbox: Arc<Outbox>,
    /// The outbox that the source led to.
    seen: Option<Observation>,
    engine: Relay<P>,
}

/// The host's rules for one visit.
pub struct VisitOptions<'a> {
    pub visit: &'a Visit,
    pub driver: &'a Driver,
    pub connections: &'a Connections,
    /// Gives a connection up early, because other wakes wait behind this one. A server that is
    /// known to be slow gets longer.
    pub connect_within: Option<Duration>,
    /// Skips the source if another relay has held a claim of it for a while, which suggests a slow
    /// target. This visit would wait too, and other wakes wait behind it.
    pub skips_if_claim_pending: bool,
    /// False if a timer has caused the visit. It is true for a wake and for an extra relay, whose
    /// runs don't show that the timer works.
    pub is_unscheduled: bool,
    /// Whether to count the dead messages that wait. A visit in which one dies always does.
    pub counts_dead: bool,
    /// How long a single outbox is polled.
    pub linger: Duration,
    /// When everything must have ended.
    pub deadline: Option<Instant>,
    /// Ends the visit once its requests have their responses and marks.
    pub stop: &'a CancellationToken,
}

/// What a visit did, and how it ended.
#[derive(Debug)]
pub struct VisitReport {
    /// What it did, and what is still due.
    pub report: FullReport,
    pub outcome: VisitOutcome,
    /// Whether its row was written, which shows that the database takes writes.
    pub is_recorded: bool,
    /// Whether it failed because the database is read-only.
    pub is_read_only: bool,
    /// The dead messages that wait for an operator, if it has tried to count them. A count that
    /// fails twice gives 1.
    pub n_dead_waiting: Option<u64>,
}

impl<P: Publish + Clone> Visitor<P> {
    /// `aws` is the configuration of the publisher. `destinations` are those that all sources share.
    pub fn new(
        publisher: P,
        aws: &SdkConfig,
        destinations: Destinations,
        policy: RunPolicy,
        claimed_by: String,
    ) -> Self {
        Self {
            verify_destination: None,
            run_interval: run_interval(),
            observer: Arc::new(|_| ()),
            retries_while_lingering: false,
            publisher,
            settings_digest: settings_digest(&destinations, aws),
            poller: poller(Some(&claimed_by), policy.poll, &destinations, aws),
            destinations,
            policy,
            claimed_by,
            engines: RefCell::default(),
            refused: RefCell::default(),
        }
    }

    /// The names of the destinations that it serves.
    pub fn destination_names(&self) -> Vec<String> {
        let all = self.destinations.iter().map(AsRef::as_ref).chain(&self.verify_destination);
        all.map(|destination| destination.name.clone()).collect()
    }

    /// Those names, except the destinations that refused the relay in its last visit to this source.
    pub fn served_names(&self, source: &str) -> Vec<String> {
        let mut names = self.destination_names();
        if let Some(refused) = self.refused.borrow().get(source) {
            names.retain(|name| refused.iter().all(|it| it.destination != *name));
        }
        names
    }

    /// That store, set up for the destinations that it serves.
    pub fn configured(&self, store: &Store) -> Store {
        store.clone().for_destinations(&self.destinations)
    }

    /// Visits an outbox. Unless that fails, `plan` arranges the next visit while the outbox is
    /// still connected.
    pub async fn visit(
        &self,
        outbox: &Arc<Outbox>,
        options: VisitOptions<'_>,
        plan: impl AsyncFnOnce(&Store, &VisitReport) -> Result<VisitOutcome, outbox_store::Error>,
    ) -> VisitReport {
        let slot = match options.connect(outbox).await {
            Ok(slot) => slot,
            Err(outcome) => return VisitReport::without_work(outcome),
        };
        options.driver.with(|scheduler, now| scheduler.on_connect(&options.visit.source, now));

        let store = slot.store.clone().with_run_interval(self.run_interval);
        let store = store.with_settings_digest(&self.settings_digest);
        let store = store.with_poller(Arc::clone(&self.poller));
        store.record_runs_as_woken(options.is_unscheduled);
        let served = Box::pin(self.serve(outbox, &store, &options)).await;
        let mut visited = served.unwrap_or_else(|error| VisitReport {
            is_read_only: error.is_read_only(),
            ..VisitReport::without_work(failed(outbox, &error))
        });

        if visited.is_served() {
            let source = options.visit.source.to_string();
            match &visited.report.refused_targets[..] {
                [] => self.refused.borrow_mut().remove(&source),
                refused => self.refused.borrow_mut().insert(source, refused.to_vec()),
            };
            let planned = self.query(&options, Box::pin(plan(&store, &visited))).await;
            visited.outcome = planned.unwrap_or_else(|error| failed(outbox, &error));
        }

        let has_deaths = visited.report.counts.dead > visited.report.expired;
        if visited.is_served() && (options.counts_dead || has_deaths) {
            visited.n_dead_waiting = Some(self.count_dead_waiting(&options, &store).await);
        }

        store.finish_cancels(self.time_left(&options).min(TIME_TO_CANCEL)).await;
        slot.leave(visited.failure()).await;
        visited
    }

    /// The alarm takes a missing value for 0, so a count that keeps failing must say that one may wait.
    /// A single failure, such as behind a migration's lock, is no reason for an alarm.
    async fn count_dead_waiting(&self, options: &VisitOptions<'_>, store: &Store) -> u64 {
        let count = || self.query(options, Box::pin(store.count_dead_waiting()));
        if let Ok(n_waiting) = count().await {
            return n_waiting;
        }
        count().await.unwrap_or_else(|error| {
            tracing::warn!(error.r#type = error.code(), "could not count the dead messages");
            1
        })
    }

    /// When the outbox needs its next visit after this one. See [`Store::next_wake`].
    pub async fn next_wake(
        &self,
        store: &Store,
        report: &FullReport,
        arrived: Option<i64>,
        n_futile: u8,
    ) -> Result<Option<NextWake>, outbox_store::Error> {
        // The database must forget a wake that has arrived, even if nothing waits.
        if report.is_idle && arrived.is_none() {
            return Ok(None);
        }
        let mut served = self.destination_names();
        served.retain(|name| !report.is_refused(name));
        self.configured(store).next_wake(&served, arrived, n_futile).await
    }

    /// Sends an outbox's due messages: in a whole run for a single outbox, and in one turn for a
    /// source among many.
    async fn serve(
        &self,
        outbox: &Arc<Outbox>,
        store: &Store,
        options: &VisitOptions<'_>,
    ) -> Result<VisitReport, outbox_store::Error> {
        let started = Instant::now();
        if !outbox.is_single() {
            // An idle source checks its targets too, so that a refusal shows before messages wait.
            // If they are invalid, the first turn reports that.
            let own = self.destinations.for_source(outbox.name()).unwrap_or_default();
            if self.query(options, store.clone().for_destinations(&own).is_idle_source()).await? {
                return Ok(self.record_idle(store, started).await);
            }
        }
        if options.skips_if_claim_pending
            && self.query(options, store.has_slow_claim(self.policy.lease)).await?
        {
            return Ok(VisitReport::without_work(VisitOutcome::Skipped));
        }

        let mut engine = match self.engine(outbox, store) {
            Ok(engine) => engine,
            Err(failure) => return Ok(VisitReport::without_work(VisitOutcome::Failed(failure))),
        };
        let visited = if outbox.is_single() {
            VisitReport::from_run(
                outbox,
                engine.run_and_report(options.linger, options.deadline, options.stop).await,
            )
        } else {
            self.take_turn(&mut engine, outbox, store, options).await
        };

        let mut engines = self.engines.borrow_mut();
        engines.push_back(CachedEngine {
            outbox: Arc::clone(outbox),
            seen: last_seen(store),
            engine,
        });
        if engines.len() > MAX_CACHED_ENGINES {
            engines.pop_front();
        }
        Ok(visited)
    }

    /// Waits for the source's turn, and sends with its part of the process's requests and memory.
    async fn take_turn(
        &self,
        engine: &mut Relay<P>,
        outbox: &Outbox,
        store: &Store,
        options: &VisitOptions<'_>,
    ) -> VisitReport {
        let shares = options.driver.turn(options.visit).await;
        let claim_bytes = usize::try_from(self.policy.claim_bytes).unwrap_or(usize::MAX);
        engine.set_policy(RunPolicy {
            concurrency: shares.part_of(self.policy.concurrency),
            claim_bytes: shares.part_of(claim_bytes) as u64,
            // A turn polls only while a claim is slow to send. More polls would often meet a mark,
            // and open a second connection.
            poll: TURN,
            ..self.policy.clone()
        });

        let deadline = self.deadline(options);
        let mut length = TURN;
        loop {
            let started = Instant::now();
            let mut visited = VisitReport::from_run(
                outbox,
                engine.take_turn(store.clone(), length, deadline, options.stop).await,
            );
            let was_cut = !visited.report.counts.drained && started.elapsed() >= length;
            length *= 2;

            if visited.failure().is_some() {
                return visited;
            } else if visited.report.counts.oldest_due_seconds.is_none()
                && visited.report.rows_hidden.is_none()
            {
                // Among many sources, a missing age would look like none at all.
                let failure = transient(
                    "timeout",
                    "the age of its oldest message could not be read".to_owned(),
                );
                visited.outcome = VisitOutcome::Failed(failure);
            } else if was_cut && visited.has_sent() {
                visited.outcome = VisitOutcome::More;
            } else if was_cut && Instant::now() + length < deadline {
                // A database that is far away or slow needs a longer turn to send anything at all.
                continue;
            }
            return visited;
        }
    }

    /// Writes a run's row for a source that has nothing to send. That row is how `outbox status`
    /// knows that somebody visits the source. No message depends on it.
    async fn record_idle(&self, store: &Store, started: Instant) -> VisitReport {
        let mut report = FullReport::default();
        report.is_idle = true;
        report.counts.drained = true;
        report.counts.oldest_due_seconds = Some(0.0);
        let (function, run_by, duration) = (Function::Relay, &self.claimed_by, started.elapsed());
        let run = EndedRun { function, run_by, duration, error_code: None, report: &report };
        let is_recorded = store.record_run(&run, &BTreeMap::new()).await.unwrap_or_else(|error| {
            tracing::warn!(error.r#type = error.code(), "could not record the run in outbox.run");
            false
        });
        VisitReport { report, is_recorded, ..VisitReport::without_work(VisitOutcome::DONE) }
    }

    /// The engine of the outbox's last turn, unless its source has changed or leads to another
    /// outbox now.
    fn engine(&self, outbox: &Outbox, store: &Store) -> Result<Relay<P>, Failure> {
        let mut engines = self.engines.borrow_mut();
        let index = engines.iter().position(|cached| cached.outbox.source == outbox.source);
        let cached = index.and_then(|index| engines.remove(index));
        if let Some(cached) = cached.filter(|cached| cached.seen == last_seen(store)) {
            return Ok(cached.engine);
        }

        let mut destinations = if outbox.is_single() {
            self.destinations.clone()
        } else {
            let own = self.destinations.for_source(outbox.name());
            own.map_err(|error| Failure::usage(error.to_string()))?
        };
        if let Some(probe) = &self.verify_destination {
            destinations = destinations.clone().with(probe.clone()).unwrap_or(destinations);
        }

        let observer = Arc::clone(&self.observer);
        let (publisher, policy) = (self.publisher.clone(), self.policy.clone());
        let mut engine =
            Relay::new(store.clone(), publisher, destinations, policy, self.claimed_by.clone());
        if self.retries_while_lingering {
            let database = outbox.database.clone();
            engine = engine.outlasting(move |error| {
                // During a failover, the host name can lead to a replica.
                matches!(error, outbox_store::Error::ReadOnly)
                    || describe(&database, error).is_transient()
            });
        }
        Ok(engine.observed_by(move |progress| observer(progress)))
    }

    async fn query<T>(
        &self,
        options: &VisitOptions<'_>,
        query: impl Future<Output = Result<T, outbox_store::Error>>,
    ) -> Result<T, outbox_store::Error> {
        let time = self.time_left(options);
        let in_time = tokio::time::timeout(time, query).await;
        in_time.unwrap_or(Err(outbox_store::Error::Timeout(time)))
    }

    fn time_left(&self, options: &VisitOptions<'_>) -> Duration {
        self.deadline(options).saturating_duration_since(Instant::now() + TIME_TO_RESPOND)
    }

    /// The deadline for work that starts now. It leaves time before the engine's margin, in which
    /// nothing is sent.
    fn deadline(&self, options: &VisitOptions<'_>) -> Instant {
        let latest = Instant::now() + STEP_TIMEOUT.max(2 * self.policy.deadline_margin);
        options.deadline.map_or(latest, |deadline| deadline.min(latest))
    }
}

impl<'a> VisitOptions<'a> {
    async fn connect(&self, outbox: &Outbox) -> Result<Slot<'a>, VisitOutcome> {
        let left = self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let expected = self.connections.longest_expected(&outbox.database);
        let connect_limit =
            self.connect_within.map(|limit| expected.clamp(limit, limit * MAX_CONNECT_FACTOR));
        let time = connect_limit.into_iter().chain(left).min().unwrap_or(Duration::MAX);
        // A single outbox is entered at once, so even a run that is stopped gets recorded.
        let entered = tokio::select! {
            biased;
            entered = tokio::time::timeout(time, self.connections.enter(outbox)) => entered,
            () = self.stop.cancelled() => return Err(VisitOutcome::Skipped),
        };
        let gave_up = |_| {
            let why = if connect_limit == Some(time) {
                "a wake waits no longer. If the database is only slow, raise OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS"
            } else {
                "the invocation has no more time"
            };
            let message =
                format!("no connection to {} within {time:?}, and {why}", outbox.database);
            VisitOutcome::GaveUpConnecting(transient("database_unreachable", message))
        };
        entered.map_err(gave_up)?.map_err(VisitOutcome::NotConnected)
    }
}

impl VisitReport {
    fn without_work(outcome: VisitOutcome) -> Self {
        Self {
            report: FullReport::default(),
            outcome,
            is_recorded: false,
            is_read_only: false,
            n_dead_waiting: None,
        }
    }

    fn from_run(
        outbox: &Outbox,
        FinishedRun { report, error, is_recorded, .. }: FinishedRun,
    ) -> Self {
        let outcome = match (&error, &report.own_fault) {
            (Some(error), _) => {
                VisitOutcome::Failed(run_failure(&outbox.database, &outbox.schema, error))
            }
            (None, Some(fault)) => {
                VisitOutcome::Failed(Failure::new(&fault.code, fault.detail.clone()))
            }
            (None, None) => VisitOutcome::DONE,
        };
        let is_read_only = error.is_some_and(|error| error.store().is_read_only());
        Self { report, outcome, is_recorded, is_read_only, n_dead_waiting: None }
    }

    pub(crate) fn is_served(&self) -> bool {
        matches!(self.outcome, VisitOutcome::Done { .. } | VisitOutcome::More)
    }

    /// Whether any message was dispatched, retried or given up.
    pub fn has_sent(&self) -> bool {
        let RunReport { dispatched, retried, dead, .. } = self.report.counts;
        dispatched + retried + dead > 0
    }

    fn failure(&self) -> Option<&Failure> {
        match &self.outcome {
            VisitOutcome::Failed(failure) => Some(failure),
            _ => None,
        }
    }
}

/// What a failed run means to the user.
pub fn run_failure(database: &Database, schema: &outbox_store::Schema, error: &Error) -> Failure {
    let failure = database.failure(error.store(), ROLE, schema);
    match error {
        Error::Claim(_) => failure,
        Error::Mark { n_messages, .. } => {
            failure.and(&format!("{n_messages} messages are not marked and may be sent again"))
        }
    }
}

/// The failure of a run from which row security may have hidden messages. It is not a visit's
/// outcome, because the scheduler would then delay the messages that the relay does see.
pub fn rows_hidden(report: &FullReport) -> Option<Failure> {
    let statement = report.rows_hidden.as_ref()?;
    let message = format!("row security hides messages from this login. Run `{statement}`");
    Some(Failure::new(ROWS_HIDDEN, message))
}

fn failed(outbox: &Outbox, error: &outbox_store::Error) -> VisitOutcome {
    VisitOutcome::Failed(outbox.database.failure(error, ROLE, &outbox.schema))
}

fn last_seen(store: &Store) -> Option<Observation> {
    store.last_adopted().map(|(_, seen)| seen)
}

fn transient(code: &str, message: String) -> Failure {
    Failure { is_transient: true, ..Failure::new(code, message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dispatched_retried_and_dead_messages_count_as_sent_but_released_ones_do_not() {
        for (counts, has_sent) in [
            (RunReport { dispatched: 1, ..RunReport::default() }, true),
            (RunReport { retried: 1, ..RunReport::default() }, true),
            (RunReport { dead: 1, ..RunReport::default() }, true),
            (RunReport { claimed: 1, released: 1, ..RunReport::default() }, false),
        ] {
            let mut visited = VisitReport::without_work(VisitOutcome::DONE);
            visited.report.counts = counts;
            assert_eq!(visited.has_sent(), has_sent, "{visited:?}");
        }
    }
}
