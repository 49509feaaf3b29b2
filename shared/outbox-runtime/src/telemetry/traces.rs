//! Traces: the spans of a function's runs, exported by OTLP at the end of each, if the feature
//! `otel` is compiled in.
//!
//! Without the feature nothing of OpenTelemetry is in the program, [`Traces`] does nothing, and no
//! span is ever made. The spans themselves are in the engine and the publisher; `outbox::telemetry`
//! has their names.

#[cfg(not(feature = "otel"))]
#[path = "traces/none.rs"]
mod exporter;
#[cfg(feature = "otel")]
#[path = "traces/otel.rs"]
mod exporter;

use std::time::Instant;

use crate::settings::Program;
use crate::telemetry::layer::DynLayer;
use exporter::Exporter;

/// Where a function's spans go.
#[derive(Debug)]
pub struct Traces {
    exporter: Option<Exporter>,
    problem: Option<String>,
}

impl Traces {
    /// Sets up the exporter from the standard variables, such as `OTEL_EXPORTER_OTLP_ENDPOINT`,
    /// without connecting. If they are invalid, tracing stays off, and the problem is logged once
    /// the logs start.
    pub fn start(program: Program) -> Self {
        match Exporter::from_env(program) {
            Ok(exporter) => Self { exporter, problem: None },
            Err(problem) => Self { exporter: None, problem: Some(problem) },
        }
    }

    /// No tracing.
    pub fn off() -> Self {
        Self { exporter: None, problem: None }
    }

    /// Exports the finished spans before the response freezes the function. It takes at most two
    /// seconds, or half of the time that is left. If the collector fails, only the spans are lost.
    pub async fn flush(&self, deadline: Instant) {
        if let Some(exporter) = &self.exporter {
            exporter.flush(deadline).await;
        }
    }

    /// Logs why tracing is off although it was configured. Call it after the logs have started.
    pub(crate) fn log_problem(&self) {
        if let Some(error) = &self.problem {
            tracing::error!(error, "tracing is off because an OTEL variable is invalid");
        }
    }

    /// The layer that collects the spans.
    pub(crate) fn layer(&self) -> Option<DynLayer> {
        self.exporter.as_ref().map(Exporter::layer)
    }
}
