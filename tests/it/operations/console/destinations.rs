//! The command `destinations`, and `activity` for one destination.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox::{Destinations, NewMessage};
use outbox_store::{EndedRun, Figures, Store};
use outbox_tests::Function;
use outbox_tests::endpoint::Endpoint;
use serde_json::{Value, json};

use super::activity::sum;
use super::{column, query, set_up};
use crate::function::{self, MINUTE};

async fn known(store: &Store) -> Value {
    query(store, json!({"command": "destinations"})).await
}

async fn activity(store: &Store, destination: &str) -> Value {
    query(store, json!({"command": "activity", "destination": destination})).await
}

fn topics(numbers: std::ops::Range<u32>) -> Destinations {
    let topic = |n| (format!("d{n:04}"), format!("arn:aws:sns:eu-west-1:1:t{n}"));
    let all: BTreeMap<_, _> = numbers.map(topic).collect();
    Destinations::from_json(&json!(all).to_string()).unwrap()
}

#[tokio::test]
async fn destinations_and_their_counts_are_recorded_by_a_run_but_not_by_doctor() {
    let (db, store) = set_up().await;
    let endpoint = Endpoint::start();
    let (queue, bus) = (endpoint.queue_url("orders"), "arn:aws:events:us-east-1:1:event-bus/shop");
    let all = json!({"orders": queue, "other": queue, "idle": {"target": bus, "source": "shop"}});
    let mut command = function::set_up("relay", &db.url_as("outbox_relay").await, &endpoint);
    command.env("OUTBOX_DESTINATIONS", all.to_string());
    let relay = Function::start(command).await;
    _ = relay.invoke(&json!({"command": "doctor"}), MINUTE).await;
    assert_eq!(known(&store).await, json!({"destinations": [], "is_partial": false}));

    db.pending(3).await;
    db.insert(2, "'other'", "NULL").await;
    db.insert(1, "'unknown'", "NULL").await;
    db.insert_raw([NewMessage::new("orders", "order.placed.v1", "")]).await;
    db.run("UPDATE outbox.message SET created_at = now() - interval '1 hour'").await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();

    let listed = &known(&store).await["destinations"];
    assert_eq!(column(listed, "name"), ["idle", "orders", "other"]);
    assert_eq!(column(listed, "target"), [bus, &queue, &queue]);
    for (name, expected) in [
        ("orders", (3, 1, false)),
        ("other", (2, 0, false)),
        ("idle", (0, 0, false)),
        ("unknown", (0, 0, true)),
    ] {
        let it = activity(&store, name).await;
        let ages = column(&it["points"], "waiting_seconds");
        let is_old = ages.iter().find_map(Value::as_f64).unwrap() >= 3_600.0;
        assert_eq!((sum(&it, "published"), sum(&it, "failed"), is_old), expected, "{name}");
        assert_eq!(it["is_partial"], false);
        assert_eq!(it["last_trouble_at"].is_string(), name == "orders");
    }
    assert_eq!(store.last_runs().await.unwrap().relay.unwrap().report.get("by_destination"), None);
}

#[tokio::test]
async fn the_list_has_the_destinations_that_any_relay_recorded_recently() {
    let (db, store) = set_up().await;
    let relay = db.store();
    assert!(relay.record_targets(&topics(0..1_500)).await.unwrap());
    assert!(relay.record_targets(&topics(1_000..2_001)).await.unwrap());
    let all = known(&store).await;
    assert_eq!(column(&all["destinations"], "name").len(), 2_000);
    assert_eq!(all["is_partial"], true);

    db.run(
        "UPDATE outbox.destination SET target = 'old', target_seen_at = now() - interval '8 days'",
    )
    .await;
    assert!(relay.record_targets(&topics(7..8)).await.unwrap());
    let targets = column(&known(&store).await["destinations"], "target");
    assert_eq!(targets, ["arn:aws:sns:eu-west-1:1:t7"]);
}

#[tokio::test]
async fn the_claim_check_location_stays_recorded_after_its_option_is_removed() {
    let (db, _) = set_up().await;
    for (given, kept) in [
        (Some("s3://bodies/a"), "s3://bodies/a"),
        (Some("s3://bodies/b"), "s3://bodies/b"),
        (None, "s3://bodies/b"),
    ] {
        let all = json!({"orders": {"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": given}});
        db.store()
            .record_targets(&Destinations::from_json(&all.to_string()).unwrap())
            .await
            .unwrap();
        assert_eq!(db.value::<String>("SELECT claim_check FROM outbox.destination").await, kept);
    }
}

#[tokio::test]
async fn recording_targets_skips_a_locked_destination_and_keeps_its_pause() {
    let (db, store) = set_up().await;
    db.run(
        "INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('d0000', now(), 'me')",
    )
    .await;
    db.run("BEGIN; SELECT FROM outbox.destination FOR UPDATE").await;
    assert!(!db.store().record_targets(&topics(0..2)).await.unwrap());
    assert_eq!(column(&known(&store).await["destinations"], "name"), ["d0001"]);
    db.run("COMMIT").await;
    assert!(db.store().record_targets(&topics(0..2)).await.unwrap());
    assert_eq!(db.value::<i64>("SELECT count(paused_at) FROM outbox.destination").await, 1);
}

#[tokio::test]
async fn a_run_with_too_many_destinations_records_counts_for_the_failing_and_busiest_ones() {
    let name = |n: u64| format!("{n:\u{1f4e6}>128}");
    let figures = |n| Figures { published: n, failed: u64::from(n == 1), waiting_seconds: None };
    let all = (1..=1_000).map(|n| (name(n), figures(n))).collect();
    let unknown: Vec<_> = (0..10).map(name).collect();
    let run = EndedRun {
        function: outbox_store::Function::Relay,
        run_by: "test",
        duration: Duration::ZERO,
        error_code: None,
        report: &json!({"oldest_due_seconds": 0, "unknown_destinations": unknown}),
    };
    let (db, store) = set_up().await;
    assert!(db.store().record_run(&run, &all).await.unwrap());
    for (n, published, is_partial) in [(1, 1, false), (1_000, 1_000, false), (2, 0, true)] {
        let it = activity(&store, &name(n)).await;
        assert_eq!((sum(&it, "published"), &it["is_partial"]), (published, &json!(is_partial)));
    }
}

/// A relay of an older version records no counts per destination.
#[tokio::test]
async fn a_destinations_activity_is_flagged_as_partial_if_an_older_relay_sent_messages() {
    let (db, store) = set_up().await;
    for (n, is_partial) in [(0, false), (7, true)] {
        db.run(&format!(
            "SELECT outbox.record_run('relay', 'old', 0, NULL, '{{\"dispatched\": {n}}}')"
        ))
        .await;
        assert_eq!(activity(&store, "orders").await["is_partial"], is_partial);
    }
    assert_eq!(query(&store, json!({"command": "activity"})).await["is_partial"], false);
}
