//! Decides which source is visited next. It has no I/O and no clock: its host tells it what
//! happened, and asks for the next [`HostAction`].
//!
//! | Word | Meaning | Rules |
//! | --- | --- | --- |
//! | Visit | Connecting to one source, and doing its work. A source has one at a time. | this file |
//! | Sweep | A visit to every source. | this file |
//! | Lane | The queue in which a visit waits: for wakes, sweeps, backlogs or slow sources. | `queue.rs` |
//! | Slot | A server's room for one visit, which may open two connections. | `queue.rs` |
//! | Turn | The part of a visit that sends or purges. An idle source needs none. | `turns.rs` |
//! | Share | One of the equal parts of the process's requests and memory. A turn has at least one. | `turns.rs` |
//!
//! `outages.rs` remembers what is down, and `health.rs` which sources fail or are overdue.
//! `limits.rs` has the numbers.

mod health;
mod limits;
mod outages;
mod queue;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
mod turns;
mod types;

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

pub use health::SourceHealth;
pub use limits::{Limits, WakeRetries};
use limits::{POSTPONE_FACTOR, SLOW_FAILURE};
use outages::Outages;
use outbox_runtime::advice::Failure;
use queue::{Lane, Queue, QueuedVisit};
use turns::Turns;
pub use types::{
    Address, HostAction, Name, Shares, Time, Visit, VisitCause, VisitOutcome, WakeOutcome,
    WakeRequest,
};

/// The state of all sources.
pub struct Scheduler {
    limits: Limits,
    sources: HashMap<Name, SourceState>,
    visits: HashMap<Name, RunningVisit>,
    queue: Queue,
    turns: Turns,
    outages: Outages,
    health: SourceHealth,
    actions: VecDeque<HostAction>,
}

/// What the scheduler knows of one source. If it needs a visit and has none running, it is always
/// queued in its [`SourceState::lane`].
#[derive(Default)]
struct SourceState {
    address: Address,
    needs_visit: Option<VisitCause>,
    queued_in: HashSet<Lane>,
    has_backlog: bool,
    /// Set if its last visit was slow. A function postpones its wakes until this time. Its visits
    /// wait in the slow lane even after that, until one of them is quick.
    postponed_until: Option<Time>,
    was_skipped: bool,
    /// How often its newest wake has come back, after a visit that failed, was skipped or was
    /// postponed. Each time doubles the delay of the next.
    n_failures: u8,
    /// When the wake that was last asked for is due.
    wake_at: Time,
    /// Whether its last visit is being repeated with fewer connections.
    is_repeated: bool,
}

struct RunningVisit {
    queued: QueuedVisit,
    address: Address,
    cause: VisitCause,
    started_at: Time,
    /// Whether another visit had the same login meanwhile, so that the two could have shared
    /// connections.
    shared_its_login: bool,
}

impl SourceState {
    /// The lane in which its next visit waits, or `None` if it needs no visit.
    fn lane(&self) -> Option<Lane> {
        Some(match self.needs_visit? {
            _ if self.postponed_until.is_some() => Lane::Slow,
            _ if self.has_backlog => Lane::Backlog,
            VisitCause::Wake => Lane::Wake,
            VisitCause::Sweep | VisitCause::Backlog => Lane::Sweep,
        })
    }
}

/// What the host reports.
impl Scheduler {
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            sources: HashMap::new(),
            visits: HashMap::new(),
            queue: Queue::new(limits),
            turns: Turns::new(limits.n_shares),
            outages: Outages::default(),
            health: SourceHealth::default(),
            actions: VecDeque::new(),
        }
    }

    /// Replaces the list of sources. Visits that are running go on.
    pub fn set_sources(&mut self, listed: impl Iterator<Item = (Name, Address)>, now: Time) {
        let mut before = std::mem::take(&mut self.sources);
        for (name, address) in listed {
            let state = before.remove(&name).unwrap_or_default();
            self.sources.insert(name, SourceState { address, ..state });
        }
        self.health.set_sources(self.sources.keys(), now);
    }

    /// Asks for a visit of every source.
    pub fn request_sweep_of_all(&mut self, now: Time) {
        for name in self.sweep_order(now) {
            self.request_sweep(&name);
        }
    }

    /// Asks for a visit of one source as part of a sweep. A visit that is running counts.
    pub fn request_sweep(&mut self, name: &Name) {
        if !self.visits.contains_key(name) {
            self.request(name, VisitCause::Sweep);
        }
    }

    /// Asks for a visit because a wake has arrived. A visit that starts after this call will
    /// follow, here or after a [`HostAction::Wake`]. `n_failures` comes from that [`WakeRequest`],
    /// and is 0 for a producer's wake.
    pub fn on_wake(&mut self, name: &Name, n_failures: u8, now: Time) -> WakeOutcome {
        let Some(source) = self.sources.get_mut(name) else {
            if n_failures > 0 {
                return WakeOutcome::Unknown;
            }
            // The list may be a moment older than the source.
            let after = self.limits.retries.first;
            self.actions.push_back(HostAction::Wake(WakeRequest {
                source: name.clone(),
                after,
                n_failures: 1,
            }));
            return WakeOutcome::Later;
        };
        // One visit serves all waiting wakes, and a producer's new wake restarts the backoff.
        let has_other_wake = source.needs_visit == Some(VisitCause::Wake);
        source.n_failures =
            if has_other_wake { source.n_failures.min(n_failures) } else { n_failures };
        if self.is_postponed(name, now) {
            let has_retry = self.request_retry_wake(name, now);
            if has_retry {
                return WakeOutcome::Later;
            }
        }
        self.request(name, VisitCause::Wake);
        WakeOutcome::Now
    }

    /// A [`HostAction::Wake`] could not be carried out. A source that was only postponed or skipped
    /// is visited after all.
    pub fn on_wake_failure(&mut self, name: &Name) {
        let Some(source) = self.sources.get_mut(name) else { return };
        source.wake_at = Time::ZERO;
        let is_waiting = source.was_skipped || source.postponed_until.is_some();
        if is_waiting && self.health.failure(name).is_none() {
            self.request_sweep(name);
        }
    }

    /// Restarts a visit's clock, now that it has its connection. The wait for that doesn't make a
    /// source slow, because a paused database takes long only once.
    pub fn on_connect(&mut self, name: &Name, now: Time) {
        if let Some(visit) = self.visits.get_mut(name) {
            visit.started_at = now;
        }
    }

    /// A visit has found work. A [`HostAction::Turn`] will follow.
    pub fn ask_for_turn(&mut self, name: &Name, now: Time) {
        if let Some(visit) = self.visits.get(name) {
            self.turns.ask(name.clone(), visit.queued.lane, now);
        }
    }

    /// Frees a visit's slot and shares, and decides when the next one follows.
    pub fn finish_visit(&mut self, name: &Name, outcome: VisitOutcome, now: Time) {
        let Some(visit) = self.visits.remove(name) else { return };
        let waited_for_turn = self.turns.end(name);
        let took = now.saturating_sub(visit.started_at + waited_for_turn);
        if self.sources.contains_key(name) {
            self.follow_up(&visit, outcome, took, now);
        }
        self.release(&visit.queued, now);
    }

    /// Forgets all visits and failures, but not what is slow or down. A function calls it first, as
    /// a panic may have left visits behind.
    pub fn restart(&mut self) {
        if !self.queue.is_empty() || !self.actions.is_empty() {
            for source in self.sources.values_mut() {
                source.needs_visit = None;
                source.queued_in.clear();
                source.wake_at = Time::ZERO;
            }
        }
        self.visits.clear();
        self.actions.clear();
        self.queue = Queue::new(self.limits);
        self.turns = Turns::new(self.limits.n_shares);
        self.health.forget_failures();
    }
}

/// What the host asks.
impl Scheduler {
    /// What to do now. Call it until it returns `None`.
    pub fn next_action(&mut self, now: Time) -> Option<HostAction> {
        // Visits that have found work hold a slot while they wait, so they go before new ones.
        if let Some((source, shares)) = self.turns.grant(now) {
            return Some(HostAction::Turn(source, shares));
        }
        while self.actions.is_empty() {
            let queued = self.queue.next_admitted()?;
            self.start(queued, now);
        }
        self.actions.pop_front()
    }

    /// The order in which a sweep visits the sources. One source of each database comes first, so
    /// that the first timeouts show what is down. The others follow by database, so that they share
    /// connections. The start depends on the time, so that the same sources are not always last.
    pub fn sweep_order(&self, now: Time) -> Vec<Name> {
        let mut all: Vec<_> =
            self.sources.iter().map(|(name, source)| (&source.address, name)).collect();
        all.sort_unstable();
        let start = now.subsec_micros() as usize % all.len().max(1);
        all.rotate_left(start);
        let mut seen = HashSet::new();
        let (first, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|(address, _)| seen.insert(address.database));
        first.into_iter().chain(others).map(|(_, name)| name.clone()).collect()
    }

    /// Whether that source's wakes are postponed, because it is slow.
    pub fn is_postponed(&self, name: &Name, now: Time) -> bool {
        let until = self.sources.get(name).and_then(|source| source.postponed_until);
        self.limits.postpones_slow && until.is_some_and(|until| now < until)
    }

    pub fn health(&self) -> &SourceHealth {
        &self.health
    }

    /// How long the oldest visit has been running, apart from any wait for a turn. Only a stuck
    /// process makes this grow without limit.
    pub fn longest_visit(&self, now: Time) -> Duration {
        let length = |(name, visit): (&Name, &RunningVisit)| {
            now.saturating_sub(visit.started_at + self.turns.waited(name, now))
        };
        self.visits.iter().map(length).max().unwrap_or_default()
    }
}

impl Scheduler {
    fn request(&mut self, name: &Name, cause: VisitCause) {
        if let Some(source) = self.sources.get_mut(name) {
            source.needs_visit = source.needs_visit.max(Some(cause));
        }
        self.enqueue(name);
    }

    /// Queues the source if it needs a visit, unless one is running or already queued in that lane.
    fn enqueue(&mut self, name: &Name) {
        if !self.visits.contains_key(name)
            && let Some(source) = self.sources.get_mut(name)
            && let Some(lane) = source.lane()
            && !source.queued_in.contains(&lane)
        {
            source.queued_in.insert(lane);
            self.queue.push(name.clone(), &source.address.server, lane);
        }
    }

    /// Starts a visit that has got its slot, unless it is no longer wanted or its database is down.
    fn start(&mut self, queued: QueuedVisit, now: Time) {
        let name = queued.source.clone();
        let Some((address, cause)) = self.take_request(&queued) else {
            return self.release(&queued, now);
        };
        if let Some(failure) = self.outages.check(&address, cause, now) {
            self.fail(&name, cause, failure, now);
            return self.release(&queued, now);
        }
        let mut shared_its_login = false;
        for other in self.visits.values_mut().filter(|other| other.address == address) {
            other.shared_its_login = true;
            shared_its_login = true;
        }
        let visit = RunningVisit { queued, address, cause, started_at: now, shared_its_login };
        self.visits.insert(name.clone(), visit);
        self.actions.push_back(HostAction::Visit(Visit { source: name, cause }));
    }

    /// Takes the source's request for a visit. `None` if the source was removed or moved, or has
    /// changed lanes since it was queued.
    fn take_request(&mut self, queued: &QueuedVisit) -> Option<(Address, VisitCause)> {
        let source = self.sources.get_mut(&queued.source)?;
        source.queued_in.remove(&queued.lane);
        let is_valid = source.lane() == Some(queued.lane)
            && source.address.server == queued.server
            && !self.visits.contains_key(&queued.source);
        if !is_valid {
            return None;
        }
        Some((source.address.clone(), source.needs_visit.take()?))
    }

    /// Frees a visit's slot, and closes its server's connections if no visit is left there.
    fn release(&mut self, queued: &QueuedVisit, now: Time) {
        // A wake that came during the visit could not be queued until now.
        self.enqueue(&queued.source);
        self.queue.release(queued, now);
        if self.queue.n_visits(&queued.server) == 0 {
            self.outages.on_disconnect(&queued.server);
            self.actions.push_back(HostAction::Disconnect(queued.server.clone()));
        }
    }

    /// Applies a visit's outcome: it notes what is slow or down, and asks for the next visit or
    /// wake.
    fn follow_up(
        &mut self,
        visit: &RunningVisit,
        outcome: VisitOutcome,
        took: Duration,
        now: Time,
    ) {
        let name = &visit.queued.source;
        let source = self.sources.get_mut(name).expect("it is listed");
        let was_repeated = std::mem::take(&mut source.is_repeated);
        source.was_skipped = matches!(outcome, VisitOutcome::Skipped);
        source.has_backlog = matches!(outcome, VisitOutcome::More);

        if matches!(
            outcome,
            VisitOutcome::Done { .. } | VisitOutcome::More | VisitOutcome::Failed(_)
        ) {
            source.postponed_until =
                (took >= self.limits.slow_after).then(|| now + took * POSTPONE_FACTOR);
            self.outages.on_connect(&visit.address);
        }
        if matches!(outcome, VisitOutcome::Done { .. } | VisitOutcome::More) {
            source.n_failures = 0;
            self.health.on_success(name, now);
        }

        match outcome {
            VisitOutcome::Done { due_in: Some(after) } => {
                self.ask_for_wake(name, after, after, 0, now);
            }
            VisitOutcome::More => self.request(name, VisitCause::Backlog),
            VisitOutcome::Skipped if visit.cause == VisitCause::Wake => {
                self.request_retry_wake(name, now);
            }
            VisitOutcome::Done { due_in: None } | VisitOutcome::Skipped => {}
            VisitOutcome::Failed(failure) => self.fail(name, visit.cause, failure, now),
            // A database that refuses a further connection may still serve those that it has.
            VisitOutcome::NotConnected(_)
                if visit.shared_its_login && !was_repeated && took < SLOW_FAILURE =>
            {
                source.is_repeated = true;
                self.queue.give_up_slot(&visit.queued.server, now);
                self.request(name, visit.cause);
            }
            VisitOutcome::NotConnected(failure) => {
                // It had its full time, so every visit would fail. `Sweep` stands for all here.
                self.outages.on_failure(&visit.address, VisitCause::Sweep, &failure, took, now);
                self.queue.restore_slots(&visit.queued.server);
                self.fail(name, visit.cause, failure, now);
            }
            VisitOutcome::GaveUpConnecting(failure) => {
                self.outages.on_failure(&visit.address, VisitCause::Wake, &failure, took, now);
                self.fail(name, visit.cause, failure, now);
            }
        }
    }

    /// Reports a failed visit, and asks for a retry. A sweep's visit gets none, because the next
    /// sweep repeats it.
    fn fail(&mut self, name: &Name, cause: VisitCause, failure: Failure, now: Time) {
        let is_new = self.health.on_failure(name, &failure);
        self.actions.push_back(HostAction::Failed { source: name.clone(), failure, is_new });
        if cause != VisitCause::Sweep {
            self.request_retry_wake(name, now);
        }
    }

    /// Asks for the source's wake again, with exponential backoff. Returns false if the source has
    /// had all its retries, and is left to the sweeps.
    fn request_retry_wake(&mut self, name: &Name, now: Time) -> bool {
        let n_failures = self.sources[name].n_failures;
        let Some(after) = self.limits.retries.delay_after(n_failures) else { return false };
        self.ask_for_wake(
            name,
            after,
            self.limits.retries.max_delay,
            n_failures.saturating_add(1),
            now,
        );
        true
    }

    /// Asks the host to wake the source `after` that time, unless a wake is on its way that comes
    /// within `latest`. So wakes don't multiply, however many the producers send.
    fn ask_for_wake(
        &mut self,
        name: &Name,
        after: Duration,
        latest: Duration,
        n_failures: u8,
        now: Time,
    ) {
        let source = self.sources.get_mut(name).expect("it is listed");
        let is_on_its_way = source.wake_at > now + self.limits.retries.clock_error;
        if !is_on_its_way || source.wake_at > now + latest {
            source.wake_at = now + after;
            self.actions.push_back(HostAction::Wake(WakeRequest {
                source: name.clone(),
                after,
                n_failures,
            }));
        }
    }
}
