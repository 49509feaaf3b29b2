//! A deployed purge without an archive setting waits while the outbox's record names an archive.

use outbox_tests::endpoint::Answer;
use outbox_tests::{Bucket, Database, Function, ScriptedS3};
use serde_json::{Value, json};

use super::{ARCHIVE, HOURS, fill, left, run_cli, run_deployed_purge, set_up};
use crate::cli::answer;
use crate::cli::service::Service;
use crate::function::MINUTE;
use crate::function::sources::{QUERY, tenants};

const WAITS: &str = "purge waits, because it has no archive setting and the outbox has an archive";

/// An outbox with old messages, whose purge has had this archive.
async fn archived_at(bucket: &Bucket) -> Database {
    let db = Database::fresh().await;
    run_deployed_purge(&db, &[(ARCHIVE, &bucket.archive_url())]).await;
    fill(&db, "outbox").await;
    db
}

async fn start_service(db: &Database, settings: &[(&str, &str)]) -> Service {
    let mut service = set_up("outbox", db, settings).await;
    service.env("OUTBOX_PURGE_DATABASE_URL", db.url_as("outbox_admin").await);
    service.env("OUTBOX_ENABLED", "false");
    service.env("OUTBOX_DESTINATIONS", r#"{"orders": "arn:aws:sqs:us-east-1:000000000000:o"}"#);
    Service::start(service).await
}

async fn record(db: &Database) -> Value {
    serde_json::from_str(&db.value::<String>("SELECT purge::text FROM outbox.identity").await)
        .unwrap()
}

async fn has_waited(db: &Database, interval: &str) {
    let mark = format!("jsonb_build_object('waiting_since', now() - interval '{interval}')");
    db.run(&format!("UPDATE outbox.identity SET purge = purge || {mark}")).await;
}

async fn note(db: &Database) -> Option<Value> {
    let (status, _) = answer(db, &["status"]).await;
    status["notes"].as_array().unwrap().iter().find(|it| it["code"] == "purge_waiting").cloned()
}

/// `outbox verify` would otherwise blame the schedule for the missing runs.
#[tokio::test]
async fn only_a_function_that_waits_says_so_in_its_doctor() {
    let bucket = Bucket::create().await;
    let db = archived_at(&bucket).await;
    let says_it_waits = async |archive: &str| {
        let purge = Function::start(set_up("purge", &db, &[(ARCHIVE, archive)]).await).await;
        let diagnosis = purge.invoke(&json!({ "command": "doctor" }), MINUTE).await.unwrap();
        assert_eq!(diagnosis["healthy"], true, "{diagnosis}");
        diagnosis["findings"].as_array().unwrap().iter().any(|it| it["subject"] == "waiting")
    };
    assert!(!says_it_waits("").await);
    has_waited(&db, "5 hours").await;
    assert!(says_it_waits("").await);
    assert!(!says_it_waits(&bucket.archive_url()).await);
    has_waited(&db, "73 hours").await;
    assert!(!says_it_waits("").await);
}

#[tokio::test]
async fn a_purge_without_an_archive_only_marks_the_record_and_the_archiving_one_clears_the_mark() {
    let bucket = Bucket::create().await;
    let db = archived_at(&bucket).await;
    let before = record(&db).await;
    // A stack passes an empty value.
    let purge = Function::start(set_up("purge", &db, &[(ARCHIVE, ""), (HOURS, "1")]).await).await;
    let report = purge.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!((&report["purged"], &report["drained"]), (&json!(0), &json!(false)));

    let mut marked = record(&db).await;
    purge.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(record(&db).await, marked, "the mark keeps its time");
    assert!(marked.as_object_mut().unwrap().remove("waiting_since").is_some());
    assert_eq!(marked, before);
    assert_eq!(left(&db, "outbox").await, "100 30 2");
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.run").await, 1);
    let found = note(&db).await.unwrap();
    assert!(found["text"].as_str().unwrap().contains(bucket.name()), "{found}");
    assert!(found["next"].as_str().unwrap().contains("OUTBOX_ARCHIVE=off"), "{found}");

    run_deployed_purge(&db, &[(ARCHIVE, &bucket.archive_url())]).await;
    assert_eq!((record(&db).await, note(&db).await), (before, None));
    assert_eq!((left(&db, "outbox").await.as_str(), bucket.objects().await.len()), ("2", 2));
}

#[tokio::test]
async fn a_stack_that_has_removed_its_archive_purges_again_after_three_days() {
    let db = archived_at(&Bucket::create().await).await;
    for (waited, expected) in [("71 hours 50 minutes", "100 30 2"), ("72 hours", "2")] {
        has_waited(&db, waited).await;
        run_deployed_purge(&db, &[]).await;
        assert_eq!(left(&db, "outbox").await, expected, "after {waited}");
    }
    assert_eq!((record(&db).await["archive"].take(), note(&db).await), (Value::Null, None));
}

#[tokio::test]
async fn a_service_that_is_not_due_marks_the_record_and_the_setting_off_ends_the_wait() {
    let bucket = Bucket::create().await;
    let db = archived_at(&bucket).await;
    let unset = start_service(&db, &[]).await;
    assert_eq!(unset.logs(WAITS).await["hours_left"], 72);
    unset.logs("purge is not due yet").await;
    assert!(note(&db).await.is_some());

    db.run("DELETE FROM outbox.run").await;
    start_service(&db, &[(ARCHIVE, "off")]).await.logs("purge finished").await;
    assert_eq!((left(&db, "outbox").await.as_str(), note(&db).await), ("2", None));
}

#[tokio::test]
async fn a_service_without_an_archive_neither_deletes_nor_hides_the_failure_after_a_refused_upload()
{
    let (db, s3) = (Database::fresh().await, ScriptedS3::start());
    fill(&db, "outbox").await;
    s3.answer_next([Answer::error(403, "AccessDenied", "not yours")]);
    let settings = [(ARCHIVE, "s3://archive/outbox"), ("AWS_ENDPOINT_URL_S3", s3.url())];
    let stack = Function::start(set_up("purge", &db, &settings).await).await;
    stack.invoke(&json!({}), MINUTE).await.unwrap_err();

    start_service(&db, &[]).await.logs(WAITS).await;
    assert_eq!(left(&db, "outbox").await, "100 30 2");
    assert_eq!(answer(&db, &["status"]).await.0["problems"][0]["code"], "purge_failed");
}

#[tokio::test]
async fn a_manual_purge_never_waits_and_leaves_the_mark() {
    let bucket = Bucket::create().await;
    let db = archived_at(&bucket).await;
    run_deployed_purge(&db, &[]).await;
    let marked = record(&db).await;
    run_cli(&db, "purge", &[(HOURS, "2160")], 0).await;
    assert_eq!((left(&db, "outbox").await.as_str(), bucket.objects().await.len()), ("30 2", 1));
    run_cli(&db, "purge", &[(ARCHIVE, "off")], 0).await;
    assert_eq!((left(&db, "outbox").await.as_str(), bucket.objects().await.len()), ("2", 1));
    assert_eq!(record(&db).await, marked);
}

#[tokio::test]
async fn with_sources_a_purge_waits_only_in_those_that_have_an_archive() {
    let (db, bucket) = (tenants(&["acme", "globex"]).await, Bucket::create().await);
    let only_acme = ("OUTBOX_SOURCES", r#"[{"name": "acme", "schema": "acme"}]"#);
    run_deployed_purge(&db, &[only_acme, (ARCHIVE, &bucket.archive_url())]).await;
    fill(&db, "acme").await;
    fill(&db, "globex").await;

    let all = [("OUTBOX_SOURCES", QUERY)];
    run_deployed_purge(&db, &all).await;
    assert_eq!([left(&db, "acme").await, left(&db, "globex").await], ["100 30 2", "2"]);
    let text = run_cli(&db, "status", &all, 0).await.stdout;
    assert!(text.contains("a purge without an archive setting waits in 1 source: acme;"), "{text}");
}
