//! An engine on an in-memory store, with a fake broker whose response depends on the payload.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use outbox::{ClaimCheck, Destinations, Entry, RunPolicy, StoredBody};
use outbox_publish::Publish;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::memory_store::MemoryStore;
use super::*;
use crate::FinishedRun;
use crate::context::RelayContext;
use crate::engine::Engine;

/// The broker accepts it at once.
pub(super) const GOOD: &str = "good";
/// The broker accepts it after two seconds.
pub(super) const SLOW: &str = "slow";
/// The broker rejects it permanently.
pub(super) const INVALID: &str = "invalid";
/// The broker fails its entry with a code for AWS's own failure.
pub(super) const INTERNAL_ERROR: &str = "InternalError";
/// The broker fails its entry with a code that the relay doesn't know.
pub(super) const UNKNOWN_CODE: &str = "SomethingNew";
/// The broker denies its entry.
pub(super) const DENIED: &str = "AccessDeniedException";
/// The broker fails its whole request with HTTP 500, and takes longer than for a success.
pub(super) const FAILS_REQUEST: &str = "fails its request";
/// The broker denies its whole request, sooner than it accepts one.
pub(super) const DENIES_REQUEST: &str = "denies its request";
/// Its request gets no connection.
pub(super) const NOT_CONNECTED: &str = "connect_failed";
/// Its request times out after [`CALL_LIMIT`].
pub(super) const HANGS: &str = "hangs";
/// The relay crashes when it sends it.
pub(super) const POISON: &str = "deadly";
/// The relay crashes three seconds after it has sent it.
pub(super) const SLOW_POISON: &str = "slowly deadly";

pub(super) const CALL_LIMIT: Duration = Duration::from_secs(25);

/// How the broker fails messages that it would otherwise accept.
#[derive(Debug)]
pub(super) enum Outage {
    /// No request gets a connection. Each takes up to three seconds, as with the SDK's retries.
    NoRoute,
    /// It denies each request at once.
    NoPermission,
    /// It fails each request as a whole, as with HTTP 500.
    OfRequests,
    /// It accepts this share of the entries at random, and fails the others with [`INTERNAL_ERROR`].
    OfEntries { accepted_percent: u32, rng: fastrand::Rng },
}

pub(super) struct Rig {
    pub(super) store: MemoryStore,
    pub(super) policy: RunPolicy,
    pub(super) stop: CancellationToken,
    /// Replaces the destinations `a` and `b`.
    pub(super) destinations: Option<Destinations>,
    sent: Arc<Mutex<Vec<(i64, Instant)>>>,
    n_requests: Arc<AtomicUsize>,
    outage: Arc<Mutex<Option<Outage>>>,
}

impl Default for Rig {
    /// Also seeds the engine's jitter, so that a failure can be repeated. To try other seeds, call
    /// `fastrand::seed` afterwards.
    fn default() -> Self {
        fastrand::seed(0);
        Self {
            store: MemoryStore::default(),
            policy: RunPolicy::default(),
            stop: CancellationToken::new(),
            destinations: None,
            sent: Arc::default(),
            n_requests: Arc::default(),
            outage: Arc::default(),
        }
    }
}

impl Rig {
    /// Enqueues a message for the destination `a` or `b`, and returns its id.
    pub(super) fn enqueue(&self, destination: &str, payload: &str) -> i64 {
        self.enqueue_after_crashes(destination, payload, 0)
    }

    /// Like `enqueue`, for a message that has already lost that many claims.
    pub(super) fn enqueue_after_crashes(
        &self,
        destination: &str,
        payload: &str,
        n_lost: i32,
    ) -> i64 {
        let id = i64::try_from(self.store.tables().rows.len()).unwrap() + 1;
        self.store.insert(Message {
            destination: destination.into(),
            payload: payload.into(),
            attempts: n_lost,
            lost_claims: n_lost,
            ..message(id, None)
        });
        id
    }

    pub(super) fn enqueue_many(&self, n: usize, payload: &str) {
        for _ in 0..n {
            self.enqueue("a", payload);
        }
    }

    /// When the requests with that message started.
    pub(super) fn sent_at(&self, id: i64) -> Vec<Instant> {
        let sent = self.sent.lock().unwrap();
        sent.iter().filter(|(sent_id, _)| *sent_id == id).map(|(_, at)| *at).collect()
    }

    /// How many requests the broker got since the last call.
    pub(super) fn take_n_requests(&self) -> usize {
        self.n_requests.swap(0, Ordering::Relaxed)
    }

    pub(super) fn set_outage(&self, outage: Option<Outage>) {
        *self.outage.lock().unwrap() = outage;
    }

    /// A run that has no deadline, and must not crash.
    pub(super) async fn run(&self) -> FinishedRun {
        self.run_until(None).await.expect("the relay crashed")
    }

    pub(super) fn engine(&self, crash: &CancellationToken) -> Engine<Broker, MemoryStore> {
        Engine::new(RelayContext {
            store: self.store.clone(),
            publisher: Broker {
                sent: Arc::clone(&self.sent),
                n_requests: Arc::clone(&self.n_requests),
                outage: Arc::clone(&self.outage),
                crash: crash.clone(),
            },
            destinations: self
                .destinations
                .clone()
                .unwrap_or_else(|| ["a", "b"].map(destination).into_iter().collect()),
            policy: self.policy.clone(),
            claimed_by: "test".into(),
            observer: Box::new(|_| ()),
            is_transient: None,
        })
    }

    /// Runs a new relay. Returns `None` if a poison message crashed it.
    pub(super) async fn run_until(&self, deadline: Option<Instant>) -> Option<FinishedRun> {
        let crash = CancellationToken::new();
        let engine = self.engine(&crash);
        let run = Box::pin(engine.run(self.policy.linger, deadline, &self.stop));
        let in_time = tokio::time::timeout(Duration::from_hours(1), crash.run_until_cancelled(run));
        in_time.await.expect("the run never ends")
    }
}

pub(super) struct Broker {
    sent: Arc<Mutex<Vec<(i64, Instant)>>>,
    n_requests: Arc<AtomicUsize>,
    outage: Arc<Mutex<Option<Outage>>>,
    crash: CancellationToken,
}

impl Broker {
    async fn answer(&self, payload: &str) -> Outcome {
        match payload.trim_end() {
            SLOW => {
                sleep(2 * SECOND).await;
                accepted()
            }
            INVALID => failed(FailureClass::Permanent),
            INTERNAL_ERROR | UNKNOWN_CODE => Outcome::Failed(Failure {
                code: payload.into(),
                ..failure(FailureClass::Transient)
            }),
            DENIED => failed(FailureClass::DestinationFault),
            HANGS => {
                sleep(CALL_LIMIT).await;
                Outcome::Failed(Failure { scope: Scope::Request, ..failure(FailureClass::Unknown) })
            }
            POISON => self.crash_after(Duration::ZERO).await,
            SLOW_POISON => self.crash_after(3 * SECOND).await,
            _ => self.fail_in_outage().map_or_else(accepted, Outcome::Failed),
        }
    }

    /// The code with which that request fails as a whole, and after how many milliseconds.
    fn refusal(&self, request: &[Entry]) -> Option<(&'static str, u64)> {
        match *self.outage.lock().unwrap() {
            Some(Outage::NoRoute) => Some((NOT_CONNECTED, fastrand::u64(..3_000))),
            Some(Outage::NoPermission) => Some((DENIES_REQUEST, 1)),
            _ => [(FAILS_REQUEST, 300), (DENIES_REQUEST, 1), (NOT_CONNECTED, 9)]
                .into_iter()
                .find(|(payload, _)| request.iter().any(|entry| entry.message.payload == *payload)),
        }
    }

    fn fail_in_outage(&self) -> Option<Failure> {
        let scope = match self.outage.lock().unwrap().as_mut()? {
            Outage::NoRoute | Outage::NoPermission => return None,
            Outage::OfRequests => Scope::Request,
            Outage::OfEntries { accepted_percent, rng } => {
                (rng.u32(..100) >= *accepted_percent).then_some(Scope::Entry)?
            }
        };
        Some(Failure { scope, code: INTERNAL_ERROR.into(), ..failure(FailureClass::Transient) })
    }

    async fn crash_after(&self, time: Duration) -> Outcome {
        sleep(time).await;
        self.crash.cancel();
        std::future::pending().await
    }
}

impl Publish for Broker {
    async fn publish(&self, _: &Destination, request: &[Entry]) -> Vec<Outcome> {
        let sent = request.iter().map(|entry| (entry.message.id, Instant::now()));
        self.sent.lock().unwrap().extend(sent);
        self.n_requests.fetch_add(1, Ordering::Relaxed);
        if let Some((code, took_ms)) = self.refusal(request) {
            sleep(Duration::from_millis(took_ms)).await;
            let failure = Failure {
                scope: Scope::Request,
                code: code.into(),
                ..failure(FailureClass::DestinationFault)
            };
            return vec![Outcome::Failed(failure); request.len()];
        }
        sleep(Duration::from_millis(5)).await;
        let answers = request.iter().map(|entry| self.answer(&entry.message.payload));
        futures_util::future::join_all(answers).await
    }

    async fn store(&self, _: &ClaimCheck, _: StoredBody) -> Result<(), Failure> {
        unreachable!("no destination has a bucket")
    }
}
