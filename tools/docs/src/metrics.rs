//! `docs/reference/metrics.md`.

use outbox::telemetry::{CONVENTIONS, SPANS};
use outbox_runtime::METRICS;

use crate::markdown::{self, code, code_list, table};

const INTRO: &str = "# Metrics and spans

The [service](#service) has metrics for Prometheus, and the [functions](#functions) have metrics for CloudWatch.
[Monitoring](../operating/telemetry.md) says which ones to watch.

## Service

`outbox relay --listen 0.0.0.0:9464` serves these at `/metrics`.";

const SERVICE_NOTES: &str = "\
- Counters move as messages are sent, and start at 0 with each process. Add up the replicas with `sum`.
- The backlog's age, held groups, waiting dead messages, breakers and unknown destinations describe the whole outbox, so combine replicas
  with `max`. All but the dead messages come from the relay's last poll, and are absent before the first poll and after a failed run.
- `destination` is a name from the relay's settings. All other names share the value `(unknown)`, so producers can't add series.
- `outbox_sources_worst` has at most 80 series at a time. [Alarms](../many-outboxes/sources.md#alarms) lists its causes.";

const FUNCTIONS: &str = "## Functions

Each function run logs its metrics in CloudWatch's embedded metric format, which needs no permission or VPC endpoint.
The namespace is `OUTBOX_METRICS_NAMESPACE`.";

const NOTES: &str = "\
- `service` is the function's name. Only the 50 destinations with the oldest messages get a `destination` metric; each is billed.
- Use `Maximum` for seconds, held groups, waiting dead messages, open breakers and sources, and `Sum` for the rest.
- With a wake queue, counts and destination ages of 0 are left out.
- A run that Lambda kills writes nothing, so base failure alarms on Lambda's `Errors`.";

const LEAN: &str = "### Lean metrics

With `Metrics=lean`, a healthy stack pays for three metrics: `outbox.unpaused.age`, and `outbox.run.count` of the relay and the purge.
The other alarms' metrics are written only above 0, and the relay's duration from 80% of its timeout. All alarms still work.

Where data is missing, CloudWatch looks back a few more periods. So `dead-messages`, `dead-waiting`, `held-groups` and
`relay-duration` can clear that much later, and `relay-duration` can count slow runs that are a few more minutes apart.";

pub(crate) fn page() -> String {
    let metrics = METRICS.iter().map(|metric| {
        let dimensions =
            if metric.is_per_destination { "service; service and destination" } else { "service" };
        [
            code(metric.name),
            metric.unit.name().to_owned(),
            dimensions.to_owned(),
            metric.written_by.join(", "),
            metric.about.to_owned(),
        ]
    });
    let of_service = outbox_service::service_metrics()
        .into_iter()
        .map(|metric| [code(&metric.name), metric.kind, code_list(metric.labels), metric.about]);
    let spans = SPANS.iter().map(|span| {
        [
            span.name.to_owned(),
            span.kind.to_owned(),
            span.about.to_owned(),
            code_list(span.attributes),
        ]
    });
    let blocks = [
        INTRO.to_owned(),
        table(["Metric", "Type", "Labels", "Meaning"], of_service),
        SERVICE_NOTES.to_owned(),
        FUNCTIONS.to_owned(),
        table(["Metric", "Unit", "Dimensions", "Function", "Meaning"], metrics),
        NOTES.to_owned(),
        LEAN.to_owned(),
        "## Spans".to_owned(),
        format!(
            "Names follow OpenTelemetry's conventions {CONVENTIONS}. To enable spans, see [Monitoring](../operating/telemetry.md)."
        ),
        table(["Span", "Kind", "Covers", "Attributes"], spans),
    ];
    markdown::page(
        "shared/outbox-service/src/metrics/table.rs, shared/outbox-runtime/src/telemetry/metrics/table.rs or shared/outbox/src/telemetry.rs",
        &blocks,
    )
}
