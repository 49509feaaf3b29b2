//! Sends the relay's own messages to the wake queue, where it serves many outboxes.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use outbox_runtime::Metrics;
use outbox_sources::Turn;
use outbox_store::Store;
use outbox_wake::{WakeError, WakeQueue};
use serde::Serialize;

use super::mail::Letter;
use crate::event::DelayedWake;
use crate::wake_ups::{PlanError, now_ms, rules};

/// As often as SQS delivers the wake of a single outbox. After that, the timer takes over.
pub(super) const MOST_RETRIES: u8 = 15;

const LONGEST_RETRY_WAIT: Duration = Duration::from_mins(1);

pub(super) struct Post {
    queue: WakeQueue,
    metrics: Metrics,
    /// With that of the probe.
    destinations: Vec<String>,
    /// When the retry that this container has sent for a source is due.
    retries_ms: Mutex<HashMap<String, u64>>,
}

impl Post {
    pub(super) fn new(queue: WakeQueue, metrics: Metrics, destinations: Vec<String>) -> Self {
        Self { queue, metrics, destinations, retries_ms: Mutex::default() }
    }

    /// Arranges the source's next wake, unless one is on its way. A source with more to send goes to the back of the queue at once.
    pub(super) async fn plan(
        &self,
        source: &str,
        store: &Store,
        turn: &Turn,
        arrived: Option<DelayedWake>,
    ) -> Result<(), PlanError> {
        // The database must forget a wake that has arrived, even if nothing waits.
        if turn.is_idle && arrived.is_none() {
            return Ok(());
        }
        let n_futile = rules::n_futile(arrived, &turn.report.counts);
        let next =
            store.next_wake(&self.destinations, arrived.map(|wake| wake.key), n_futile).await;
        let Some(next) = next.map_err(PlanError::Database)? else { return Ok(()) };
        let goes_on = turn.has_more && next.delay <= Duration::from_secs(1);
        let delay = if goes_on { Duration::ZERO } else { next.delay };
        let wake =
            DelayedWake { due_ms: now_ms() + delay.as_secs() * 1_000, key: next.key, n_futile };
        self.send_delayed(source, wake).await.map_err(PlanError::Queue)?;
        store.wake_sent(next).await.map_err(PlanError::Database)
    }

    pub(super) async fn send_delayed(
        &self,
        source: &str,
        wake: DelayedWake,
    ) -> Result<(), WakeError> {
        let wait = Duration::from_millis(wake.due_ms.saturating_sub(now_ms()));
        self.send(&Letter { delayed: Some(wake), ..Letter::to(source) }, wait).await
    }

    /// Wakes a source again that could not be served. Failing the invocation instead would repeat the other sources' wakes too.
    ///
    /// A container has one retry of a source on its way at most, however many wakes its producers send.
    pub(super) async fn retry(&self, source: &str, n_failures: u8) -> Result<(), WakeError> {
        let retries_ms = || self.retries_ms.lock().unwrap_or_else(PoisonError::into_inner);
        // A second of slack, because a retry that arrives a moment early must not count as still on its way.
        retries_ms().retain(|_, due_ms| *due_ms > now_ms() + 1_000);
        if n_failures >= MOST_RETRIES || retries_ms().contains_key(source) {
            return Ok(());
        }
        let wait = Duration::from_secs(3 << n_failures).min(LONGEST_RETRY_WAIT);
        let due_ms = now_ms() + wait.as_secs() * 1_000;
        self.send(&Letter { n_failures: Some(n_failures + 1), ..Letter::to(source) }, wait).await?;
        retries_ms().insert(source.to_owned(), due_ms);
        Ok(())
    }

    /// Every failure is logged and raises the alarm.
    pub(super) async fn send(
        &self,
        body: &impl Serialize,
        delay: Duration,
    ) -> Result<(), WakeError> {
        let body = serde_json::to_string(body).expect("a wake has string keys");
        Box::pin(self.queue.send(&body, delay)).await.inspect_err(|error| {
            tracing::warn!(error.r#type = error.code(), "could not send to the wake queue");
            self.metrics.wake_failed();
        })
    }
}
