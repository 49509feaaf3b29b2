//! One log line, with the invocation and the source that it belongs to. In JSON it is flat, with
//! the names of Lambda's own runtimes.

use std::fmt;

use serde_json::{Value, json};
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{Format, FormatFields, Json, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent};
use tracing_subscriber::registry::LookupSpan;

use crate::advice::scope;
use crate::invocation;

/// A flat object with `timestamp`, `level`, `message`, `target` and the event's fields. During an
/// invocation it starts with `faas.coldstart` and `requestId`, which Lambda and Logs Insights use.
pub(super) struct JsonLine(Format<Json>);

impl JsonLine {
    pub(super) fn new() -> Self {
        Self(
            Format::default()
                .json()
                .flatten_event(true)
                .with_current_span(false)
                .with_span_list(false),
        )
    }
}

impl<S, N> FormatEvent<S, N> for JsonLine
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'w> FormatFields<'w> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut object = String::new();
        self.0.format_event(context, Writer::new(&mut object), event)?;
        writer.write_char('{')?;
        if let Some(invocation) = invocation::current() {
            let request_id: Value = json!(invocation.request_id);
            write!(
                writer,
                "\"requestId\":{request_id},\"faas.coldstart\":{},",
                invocation.is_cold_start
            )?;
        }
        if let Some(name) = scope::source() {
            write!(writer, "\"outbox.source\":{},", json!(name))?;
        }
        writer.write_str(object.strip_prefix('{').ok_or(fmt::Error)?)
    }
}

/// A line that reads like a command's other output:
/// `outbox: message is dead (message 7, destination "orders", code "too_large")`.
pub(super) struct Sentence;

impl<S, N> FormatEvent<S, N> for Sentence
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'w> FormatFields<'w> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut sentence = String::new();
        let mut details = Vec::from_iter(scope::source().map(|name| format!("source {name}")));
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| match field.name() {
            "message" => sentence = format!("{value:?}"),
            "outbox.message.id" => details.push(format!("message {value:?}")),
            "messaging.destination.name" => details.push(format!("destination {value:?}")),
            "error.type" | "error.r#type" => details.push(format!("code {value:?}")),
            "error" => details.push(format!("{value:?}")),
            _ => {}
        });
        if details.is_empty() {
            writeln!(writer, "outbox: {sentence}")
        } else {
            writeln!(writer, "outbox: {sentence} ({})", details.join(", "))
        }
    }
}

/// A line for people, after the name of its source if it has one.
#[derive(Default)]
pub(super) struct TextLine(Format);

impl<S, N> FormatEvent<S, N> for TextLine
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'w> FormatFields<'w> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        if let Some(name) = scope::source() {
            write!(writer, "[{name}] ")?;
        }
        self.0.format_event(context, writer, event)
    }
}
