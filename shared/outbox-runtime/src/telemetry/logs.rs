//! Logs: one line an event, a constant message and fields, and no secret at any level.
//!
//! `OUTBOX_LOG_LEVEL` applies only to our own code. Libraries stay at warn, because below that the
//! driver logs whole statements, and the SDK logs headers and bodies. `RUST_LOG` is ignored for the
//! same reason. `AWS_LAMBDA_LOG_LEVEL` is ignored because Lambda already filters by it.

mod line;

use std::any::Any;
use std::io;
use std::panic::{self, PanicHookInfo};

use line::{JsonLine, Sentence, TextLine};
use tracing::level_filters::LevelFilter;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{FilterExt, Targets, filter_fn};
use tracing_subscriber::fmt::format::JsonFields;
use tracing_subscriber::fmt::{self, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

pub use crate::advice::scope::{about_source, of_source};
use crate::settings::{LogFormat, Logs};
use crate::telemetry::layer::{DynLayer, OWN};
use crate::telemetry::traces::Traces;

/// Where logs go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// Standard output: Lambda takes it line by line.
    Stdout,
    /// Standard error, for a command line whose output is its answer.
    Stderr,
}

/// Starts the logs of this process. A second call changes nothing.
pub fn init(logs: &Logs, stream: Stream) {
    match stream {
        Stream::Stdout => init_function(logs, &Traces::off()),
        Stream::Stderr => start(vec![lines(logs, io::stderr)]),
    }
}

/// Starts the logs of a command that a person watches: only errors, each as a short sentence.
pub fn init_for_a_person() {
    let lines = fmt::layer().with_writer(io::stderr).event_format(Sentence);
    start(vec![lines.with_filter(filter(LevelFilter::ERROR).and(filter_fn(is_no_span))).boxed()]);
}

/// Starts the logs of a function, its panics among them, and its traces.
pub fn init_function(logs: &Logs, traces: &Traces) {
    start(traces.layer().into_iter().chain([lines(logs, io::stdout)]).collect());
    panic::set_hook(Box::new(log_panic));
    traces.log_problem();
}

fn start(layers: Vec<DynLayer>) {
    // It fails only if this process already has a logger.
    drop(tracing_subscriber::registry().with(layers).try_init());
}

/// What [`init`] installs, writing somewhere else: for tests.
pub fn subscriber<W>(logs: &Logs, writer: W) -> impl Subscriber + Send + Sync + use<W>
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    tracing_subscriber::registry().with(lines(logs, writer))
}

fn lines<W>(logs: &Logs, writer: W) -> DynLayer
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let lines = fmt::layer().with_writer(writer).with_ansi(false);
    let lines: DynLayer = match logs.format {
        LogFormat::Json => {
            lines.event_format(JsonLine::new()).fmt_fields(JsonFields::new()).boxed()
        }
        LogFormat::Text => lines.event_format(TextLine::default()).boxed(),
    };
    // This layer ignores spans, so they are never created unless tracing is on.
    lines.with_filter(filter(logs.level).and(filter_fn(is_no_span))).boxed()
}

fn is_no_span(it: &Metadata<'_>) -> bool {
    !it.is_span()
}

/// Logs a panic as one line. A search by request id wouldn't find Rust's own lines on standard
/// error.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let error = constant_text(panic.payload())
        .unwrap_or("the panic message is not shown, as it may quote a payload");
    let location = panic.location().map(ToString::to_string);
    tracing::error!(error.r#type = "panic", error, location, "panicked");
}

/// A panic's text, if it is a constant. A panic from `unwrap` shows the error, which may quote a
/// payload.
fn constant_text(panic: &dyn Any) -> Option<&'static str> {
    panic.downcast_ref().copied()
}

fn filter(level: LevelFilter) -> Targets {
    Targets::new()
        .with_default(level.min(LevelFilter::WARN))
        // The pool warns about each connection that it replaces, which is normal after a freeze.
        .with_target("deadpool", LevelFilter::OFF)
        // The runtime would repeat what the function has already logged about a failure or a panic.
        .with_target("lambda_runtime::layers::panic", LevelFilter::OFF)
        .with_targets(OWN.map(|own| (own, level)))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    /// Logs a few sample events with these settings, and returns the output.
    fn logged(level: LevelFilter, format: LogFormat) -> String {
        #[derive(Clone, Default)]
        struct Captured(Arc<Mutex<Vec<u8>>>);
        impl io::Write for Captured {
            fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
                self.0.lock().expect("no writer panics").extend_from_slice(bytes);
                Ok(bytes.len())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let captured = Captured::default();
        let writer = captured.clone();
        let subscriber = subscriber(&Logs { level, format }, move || writer.clone());
        tracing::subscriber::with_default(subscriber, || {
            tracing::debug!(target: "outbox_store::claim", "ours at debug");
            tracing::info!(target: "relay", messages = 3, "ours at info");
            tracing::warn!(target: "aws_config", "a library at warn");
            tracing::info!(target: "aws_smithy_runtime", "a library at info");
            tracing::trace!(target: "hyper::proto", "a library at trace");
            tracing::warn!(target: "deadpool.postgres", "the pool at warn");
        });
        let bytes = captured.0.lock().expect("no writer panics").clone();
        String::from_utf8(bytes).expect("logs are text")
    }

    fn messages(level: LevelFilter) -> Vec<String> {
        let lines = logged(level, LogFormat::Json);
        let message_of = |line| {
            let line: serde_json::Value = serde_json::from_str(line).expect("a line is JSON");
            line["message"].as_str().expect("a line has a message").to_owned()
        };
        lines.lines().map(message_of).collect()
    }

    #[test]
    fn a_panics_text_is_logged_only_if_it_is_a_constant() {
        let text = |panics: fn()| {
            let panic = panic::catch_unwind(panics).expect_err("it panics");
            constant_text(&*panic)
        };
        assert_eq!(text(|| panic!("no customer")), Some("no customer"));
        let quoting = || _ = serde_json::from_str::<u32>(r#""s3cret""#).expect("a number");
        assert_eq!(text(quoting), None);
    }

    /// Spans would cost an allocation for each request and each statement.
    #[test]
    fn no_spans_are_created_unless_they_are_exported() {
        let logs = Logs { level: LevelFilter::TRACE, format: LogFormat::Json };
        tracing::subscriber::with_default(subscriber(&logs, io::sink), || {
            let span = tracing::info_span!(target: "outbox_engine::span", "outbox run");
            assert!(span.is_disabled());
            assert!(
                tracing::enabled!(target: "outbox_engine", tracing::Level::INFO),
                "events stay enabled"
            );
        });
    }

    /// Below that level, libraries log statements, headers and bodies.
    #[test]
    fn at_any_level_libraries_stay_at_warn() {
        let all = ["ours at debug", "ours at info", "a library at warn"];
        assert_eq!(messages(LevelFilter::TRACE), all);
        assert_eq!(messages(LevelFilter::DEBUG), all);
        assert_eq!(messages(LevelFilter::INFO), all[1..]);
        assert_eq!(messages(LevelFilter::WARN), all[2..]);
        assert!(messages(LevelFilter::ERROR).is_empty());
    }

    #[test]
    fn a_line_is_flat_json_or_plain_text() {
        let json = logged(LevelFilter::INFO, LogFormat::Json);
        let line: serde_json::Value =
            serde_json::from_str(json.lines().next().expect("a line")).expect("JSON");
        assert_eq!(line["level"], "INFO");
        assert_eq!(line["message"], "ours at info");
        assert_eq!(line["messages"], 3);
        assert!(line["timestamp"].is_string());

        assert_eq!(line.get("requestId"), None, "outside an invocation");

        let text = logged(LevelFilter::INFO, LogFormat::Text);
        assert!(
            text.lines().next().expect("a line").ends_with("INFO relay: ours at info messages=3")
        );
    }
}
