//! The background task. It works in batches, and each batch sends one wake for every source that
//! asked since the last one.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::queue::{MAX_BATCH, WakeError, WakeQueue};

/// The pause after a batch. All calls during it share the next batch.
const PAUSE: Duration = Duration::from_millis(50);

/// How many requests a batch has open at once.
const MAX_REQUESTS: usize = 8;

/// The bodies of the wakes that no batch has taken yet.
type Pending = Arc<Mutex<HashSet<String>>>;

/// The callers' end of the task, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct WakeTask {
    pending: Pending,
    n_asked: watch::Sender<u64>,
    n_served: watch::Receiver<u64>,
    has_warned_of_name: AtomicBool,
}

impl WakeTask {
    pub(crate) fn start(queue: WakeQueue) -> Self {
        let pending = Pending::default();
        let ((n_asked, asked), (served, n_served)) = (watch::channel(0), watch::channel(0));
        tokio::spawn(serve(queue, Arc::clone(&pending), asked, served));
        Self { pending, n_asked, n_served, has_warned_of_name: AtomicBool::new(false) }
    }

    pub(crate) fn ask(&self, body: &str) {
        // The body goes first, so that a batch which sees the new count has the body too.
        self.pending.lock().unwrap_or_else(PoisonError::into_inner).insert(body.to_owned());
        self.n_asked.send_modify(|n| *n += 1);
    }

    /// Waits for the wakes asked for so far.
    pub(crate) async fn served(&self) {
        let n_asked = *self.n_asked.borrow();
        let mut n_served = self.n_served.clone();
        _ = n_served.wait_for(|&n| n >= n_asked).await;
    }

    /// Warns once, and without the name, which could be any text.
    pub(crate) fn warn_of_invalid_name(&self) {
        if !self.has_warned_of_name.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                error.r#type = WakeError::invalid_source().code(),
                "no wake was sent: a source's name has 1 to 63 letters, digits, - and _"
            );
        }
    }
}

async fn serve(
    queue: WakeQueue,
    pending: Pending,
    mut asked: watch::Receiver<u64>,
    served: watch::Sender<u64>,
) {
    let mut last_result = Ok(());
    while asked.changed().await.is_ok() {
        let n_asked = *asked.borrow_and_update();
        let bodies = std::mem::take(&mut *pending.lock().unwrap_or_else(PoisonError::into_inner));
        if !bodies.is_empty() {
            let result = send_batch(&queue, bodies.into_iter().collect()).await;
            // An outage is logged once, not for every commit.
            if let (Err(error), true) = (&result, result != last_result) {
                tracing::warn!(error.r#type = error.code(), "could not send to the wake queue");
            }
            last_result = result;
        }
        served.send_replace(n_asked);
        sleep(PAUSE).await;
    }
}

/// Tries every batch, and returns the first failure.
async fn send_batch(queue: &WakeQueue, bodies: Vec<String>) -> Result<(), WakeError> {
    let mut batches = bodies.chunks(MAX_BATCH);
    let mut requests = JoinSet::new();
    let mut result = Ok(());
    loop {
        for batch in batches.by_ref().take(MAX_REQUESTS - requests.len()) {
            let (queue, batch) = (queue.clone(), batch.to_vec());
            requests.spawn(async move { queue.send_batch(&batch).await });
        }
        match requests.join_next().await {
            Some(Ok(sent)) => result = result.and(sent),
            Some(Err(_runtime_is_stopping)) => {}
            None => return result,
        }
    }
}
