//! `outbox relay` with many outboxes. Three loops run side by side:
//!
//! ```text
//! sweeps     visit every source, every few seconds
//! wakes      read the wake queue, if there is one
//! follow-ups visit a source that was woken, has more to send, or has a message that is due later
//! ```
//!
//! No connection stays open between visits.

mod agenda;
mod backlogs;

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use outbox::Destinations;
use outbox_engine::Progress;
use outbox_ops::Failure;
use outbox_runtime::settings::{Sources, wake_queue};
use outbox_runtime::{aws_config, logs};
use outbox_sources::{Catalogue, Place, Servers, Totals, Turn, Visitor, wake};
use outbox_store::Store;
use outbox_wake::WakeQueue;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::engine::{Counted, wait};
use super::health::Heartbeat;
use super::metrics::Metrics;
use crate::aws::{may_pass, own_fault};
use crate::context::{Context, process_name};
use agenda::Agenda;
use backlogs::Backlogs;

const PAUSE_AFTER_FAILED_RECEIVE: Duration = Duration::from_secs(5);

/// A source counts as unvisited if its visit is this late.
const NEGLECTED_AFTER: Duration = Duration::from_mins(2);

/// How often the heartbeat and the gauges are renewed, however far apart the sweeps are.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// What stays when the destinations change.
pub(super) struct Shared<'a> {
    pub(super) context: &'a Context,
    pub(super) catalogue: Catalogue,
    pub(super) heartbeat: Heartbeat,
    pub(super) metrics: Arc<Metrics>,
}

struct Service<'a> {
    shared: &'a Shared<'a>,
    sweep_every: Duration,
    stop: CancellationToken,
    /// Replaced when the destinations change. A visit under way finishes with the old one.
    visitor: RefCell<Rc<Visitor<Counted>>>,
    destinations: RefCell<Vec<String>>,
    totals: RefCell<Totals>,
    agenda: Agenda,
    backlogs: Backlogs,
    /// When each source was last visited, or else first listed.
    visited_at: RefCell<HashMap<String, Instant>>,
    /// Whether a wake for an unknown source was logged since the last sweep.
    has_warned_of_wake: Cell<bool>,
    /// Why the service must end.
    fatal: Cell<Option<Failure>>,
}

impl Shared<'_> {
    /// Serves until stopped. A source that fails never ends it.
    pub(super) async fn serve(
        &self,
        publisher: Counted,
        mut destinations: watch::Receiver<Destinations>,
        stop: &CancellationToken,
    ) -> Result<(), Failure> {
        let stop = stop.child_token();
        let &Sources { sweep_every, n_at_once, .. } = self.catalogue.settings();
        let visitor_for = |destinations: &Destinations| {
            // The metrics look destinations up by name, which the shared ones don't allow.
            self.metrics.configured(&destinations.iter().map(|it| (**it).clone()).collect());
            let (policy, metrics) =
                (&self.context.settings.relay.policy, Arc::clone(&self.metrics));
            let visitor = Visitor::new(
                publisher.clone(),
                destinations.clone(),
                policy,
                process_name(),
                stop.clone(),
            );
            // A scan sees only one source, so the backlog's gauges come from the totals.
            Rc::new(visitor.visiting_every(sweep_every).observed_by(
                move |progress| match progress {
                    Progress::Scanned(_) => {}
                    progress => metrics.progress(progress),
                },
            ))
        };
        let names =
            |destinations: &Destinations| destinations.iter().map(|it| it.name.clone()).collect();
        let first = destinations.borrow_and_update().clone();
        let service = Service {
            shared: self,
            sweep_every,
            stop: stop.clone(),
            visitor: RefCell::new(visitor_for(&first)),
            destinations: RefCell::new(names(&first)),
            totals: RefCell::default(),
            agenda: Agenda::default(),
            backlogs: Backlogs::new(n_at_once),
            visited_at: RefCell::default(),
            has_warned_of_wake: Cell::default(),
            fatal: Cell::default(),
        };
        let reload = async {
            while destinations.changed().await.is_ok() {
                let new = destinations.borrow_and_update().clone();
                service.visitor.replace(visitor_for(&new));
                service.destinations.replace(names(&new));
                self.metrics.reloaded();
                tracing::info!("destinations reloaded");
            }
        };
        let endless =
            async { tokio::join!(reload, Box::pin(service.read_wakes()), service.report()) };
        tokio::join!(
            Box::pin(service.sweep()),
            Box::pin(service.follow_up()),
            stop.run_until_cancelled(endless)
        );
        service.fatal.take().map_or(Ok(()), Err)
    }
}

impl Service<'_> {
    /// Each server has its own sweep, so a slow one only misses its own next start.
    async fn sweep(&self) {
        let Shared { catalogue, .. } = self.shared;
        let visit = async |place: Arc<Place>| {
            if !self.backlogs.has(place.name()) {
                self.visit(&place, false).await;
            }
        };
        let mut ticks = tokio::time::interval(self.sweep_every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // It holds one future at most. The sweeps go on meanwhile, because they may have the slots that it waits for.
        let mut listing = FuturesUnordered::new();
        let mut sweeps = FuturesUnordered::new();
        let mut sweeping = HashSet::new();
        loop {
            tokio::select! {
                () = self.stop.cancelled() => break,
                _ = ticks.tick(), if listing.is_empty() => listing.push(self.list()),
                Some(places) = listing.next() => for (server, places) in Servers::by_server(places) {
                    if sweeping.insert(server.clone()) {
                        let sweep = catalogue.servers.each_on_one_server(places, &visit);
                        sweeps.push(async move { sweep.await; server });
                    }
                },
                Some(server) = sweeps.next() => { sweeping.remove(&server); }
            }
        }
        drop(listing);
        sweeps.count().await;
    }

    /// The sources for the next sweep: those of the new list, or of the last one if that fails.
    async fn list(&self) -> Vec<Arc<Place>> {
        let Shared { catalogue, heartbeat, metrics, .. } = self.shared;
        let read = Box::pin(catalogue.read()).await;
        metrics.run_ended(read.is_err());
        self.has_warned_of_wake.set(false);
        if let Err(failure) = read {
            tracing::warn!(
                error.r#type = failure.code,
                error = failure.message,
                "could not list the sources"
            );
        }
        let Some(listing) = catalogue.last() else { return Vec::new() };
        if listing.is_empty() {
            heartbeat.becomes_ready();
        }
        let mut totals = self.totals.borrow_mut();
        totals.start_sweep(|name| listing.has(name));
        let mut visited_at = self.visited_at.borrow_mut();
        visited_at.retain(|name, _| listing.places.contains_key(name));
        for name in listing.places.keys() {
            visited_at.entry(name.clone()).or_insert_with(Instant::now);
        }
        for (name, failure) in &listing.broken {
            totals.fail(name, failure);
        }
        listing.for_sweep()
    }

    async fn read_wakes(&self) {
        let Some(url) = wake_queue() else { return };
        let queue = WakeQueue::new(&aws_config().await, url);
        loop {
            match queue.take().await {
                Ok(bodies) => {
                    for name in bodies.iter().filter_map(|body| wake::source_in(body)) {
                        self.plan(&name, Duration::ZERO);
                    }
                }
                Err(error) => {
                    tracing::warn!(error.r#type = error.code(), "could not read the wake queue");
                    wait(PAUSE_AFTER_FAILED_RECEIVE, &self.stop).await;
                }
            }
        }
    }

    /// A source has one follow-up under way at most. A wake that arrives meanwhile causes another one afterwards.
    async fn follow_up(&self) {
        let mut visits = FuturesUnordered::new();
        let mut visiting: HashMap<String, bool> = HashMap::new();
        while !self.stop.is_cancelled() {
            while let Some(name) = self.agenda.take_due(Instant::now()) {
                if let Some(is_due_again) = visiting.get_mut(&name) {
                    *is_due_again = true;
                    continue;
                }
                visiting.insert(name.clone(), false);
                visits.push(async move {
                    Box::pin(logs::of_source(&name, self.visit_by_name(&name))).await;
                    name
                });
            }
            tokio::select! {
                () = self.stop.cancelled() => {}
                () = self.agenda.may_have_one_due() => {}
                Some(name) = visits.next() => if visiting.remove(&name) == Some(true) {
                    self.plan(&name, Duration::ZERO);
                },
            }
        }
        visits.count().await;
    }

    /// A name that is not in the list is left to the next sweep, which reads the list again.
    async fn visit_by_name(&self, name: &str) {
        let listing = self.shared.catalogue.last();
        let Some(place) = listing.and_then(|listing| listing.places.get(name).cloned()) else {
            if !self.has_warned_of_wake.replace(true) {
                tracing::warn!("a wake names a source that is not in the list");
            }
            return self.backlogs.set(name, false);
        };
        self.backlogs.in_turn(name, place.database.server(), self.visit(&place, true)).await;
    }

    async fn visit(&self, place: &Arc<Place>, is_woken: bool) {
        if self.stop.is_cancelled() {
            return;
        }
        let plan = async |store: &Store, turn: &Turn| {
            if turn.has_more {
                self.plan(place.name(), Duration::ZERO);
            } else if !turn.is_idle {
                let destinations = self.destinations.borrow().clone();
                let counts = &turn.report.counts;
                // Due messages that this visit could not send are left to the sweeps.
                let n_futile =
                    if counts.dispatched + counts.retried + counts.dead > 0 { 0 } else { u8::MAX };
                let next = store.next_wake(&destinations, None, n_futile).await;
                let next = next.map_err(|error| Failure::of_store(&place.database, &error))?;
                if let Some(next) = next {
                    self.plan(place.name(), next.delay);
                }
            }
            Ok(())
        };
        let visitor = Rc::clone(&self.visitor.borrow());
        let turn =
            Box::pin(visitor.visit(&self.shared.catalogue.servers, place, is_woken, None, plan))
                .await;
        self.totals.borrow_mut().add(place.name(), &turn);
        self.visited_at.borrow_mut().insert(place.name().to_owned(), Instant::now());
        self.backlogs.set(place.name(), turn.has_more && turn.failure.is_none());
        if turn.failure.is_none() {
            self.shared.heartbeat.becomes_ready();
        }
        if let Some(fault) = turn.report.own_fault.as_ref().filter(|fault| !may_pass(fault)) {
            self.fatal.set(Some(Box::pin(own_fault(fault)).await));
            self.stop.cancel();
        }
    }

    async fn report(&self) {
        let Shared { catalogue, heartbeat, metrics, .. } = self.shared;
        loop {
            heartbeat.beat(std::time::Instant::now());
            if let Some(listing) = catalogue.last() {
                let totals = self.totals.borrow();
                let limit = NEGLECTED_AFTER + self.sweep_every;
                let visited_at = self.visited_at.borrow();
                let neglected = visited_at.iter().filter(|(name, at)| {
                    at.elapsed() > limit && !totals.failed.contains_key(*name)
                });
                let n_unvisited = totals.failed.len() + neglected.count();
                metrics.sources(listing.places.len() + listing.broken.len(), n_unvisited);
                metrics.progress(Progress::Scanned(&totals.report().counts.destinations));
            }
            tokio::time::sleep(REPORT_EVERY).await;
        }
    }

    fn plan(&self, name: &str, delay: Duration) {
        self.agenda.plan(name, Instant::now() + delay);
    }
}
