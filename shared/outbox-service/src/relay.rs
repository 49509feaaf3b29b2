//! The service's sweeps, wakes and visits.
//!
//! Sources are swept every few seconds, and each sweep counts as a run. A single outbox is polled
//! instead: its visit is a run of a minute, and the next follows at once.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox::{Destination, Destinations, RunPolicy};
use outbox_engine::RunProgress;
use outbox_runtime::SdkConfig;
use outbox_runtime::advice::Failure;
use outbox_runtime::aws_access::own_fault;
use outbox_runtime::settings::wake_queue;
use outbox_sources::scheduler::{
    Limits, Name, Visit, VisitCause, VisitOutcome, WakeOutcome, WakeRequest,
};
use outbox_sources::{
    Catalogue, Driver, EMPTY_CATALOGUE, Host, Outbox, Totals, UNNAMED, VisitOptions, VisitReport,
    Visitor, rows_hidden, wake,
};
use outbox_store::Store;
use outbox_wake::WakeQueue;
use tokio::signal::unix::Signal;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::health::{Evidence, Heartbeat};
use crate::limits::{
    HEAD_START, OVERDUE_AFTER, PAUSE_AFTER_FAILED_RECEIVE, REPORT_EVERY, RETRIES, RUN,
    RUN_AFTER_TROUBLE,
};
use crate::metrics::PrometheusMetrics;
use crate::publisher::CountingPublisher;
use crate::reload::Watched;

const MOST_DESTINATIONS_LOGGED: usize = 20;

pub(crate) struct RelayParts {
    pub(crate) catalogue: Catalogue,
    pub(crate) aws: SdkConfig,
    pub(crate) publisher: CountingPublisher,
    pub(crate) policy: RunPolicy,
    pub(crate) name: String,
    pub(crate) file: Watched,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) metrics: Arc<PrometheusMetrics>,
}

struct ServiceHost {
    parts: RelayParts,
    driver: Driver,
    destinations: RefCell<watch::Receiver<Destinations>>,
    /// Replaced when the destinations change. A visit under way finishes with the old one.
    visitor: RefCell<Rc<Visitor<CountingPublisher>>>,
    totals: RefCell<Totals>,
    sweep_now: Notify,
    /// Whether a wake for an unknown source was logged since the last sweep.
    has_warned_of_wake: Cell<bool>,
    /// Whether the last visit failed, or could not write its row.
    had_trouble: Cell<bool>,
    /// Why the service must end.
    fatal: Cell<Option<Failure>>,
    stop: CancellationToken,
}

impl RelayParts {
    pub(crate) async fn serve(
        self,
        hangups: Signal,
        stop: &CancellationToken,
    ) -> Result<(), Failure> {
        let limits =
            Limits::for_relay(self.catalogue.connections.n_slots, self.policy.concurrency, RETRIES);
        let mut destinations = self.file.destinations.clone();
        let visitor = self.visitor(&destinations.borrow_and_update());
        let relay = ServiceHost {
            parts: self,
            driver: Driver::new(limits),
            destinations: RefCell::new(destinations),
            visitor: RefCell::new(visitor),
            totals: RefCell::default(),
            sweep_now: Notify::new(),
            has_warned_of_wake: Cell::default(),
            had_trouble: Cell::default(),
            fatal: Cell::default(),
            stop: stop.child_token(),
        };

        let inputs = Box::pin(async {
            tokio::join!(
                relay.sweep(),
                relay.read_wakes(),
                relay.follow_hangups(hangups),
                relay.report()
            )
        });
        let visits = async {
            while relay.stop.run_until_cancelled(relay.driver.may_have_work()).await.is_some() {
                relay.driver.run(&relay, Some(&relay.parts.catalogue.connections)).await;
            }
        };

        tokio::join!(relay.stop.run_until_cancelled(inputs), visits);
        relay.fatal.take().map_or(Ok(()), Err)
    }

    /// `None` for a single outbox.
    fn sweep_every(&self) -> Option<Duration> {
        self.catalogue.sources.as_ref().map(|sources| sources.sweep_every)
    }

    fn visitor(&self, destinations: &Destinations) -> Rc<Visitor<CountingPublisher>> {
        self.metrics.configured(destinations);
        let (publisher, policy) = (self.publisher.clone(), self.policy.clone());
        let mut visitor =
            Visitor::new(publisher, &self.aws, destinations.clone(), policy, self.name.clone());
        visitor.run_interval = visitor.run_interval.or(self.sweep_every());
        let (metrics, is_single) = (Arc::clone(&self.metrics), self.catalogue.is_single());
        visitor.observer = Arc::new(move |progress| {
            // A scan sees only one outbox, so the gauges of many come from the totals.
            if is_single || !matches!(progress, RunProgress::Scanned(_)) {
                metrics.progress(progress);
            }
        });
        Rc::new(visitor)
    }
}

/// The inputs of the scheduler, and the reports.
impl ServiceHost {
    async fn sweep(&self) {
        let RelayParts { catalogue, metrics, .. } = &self.parts;
        let Some(every) = self.parts.sweep_every() else {
            self.driver
                .with(|scheduler, now| scheduler.set_sources(catalogue.last().addresses(), now));
            return self.wake(&UNNAMED.into(), 0);
        };

        let mut has_had_list = false;
        loop {
            let next_at = tokio::time::Instant::now() + every;
            let unread = catalogue.read_for_sweep().await.err();
            has_had_list |= unread.as_ref().is_none_or(|it| it.code == EMPTY_CATALOGUE);
            let listing = catalogue.last();
            if !listing.outboxes.is_empty() {
                self.parts.heartbeat.keep_only(|name| listing.outboxes.contains_key(name));
            }

            self.totals.borrow_mut().start_sweep(&listing);
            self.has_warned_of_wake.set(false);
            self.driver.with(|scheduler, now| {
                scheduler.set_sources(listing.addresses(), now);
                scheduler.request_sweep_of_all(now);
            });

            let failure = unread.or_else(|| self.total_failure());
            self.follow_destinations();
            self.report_sources(every);
            metrics.run_ended(failure.is_some());
            match failure {
                Some(failure) if !has_had_list && !failure.is_transient => self.give_up(failure),
                Some(failure) => log_retry(&failure, every),
                None => {}
            }

            _ = tokio::time::timeout_at(next_at, self.sweep_now.notified()).await;
        }
    }

    async fn read_wakes(&self) {
        let Some(url) = wake_queue().filter(|_| !self.parts.catalogue.is_single()) else { return };
        let queue = WakeQueue::new(&self.parts.aws, url);
        loop {
            match queue.take().await {
                Ok(bodies) => {
                    for name in bodies.iter().filter_map(|body| wake::source_in(body)) {
                        self.wake(&name.into(), 0);
                    }
                }
                Err(error) => {
                    tracing::warn!(error.r#type = error.code(), "could not read the wake queue");
                    sleep(PAUSE_AFTER_FAILED_RECEIVE).await;
                }
            }
        }
    }

    fn wake(&self, source: &Name, n_failures: u8) {
        let woken = self.driver.with(|scheduler, now| scheduler.on_wake(source, n_failures, now));
        if woken == WakeOutcome::Unknown && !self.has_warned_of_wake.replace(true) {
            tracing::warn!("a wake names a source that is not in the list");
        }
    }

    async fn follow_hangups(&self, mut hangups: Signal) {
        while hangups.recv().await.is_some() {
            tracing::info!("reloading after SIGHUP");
            self.parts.file.read_now();
            self.sweep_now.notify_one();
        }
    }

    async fn report(&self) {
        loop {
            let longest = self.driver.with(|scheduler, now| scheduler.longest_visit(now));
            self.parts
                .heartbeat
                .beat(Instant::now().checked_sub(longest).unwrap_or_else(Instant::now));
            if let Some(every) = self.parts.sweep_every() {
                self.follow_destinations();
                self.report_sources(every);
            }
            sleep(REPORT_EVERY).await;
        }
    }

    fn report_sources(&self, sweep_every: Duration) {
        let RelayParts { catalogue, metrics, .. } = &self.parts;
        let (listing, totals) = (catalogue.last(), self.totals.borrow());
        let limit = Some(sweep_every + OVERDUE_AFTER);
        let unvisited = self.driver.with(|it, now| it.health().unvisited(limit, now));
        let unvisited = totals.and_hidden(unvisited);
        metrics.sources(&totals.health(&listing, &unvisited));
        metrics.dead_waiting(totals.n_dead_waiting());
        if totals.n_served > 0 && unvisited.len() < listing.outboxes.len() {
            metrics.progress(RunProgress::Scanned(&totals.of_sources().counts.destinations));
        } else {
            metrics.forget_backlog();
        }
    }

    fn follow_destinations(&self) {
        let mut destinations = self.destinations.borrow_mut();
        if destinations.has_changed().unwrap_or(false) {
            let destinations = destinations.borrow_and_update().clone();
            self.visitor.replace(self.parts.visitor(&destinations));
            self.parts.metrics.reloaded();
            tracing::info!(destinations = listed(&destinations), "destinations reloaded");
        }
    }

    fn total_failure(&self) -> Option<Failure> {
        self.driver.with(|scheduler, _| scheduler.health().total_failure().cloned())
    }

    fn give_up(&self, failure: Failure) {
        self.fatal.set(Some(failure));
        self.stop.cancel();
    }
}

/// The visits.
impl ServiceHost {
    /// The run is stopped and not given a deadline. That would cut off a claim, whose messages
    /// would then wait for their lease.
    async fn run_for_a_minute(&self, outbox: &Arc<Outbox>, visit: &Visit) -> VisitReport {
        let stop = self.stop.child_token();
        if self.totals.borrow().n_served == 0 {
            // The first run ends before it claims anything. Its row shows the relay to
            // `outbox status` at once.
            stop.cancel();
        }
        // Watch a copy, so that `follow_destinations` still sees the change before the next run.
        let mut destinations = self.destinations.borrow().clone();
        let length = if self.had_trouble.get() { RUN_AFTER_TROUBLE } else { RUN };
        let mut run = Box::pin(self.visit_until(outbox, visit, &stop));
        tokio::select! {
            visited = &mut run => return visited,
            () = sleep(length) => {}
            Ok(()) = destinations.changed() => {
                tracing::info!("destinations changed, switching after the requests in flight finish");
            }
        }
        stop.cancel();
        run.await
    }

    async fn visit_until(
        &self,
        outbox: &Arc<Outbox>,
        visit: &Visit,
        stop: &CancellationToken,
    ) -> VisitReport {
        let visitor = Rc::clone(&self.visitor.borrow());
        let options = VisitOptions {
            visit,
            driver: &self.driver,
            connections: &self.parts.catalogue.connections,
            connect_within: None,
            skips_if_claim_pending: false,
            is_unscheduled: !outbox.is_single() && visit.cause != VisitCause::Sweep,
            // Sweeps come every few seconds, and an idle source's visit must stay cheap.
            counts_dead: outbox.is_single()
                || !self.totals.borrow().has_counted_dead(&visit.source, RUN),
            linger: RUN,
            deadline: None,
            stop,
        };

        let plan = async |store: &Store, visited: &VisitReport| {
            let Some(every) =
                self.parts.sweep_every().filter(|_| visited.outcome != VisitOutcome::More)
            else {
                return Ok(VisitOutcome::More);
            };
            // No wake is needed for messages that this visit could not send, or that are due after
            // the next sweep. Sweeps find them.
            let n_futile = if visited.has_sent() { 0 } else { u8::MAX };
            let next = visitor.next_wake(store, &visited.report, None, n_futile).await?;
            let due_in = next.map(|it| it.delay).filter(|delay| *delay <= 2 * every);
            let head_start = if visited.report.keeps_failing { HEAD_START } else { Duration::ZERO };
            Ok(VisitOutcome::Done { due_in: due_in.map(|delay| delay + head_start) })
        };

        visitor.visit(outbox, options, plan).await
    }
}

impl Host for ServiceHost {
    async fn visit(&self, visit: &Visit) -> VisitOutcome {
        let RelayParts { catalogue, heartbeat, metrics, .. } = &self.parts;
        let outbox = catalogue.last().find(&visit.source).ok();
        let Some(outbox) = outbox.filter(|_| !self.stop.is_cancelled()) else {
            return VisitOutcome::Skipped;
        };

        let mut visited = if outbox.is_single() {
            self.follow_destinations();
            let visited = self.run_for_a_minute(&outbox, visit).await;
            let has_failed = visited.outcome != VisitOutcome::More;
            let hidden = rows_hidden(&visited.report);
            if let Some(failure) = &hidden {
                log_retry(failure, Duration::ZERO);
            }
            if has_failed {
                metrics.forget_backlog();
            }
            let unrenewed = catalogue.single_store().and_then(|it| it.long_unrenewed());
            metrics.run_ended(has_failed || unrenewed.is_some() || hidden.is_some());
            visited
        } else {
            self.visit_until(&outbox, visit, &self.stop).await
        };

        if let Some(fault) = &visited.report.own_fault {
            let failure = Box::pin(own_fault(fault)).await;
            if !failure.is_transient {
                self.give_up(failure.clone());
            }
            visited.outcome = VisitOutcome::Failed(failure);
        }

        let evidence = Evidence::of(&visited);
        self.had_trouble.set(evidence != Some(Evidence::Wrote));
        if let Some(evidence) = evidence {
            heartbeat.visited(&visit.source, evidence);
        }
        self.totals.borrow_mut().add(&visit.source, &visited);
        if outbox.is_single() {
            metrics.dead_waiting(self.totals.borrow().n_dead_waiting());
        }
        visited.outcome
    }

    fn report_failure(&self, source: &str, failure: Failure, is_new: bool) {
        if is_new && source != UNNAMED {
            self.totals.borrow_mut().log_failure(&failure);
        }
        if let Some(failure) = self.total_failure().filter(|it| !it.is_transient) {
            self.give_up(failure);
        }
    }

    async fn wake_later(&self, wake: &WakeRequest) {
        if let Some(failure) =
            self.total_failure().filter(|it| it.is_transient && &*wake.source == UNNAMED)
        {
            log_retry(&failure, wake.after);
        }
        if self.stop.run_until_cancelled(sleep(wake.after)).await.is_some() {
            self.wake(&wake.source, wake.n_failures);
        }
    }
}

fn log_retry(Failure { code, message, .. }: &Failure, pause: Duration) {
    let pause_seconds = pause.as_secs();
    tracing::warn!(error.r#type = code, error = message, pause_seconds, "run failed, retrying");
}

/// The first destinations with their targets, for the log.
pub(crate) fn listed(destinations: &Destinations) -> String {
    let named = |it: &Arc<Destination>| match destinations.get(&it.name) {
        Some(it) => format!("{} -> {}", it.name, it.target.address()),
        None => it.name.clone(), // Each source has its own target.
    };
    let mut to: Vec<String> = destinations.iter().map(named).collect();
    let n_more = to.len().saturating_sub(MOST_DESTINATIONS_LOGGED);
    to.truncate(MOST_DESTINATIONS_LOGGED);
    to.extend((n_more > 0).then(|| format!("{n_more} more")));
    to.join(", ")
}
