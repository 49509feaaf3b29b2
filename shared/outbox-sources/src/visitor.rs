//! A visit to one source: one cheap query, and a turn of the relay engine unless the source is idle.
//!
//! A turn starts nothing after a second, so a source with a backlog keeps nobody waiting for long. Its caller queues it again.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use outbox::{Destination, Destinations, RunPolicy};
use outbox_engine::{FinishedRun, FullReport, Progress, Relay, RunReport};
use outbox_ops::Failure;
use outbox_publish::Publish;
use outbox_runtime::settings::run_interval;
use outbox_store::{EndedRun, Function, Store};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::listing::Place;
use crate::lock;
use crate::servers::{Servers, Slot};

const TURN: Duration = Duration::from_secs(1);

/// A turn that lasts this long only waits for answers. That must not keep the sources of other servers waiting.
pub const OVERRUN: Duration = Duration::from_millis(1_500);

/// A visit gives up whatever is still under way after this long.
const LONGEST_VISIT: Duration = Duration::from_secs(40);

/// This interval keeps a turn from polling. It scans after each claim anyway, and a poll during a mark would open a second connection.
const RARELY: Duration = LONGEST_VISIT;

/// Turns at once, over all servers. They share the memory that one run would have.
pub const TURNS_AT_ONCE: u8 = 8;

/// Engines that are kept between turns. Each remembers which groups are next, so that none starves in a backlog.
const ENGINES_KEPT: usize = 256;

type Observer = Arc<dyn Fn(Progress<'_>) + Send + Sync>;

/// Relays the messages of any source.
pub struct Visitor<P> {
    publisher: P,
    destinations: Destinations,
    extra: Option<Destination>,
    policy: RunPolicy,
    claimed_by: String,
    run_interval: Option<Duration>,
    observer: Observer,
    stop: CancellationToken,
    turns: Semaphore,
    /// The one used last is at the end.
    engines: Mutex<VecDeque<(Arc<Place>, Relay<P>)>>,
}

/// How a visit went.
#[derive(Debug, Default)]
pub struct Turn {
    /// What it did, and what is still due.
    pub report: FullReport,
    /// Why it failed.
    pub failure: Option<Failure>,
    /// Whether nothing waits there, not even for later.
    pub is_idle: bool,
    /// Whether it was still sending when its time ended.
    pub has_more: bool,
    /// How long it kept its slot, without the wait for other sources' turns.
    pub took: Duration,
    queued: Duration,
}

impl<P: Publish + Clone> Visitor<P> {
    /// `destinations` are those that all sources share.
    pub fn new(
        publisher: P,
        destinations: Destinations,
        policy: &RunPolicy,
        claimed_by: String,
        stop: CancellationToken,
    ) -> Self {
        let claim_bytes = (policy.claim_bytes / u64::from(TURNS_AT_ONCE)).max(1 << 20);
        Self {
            publisher,
            destinations,
            extra: None,
            policy: RunPolicy { claim_bytes, poll: RARELY, ..policy.clone() },
            claimed_by,
            run_interval: run_interval(),
            observer: Arc::new(|_| ()),
            stop,
            turns: Semaphore::new(TURNS_AT_ONCE.into()),
            engines: Mutex::default(),
        }
    }

    /// Gives every source one more destination, the one of `outbox verify`.
    #[must_use]
    pub fn with_destination(self, extra: Option<Destination>) -> Self {
        Self { extra, ..self }
    }

    /// Records this as the longest gap between two visits, unless the settings name one.
    #[must_use]
    pub fn visiting_every(self, gap: Duration) -> Self {
        Self { run_interval: self.run_interval.or(Some(gap)), ..self }
    }

    /// Calls `observer` at each step of each turn.
    #[must_use]
    pub fn observed_by(self, observer: impl Fn(Progress<'_>) + Send + Sync + 'static) -> Self {
        Self { observer: Arc::new(observer), ..self }
    }

    /// Visits a source. Unless that fails, `then` may use its outbox before the connections are given back.
    pub async fn visit(
        &self,
        servers: &Servers,
        place: &Arc<Place>,
        is_woken: bool,
        deadline: Option<Instant>,
        then: impl AsyncFnOnce(&Store, &Turn) -> Result<(), Failure>,
    ) -> Turn {
        self.visit_through(servers.enter(&place.database), place, is_woken, deadline, then).await
    }

    /// A woken visit that other wakes wait behind, as they do in a function. It gives up a slow connection early.
    pub async fn visit_in_a_hurry(
        &self,
        servers: &Servers,
        place: &Arc<Place>,
        deadline: Option<Instant>,
        then: impl AsyncFnOnce(&Store, &Turn) -> Result<(), Failure>,
    ) -> Turn {
        self.visit_through(servers.enter_in_a_hurry(&place.database), place, true, deadline, then)
            .await
    }

    async fn visit_through(
        &self,
        entering: impl Future<Output = Result<Slot, Failure>>,
        place: &Arc<Place>,
        is_woken: bool,
        deadline: Option<Instant>,
        then: impl AsyncFnOnce(&Store, &Turn) -> Result<(), Failure>,
    ) -> Turn {
        let entering = self.stop.run_until_cancelled(before(deadline, entering));
        let slot = match entering.await {
            Some(Ok(slot)) => slot,
            Some(Err(failure)) => return Turn::failed(failure),
            None => return Turn::default(),
        };
        let started = Instant::now();
        // The engine sends nothing during the margin.
        let latest = started + LONGEST_VISIT.max(2 * self.policy.deadline_margin);
        let deadline = deadline.map_or(latest, |deadline| deadline.min(latest));
        let store = slot.store(place).with_run_interval(self.run_interval);
        store.record_runs_as_woken(is_woken);
        let mut turn =
            Box::pin(self.serve(place, &store, deadline)).await.unwrap_or_else(Turn::failed);
        if turn.failure.is_none() {
            turn.failure = before(Some(deadline), then(&store, &turn)).await.err();
        }
        turn.took = started.elapsed().saturating_sub(turn.queued);
        // A source that is not migrated leaves its connection as good as new.
        match &turn.failure {
            Some(failure) if failure.code != "schema_version" => slot.close().await,
            _ => slot.leave().await,
        }
        turn
    }

    async fn serve(
        &self,
        place: &Arc<Place>,
        store: &Store,
        deadline: Instant,
    ) -> Result<Turn, Failure> {
        let started = Instant::now();
        let is_idle = async { store.is_idle_source().await.map_err(|it| failure_of(place, &it)) };
        if before(Some(deadline), is_idle).await? {
            return Ok(self.record_idle(store, started).await);
        }
        let queued_at = Instant::now();
        let permit = self.turns.acquire().await;
        let queued = queued_at.elapsed();
        let mut engine = self.engine(place, store)?;
        let mut turn = {
            let mut turn = Box::pin(self.take_turn(&mut engine, place, store, deadline));
            let in_time = tokio::time::timeout(OVERRUN, &mut turn).await;
            drop(permit);
            match in_time {
                Ok(ended) => ended,
                Err(_) => turn.await,
            }
        };
        self.keep(place, engine);
        // This query costs less than planning a wake that is not needed.
        if turn.failure.is_none() && turn.report.counts.destinations.is_empty() {
            let is_idle = tokio::time::timeout_at(deadline.into(), store.is_idle()).await;
            turn.is_idle = matches!(is_idle, Ok(Ok(true)));
        }
        Ok(Turn { queued, ..turn })
    }

    fn keep(&self, place: &Arc<Place>, engine: Relay<P>) {
        let mut engines = lock(&self.engines);
        engines.push_back((Arc::clone(place), engine));
        if engines.len() > ENGINES_KEPT {
            engines.pop_front();
        }
    }

    async fn take_turn(
        &self,
        engine: &mut Relay<P>,
        place: &Place,
        store: &Store,
        deadline: Instant,
    ) -> Turn {
        let mut length = TURN;
        loop {
            let started = Instant::now();
            let FinishedRun { report, error, .. } =
                engine.take_turn(store.clone(), length, deadline, &self.stop).await;
            let RunReport { dispatched, retried, dead, drained, .. } = report.counts;
            let was_cut = !drained && started.elapsed() >= length;
            let failure = failure_of_turn(place, &report, error.as_ref());
            let has_sent = dispatched + retried + dead > 0;
            // A database that is far away or slow needs a longer turn to send anything at all.
            length *= 2;
            if has_sent || !was_cut || failure.is_some() || Instant::now() + length >= deadline {
                return Turn { report, failure, has_more: was_cut && has_sent, ..Turn::default() };
            }
        }
    }

    /// The row is how `outbox status` knows that somebody visits the source. No message depends on it.
    async fn record_idle(&self, store: &Store, started: Instant) -> Turn {
        let mut report = FullReport::default();
        report.counts.drained = true;
        report.counts.oldest_due_seconds = Some(0.0);
        let (function, run_by, duration) = (Function::Relay, &self.claimed_by, started.elapsed());
        let run = EndedRun { function, run_by, duration, error_code: None, report: &report };
        if let Err(error) = store.record_run(&run).await {
            tracing::warn!(error.r#type = error.code(), "could not record the run in outbox.run");
        }
        Turn { report, is_idle: true, ..Turn::default() }
    }

    /// The source's engine from its last turn, unless the source has changed since.
    fn engine(&self, place: &Place, store: &Store) -> Result<Relay<P>, Failure> {
        let mut engines = lock(&self.engines);
        let index = engines.iter().position(|(kept, _)| kept.source == place.source);
        if let Some((_, engine)) = index.and_then(|index| engines.remove(index)) {
            return Ok(engine);
        }
        let destinations = self.destinations.for_source(place.name());
        let mut destinations = destinations.map_err(|error| Failure::usage(error.to_string()))?;
        if let Some(extra) = &self.extra {
            destinations = destinations.clone().with(extra.clone()).unwrap_or(destinations);
        }
        let observer = Arc::clone(&self.observer);
        let (publisher, policy) = (self.publisher.clone(), self.policy.clone());
        let engine =
            Relay::new(store.clone(), publisher, destinations, policy, self.claimed_by.clone());
        Ok(engine.observed_by(move |progress| observer(progress)))
    }
}

impl Turn {
    fn failed(failure: Failure) -> Self {
        Self { failure: Some(failure), ..Self::default() }
    }
}

fn failure_of_turn(
    place: &Place,
    report: &FullReport,
    error: Option<&outbox_engine::Error>,
) -> Option<Failure> {
    if let Some(error) = error {
        return Some(failure_of(place, error.store()));
    }
    if let Some(fault) = &report.own_fault {
        return Some(Failure::new(&fault.code, fault.detail.clone()));
    }
    // Among many sources, a missing age would look like none at all.
    let is_age_unknown = report.counts.oldest_due_seconds.is_none();
    is_age_unknown.then(|| {
        Failure::new("timeout", "the age of its oldest message could not be read".to_owned())
    })
}

fn failure_of(place: &Place, error: &outbox_store::Error) -> Failure {
    Failure::of_store(&place.database, error).with_grant_hint(error, Some("outbox_relay"))
}

async fn before<T>(
    deadline: Option<Instant>,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let Some(deadline) = deadline else { return work.await };
    let late = |_| {
        Err(Failure::new(
            "timeout",
            "the database did not answer before the visit's time ended".to_owned(),
        ))
    };
    tokio::time::timeout_at(deadline.into(), work).await.unwrap_or_else(late)
}
