//! Tests the Prometheus metrics. A *source* is one of many outboxes that a relay serves.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

use outbox_sources::TroubledSource;
use outbox_store::Breaker;

use super::*;

fn shared_destinations() -> Destinations {
    let json = r#"{"orders": "arn:aws:sqs:eu-west-1:123456789012:orders-{source}"}"#;
    Destinations::shared_from_json(json).unwrap()
}

fn value(metrics: &PrometheusMetrics, series: &str) -> Option<f64> {
    metrics.text().lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
}

fn failing(oldest_due_seconds: f64, paused: bool) -> DueDestination {
    DueDestination {
        destination: "orders".to_owned(),
        oldest_due_seconds,
        first_fresh_id: None,
        has_ungrouped: true,
        has_groups: false,
        has_suspects: false,
        held_groups: 0,
        paused,
        failed_requests: 9,
        breaker: Breaker::Open,
    }
}

/// Two sources share a destination, and one has paused it. The `unpaused` metrics must still show
/// the other source's backlog and open breaker.
#[test]
fn paused_and_unpaused_sources_of_one_destination_have_separate_metrics() {
    let metrics = PrometheusMetrics::new();
    metrics.configured(&shared_destinations());
    let names = [
        "backlog_age_seconds",
        "paused_age_seconds",
        "unpaused_age_seconds",
        "breaker_open",
        "unpaused_breakers",
    ];
    let values =
        || names.map(|name| value(&metrics, &format!(r#"outbox_{name}{{destination="orders"}}"#)));
    metrics.progress(RunProgress::Scanned(&[failing(900.0, true)]));
    assert_eq!(values(), [900.0, 900.0, 0.0, 1.0, 0.0].map(Some));
    metrics.progress(RunProgress::Scanned(&[failing(900.0, true), failing(400.0, false)]));
    assert_eq!(values(), [900.0, 900.0, 400.0, 2.0, 1.0].map(Some));
    metrics.forget_backlog();
    assert_eq!(values(), [None; 5]);
}

#[test]
fn a_reload_keeps_the_counts_of_a_shared_destination() {
    let metrics = PrometheusMetrics::new();
    metrics.configured(&shared_destinations());
    metrics.table.sent.get_or_create(&sent_labels("orders", "accepted")).inc();
    metrics.configured(&shared_destinations());
    let sent = r#"outbox_sent_messages_total{destination="orders",outcome="accepted"}"#;
    assert_eq!(value(&metrics, sent), Some(1.0));
}

#[test]
fn a_source_has_its_own_time_series_only_while_it_is_among_the_least_healthy() {
    let metrics = PrometheusMetrics::new();
    for source in ["acme", "globex"] {
        let worst =
            vec![TroubledSource { source: source.to_owned(), cause: "invalid", value: 1.0 }];
        metrics.sources(&Health { n_sources: 3, n_unvisited: 0, n_invalid: 1, worst });
    }
    let series = [
        r#"outbox_sources_worst{source="acme",cause="invalid"}"#,
        r#"outbox_sources_worst{source="globex",cause="invalid"}"#,
        "outbox_sources_invalid",
        "outbox_sources_unvisited",
    ];
    assert_eq!(series.map(|it| value(&metrics, it)), [None, Some(1.0), Some(1.0), Some(0.0)]);
}
