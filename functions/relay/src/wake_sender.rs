//! Sends the relay's own messages to the wake queue.
//!
//! Each woken invocation sends the next wake, and Lambda then deletes the one that started it. If
//! the next wake can't be sent because of a temporary error, the invocation fails, so that SQS
//! delivers the old one again (`redelivery_helps`).

use std::cell::RefCell;
use std::time::{Duration, UNIX_EPOCH};

use outbox_runtime::FunctionMetrics;
use outbox_sources::scheduler::Name;
use outbox_store::{NextWake, Store};
use outbox_wake::{WakeError, WakeQueue};
use serde::Serialize;

use crate::bodies::{Body, Slice};
use crate::event::DelayedWake;
use crate::limits::{SLICE, SLICES_WITHIN};

/// Sends to the wake queue, and remembers whether that has failed in this invocation.
pub(crate) struct WakeSender {
    queue: WakeQueue,
    metrics: FunctionMetrics,
    /// The first send of this invocation that failed.
    pub(crate) error: RefCell<Option<WakeError>>,
}

impl WakeSender {
    pub(crate) fn new(queue: WakeQueue, metrics: FunctionMetrics) -> Self {
        Self { queue, metrics, error: RefCell::default() }
    }

    /// Whether no send of this invocation has failed.
    pub(crate) fn works(&self) -> bool {
        self.error.borrow().is_none()
    }

    /// Sends the wake that the database has asked for, and then records it there.
    pub(crate) async fn send_next(
        &self,
        source: &str,
        store: &Store,
        next: Option<NextWake>,
        n_futile: u8,
    ) -> Result<(), outbox_store::Error> {
        let Some(next) = next else { return Ok(()) };
        let due_ms = now_ms() + next.delay.as_secs() * 1_000;
        let delayed = Some(DelayedWake { due_ms, key: next.key, n_futile });
        let is_sent = self.send(&Body { delayed, ..Body::waking(source) }, next.delay).await;
        if is_sent {
            store.wake_sent(next).await?;
        }
        Ok(())
    }

    /// Sends an early wake again for the rest of its wait. If that fails, the caller must replace
    /// the wake.
    pub(crate) async fn resend_early_wake(
        &self,
        source: &str,
        wake: DelayedWake,
    ) -> Result<(), WakeError> {
        let wait = Duration::from_millis(wake.due_ms.saturating_sub(now_ms()));
        self.try_send(&Body { delayed: Some(wake), ..Body::waking(source) }, wait).await
    }

    /// Hands sources to other invocations, in slices that start `apart`. Returns how many of the
    /// first were handed on.
    pub(crate) async fn hand_on(&self, names: &[Name], until_ms: u64, apart: Duration) -> usize {
        let n_slices = u32::try_from(names.len().div_ceil(SLICE)).unwrap_or(u32::MAX);
        let apart = apart.min(SLICES_WITHIN / n_slices.max(1));
        let mut n_handed_on = 0;
        for (slice, nth) in names.chunks(SLICE).zip(1..) {
            let sources = slice.iter().map(ToString::to_string).collect();
            let body = Body { sweep: Some(Slice { sources, until_ms }), ..Body::default() };
            if now_ms() >= until_ms {
                break;
            }
            let is_sent = self.send(&body, apart * nth).await;
            if !is_sent {
                break;
            }
            n_handed_on += slice.len();
        }
        n_handed_on
    }

    /// Sends a message, and returns whether it did. A failure is kept in `error`.
    pub(crate) async fn send(&self, body: &impl Serialize, delay: Duration) -> bool {
        let Err(error) = self.try_send(body, delay).await else { return true };
        self.error.borrow_mut().get_or_insert(error);
        false
    }

    /// Sends a message. A failure is logged, and raises the alarm.
    async fn try_send(&self, body: &impl Serialize, delay: Duration) -> Result<(), WakeError> {
        let body = serde_json::to_string(body).expect("a wake has string keys");
        // A request of the SDK is large, and most invocations make none.
        Box::pin(self.queue.send(&body, delay)).await.inspect_err(|error| {
            tracing::warn!(error.r#type = error.code(), "could not send to the wake queue");
            self.metrics.wake_failed();
        })
    }
}

/// Milliseconds since 1970, by this machine's clock.
pub(crate) fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis().try_into().unwrap_or(0)
}
