//! The purge function.

mod behind;

use std::time::Duration;

use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Bucket, Database, Function, Process, ScriptedS3, eventually, program};
use serde_json::{Value, json};

use super::{MINUTE, PASSWORD, set_up, with_password};
use crate::operations::purge::{left, one_to_purge_and_four_to_keep};

/// No batch but the first starts in the last twenty seconds before the deadline, and the last five
/// are for the reply.
const WIDE_MARGIN: (&str, &str) = ("OUTBOX_DEADLINE_MARGIN_MS", "20000");

#[tokio::test]
async fn the_purge_function_deletes_dispatched_messages_past_retention_and_nothing_else() {
    let db = Database::fresh().await;
    let kept = one_to_purge_and_four_to_keep(&db).await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url_as("outbox_admin").await);
    let purge = Function::start(command).await;
    for (event, purged) in [(json!({}), 1), (Value::Null, 0), (json!("again"), 0)] {
        let report = purge.invoke(&event, MINUTE).await.unwrap();
        let duration_ms = &report["duration_ms"];
        let expected = json!({
            "purged": purged, "archived": 0, "objects": 0, "drained": true, "duration_ms": duration_ms
        });
        assert_eq!(report, expected);
    }
    assert_eq!(left(&db).await, kept);
}

/// The purge runs one batch even within the deadline margin, so that it always makes progress.
#[tokio::test]
async fn the_purge_function_stops_by_its_deadline_and_the_next_invocation_continues() {
    let db = Database::fresh().await;
    let mut command = program("purge");
    command
        .env("OUTBOX_DATABASE_URL", db.url())
        .env("OUTBOX_PURGE_BATCH_SIZE", "4")
        .envs([WIDE_MARGIN]);
    let purge = Function::start(command).await;
    db.pending(10).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    let hurried = purge.invoke(&json!({}), Duration::from_secs(15)).await.unwrap();
    assert_eq!((&hurried["purged"], &hurried["drained"]), (&json!(4), &json!(false)));
    let report = purge.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!((&report["purged"], &report["drained"]), (&json!(6), &json!(true)));
}

#[tokio::test]
async fn the_purge_function_meets_its_deadline_when_a_query_hangs() {
    let db = Database::fresh().await;
    let mut command = outbox_tests::program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url());
    // Three of the five seconds are for the reply.
    command.env("OUTBOX_DEADLINE_MARGIN_MS", "12000");
    let function = Function::start(command).await;
    let mut other = db.connect().await;
    let lock = other.transaction().await.unwrap();
    lock.batch_execute("LOCK TABLE outbox.message").await.unwrap();
    let answer = function.invoke(&json!({}), Duration::from_secs(5)).await;
    assert!(answer.is_err(), "{answer:?}");
}

#[tokio::test]
async fn the_purge_function_waits_for_a_database_that_is_away_at_its_start() {
    let db = Database::fresh().await;
    let (proxy, url) = Proxy::to_database(&db.url()).await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", url);
    let purge = Function::start(command).await;
    let n_retries = || purge.process.output().matches("purge failed, retrying").count();
    for way in [Way::Closed, Way::Fatal] {
        crate::operations::archive::old(&db, 3).await;
        proxy.way(way);
        let (event, n_before) = (json!({}), n_retries());
        let comes_back = async {
            eventually("two retries", async || (n_retries() >= n_before + 2).then_some(())).await;
            proxy.way(Way::Open);
        };
        let (report, ()) = tokio::join!(purge.invoke(&event, MINUTE), comes_back);
        assert_eq!(report.unwrap()["purged"], 3, "{way:?}");
    }
}

#[tokio::test]
async fn the_purge_function_does_not_retry_a_refused_login() {
    let db = Database::fresh().await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", with_password(&db.url(), PASSWORD));
    let purge = Function::start(command).await;
    let error = purge.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "database_sign_in");
    assert!(!purge.process.output().contains("retrying"), "{}", purge.process.output());
}

/// A trigger function that simulates slow storage. Its argument is the delay in seconds.
pub(super) const SLOW_STORAGE: &str = "
    CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS
        $$ BEGIN PERFORM pg_sleep(TG_ARGV[0]::float8); RETURN coalesce(NEW, OLD); END $$";

/// Inserts `n` purgeable messages, and delays deletes by `seconds` per `kind` (ROW or STATEMENT).
async fn backlog_on_slow_storage(db: &Database, n: i64, kind: &str, seconds: &str) {
    db.pending(n).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    db.run(SLOW_STORAGE).await;
    db.run(&format!(
        "CREATE TRIGGER slow BEFORE DELETE ON outbox.message FOR EACH {kind} EXECUTE FUNCTION slow('{seconds}')"
    ))
    .await;
}

/// The statements that wait for a lock of a slow delete. Other locks last only a moment, as when a
/// file grows, or both programs record the outbox's identity at their start.
async fn blocked_by_delete(db: &Database) -> Vec<String> {
    db.value(
        "SELECT ARRAY(
             SELECT waiter.query
             FROM pg_stat_activity AS waiter
             JOIN pg_stat_activity AS holder ON holder.pid = ANY (pg_blocking_pids(waiter.pid))
             WHERE waiter.datname = current_database() AND holder.wait_event = 'PgSleep')",
    )
    .await
}

/// Enqueues messages one by one during the purge, and asserts that no session waits for its deletes.
/// Returns the purge's report and the number of messages published.
async fn published_meanwhile(
    db: &Database,
    endpoint: &Endpoint,
    purge: impl Future<Output = Value>,
) -> (Value, usize) {
    tokio::pin!(purge);
    let mut n_published = 0;
    loop {
        let n_accepted = endpoint.accepted().len();
        db.pending(1).await;
        let published = eventually("a message to be published during the purge", async || {
            assert_eq!(blocked_by_delete(db).await, [""; 0]);
            (endpoint.accepted().len() > n_accepted).then_some(())
        });
        tokio::pin!(published);
        tokio::select! {
            report = &mut purge => {
                published.await;
                return (report, n_published);
            }
            () = &mut published => n_published += 1,
        }
    }
}

/// Slow storage stands in for a larger backlog: 120 statements of at least 50 ms don't fit into a
/// run's two seconds.
#[tokio::test]
async fn a_large_backlog_is_purged_over_several_runs_without_blocking_the_relay() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    backlog_on_slow_storage(&db, 60_000, "STATEMENT", "0.05").await;
    let mut relay = set_up("outbox", &db.url(), &endpoint);
    relay.arg("relay").env("OUTBOX_POLL_MS", "20");
    let _relay = Process::start(relay);
    let mut command = program("purge");
    command
        .env("OUTBOX_DATABASE_URL", db.url())
        .env("OUTBOX_PURGE_BATCH_SIZE", "500")
        .envs([WIDE_MARGIN]);
    let purge = Function::start(command).await;

    let (mut purged, mut n_runs, mut n_beside) = (0, 0, 0);
    let old = "SELECT count(*) FROM outbox.message WHERE dispatched_at < now() - interval '7 days'";
    loop {
        let invocation = async { purge.invoke(&json!({}), Duration::from_secs(22)).await.unwrap() };
        let (report, n_published) = published_meanwhile(&db, &endpoint, invocation).await;
        n_runs += 1;
        purged += report["purged"].as_i64().unwrap();
        assert_eq!(db.value::<i64>(old).await, 60_000 - purged, "each run commits its deletes");
        if report["drained"] == json!(true) {
            break;
        }
        n_beside += n_published;
        // A third unfinished run in a row would fail, and return no report.
        db.run("DELETE FROM outbox.run WHERE function = 'purge'").await;
    }
    assert!(n_beside > 0, "nothing was published during {n_runs} runs");
    assert_eq!(purged, 60_000);
    assert!(n_runs >= 3, "{n_runs}");
}

/// A full batch would take 20 s, and never finish in time.
#[tokio::test]
async fn on_slow_storage_the_batches_are_small_enough_to_finish_before_the_deadline() {
    let db = Database::fresh().await;
    backlog_on_slow_storage(&db, 2_000, "ROW", "0.01").await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url()).envs([WIDE_MARGIN]);
    let purge = Function::start(command).await;
    let mut purged = 0;
    for _ in 0..2 {
        let report = purge.invoke(&json!({}), Duration::from_secs(21)).await.unwrap();
        assert_eq!(report["drained"], json!(false));
        assert!(report["purged"].as_i64() >= Some(100), "{report}");
        purged += report["purged"].as_i64().unwrap();
    }
    assert_eq!(db.count("dispatched").await, 2_000 - purged);
}

#[tokio::test]
async fn a_failed_purge_reports_and_logs_how_much_it_purged() {
    let db = Database::fresh().await;
    db.pending(1_000).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    crate::operations::purge::fail_deletes(&db, "= 2", "RAISE 'fault' USING ERRCODE = '23514'")
        .await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url());
    let purge = Function::start(command).await;
    let error = purge.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "23514");
    let text = error["errorMessage"].as_str().unwrap();
    assert!(text.ends_with("; purged 100 messages before that"), "{text}");
    let log = purge.process.output();
    assert!(log.contains(r#""purged":100"#), "{log}");
}

/// Runs with only the privileges of `outbox_admin`.
#[tokio::test]
async fn the_purge_function_archives_what_it_deletes() {
    let db = Database::fresh().await;
    let bucket = Bucket::create().await;
    let kept = one_to_purge_and_four_to_keep(&db).await;
    let mut command = program("purge");
    command
        .env("OUTBOX_DATABASE_URL", db.url_as("outbox_admin").await)
        .env("OUTBOX_ARCHIVE", bucket.archive_url())
        .env("AWS_ENDPOINT_URL", outbox_tests::Queue::endpoint_url());
    let purge = Function::start(command).await;
    for (n, n_objects) in [(1, 1), (0, 0)] {
        let report = purge.invoke(&json!({}), MINUTE).await.unwrap();
        let duration_ms = &report["duration_ms"];
        let expected = json!({
            "purged": n, "archived": n, "objects": n_objects, "drained": true, "duration_ms": duration_ms
        });
        assert_eq!(report, expected);
    }
    assert_eq!(left(&db).await, kept);
    let logged = async || purge.process.logged("purge finished");
    let logged = eventually("the purge's log line", logged).await;
    assert_eq!(logged["archive"], bucket.archive_url());
    assert_eq!(bucket.objects().await.into_values().map(|lines| lines.len()).sum::<usize>(), 1);
}

/// A purge function that archives to the scripted S3.
async fn archiving(db: &Database, s3: &ScriptedS3) -> Function {
    let mut command = program("purge");
    command
        .env("OUTBOX_DATABASE_URL", db.url())
        .env("OUTBOX_ARCHIVE", "s3://archive/outbox")
        .env("AWS_ENDPOINT_URL_S3", s3.url())
        .envs([WIDE_MARGIN]);
    Function::start(command).await
}

#[tokio::test]
async fn a_purge_killed_between_upload_and_delete_loses_nothing() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    let ids = crate::operations::archive::old(&db, 10).await;
    s3.answer_next([Answer::Accept.behind(&Gate::closed())]);
    let killed = archiving(&db, &s3).await;
    let event = json!({});
    tokio::select! {
        answer = killed.invoke(&event, MINUTE) => panic!("responded while its request was blocked: {answer:?}"),
        () = s3.calls_reached(1) => killed.process.kill().await,
    }
    assert_eq!(left(&db).await, ids);
    let report = archiving(&db, &s3).await.invoke(&event, MINUTE).await.unwrap();
    assert_eq!((&report["purged"], &report["objects"]), (&json!(10), &json!(1)));
    assert_eq!(s3.objects().into_values().map(|lines| lines.len()).collect::<Vec<_>>(), [10]);
}

#[tokio::test]
async fn a_purge_whose_upload_is_refused_or_hangs_fails_in_time_and_names_the_object() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    let ids = crate::operations::archive::old(&db, 10).await;
    let purge = archiving(&db, &s3).await;
    let refusal = Answer::error(403, "AccessDenied", "no");
    for (answer, code) in [(refusal, "AccessDenied"), (Answer::Hang, "timeout")] {
        s3.answer_next([answer]);
        let error = purge.invoke(&json!({}), Duration::from_secs(10)).await.unwrap_err();
        let text = error["errorMessage"].as_str().unwrap();
        assert_eq!(error["errorType"], code, "{text}");
        assert!(text.contains("s3://archive/outbox/dispatched/2026/01/15/1-10-"), "{text}");
        assert!(text.ends_with("; nothing was purged"), "{text}");
        assert_eq!(left(&db).await, ids);
    }
    let report = purge.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!((&report["purged"], &report["drained"]), (&json!(10), &json!(true)));
}
