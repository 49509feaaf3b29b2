//! Runs are recorded in `outbox.run`, where `outbox status` reads them. Recording never fails or
//! blocks a run.

use std::time::{Duration, Instant};

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Process, eventually, program};
use serde_json::json;
use tokio_postgres::error::SqlState;

use super::{age_messages, record_run, status};
use crate::function::{MINUTE, set_up};

/// The function and these columns of each recorded run, oldest first.
async fn rows(db: &Database, columns: &str) -> Vec<String> {
    let sql = format!(
        "SELECT coalesce(array_agg(format('%s %s', function, {columns}) ORDER BY id), '{{}}') FROM outbox.run"
    );
    db.value(&sql).await
}

#[tokio::test]
async fn a_relay_run_is_recorded_even_if_it_sends_nothing() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = Function::start(set_up("relay", &db.url_as("outbox_relay").await, &endpoint)).await;
    db.pending(3).await;
    for _ in 0..2 {
        relay.invoke(&json!({}), MINUTE).await.unwrap();
    }
    let numbers = "concat_ws(' ', report ->> 'dispatched', report ->> 'drained', error_code)";
    assert_eq!(rows(&db, numbers).await, ["relay 3 true", "relay 0 true"]);
    let (status, problems) = status(&db).await;
    assert!(problems.is_empty(), "{status}");
    let last = &status["last_runs"]["relay"];
    assert_eq!(last["run_by"].as_str().unwrap().split('/').next(), Some("relay"));
    assert_eq!(last["report"]["dispatched"], 0);
    assert!(last["duration_seconds"].as_f64() > Some(0.0), "{last}");
    let is_now =
        "SELECT bool_and(ended_at <= clock_timestamp() AND ended_at > now() - interval '5 minutes'
                                  AND db_user LIKE 'login%') FROM outbox.run";
    assert!(db.value::<bool>(is_now).await);
}

#[tokio::test]
async fn a_failed_run_is_recorded_with_its_error_code_and_progress() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = Function::start(set_up("relay", &db.url(), &endpoint)).await;
    db.pending(1).await;
    db.refuse("NEW.dispatched_at IS NOT NULL", "XX001").await;
    relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(rows(&db, "error_code || (report -> 'claimed')").await, ["relay XX0011"]);
    let (status, problems) = status(&db).await;
    assert_eq!(problems, ["relay_failed"], "{status}");
}

#[tokio::test]
async fn a_purge_is_recorded_whether_it_succeeds_or_fails() {
    let db = Database::fresh().await;
    db.pending(1_000).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    crate::operations::purge::fail_deletes(&db, "= 2", "RAISE 'fault' USING ERRCODE = '23514'")
        .await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url());
    Function::start(command).await.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(status(&db).await.1, ["purge_failed"]);

    db.run("DROP FUNCTION fail CASCADE").await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url_as("outbox_admin").await);
    Function::start(command).await.invoke(&json!({}), MINUTE).await.unwrap();
    let numbers = "concat_ws(' ', report ->> 'purged', error_code)";
    assert_eq!(rows(&db, numbers).await, ["purge 100 23514", "purge 900"]);
    let (status, problems) = status(&db).await;
    assert!(problems.is_empty(), "{status}");
    assert_eq!(status["last_runs"]["purge"]["report"]["purged"], 900);
}

/// First a privilege is missing, and then the table is locked.
#[tokio::test]
async fn a_run_that_cannot_be_recorded_still_succeeds_without_a_long_wait() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = Function::start(set_up("relay", &db.url_as("outbox_relay").await, &endpoint)).await;
    db.run("REVOKE EXECUTE ON FUNCTION outbox.record_run FROM outbox_relay").await;
    db.pending(1).await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 1);
    let logged = || async { relay.process.logged("could not record the run in outbox.run") };
    let logged = eventually("the log line", logged).await;
    assert_eq!((&logged["level"], &logged["error.type"]), (&json!("WARN"), &json!("42501")));

    db.run("GRANT EXECUTE ON FUNCTION outbox.record_run TO outbox_relay").await;
    let mut other = db.connect().await;
    let lock = other.transaction().await.unwrap();
    lock.batch_execute("LOCK TABLE outbox.run").await.unwrap();
    db.pending(1).await;
    let started = Instant::now();
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 1);
    assert!(started.elapsed() < Duration::from_secs(20), "{:?}", started.elapsed());
    let logged = || async {
        let logged = relay.process.logged("could not record the run in outbox.run")?;
        (logged["error.type"] == "55P03").then_some(())
    };
    eventually("the lock timeout to be logged", logged).await;
}

#[tokio::test]
async fn a_long_running_relay_records_a_run_at_its_start_and_at_its_stop() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let mut command = set_up("outbox", &db.url_as("outbox_relay").await, &endpoint);
    command.arg("relay");
    let relay = Process::start(command);
    db.pending(1).await;
    eventually("a dispatched message", async || (db.count("dispatched").await == 1).then_some(()))
        .await;
    relay.terminate();
    assert_eq!(relay.ended().await.code, Some(0));
    assert_eq!(rows(&db, "report -> 'dispatched'").await, ["relay 0", "relay 1"]);
}

#[tokio::test]
async fn a_relay_that_has_not_run_for_ten_minutes_is_a_problem() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 590, "NULL").await;
    assert!(status(&db).await.1.is_empty());
    db.run("TRUNCATE outbox.run").await;
    record_run(&db, "relay", 620, "NULL").await;
    let (status_now, problems) = status(&db).await;
    assert_eq!(problems, ["relay_not_running"], "even with an empty outbox");
    let text = status_now["problems"][0]["text"].as_str().unwrap();
    assert!(text.contains("no relay has run for 10 min 2"), "{text}");

    db.run("TRUNCATE outbox.run").await;
    db.pending(1).await;
    assert!(status(&db).await.1.is_empty(), "the timer may not have fired yet");
    age_messages(&db, "11 minutes").await;
    assert_eq!(status(&db).await.1, ["relay_not_running"]);
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 day'").await;
    assert_eq!(status(&db).await.1, ["relay_not_running"], "though nothing is due");
}

#[tokio::test]
async fn old_runs_are_deleted_in_batches_and_the_latest_of_each_function_stays() {
    let db = Database::fresh().await;
    db.run(
        "INSERT INTO outbox.run (function, run_by, started_at, ended_at, report)
         SELECT CASE WHEN i = 0 THEN 'purge' ELSE 'relay' END, 'old', t, t, '{}'
         FROM generate_series(0, 150) AS i, LATERAL (SELECT now() - interval '8 days' - i * interval '1 minute') AS d (t)",
    )
    .await;
    for left in [50, 0, 0] {
        record_run(&db, "relay", 0, "NULL").await;
        let old = "SELECT count(*) FROM outbox.run WHERE function = 'relay' AND run_by = 'old'";
        assert_eq!(db.value::<i64>(old).await, left);
    }
    let (status, _) = status(&db).await;
    assert_eq!(status["last_runs"]["purge"]["run_by"], "old");
    assert!(status["notes"].to_string().contains("no purge has run for 8 d 0 h"), "{status}");
}

#[tokio::test]
async fn the_run_table_can_be_written_only_through_record_run() {
    let db = Database::fresh().await;
    for (role, may) in [("outbox_relay", "record_run"), ("outbox_admin", "oldest_transaction")] {
        let (client, connection) =
            tokio_postgres::connect(&db.url_as(role).await, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        let record = "SELECT outbox.record_run('relay', repeat('x', 300), -5, NULL, '{}')";
        assert!(client.query_one(record, &[]).await.unwrap().get::<_, bool>(0));
        let mut forbidden = vec![
            "INSERT INTO outbox.run (function, run_by, started_at, ended_at, report)
             VALUES ('relay', 'x', now(), now(), '{}')",
            "UPDATE outbox.run SET error_code = NULL",
            "DELETE FROM outbox.run",
        ];
        if may == "record_run" {
            forbidden.extend(["SELECT * FROM outbox.run", "SELECT outbox.oldest_transaction()"]);
        }
        for sql in forbidden {
            let error = client.batch_execute(sql).await.expect_err(sql);
            assert_eq!(error.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE), "{sql}");
        }
    }
    let producer = db.url_as("outbox_producer").await;
    let (client, connection) =
        tokio_postgres::connect(&producer, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    for sql in [
        "SELECT outbox.record_run('relay', 'x', 0, NULL, '{}')",
        "SELECT outbox.oldest_transaction()",
    ] {
        let error = client.batch_execute(sql).await.expect_err(sql);
        assert_eq!(error.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE), "{sql}");
    }
}

#[tokio::test]
async fn status_learns_of_an_hourly_timer_from_the_relays_runs() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let mut command = set_up("relay", &db.url_as("outbox_relay").await, &endpoint);
    command.env("OUTBOX_RUN_INTERVAL_SECONDS", "3600");
    Function::start(command).await.invoke(&json!({}), MINUTE).await.unwrap();
    record_run(&db, "purge", 24 * 3_600, "NULL").await;
    let problems_after = async |minutes: u32| {
        db.run(&format!(
            "UPDATE outbox.run SET started_at = started_at - ago, ended_at = ended_at - ago
             FROM make_interval(mins => {minutes}) AS ago"
        ))
        .await;
        let (status, problems) = status(&db).await;
        assert_eq!(status["notes"], json!([]));
        problems.join(" ")
    };
    assert_eq!(problems_after(61).await, "");
    record_run(&db, "relay", 30 * 60, "NULL").await;
    assert_eq!(problems_after(0).await, "", "a manual run keeps the timer's interval");
    assert_eq!(problems_after(41).await, "relay_not_running");
    record_run(&db, "relay", 0, "NULL").await;
    assert_eq!(problems_after(11).await, "relay_not_running", "the interval is out of date");
}
