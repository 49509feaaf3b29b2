//! Wake-ups: which wakes need a run, and the delayed wakes that the relay sends to itself.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use outbox_engine::RunReport;
use outbox_runtime::Metrics;
use outbox_store::{Error, Store};
use outbox_wake::WakeQueue;

use crate::event::{OwnWake, Wake};

/// How far the clocks of SQS and of two containers may differ.
const CLOCK_ERROR_MS: u64 = 1_000;

/// The relay plans at most a day ahead, so a later time is not its own.
const LONGEST_WAIT_MS: u64 = 24 * 3_600_000;

/// Newer wakes may be queued behind old ones, so only this many invocations in a row go without a run.
const MAX_SKIPPED: u64 = 3;

/// Time left to answer the invocation.
const MARGIN: Duration = Duration::from_millis(200);

pub(crate) struct WakeUps {
    queue: WakeQueue,
    store: Store,
    destinations: Vec<String>,
    metrics: Metrics,
    /// Every message committed before this time has been sent, or has a delayed wake.
    served_until_ms: AtomicU64,
    n_skipped: AtomicU64,
}

impl WakeUps {
    pub(crate) fn new(
        queue: WakeQueue,
        store: Store,
        destinations: Vec<String>,
        metrics: Metrics,
    ) -> Self {
        Self {
            queue,
            store,
            destinations,
            metrics,
            served_until_ms: AtomicU64::new(0),
            n_skipped: AtomicU64::new(0),
        }
    }

    /// Returns the wakes that need a run. It does not use the database, which may be paused.
    pub(crate) async fn sort_out(&self, wakes: &[Wake]) -> Vec<Wake> {
        let may_skip = self.n_skipped.fetch_add(1, Ordering::Relaxed) < MAX_SKIPPED;
        let mut due = Vec::new();
        for &wake in wakes {
            let is_done = match wake {
                Wake::Commit { sent_ms } => {
                    may_skip
                        && sent_ms.saturating_add(CLOCK_ERROR_MS)
                            < self.served_until_ms.load(Ordering::Relaxed)
                }
                Wake::Own(OwnWake::Probe {}) => true,
                // SQS delays for 15 minutes at most, so a longer wait takes several messages.
                Wake::Own(own @ OwnWake::Delayed { due_ms, .. }) => {
                    let wait_ms = due_ms.saturating_sub(now_ms());
                    (CLOCK_ERROR_MS..=LONGEST_WAIT_MS).contains(&wait_ms)
                        && self.send(own, Duration::from_millis(wait_ms)).await
                }
            };
            due.extend((!is_done).then_some(wake));
        }
        due
    }

    /// Runs beside a timer's run. It tests the queue, and arranges a wake in case that run dies, since no message would come back.
    pub(crate) async fn beside_timer(&self, deadline: Instant) {
        let both = async {
            if self.send(OwnWake::Probe {}, Duration::ZERO).await
                && self.plan(None, 0).await.is_err()
            {
                // The run reports the failing database. This wake tries again before the next timer.
                self.send(
                    OwnWake::Delayed { due_ms: 0, key: 0, n_futile: 0 },
                    Duration::from_mins(1),
                )
                .await;
            }
        };
        _ = tokio::time::timeout(time_left(deadline), both).await;
    }

    /// Arranges a wake for whatever a run has left.
    pub(crate) async fn after_run(
        &self,
        report: &RunReport,
        started_ms: u64,
        wakes: &[Wake],
        deadline: Instant,
    ) -> Result<(), Error> {
        let delayed = wakes.iter().filter_map(|wake| match wake {
            Wake::Own(OwnWake::Delayed { key, n_futile, .. }) => {
                Some((*key, n_futile.saturating_add(1)))
            }
            _ => None,
        });
        let (arrived, n_futile) = delayed.max().unzip();
        let n_futile =
            n_futile.filter(|_| report.dispatched + report.retried + report.dead == 0).unwrap_or(0);
        let time = time_left(deadline);
        let planned = tokio::time::timeout(time, self.plan(arrived, n_futile)).await;
        if planned.unwrap_or(Err(Error::Timeout(time)))? {
            self.served_until_ms.store(started_ms, Ordering::Relaxed);
            self.n_skipped.store(0, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Sends the next delayed wake if one is needed. Returns false if the queue did not take it.
    async fn plan(&self, arrived: Option<i64>, n_futile: u8) -> Result<bool, Error> {
        let Some(next) = self.store.next_wake(&self.destinations, arrived, n_futile).await? else {
            return Ok(true);
        };
        let due_ms = now_ms() + next.delay.as_secs() * 1_000;
        let is_sent =
            self.send(OwnWake::Delayed { due_ms, key: next.key, n_futile }, next.delay).await;
        if is_sent {
            self.store.wake_sent(next).await?;
        }
        Ok(is_sent)
    }

    /// Returns whether the queue took it. A failure raises the alarm, and leaves the work to the timer.
    async fn send(&self, wake: OwnWake, delay: Duration) -> bool {
        let sent = self.queue.send(&serde_json::json!(wake).to_string(), delay).await;
        if let Err(error) = &sent {
            tracing::warn!(error.r#type = error.code(), "could not send to the wake queue");
            self.metrics.wake_failed();
        }
        sent.is_ok()
    }
}

/// Milliseconds since 1970, by this machine's clock.
pub(crate) fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis().try_into().unwrap_or(0)
}

fn time_left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now() + MARGIN)
}
