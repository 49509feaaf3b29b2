//! Gives the scheduler a clock, and carries out its actions side by side.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::time::UNIX_EPOCH;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use outbox_runtime::advice::Failure;
use outbox_runtime::logs;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::connections::Connections;
use crate::listing::UNNAMED;
use crate::scheduler::{
    HostAction, Limits, Name, Scheduler, Shares, Time, Visit, VisitOutcome, WakeRequest,
};

/// What a program does for the scheduler. Whatever it logs or suggests in these calls names the
/// source.
pub trait Host {
    /// Makes a visit. It calls [`Driver::turn`] before it uses requests or much memory.
    fn visit(&self, visit: &Visit) -> impl Future<Output = VisitOutcome>;

    /// Reports a source that failed. `is_new` is false if it failed the same way last time.
    fn report_failure(&self, source: &str, failure: Failure, is_new: bool);

    /// Arranges for the wake to come back when it is due. Only hosts with retries get any.
    fn wake_later(&self, _wake: &WakeRequest) -> impl Future<Output = ()> {
        async {}
    }
}

/// Runs a scheduler.
pub struct Driver {
    scheduler: RefCell<Scheduler>,
    /// One moment on the wall clock and on the monotonic one.
    origin: Cell<(Time, Instant)>,
    waiting_for_turn: RefCell<HashMap<Name, oneshot::Sender<Shares>>>,
    changed: Notify,
}

impl Driver {
    pub fn new(limits: Limits) -> Self {
        Self {
            scheduler: RefCell::new(Scheduler::new(limits)),
            origin: Cell::new(read_clocks()),
            waiting_for_turn: RefCell::default(),
            changed: Notify::new(),
        }
    }

    /// Starts an invocation. It sets the time anew, because the monotonic clock may stand still in
    /// a frozen function.
    pub fn restart(&self) {
        self.origin.set(read_clocks());
        self.scheduler.borrow_mut().restart();
    }

    /// Calls the scheduler with the present time, and makes [`Driver::run`] look for new actions.
    pub fn with<T>(&self, call: impl FnOnce(&mut Scheduler, Time) -> T) -> T {
        self.changed.notify_one();
        call(&mut self.scheduler.borrow_mut(), self.now())
    }

    /// Waits for a visit's turn, which lasts until the visit ends.
    #[expect(clippy::missing_panics_doc, reason = "a source has one visit at a time")]
    pub async fn turn(&self, visit: &Visit) -> Shares {
        let (sender, receiver) = oneshot::channel();
        self.waiting_for_turn.borrow_mut().insert(visit.source.clone(), sender);
        self.with(|scheduler, now| scheduler.ask_for_turn(&visit.source, now));
        receiver.await.expect("the sender is kept until the turn is granted")
    }

    /// Works until the scheduler has nothing left. `connections` are those that the visits use.
    pub async fn run(&self, host: &impl Host, connections: Option<&Connections>) {
        let mut running = FuturesUnordered::new();
        loop {
            while let Some(action) = self.next_action() {
                running.push(self.carry_out(action, host, connections));
            }
            if running.is_empty() {
                return;
            }
            tokio::select! {
                _ = running.next() => {}
                () = self.may_have_work() => {}
            }
        }
    }

    /// Waits until somebody has called the scheduler through [`Driver::with`].
    pub async fn may_have_work(&self) {
        self.changed.notified().await;
    }

    fn next_action(&self) -> Option<HostAction> {
        self.scheduler.borrow_mut().next_action(self.now())
    }

    async fn carry_out(
        &self,
        action: HostAction,
        host: &impl Host,
        connections: Option<&Connections>,
    ) {
        match action {
            HostAction::Visit(visit) => {
                let outcome = of_source(&visit.source, Box::pin(host.visit(&visit))).await;
                self.with(|scheduler, now| scheduler.finish_visit(&visit.source, outcome, now));
            }
            HostAction::Turn(source, shares) => {
                if let Some(visit) = self.waiting_for_turn.borrow_mut().remove(&source) {
                    _ = visit.send(shares);
                }
            }
            HostAction::Wake(wake) => {
                of_source(&wake.source, Box::pin(host.wake_later(&wake))).await;
            }
            HostAction::Failed { source, failure, is_new } => {
                about_source(&source, || host.report_failure(&source, failure, is_new));
            }
            HostAction::Disconnect(server) => {
                if let Some(connections) = connections {
                    connections.close_idle(&server).await;
                }
            }
        }
    }

    fn now(&self) -> Time {
        let (time, instant) = self.origin.get();
        time + instant.elapsed()
    }
}

/// Names the source in whatever `work` logs or suggests, unless it is the single outbox.
pub async fn of_source<T>(name: &str, work: impl Future<Output = T>) -> T {
    if name == UNNAMED { work.await } else { logs::of_source(name, work).await }
}

/// Names the source in whatever `work` logs or suggests, unless it is the single outbox. For async
/// work, use [`of_source`].
pub fn about_source(name: &str, work: impl FnOnce()) {
    if name == UNNAMED {
        work();
    } else {
        logs::about_source(name, work);
    }
}

fn read_clocks() -> (Time, Instant) {
    (UNIX_EPOCH.elapsed().unwrap_or_default(), Instant::now())
}
