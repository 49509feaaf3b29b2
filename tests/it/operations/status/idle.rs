//! Idle runs share a row of `outbox.run`, and the readers of that table still see what happened.

use outbox_ops::TimerRuns;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function};
use serde_json::{Value, json};

use super::status;
use crate::function::{MINUTE, set_up};

const WOKEN: &str = r#"{"woken": true}"#;

/// Records an idle run, with these changes to its report.
async fn record(db: &Database, run_by: &str, changes: &str) {
    let idle =
        json!({"claimed": 0, "dead": 0, "oldest_due_seconds": 0.0, "unknown_destinations": []});
    db.run(&format!(
        "SELECT outbox.record_run('relay', '{run_by}', 5, NULL, '{idle}'::jsonb || '{changes}')"
    ))
    .await;
}

async fn minutes_pass(db: &Database, minutes: u32) {
    db.run(&format!(
        "UPDATE outbox.run
         SET started_at = started_at - ago, ended_at = ended_at - ago,
             report = report || jsonb_strip_nulls(jsonb_build_object('idle_since', (report -> 'idle_since')::float8 - 60 * {minutes}))
         FROM make_interval(mins => {minutes}) AS ago"
    ))
    .await;
}

async fn rows(db: &Database) -> String {
    db.value("SELECT string_agg(run_by, ' ' ORDER BY id) FROM outbox.run").await
}

#[tokio::test]
async fn an_idle_relay_adds_no_row_and_status_sees_its_latest_run() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let relay = Function::start(set_up("relay", &db.url_as("outbox_relay").await, &endpoint)).await;
    for _ in 0..4 {
        minutes_pass(&db, 5).await;
        relay.invoke(&json!({}), MINUTE).await.unwrap();
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.run").await, 1);
    let (found, problems) = status(&db).await;
    assert!(problems.is_empty(), "{found}");
    assert_eq!(found["last_runs"]["relay"]["report"].get("idle_since"), None);
    minutes_pass(&db, 11).await;
    assert_eq!(status(&db).await.1, ["relay_not_running"]);
}

/// Runs that a wake started share a separate row.
#[tokio::test]
async fn idle_runs_share_one_row_per_replica_or_function() {
    let db = Database::fresh().await;
    for instance in 1..=3 {
        for name in ["pod-a", "pod-b", "shop-relay"] {
            record(&db, &format!("{name}/{instance}"), "{}").await;
        }
        minutes_pass(&db, 5).await;
        record(&db, &format!("shop-relay/w{instance}"), WOKEN).await;
    }
    assert_eq!(rows(&db).await, "pod-a/3 pod-b/3 shop-relay/3 shop-relay/w3");
    let runs = TimerRuns::of(&db.store(), "shop").await.unwrap();
    let ages = [runs.woken_seconds, runs.relay_seconds, runs.first_seconds].map(Option::unwrap);
    assert!([ages[0], 300.0, ages[1], 600.0, 900.0, ages[2]].is_sorted(), "{ages:?}");
}

#[tokio::test]
async fn a_run_gets_its_own_row_if_it_handled_messages_or_failed_or_left_a_backlog() {
    let db = Database::fresh().await;
    for (run_by, changes) in [
        ("r/idle-1", "{}"),
        ("r/sent", r#"{"claimed": 1}"#),
        ("r/sent", r#"{"claimed": 1}"#),
        ("r/expired", r#"{"dead": 1}"#),
        ("r/expired", r#"{"dead": 1}"#),
        ("r/idle-2", "{}"),
        ("r/left", r#"{"oldest_due_seconds": 7}"#),
        ("r/failed", "{}"),
    ] {
        record(&db, run_by, changes).await;
    }
    db.run("UPDATE outbox.run SET error_code = 'timeout' WHERE run_by = 'r/failed'").await;
    record(&db, "r/idle-3", "{}").await;
    assert_eq!(
        rows(&db).await,
        "r/idle-2 r/sent r/sent r/expired r/expired r/left r/failed r/idle-3"
    );
}

#[tokio::test]
async fn the_chart_shows_idle_time_as_zero_and_an_outage_as_missing_data() {
    let db = Database::fresh().await;
    for minutes in [5, 5, 5, 5, 20, 5, 0] {
        record(&db, "r/1", "{}").await;
        minutes_pass(&db, minutes).await;
    }
    assert_eq!(rows(&db).await, "r/1 r/1");
    for destination in [None, Some("orders")] {
        let request = json!({"command": "activity", "destination": destination});
        let activity = crate::operations::console::query(&db.store(), request).await;
        let points = &activity["points"];
        let waiting = [5, 25, 45, 56].map(|minute| points[minute]["waiting_seconds"].clone());
        assert_eq!(waiting, [Value::Null, json!(0.0), Value::Null, json!(0.0)], "{activity}");
        assert!(activity["recorded_since"].as_str().unwrap() < points[16]["at"].as_str().unwrap());
    }
}

#[tokio::test]
async fn old_rows_are_deleted_even_if_all_runs_are_idle_or_woken() {
    let db = Database::fresh().await;
    let add_old = "INSERT INTO outbox.run (function, run_by, started_at, ended_at, report) VALUES ('relay', 'old', 'epoch', 'epoch', '{}')";
    let hourly = r#"{"interval_seconds": 3600}"#;
    record(&db, "r/1", hourly).await;
    db.run(add_old).await;
    minutes_pass(&db, 60).await;
    record(&db, "r/2", hourly).await;
    assert_eq!(rows(&db).await, "r/2");

    db.run(add_old).await;
    db.run(&format!(
        "SELECT outbox.record_run('relay', 'r/3', 5, NULL, '{WOKEN}') FROM generate_series(1, 50)"
    ))
    .await;
    assert!(!rows(&db).await.contains("old"));
}
