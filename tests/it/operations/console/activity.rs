//! The command `activity`.

use outbox::NewMessage;
use outbox_tests::Function;
use outbox_tests::endpoint::Endpoint;
use serde_json::{Value, json};

use super::{column, query, set_up};
use crate::function::{self, MINUTE};

pub(super) fn sum(activity: &Value, field: &str) -> i64 {
    column(&activity["points"], field).iter().filter_map(Value::as_i64).sum()
}

#[tokio::test]
async fn activity_counts_what_a_real_relay_reported() {
    let (db, store) = set_up().await;
    let endpoint = Endpoint::start();
    let relay = Function::start(function::set_up("relay", &db.url(), &endpoint)).await;
    db.pending(3).await;
    db.insert_raw([NewMessage::new("orders", "order.placed.v1", "")]).await;
    for _ in 0..2 {
        relay.invoke(&json!({}), MINUTE).await.unwrap();
    }
    let activity = query(&store, json!({"command": "activity", "hours": 168})).await;
    assert_eq!((sum(&activity, "published"), sum(&activity, "failed")), (3, 1));
    assert_eq!(column(&activity["runs"], "messages"), [0, 3]);
    assert!(column(&activity["points"], "waiting_seconds").contains(&json!(0.0)));
    assert!(activity["last_trouble_at"].is_string());
    assert_eq!(activity["step_seconds"], 10_080);
}

/// The counts of concurrent runs are added up.
#[tokio::test]
async fn the_counts_of_a_long_run_are_spread_over_the_chart_intervals_that_it_spans() {
    let (db, store) = set_up().await;
    db.run(
        "INSERT INTO outbox.run (function, run_by, started_at, ended_at, error_code, report)
         SELECT 'relay', run_by, zero + started * interval '1s', zero + ended * interval '1s', error_code,
                jsonb_build_object('dispatched', n, 'retried', retried, 'dead', 0, 'oldest_due_seconds', age)
         FROM date_trunc('minute', now() - interval '30 minutes') AS zero, (VALUES
             ('too old', -9000, -8990, 5000, 9, 99, 'timeout'),
             ('lingering', 0, 150, 101, 5, 7, NULL),
             ('helper', 125, 135, 1000, 0, 9, NULL),
             ('failed', 180, 180, 1, 0, NULL, 'timeout'),
             ('woken', 250, 251, 2, 0, 0, NULL)
         ) AS run (run_by, started, ended, n, retried, age, error_code)",
    )
    .await;
    let activity = query(&store, json!({"command": "activity"})).await;
    let starts = column(&activity["points"], "at");
    let first = starts.iter().position(|at| *at == activity["recorded_since"]).unwrap();
    let five = |field| json!(column(&activity["points"], field)[first..first + 5]);
    assert_eq!(five("published"), json!([40, 41, 1020, 1, 2]));
    assert_eq!(five("failed"), json!([2, 2, 1, 0, 0]));
    assert_eq!(five("waiting_seconds"), json!([null, null, 9.0, null, 0.0]));
    assert_eq!(sum(&activity, "published"), 1104);
    assert_eq!(activity["last_trouble_at"], starts[first + 3]);
    assert_eq!(activity["runs"][2]["duration_ms"], 150_000);
}

#[tokio::test]
async fn many_relay_runs_do_not_hide_the_purges() {
    let (db, store) = set_up().await;
    db.run(
        "SELECT outbox.record_run('purge', 'test', 0, 'timeout', jsonb_build_object('purged', i)) FROM generate_series(1, 5) AS i;
         SELECT outbox.record_run('relay', 'test', 0, NULL, '{}') FROM generate_series(1, 20)",
    )
    .await;
    let activity = query(&store, json!({"command": "activity"})).await;
    assert_eq!(column(&activity["runs"], "messages")[10..], [5, 4, 3]);
    assert_eq!(sum(&activity, "published"), 0);
    assert!(activity["last_trouble_at"].is_string());
}
