//! `docs/reference/metrics.md`.

use outbox::telemetry::{CONVENTIONS, SPANS};
use outbox_runtime::METRICS;

use crate::markdown::{self, code, code_list, table};

const INTRO: &str = "# Metrics, run reports and spans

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

const REPORT: &str = r#"## The run report

Each relay run returns a report and logs it as `run finished`. The table `outbox.run` keeps it:

<!-- Given: three_sent_messages -->

```sh
psql "$DATABASE_URL" -XAtc "SELECT jsonb_pretty(report - 'by_destination' - 'settings') FROM outbox.run WHERE function = 'relay' ORDER BY id DESC LIMIT 1"
```

Field | Meaning
---|---
`claimed`, `dispatched`, `retried`, `dead`, `released`, `overtaken`, `expired` | Message counts, as in the [metrics](#functions)
`fenced` | Messages that this run held too long, so that another relay took them over
`drained` | Whether nothing was left to claim. It can be false during a [long transaction](../operating/long-transactions.md).
`oldest_due_seconds` | How long the oldest due message had waited when the run ended
`unknown_destinations` | Up to ten unconfigured destinations with due messages
`duration_ms` | The run's duration
`settings` | Only in the table: a [digest of the relay's settings](status.md#relays-that-differ)"#;

const EXPORT: &str = "### Export spans

The service exports no spans. To export those of the relay's Lambda function, build it with OpenTelemetry:

<!-- Not run: make check-features tests this feature. -->

```sh
cargo lambda build --profile lambda --arm64 --output-format zip -p relay --features otel
```

Add the [AWS collector layer](https://aws-otel.github.io/docs/getting-started/lambda) to `Layers`, and `AWSXRayDaemonWriteAccess` to
the relay's role. Spans go to `OTEL_EXPORTER_OTLP_ENDPOINT` (default `http://localhost:4318`) as protobuf over plain HTTP.
`OTEL_SERVICE_NAME`, `OTEL_RESOURCE_ATTRIBUTES`, `OTEL_TRACES_SAMPLER`, `OTEL_TRACES_SAMPLER_ARG` and `OTEL_SDK_DISABLED` work as
usual.

Exporting adds at most two seconds to a run.";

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
        REPORT.to_owned(),
        "## Spans".to_owned(),
        format!("Names follow OpenTelemetry's conventions {CONVENTIONS}."),
        table(["Span", "Kind", "Covers", "Attributes"], spans),
        EXPORT.to_owned(),
    ];
    markdown::page(
        "shared/outbox-service/src/metrics/table.rs, shared/outbox-runtime/src/telemetry/metrics/table.rs or shared/outbox/src/telemetry.rs",
        &blocks,
    )
}
