//! How long each claim of the relay takes, read from its span.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::span::{Attributes, Id};
use tracing::{Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

/// The span of one claim, whose name docs/reference/metrics.md gives.
const SPAN: &str = "outbox claim";

#[derive(Clone, Default)]
pub(super) struct Claims(Arc<Mutex<Vec<Duration>>>);

impl Claims {
    /// Returns the durations since the last call.
    pub(super) fn take(&self) -> Vec<Duration> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Claims {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        metadata.is_span() && metadata.name() == SPAN
    }

    fn on_new_span(&self, _: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(Instant::now());
        }
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let started = context.span(&id).and_then(|span| span.extensions().get().copied());
        if let Some(started) = started {
            let took = Instant::elapsed(&started);
            self.0.lock().unwrap_or_else(PoisonError::into_inner).push(took);
        }
    }
}
