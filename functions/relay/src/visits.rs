//! The visits of one invocation: to the sources that were woken, and to those of a sweep.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox::RunPolicy;
use outbox_publish::AwsPublisher;
use outbox_runtime::advice::Failure;
use outbox_runtime::describe;
use outbox_sources::scheduler::{Name, Visit, VisitCause, VisitOutcome, WakeOutcome, WakeRequest};
use outbox_sources::{
    Catalogue, Driver, Host, Listing, TIME_TO_RESPOND, Totals, UNNAMED, VisitOptions, VisitReport,
    Visitor, about_source,
};
use outbox_store::Store;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::bodies::{Body, ReceivedWakes};
use crate::event::{DelayedWake, OwnWake};
use crate::extra_relays::ExtraRelays;
use crate::limits::{
    CONNECT_DIVISOR, MAX_SKIPS_FOR_PENDING_CLAIM, MIN_VISIT, SLICE, SLICES_APART, SWEEP_TIME,
    TIME_TO_FINISH, WAIT_FOR_RENEWAL,
};
use crate::rules;
use crate::wake_sender::{WakeSender, now_ms};

const MINUTE: Duration = Duration::from_mins(1);

/// What the invocations of an instance share.
pub(crate) struct Instance {
    pub(crate) catalogue: Catalogue,
    pub(crate) driver: Driver,
    /// The list that the scheduler has.
    pub(crate) listing: RefCell<Arc<Listing>>,
    pub(crate) visitor: Visitor<AwsPublisher>,
    pub(crate) wake_sender: Option<WakeSender>,
    pub(crate) extra_relays: Option<ExtraRelays>,
    /// Set when a scan finds due messages.
    pub(crate) has_found_work: watch::Sender<bool>,
    pub(crate) policy: RunPolicy,
    pub(crate) stop: CancellationToken,
}

/// What started an invocation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The schedule, or any event that the relay doesn't know. It sweeps all sources, and may linger.
    Timer,
    /// Messages of the wake queue. It visits only the sources that they name.
    Wakes,
    /// Another invocation, which has a backlog. It sweeps, but never lingers or starts more relays.
    ExtraRelay,
}

/// The visits of one invocation. It is the scheduler's [`Host`].
pub(crate) struct Visits<'a> {
    instance: &'a Instance,
    received: &'a ReceivedWakes,
    pub(crate) trigger: Trigger,
    deadline: Instant,
    /// Whether the run started before its new connection was ready.
    started_on_old: Cell<bool>,
    pub(crate) started: Instant,
    pub(crate) totals: RefCell<Totals>,
    /// Sources of a sweep that came too late for a visit.
    late: RefCell<Vec<Name>>,
    /// Sources of a sweep that nobody will visit before the next one.
    pub(crate) n_left_out: Cell<usize>,
    pub(crate) n_handed_on: Cell<usize>,
}

impl<'a> Visits<'a> {
    pub(crate) fn new(
        instance: &'a Instance,
        received: &'a ReceivedWakes,
        trigger: Trigger,
        deadline: Instant,
    ) -> Self {
        instance.driver.restart();
        instance.has_found_work.send_replace(false);
        if let Some(wake_sender) = &instance.wake_sender {
            wake_sender.error.take();
        }
        Self {
            instance,
            received,
            trigger,
            deadline,
            started_on_old: Cell::default(),
            started: Instant::now(),
            totals: RefCell::default(),
            late: RefCell::default(),
            n_left_out: Cell::default(),
            n_handed_on: Cell::default(),
        }
    }

    /// Visits all sources, or only the one named. If the list can't be read, it visits those of the
    /// last list and then fails.
    pub(crate) async fn sweep(&self, only: Option<&str>) -> Result<(), Failure> {
        let Instance { catalogue, driver, visitor, extra_relays, stop, .. } = self.instance;
        self.renew_connections().await;
        let read = catalogue.read_for_sweep().await;
        self.use_latest_list();

        let mut names = driver.with(|scheduler, now| scheduler.sweep_order(now));
        names.retain(|name| catalogue.is_single() || only.is_none_or(|only| only == &**name));
        let valid_for = visitor.run_interval.unwrap_or(MINUTE) + MINUTE;
        // The backlog is counted before the run starts, because the run's own claims would hide it.
        let n_extra = match (extra_relays, catalogue.single_store()) {
            (Some(extra_relays), Some(store)) if self.trigger == Trigger::Timer => {
                let (store, served) = (visitor.configured(&store), visitor.served_names(UNNAMED));
                extra_relays.count_needed(&store, &served, self.deadline).await
            }
            _ => 0,
        };

        let ended = CancellationToken::new();
        let run = async {
            self.run(names, now_ms() + valid_for.as_secs() * 1_000).await;
            ended.cancel();
        };
        let beside = Box::pin(async {
            if let Some(extra_relays) = extra_relays {
                extra_relays.start(n_extra, self.deadline, stop).await;
            }
            _ = tokio::time::timeout(self.time_left(), self.test_wake_queue(&ended)).await;
        });
        tokio::join!(run, beside);
        read
    }

    /// Serves the wakes and the slices that the invocation has received.
    pub(crate) async fn serve_wakes(&self) -> Result<(), Failure> {
        let Instance { catalogue, driver, .. } = self.instance;
        self.renew_connections().await;
        let listing = catalogue.recent(self.received.due()).await?;
        self.use_latest_list();

        for (name, wakes) in self.received.wakes.iter().filter(|(_, wakes)| wakes.needs_run) {
            let source = name.as_str().into();
            let outcome =
                driver.with(|scheduler, now| scheduler.on_wake(&source, wakes.n_failures, now));
            match outcome {
                WakeOutcome::Now => {}
                WakeOutcome::Later => self.n_handed_on.update(|n| n + 1),
                WakeOutcome::Unknown => about_source(name, || {
                    let error = listing.broken.get(name);
                    tracing::warn!(error, "a wake names a source that is not in the list");
                }),
            }
        }

        let mut names = Vec::new();
        let mut until_ms = 0;
        for slice in &self.received.slices {
            let n_before = names.len();
            if now_ms() < slice.until_ms {
                let listed =
                    slice.sources.iter().filter(|name| listing.outboxes.contains_key(*name));
                names.extend(listed.map(|name| name.as_str().into()));
                until_ms = until_ms.max(slice.until_ms);
            }
            self.n_left_out.update(|n| n + slice.sources.len() - (names.len() - n_before));
        }

        self.run(names, until_ms).await;
        Ok(())
    }

    /// Sends the early wakes again for the rest of their wait. That needs no database unless a send
    /// fails.
    pub(crate) async fn resend_early_wakes(&self) -> Result<(), Failure> {
        let Some(wake_sender) = &self.instance.wake_sender else { return Ok(()) };
        let resend_all = async {
            let mut result = Ok(());
            for (source, wakes) in &self.received.wakes {
                for &wake in &wakes.early {
                    let resent = wake_sender.resend_early_wake(source, wake).await;
                    if resent.is_err() {
                        // The database must forget this wake. Otherwise later runs would rely on
                        // it.
                        let planned = self.plan_without_visit(wake_sender, source, Some(wake.key));
                        result = result.and(Box::pin(planned).await);
                    }
                }
            }
            result
        };
        let too_late =
            |_| Failure::new("timeout", "no time was left to send the delayed wakes".to_owned());
        tokio::time::timeout(self.time_left(), resend_all).await.map_err(too_late)?
    }

    /// Replaces a single outbox's old connections, as after a freeze. It waits only briefly, so
    /// that most of a short invocation is left to its run. While sign-ins fail, a woken invocation
    /// doesn't wait at all.
    async fn renew_connections(&self) {
        let Instance { catalogue, policy, .. } = self.instance;
        let Some(store) = catalogue.single_store() else { return };
        let wait = if self.trigger == Trigger::Timer || store.unrenewed().is_none() {
            WAIT_FOR_RENEWAL.min(self.time_left().saturating_sub(policy.deadline_margin) / 4)
        } else {
            Duration::ZERO
        };
        self.started_on_old.set(!store.renew_connections(wait).await);
    }

    /// Waits for a connection that is still being opened. A freeze would interrupt it, so a slow
    /// one would never succeed. If it came too late for the run, a wake follows, because it may
    /// lead to another database.
    pub(crate) async fn finish_sign_in(&self) {
        let Instance { catalogue, wake_sender, stop, .. } = self.instance;
        let Some(store) = catalogue.single_store() else { return };
        let has_ended = stop.run_until_cancelled(store.finish_sign_in(self.time_left())).await;
        let is_renewed = has_ended == Some(true) && store.unrenewed().is_none();
        if is_renewed
            && self.started_on_old.get()
            && let Some(wake_sender) = wake_sender
        {
            let wake = OwnWake::Delayed(DelayedWake::default());
            _ = tokio::time::timeout(self.time_left(), wake_sender.send(&wake, Duration::ZERO))
                .await;
        }
    }

    /// Gives the scheduler the list of sources, if that has changed.
    fn use_latest_list(&self) {
        let Instance { catalogue, driver, listing, .. } = self.instance;
        let latest = catalogue.last();
        let previous = listing.replace(Arc::clone(&latest));
        if !Arc::ptr_eq(&previous, &latest) {
            driver.with(|scheduler, now| scheduler.set_sources(latest.addresses(), now));
        }
    }

    /// Visits the woken sources and these, or hands these to other invocations until `until_ms`.
    async fn run(&self, names: Vec<Name>, until_ms: u64) {
        let Instance { catalogue, driver, .. } = self.instance;
        let (own, others) = names.split_at(SLICE.min(names.len()));
        let not_handed_on = self.hand_on(others, until_ms, SLICES_APART).await;
        for name in own.iter().chain(not_handed_on) {
            driver.with(|scheduler, _| scheduler.request_sweep(name));
        }
        driver.run(self, Some(&catalogue.connections)).await;
        let n_unsent = self.hand_on(&self.late.take(), until_ms, Duration::ZERO).await.len();
        self.n_left_out.update(|n| n + n_unsent);
    }

    /// Sends these sources to the wake queue, for other invocations to visit. Returns those that it
    /// could not send.
    async fn hand_on<'n>(&self, names: &'n [Name], until_ms: u64, apart: Duration) -> &'n [Name] {
        let Some(wake_sender) = &self.instance.wake_sender else { return names };
        let n_handed_on = wake_sender.hand_on(names, until_ms, apart).await;
        self.n_handed_on.update(|n| n + n_handed_on);
        &names[n_handed_on..]
    }

    /// Sends a test message beside the timer's visits, so that a broken wake queue rings its alarm.
    /// A single outbox also gets a wake in case its run dies, since no message would come back.
    async fn test_wake_queue(&self, ended: &CancellationToken) {
        let Some(wake_sender) = &self.instance.wake_sender else { return };
        if self.trigger != Trigger::Timer {
            return;
        }
        let is_sent = wake_sender.send(&OwnWake::SelfTest {}, Duration::ZERO).await;
        if !is_sent || !self.instance.catalogue.is_single() {
            return;
        }
        let is_planned = self.plan_beside_run(wake_sender, ended).await;
        if !is_planned {
            // The run reports the failing database. This wake tries again before the next timer.
            wake_sender.send(&OwnWake::Delayed(DelayedWake::default()), MINUTE).await;
        }
    }

    /// Plans a wake once the run has found messages, so that an idle run needs only one connection.
    /// Returns whether the next wake is planned, here or by the run's own end.
    async fn plan_beside_run(&self, wake_sender: &WakeSender, ended: &CancellationToken) -> bool {
        let mut has_found_work = self.instance.has_found_work.subscribe();
        ended.run_until_cancelled(has_found_work.wait_for(|has_found| *has_found)).await;
        let has_succeeded = self.totals.borrow().n_served > 0;
        let has_work = *has_found_work.borrow();
        if has_succeeded {
            true
        } else if has_work {
            self.plan_without_visit(wake_sender, UNNAMED, None).await.is_ok()
        } else {
            false
        }
    }

    /// Sends an outbox's next wake. `lost` is the key of one that is no longer on its way.
    async fn plan_without_visit(
        &self,
        wake_sender: &WakeSender,
        source: &str,
        lost: Option<i64>,
    ) -> Result<(), Failure> {
        let Instance { catalogue, visitor, .. } = self.instance;
        let listing = catalogue.recent(std::iter::once(source)).await?;
        let Ok(outbox) = listing.find(source) else { return Ok(()) };
        let slot = catalogue.connections.enter(&outbox).await?;
        let planned = async {
            let store = visitor.configured(&slot.store);
            let next = store.next_wake(&visitor.served_names(source), lost, 0).await?;
            wake_sender.send_next(source, &slot.store, next, 0).await
        }
        .await;
        slot.close().await;
        planned.map_err(|error| describe(&outbox.database, &error).into())
    }

    /// Sends the wake for a source's next due message, and returns the visit's outcome for the
    /// scheduler. A source with more to send goes to the back of the wake queue at once.
    async fn send_next_wake(
        &self,
        source: &str,
        store: &Store,
        visited: &VisitReport,
    ) -> Result<VisitOutcome, outbox_store::Error> {
        let Some(wake_sender) = &self.instance.wake_sender else {
            return Ok(visited.outcome.clone());
        };
        let arrived = self.received.wakes.get(source).and_then(|wakes| wakes.arrived);
        let n_futile = rules::n_futile(arrived, visited.has_sent());
        let key = arrived.map(|wake| wake.key);
        let mut next =
            self.instance.visitor.next_wake(store, &visited.report, key, n_futile).await?;
        if let Some(next) = &mut next
            && visited.outcome == VisitOutcome::More
            && next.delay <= Duration::from_secs(1)
        {
            next.delay = Duration::ZERO;
        }
        wake_sender.send_next(source, store, next, n_futile).await?;
        // The wake now stands for any backlog. If it wasn't sent, this invocation must go on
        // itself.
        Ok(if wake_sender.works() { VisitOutcome::DONE } else { visited.outcome.clone() })
    }

    /// Whether this source's wake may go without a visit while another relay waits for its slow
    /// target. The wake must then be sent again. After [`MAX_SKIPS_FOR_PENDING_CLAIM`] times it
    /// gets its visit, but a producer's wake restarts that count.
    fn may_skip_for_pending_claim(&self, source: &str) -> bool {
        source != UNNAMED
            && self.instance.wake_sender.as_ref().is_some_and(WakeSender::works)
            && self
                .received
                .wakes
                .get(source)
                .is_some_and(|wakes| wakes.n_failures < MAX_SKIPS_FOR_PENDING_CLAIM)
    }

    /// Whether a visit that no wake asked for is left to another invocation. Without a working wake
    /// queue, the sweep goes on until the deadline.
    fn is_too_late_to_sweep(&self) -> bool {
        let Instance { wake_sender, policy, stop, .. } = self.instance;
        let can_hand_on = wake_sender.as_ref().is_some_and(WakeSender::works);
        stop.is_cancelled()
            || self.time_left() < policy.deadline_margin + MIN_VISIT + TIME_TO_FINISH
            || (can_hand_on && self.started.elapsed() >= SWEEP_TIME)
    }

    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now() + TIME_TO_RESPOND)
    }
}

impl Host for Visits<'_> {
    async fn visit(&self, visit: &Visit) -> VisitOutcome {
        let Instance { catalogue, driver, visitor, policy, stop, .. } = self.instance;
        let Ok(outbox) = catalogue.last().find(&visit.source) else { return VisitOutcome::Skipped };
        if !outbox.is_single() && visit.cause != VisitCause::Wake && self.is_too_late_to_sweep() {
            if visit.cause == VisitCause::Sweep {
                self.late.borrow_mut().push(visit.source.clone());
            }
            return VisitOutcome::Skipped;
        }

        let reserve = if outbox.is_single() { Duration::ZERO } else { TIME_TO_FINISH };
        let options = VisitOptions {
            visit,
            driver,
            connections: &catalogue.connections,
            connect_within: (visit.cause == VisitCause::Wake)
                .then(|| outbox.database.connect_timeout() / CONNECT_DIVISOR),
            skips_if_claim_pending: visit.cause == VisitCause::Wake
                && self.may_skip_for_pending_claim(&visit.source),
            is_unscheduled: self.trigger != Trigger::Timer,
            // The wake queue also brings the slices of a large sweep.
            counts_dead: self.trigger == Trigger::Timer || visit.cause == VisitCause::Sweep,
            linger: if self.trigger == Trigger::Timer { policy.linger } else { Duration::ZERO },
            deadline: Some(self.deadline.checked_sub(reserve).unwrap_or(self.deadline)),
            stop,
        };
        let plan = async |store: &Store, visited: &VisitReport| {
            self.send_next_wake(&visit.source, store, visited).await
        };

        let visited = visitor.visit(&outbox, options, plan).await;
        self.totals.borrow_mut().add(&visit.source, &visited);
        visited.outcome
    }

    fn report_failure(&self, source: &str, failure: Failure, _: bool) {
        if source != UNNAMED {
            self.totals.borrow_mut().log_failure(&failure);
        }
    }

    async fn wake_later(&self, WakeRequest { source, after, n_failures }: &WakeRequest) {
        let Instance { wake_sender: Some(wake_sender), driver, .. } = self.instance else { return };
        if driver.with(|scheduler, now| scheduler.is_postponed(source, now)) {
            tracing::warn!("the visit was slow, so this source's next wakes are postponed");
        }
        let body = Body { n_failures: Some(*n_failures), ..Body::waking(source) };
        let is_sent = wake_sender.send(&body, *after).await;
        if !is_sent {
            driver.with(|scheduler, _| scheduler.on_wake_failure(source));
        }
    }
}
