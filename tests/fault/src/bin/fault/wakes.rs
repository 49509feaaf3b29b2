//! The wake queue, which loses, delays, duplicates and refuses the wakes of producers and relays.
//!
//! These faults are counted here and stay out of the history, because they must never explain a
//! duplicate.

pub(crate) mod api;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fastrand::Rng;
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::log::now;
use crate::world::World;

/// The batch size of the template's event source.
const BATCH: usize = 10;
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(2);
const BETWEEN_PRODUCER_WAKES: Duration = Duration::from_millis(250);

/// Each sender's wakes cycle through these outcomes, so that even a rare sender gets them all.
const OUTCOMES: [Outcome; 7] = [
    Outcome::Intact,
    Outcome::Lost,
    Outcome::Duplicated,
    Outcome::Intact,
    Outcome::Refused,
    Outcome::Late,
    Outcome::Intact,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Intact,
    Lost,
    Late,
    Duplicated,
    Refused,
}

pub(crate) struct WakeQueue {
    /// Notified after each commit.
    committed: Notify,
    state: Mutex<State>,
}

struct State {
    rng: Rng,
    /// SQS records, and when each becomes visible.
    waiting: Vec<(Instant, Value)>,
    counts: BTreeMap<String, usize>,
    /// The sources with commits since the last wakes.
    unwoken: BTreeSet<String>,
}

impl WakeQueue {
    pub(crate) fn new(seed: u64) -> Self {
        let state = State {
            rng: Rng::with_seed(seed),
            waiting: vec![],
            counts: BTreeMap::new(),
            unwoken: BTreeSet::new(),
        };
        Self { committed: Notify::new(), state: Mutex::new(state) }
    }

    /// Schedules a wake for that source. A single outbox has an empty name.
    pub(crate) fn note_commit(&self, source: &str) {
        self.state().unwoken.insert(source.to_owned());
        self.committed.notify_one();
    }

    /// Removes up to one batch of visible records.
    pub(crate) fn receive(&self) -> Vec<Value> {
        let mut state = self.state();
        let visible = state.waiting.extract_if(.., |(at, _)| *at <= Instant::now());
        visible.take(BATCH).map(|(_, record)| record).collect()
    }

    /// Counts an invocation. If it failed, its records come back.
    pub(crate) fn finish(&self, records: Vec<Value>, succeeded: bool) {
        let mut state = self.state();
        if succeeded {
            state.count("invocations_succeeded".to_owned());
        } else {
            state.count("invocations_failed".to_owned());
            let at = Instant::now() + VISIBILITY_TIMEOUT;
            state.waiting.extend(records.into_iter().map(|record| (at, record)));
        }
    }

    pub(crate) fn counts(&self) -> BTreeMap<String, usize> {
        self.state().counts.clone()
    }

    fn send(&self, sender: &str, body: &str, delay: Duration) -> Outcome {
        let mut state = self.state();
        let outcome = OUTCOMES[state.count(format!("{sender}_sent")) % OUTCOMES.len()];
        state.count(format!("{sender}_{outcome:?}").to_lowercase());
        let due = Instant::now() + delay;
        let late = due + Duration::from_millis(state.rng.u64(500..12_000));
        let times = match outcome {
            Outcome::Intact => vec![due],
            Outcome::Late => vec![late],
            Outcome::Duplicated => vec![due, late],
            Outcome::Lost | Outcome::Refused => vec![],
        };
        let attributes = json!({ "SentTimestamp": (now() / 1000).to_string() });
        let record = json!({ "eventSource": "aws:sqs", "body": body, "attributes": attributes });
        state.waiting.extend(times.into_iter().map(|at| (at, record.clone())));
        outcome
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Adds one, and returns the new count.
    fn count(&mut self, name: String) -> usize {
        let count = self.counts.entry(name).or_default();
        *count += 1;
        *count
    }
}

/// Coalesces the producers' commits into wakes, as an application does.
pub(crate) async fn wake_after_commits(world: Arc<World>) {
    while world.shutdown.run_until_cancelled(world.wakes.committed.notified()).await.is_some() {
        let sources = std::mem::take(&mut world.wakes.state().unwoken);
        for source in sources {
            let named = json!({ "source": source }).to_string();
            world.wakes.send(
                "producer",
                if source.is_empty() { "wake" } else { &named },
                Duration::ZERO,
            );
        }
        tokio::time::sleep(BETWEEN_PRODUCER_WAKES).await;
    }
}
