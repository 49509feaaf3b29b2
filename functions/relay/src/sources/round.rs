//! The visits of one invocation: to the sources that were woken, and to those of a sweep.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future;
use outbox_ops::Failure;
use outbox_runtime::logs;
use outbox_sources::{Listing, Place, Totals, Turn};
use outbox_store::Store;
use outbox_wake::WakeError;

use super::Sources;
use super::mail::{Letter, Slice, Woken};
use super::post::MOST_RETRIES;
use crate::event::DelayedWake;
use crate::wake_ups::{PlanError, Wakes, now_ms};

/// The sources that one invocation takes on. It hands the others to the wake queue.
const SLICE: usize = 1_000;

/// Slices start one after the other, so that they leave containers for wakes and don't hit a server all at once.
const SLICES_APART: Duration = Duration::from_secs(5);
const SLICES_WITHIN: Duration = Duration::from_secs(50);

/// With a wake queue, an invocation hands on what it has not begun by then.
const SWEEP_TIME: Duration = Duration::from_secs(20);

/// No visit starts with less time than this, beyond the engine's own margin.
const SHORTEST_VISIT: Duration = Duration::from_secs(2);

pub(super) struct Round<'a> {
    sources: &'a Sources,
    deadline: Instant,
    /// False only for the timer.
    is_woken: bool,
    outcome: Mutex<Outcome>,
}

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) totals: Totals,
    /// Sources of a sweep that nobody will visit before the next one.
    pub(super) n_left_out: usize,
    pub(super) n_handed_on: usize,
    /// The first send to the wake queue that failed.
    pub(super) wake_error: Option<WakeError>,
}

impl<'a> Round<'a> {
    pub(super) fn new(sources: &'a Sources, deadline: Instant, is_woken: bool) -> Self {
        Self { sources, deadline, is_woken, outcome: Mutex::default() }
    }

    pub(super) fn outcome(&self) -> MutexGuard<'_, Outcome> {
        self.outcome.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn into_outcome(self) -> Outcome {
        self.outcome.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends early wakes again for the rest of their wait. That needs no database unless a send fails.
    pub(super) async fn pass_on(&self, woken: &BTreeMap<String, Woken>) {
        let Some(post) = &self.sources.post else { return };
        for (source, Woken { wakes, .. }) in woken {
            for &wake in &wakes.early {
                if !self.note(post.send_delayed(source, wake).await) {
                    self.forget(source, wake).await;
                }
            }
        }
    }

    /// Visits the source as if that wake had arrived. Otherwise its database would go on believing that the wake is on its way.
    async fn forget(&self, source: &str, wake: DelayedWake) {
        let listing = self.sources.catalogue.recent(std::iter::once(source)).await;
        if let (Ok(place), true) = (listing.and_then(|it| it.find(source)), self.sources.enabled) {
            let woken =
                Woken { wakes: Wakes { arrived: Some(wake), ..Wakes::default() }, n_failures: 0 };
            logs::of_source(source, self.visit(&place, Some(&woken))).await;
        }
    }

    /// Visits the woken sources side by side.
    pub(super) async fn serve(&self, listing: &Listing, woken: &BTreeMap<String, Woken>) {
        let due = woken.iter().filter(|(_, woken)| woken.wakes.needs_run);
        future::join_all(
            due.map(|(name, woken)| logs::of_source(name, self.serve_one(listing, name, woken))),
        )
        .await;
    }

    async fn serve_one(&self, listing: &Listing, name: &str, woken: &Woken) {
        if self.put_off(name, woken).await {
            return;
        }
        let needs_retry = match listing.find(name) {
            Ok(place) => self.visit(&place, Some(woken)).await.failure.is_some(),
            Err(failure) if listing.has(name) => {
                self.outcome().totals.fail(name, &failure);
                false
            }
            // The list may be a moment older than the source.
            Err(_) if woken.n_failures == 0 => true,
            Err(_) => {
                tracing::warn!("a wake names a source that is not in the list");
                false
            }
        };
        if let (true, Some(post)) = (needs_retry, &self.sources.post) {
            self.note(post.retry(name, woken.n_failures).await);
        }
    }

    /// Sends the wake of a resting source again for later. Returns false if the source must be visited now.
    async fn put_off(&self, name: &str, woken: &Woken) -> bool {
        let Sources { post: Some(post), rests, .. } = self.sources else { return false };
        let is_put_off = rests.is_resting(name, now_ms())
            && woken.n_failures < MOST_RETRIES
            && post.retry(name, woken.n_failures).await.is_ok();
        self.outcome().n_handed_on += usize::from(is_put_off);
        is_put_off
    }

    /// Visits these sources, or hands them to other invocations until `until_ms`.
    pub(super) async fn sweep(&self, mut places: Vec<Arc<Place>>, until_ms: u64) {
        let Sources { catalogue, post, margin, .. } = self.sources;
        let latest = self.deadline.checked_sub(*margin + SHORTEST_VISIT).unwrap_or(self.deadline);
        let others = places.split_off(SLICE.min(places.len()));
        places.extend_from_slice(self.hand_on(&others, until_ms, SLICES_APART).await);
        // Without a wake queue that works, this invocation does all that it can.
        let is_alone = || post.is_none() || self.outcome().wake_error.is_some();
        let shared_until = latest.min(Instant::now() + SWEEP_TIME);
        let late = Mutex::new(Vec::new());
        let visit = async |place: Arc<Place>, is_first_turn: bool| {
            if Instant::now() < if is_alone() { latest } else { shared_until } {
                // With a wake queue, the source's own wake continues its work.
                return self.visit(&place, None).await.has_more && is_alone();
            }
            if is_first_turn {
                late.lock().unwrap_or_else(PoisonError::into_inner).push(place);
            }
            false
        };
        catalogue.servers.in_turns(places, visit).await;
        let late = late.into_inner().unwrap_or_default();
        let n_unsent = self.hand_on(&late, until_ms, Duration::ZERO).await.len();
        self.outcome().n_left_out += n_unsent;
    }

    /// Returns the sources that it could not hand on.
    async fn hand_on<'p>(
        &self,
        places: &'p [Arc<Place>],
        until_ms: u64,
        apart: Duration,
    ) -> &'p [Arc<Place>] {
        let Some(post) = &self.sources.post else { return places };
        let n_slices = u32::try_from(places.len().div_ceil(SLICE)).unwrap_or(u32::MAX);
        let apart = apart.min(SLICES_WITHIN / n_slices.max(1));
        let mut unsent = places;
        for (slice, nth) in places.chunks(SLICE).zip(1..) {
            let sources = slice.iter().map(|place| place.name().to_owned()).collect();
            let letter = Letter { sweep: Some(Slice { sources, until_ms }), ..Letter::default() };
            if now_ms() >= until_ms || !self.note(post.send(&letter, apart * nth).await) {
                break;
            }
            self.outcome().n_handed_on += slice.len();
            unsent = &unsent[slice.len()..];
        }
        unsent
    }

    /// `woken` is `None` in a sweep. Only a sweep waits long for a connection: otherwise the wakes of a silent server would soon
    /// occupy every instance.
    async fn visit(&self, place: &Arc<Place>, woken: Option<&Woken>) -> Turn {
        let arrived = woken.and_then(|woken| woken.wakes.arrived);
        let Sources { catalogue, visitor, post, .. } = self.sources;
        let plan = async |store: &Store, turn: &Turn| {
            let Some(post) = post else { return Ok(()) };
            match post.plan(place.name(), store, turn, arrived).await {
                Err(PlanError::Database(error)) => {
                    return Err(Failure::of_store(&place.database, &error));
                }
                Err(PlanError::Queue(error)) => _ = self.note(Err(error)),
                Ok(()) => {}
            }
            Ok(())
        };
        let (servers, deadline) = (&catalogue.servers, Some(self.deadline));
        let turn = if woken.is_some() {
            Box::pin(visitor.visit_in_a_hurry(servers, place, deadline, plan)).await
        } else {
            Box::pin(visitor.visit(servers, place, self.is_woken, deadline, plan)).await
        };
        if post.is_some() {
            self.sources.rests.visited(place.name(), turn.took, now_ms());
        }
        self.outcome().totals.add(place.name(), &turn);
        turn
    }

    /// Returns whether it was sent.
    pub(super) fn note(&self, sent: Result<(), WakeError>) -> bool {
        sent.map_err(|error| _ = self.outcome().wake_error.get_or_insert(error)).is_ok()
    }
}
