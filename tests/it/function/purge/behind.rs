//! A purge that falls behind fails, and one that keeps up doesn't.

use std::time::Duration;

use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Function, Process, ScriptedS3, program};
use serde_json::{Value, json};

use super::{SLOW_STORAGE, WIDE_MARGIN, archiving};
use crate::cli::{answer, command};
use crate::function::MINUTE;
use crate::function::sources::{enqueue, for_sources, tenants};
use crate::operations::archive::old;

/// This is within the margin, so a run has time for one batch.
const ONE_BATCH: Duration = Duration::from_secs(19);

const EXPIRE: &str = "SET dispatched_at = now() - interval '30 days'";

async fn one_by_one(database_url: &str) -> Function {
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", database_url);
    command.envs([WIDE_MARGIN, ("OUTBOX_PURGE_BATCH_SIZE", "1")]);
    Function::start(command).await
}

/// `ok`, or the error's code.
async fn outcome(purge: &Function, time: Duration) -> Value {
    let answer = purge.invoke(&json!({}), time).await;
    answer.map_or_else(|error| error["errorType"].clone(), |_| json!("ok"))
}

async fn purge_problem(db: &Database) -> Option<String> {
    let (status, _) = answer(db, &["status"]).await;
    let mut problems = status["problems"].as_array().unwrap().iter().map(Value::to_string);
    problems.find(|problem| problem.contains("purge"))
}

#[tokio::test]
async fn the_third_unfinished_purge_in_a_row_fails_until_one_catches_up() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    old(&db, 10).await;
    for expected in ["ok", "ok", "purge_behind", "purge_behind"] {
        assert_eq!(outcome(&one_by_one(&url).await, ONE_BATCH).await, expected);
        let names_cure = purge_problem(&db).await.map(|it| it.contains("PurgeMemorySize"));
        assert_eq!(names_cure, (expected != "ok").then_some(true));
    }
    assert_eq!(db.count("dispatched").await, 6, "the failed runs purge too");

    let purge = one_by_one(&url).await;
    assert_eq!(outcome(&purge, MINUTE).await, "ok");
    assert_eq!(purge_problem(&db).await, None);
    old(&db, 10).await;
    assert_eq!(outcome(&purge, ONE_BATCH).await, "ok");
}

#[tokio::test]
async fn a_purge_by_hand_neither_fails_nor_changes_the_count_of_unfinished_runs() {
    let db = Database::fresh().await;
    old(&db, 10).await;
    let purge = one_by_one(&db.url()).await;
    for expected in ["ok", "ok", "purge_behind"] {
        assert_eq!(outcome(&purge, ONE_BATCH).await, expected);
        let mut by_hand = command(&db.url(), &["purge"]);
        by_hand.env("OUTBOX_RETENTION_HOURS", "80000");
        let ended = Process::start(by_hand).ended().await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
}

#[tokio::test]
async fn a_login_that_cannot_count_the_runs_reports_every_unfinished_one() {
    let db = Database::fresh().await;
    old(&db, 10).await;
    db.run("REVOKE SELECT ON outbox.run FROM outbox_admin").await;
    let purge = one_by_one(&db.url_as("outbox_admin").await).await;
    assert_eq!(outcome(&purge, ONE_BATCH).await, "purge_behind");
    assert_eq!(outcome(&purge, MINUTE).await, "ok");
}

#[tokio::test]
async fn a_run_whose_time_ends_during_an_upload_is_counted() {
    let (db, s3) = (Database::fresh().await, ScriptedS3::start());
    old(&db, 2).await;
    db.run("UPDATE outbox.message SET dispatched_at = dispatched_at + id * interval '1 day'").await;
    s3.answer_next([Answer::Accept, Answer::Hang]);
    let mut command = program("purge");
    command
        .env("OUTBOX_DATABASE_URL", db.url())
        .env("OUTBOX_ARCHIVE", "s3://archive/outbox")
        .env("AWS_ENDPOINT_URL_S3", s3.url());
    assert_eq!(outcome(&Function::start(command).await, Duration::from_secs(12)).await, "ok");
    assert_eq!(
        db.value::<String>("SELECT report ->> 'unfinished_runs' FROM outbox.run").await,
        "1"
    );
}

#[tokio::test]
async fn a_purge_finishes_beside_a_locked_row_while_more_messages_keep_expiring() {
    let (db, s3) = (Database::fresh().await, ScriptedS3::start());
    let ids = db.pending(2_000).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '168 h' + (id - 5) * interval '100 ms'").await;
    let mut other = db.connect().await;
    let _lock = Database::hold(&mut other, ids[0]).await;
    s3.answer_next((0..1_000).map(|_| Answer::Accept.after(Duration::from_millis(200))));

    let purge = archiving(&db, &s3).await;
    for _ in 0..3 {
        let report = purge.invoke(&json!({}), MINUTE).await.unwrap();
        assert_eq!(report["drained"], false);
        assert!(report["objects"].as_u64().unwrap() < 10, "{report}");
    }
    assert_eq!(purge_problem(&db).await, None);
}

/// In a run this short, each turn has one batch.
#[tokio::test]
async fn a_source_continues_past_locked_and_unsent_rows_in_its_next_turn() {
    let (db, endpoint) = (tenants(&["acme"]).await, Endpoint::start());
    enqueue(&db, "acme", 6).await;
    db.run(&format!("UPDATE acme.message {EXPIRE} WHERE id > 2")).await;
    let other = db.connect().await;
    other.batch_execute("BEGIN; SELECT FROM acme.message WHERE id = 3 FOR UPDATE").await.unwrap();
    let mut command = for_sources("purge", &db.url(), &endpoint, None);
    command.env("OUTBOX_PURGE_BATCH_SIZE", "1");

    let purge = Function::start(command).await;
    for n_purged in [3, 0, 0] {
        let report = purge.invoke(&json!({}), Duration::from_secs(20)).await.unwrap();
        assert_eq!((&report["purged"], &report["drained"]), (&json!(n_purged), &json!(false)));
    }
    assert_eq!(db.value::<i64>("SELECT count(error_code) FROM acme.run").await, 0);
}

#[tokio::test]
async fn a_source_is_behind_after_three_runs_however_many_turns_it_had() {
    let (db, endpoint) = (tenants(&["busy", "quiet"]).await, Endpoint::start());
    enqueue(&db, "busy", 200).await;
    db.run(&format!(
        "UPDATE busy.message {EXPIRE}; {SLOW_STORAGE};
         CREATE TRIGGER slow BEFORE DELETE ON busy.message EXECUTE FUNCTION slow('0.5')"
    ))
    .await;
    let mut command = for_sources("purge", &db.url(), &endpoint, None);
    command.env("OUTBOX_PURGE_BATCH_SIZE", "1");

    let (purge, time) = (Function::start(command).await, Duration::from_secs(10));
    for _ in 0..2 {
        assert_eq!(outcome(&purge, time).await, "ok");
    }
    let error = purge.invoke(&json!({}), time).await.unwrap_err();
    assert!(error.to_string().contains("1 of the sources, such as busy"), "{error}");
    assert_eq!(db.value::<String>("SELECT max(error_code) FROM busy.run").await, "purge_behind");
    assert_eq!(db.value::<i64>("SELECT count(error_code) FROM quiet.run").await, 0);
}
