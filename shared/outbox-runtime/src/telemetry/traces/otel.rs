//! Spans by OpenTelemetry: kept until a run ends, then exported in one request.
//!
//! The SDK's own batching sends from a background thread at any time. That doesn't work in a
//! function, which is frozen between runs.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use opentelemetry::trace::{Span as _, TraceContextExt, TracerProvider};
use opentelemetry::{Context, Key, KeyValue};
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    SdkTracerProvider, Span, SpanData, SpanExporter as _, SpanProcessor,
};
use outbox::telemetry::attribute;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;

use crate::invocation;
use crate::settings::Program;
use crate::telemetry::layer::{DynLayer, is_own};

/// The most spans to keep for a run, which is a few megabytes. Later ones are dropped and counted.
const MOST_SPANS: usize = 4_096;

/// Time to export. A collector is beside the function, and answers in milliseconds.
const LONGEST_EXPORT: Duration = Duration::from_secs(2);

/// Collects spans until `flush` exports them.
#[derive(Debug)]
pub(super) struct Exporter {
    provider: SdkTracerProvider,
    ended: Ended,
    otlp: SpanExporter,
}

impl Exporter {
    pub(super) fn from_env(program: Program) -> Result<Option<Self>, String> {
        let is_disabled = std::env::var("OTEL_SDK_DISABLED");
        if is_disabled.is_ok_and(|disabled| disabled.eq_ignore_ascii_case("true")) {
            return Ok(None);
        }
        let exporter = SpanExporter::builder().with_http().build();
        let mut otlp = exporter.map_err(|error| error.to_string())?;
        let resource = resource(program);
        otlp.set_resource(&resource);
        let ended = Ended::default();
        let provider = SdkTracerProvider::builder()
            .with_resource(resource)
            .with_span_processor(ended.clone())
            .build();
        Ok(Some(Self { provider, ended, otlp }))
    }

    pub(super) fn layer(&self) -> DynLayer {
        tracing_opentelemetry::layer()
            .with_tracer(self.provider.tracer("outbox"))
            .with_location(false)
            .with_threads(false)
            .with_tracked_inactivity(false)
            .with_target(false)
            .with_filter(filter_fn(|it| it.is_span() && is_own(it.target())))
            .boxed()
    }

    pub(super) async fn flush(&self, deadline: Instant) {
        let Buffer { spans, n_dropped } = self.ended.take();
        if n_dropped > 0 {
            tracing::warn!(n_dropped, "too many spans in one run; the rest were dropped");
        }
        if spans.is_empty() {
            return;
        }
        let n_spans = spans.len();
        let time = LONGEST_EXPORT.min(deadline.saturating_duration_since(Instant::now()) / 2);
        match tokio::time::timeout(time, self.otlp.export(spans)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(n_spans, %error, "spans were not exported"),
            Err(_) => {
                let timeout_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
                tracing::warn!(n_spans, timeout_ms, "spans were not exported in time");
            }
        }
    }
}

/// The service that the spans belong to: from `OTEL_SERVICE_NAME` or `OTEL_RESOURCE_ATTRIBUTES`, or
/// else the function.
fn resource(program: Program) -> Resource {
    let given = Resource::builder().build();
    let name = given.get(&Key::from_static_str("service.name"));
    if name.is_some_and(|name| !name.as_str().starts_with("unknown_service")) {
        return given;
    }
    Resource::builder().with_service_name(invocation::function_name(program)).build()
}

/// The spans that have ended and are not exported yet.
#[derive(Clone, Debug, Default)]
struct Ended(Arc<Mutex<Buffer>>);

#[derive(Debug, Default)]
struct Buffer {
    spans: Vec<SpanData>,
    n_dropped: usize,
}

impl Ended {
    fn take(&self) -> Buffer {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl SpanProcessor for Ended {
    /// A span without a parent is a run, and gets the invocation's id.
    fn on_start(&self, span: &mut Span, parent: &Context) {
        if !parent.has_active_span()
            && let Some(invocation) = invocation::current()
        {
            let id = invocation.request_id.clone();
            span.set_attribute(KeyValue::new(attribute::INVOCATION_ID, id));
            span.set_attribute(KeyValue::new(attribute::COLD_START, invocation.is_cold_start));
        }
    }

    fn on_end(&self, span: SpanData) {
        if !span.span_context.is_sampled() {
            return;
        }
        let mut buffer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if buffer.spans.len() < MOST_SPANS {
            buffer.spans.push(span);
        } else {
            buffer.n_dropped += 1;
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}
