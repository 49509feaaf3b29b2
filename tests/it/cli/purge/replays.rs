//! A purge keeps the messages that an unfinished replay has yet to read.

use outbox_tests::endpoint::{Answer, Gate};
use outbox_tests::{Bucket, Database, ScriptedS3};
use serde_json::json;

use super::{ARCHIVE, HOURS, invoke, left, run_cli};
use crate::cli::answer;
use crate::cli::replay::{reply, sent};

/// Starts a replay of the messages 3 to 6, and leaves it after the first.
async fn interrupt_a_replay(db: &Database) -> i64 {
    let plan = json!({"selection": {"ids": "new"}, "started_ms": 4_102_444_800_000_i64, "after_id": 2, "last_id": 6});
    db.value(&format!("SELECT outbox.start_replay('{{}}', '{plan}', 100, 3, 'ada', 'bug')")).await
}

async fn copies(db: &Database) -> Option<String> {
    db.value("SELECT string_agg(payload, ' ' ORDER BY id) FROM outbox.message WHERE replay_id IS NOT NULL")
        .await
}

#[tokio::test]
async fn they_stay_until_the_replay_has_finished_and_are_archived_only_then() {
    let bucket = Bucket::create().await;
    for archive in ["off".to_owned(), bucket.archive_url()] {
        let db = Database::fresh().await;
        sent(&db, 8).await;
        let id = interrupt_a_replay(&db).await;
        let settings = [(HOURS, "0"), (ARCHIVE, &archive), ("OUTBOX_PURGE_BATCH_SIZE", "2")];

        let text = run_cli(&db, "purge --dry-run", &settings, 0).await.stdout;
        assert!(text.contains("would purge 5 ") && text.contains("unfinished replay"), "{text}");
        let n_archived = |n| if archive == "off" { 0 } else { n };
        for n_purged in [5, 0, 0, 0] {
            let report = invoke(&db, &settings, json!({})).await.unwrap();
            let counts = json!([report["purged"], report["archived"], report["drained"]]);
            assert_eq!(counts, json!([n_purged, n_archived(n_purged), true]));
        }
        assert_eq!(left(&db, "outbox").await, "4 5 6");

        reply(&db, &format!("replay --continue {id}"), 0).await;
        assert_eq!(copies(&db).await.as_deref(), Some("4 5 6"));
        let text = run_cli(&db, "purge", &settings, 0).await.stdout;
        assert!(text.contains("purged 3 ") && !text.contains("replay"), "{text}");
    }
}

#[tokio::test]
async fn a_cancelled_replay_and_one_from_the_archive_alone_keep_nothing() {
    let db = Database::fresh().await;
    sent(&db, 8).await;
    let id = interrupt_a_replay(&db).await;
    db.run("UPDATE outbox.replay SET stepped_at = now() - interval '1 day'").await;
    let problems = answer(&db, &["status"]).await.0["problems"].to_string();
    assert!(problems.contains("The purge keeps"), "{problems}");
    reply(&db, &format!("replay --cancel {id} --reason r"), 0).await;

    let selection = json!({"archive": "s3://archive"});
    let plan =
        json!({"selection": selection, "started_ms": 0, "after_id": i64::MIN, "last_id": i64::MAX});
    db.run(&format!("SELECT outbox.start_replay('{selection}', '{plan}', 1, 0, 'ada', 'bug')"))
        .await;
    run_cli(&db, "purge", &[(HOURS, "0")], 0).await;
    assert_eq!(db.count("dispatched").await, 0);
}

#[tokio::test]
async fn a_replay_that_starts_during_the_upload_keeps_its_messages() {
    let (db, s3, gate) = (Database::fresh().await, ScriptedS3::start(), Gate::closed());
    sent(&db, 8).await;
    s3.answer_next([Answer::Accept.behind(&gate)]);
    let settings =
        [(HOURS, "0"), (ARCHIVE, "s3://archive/outbox"), ("AWS_ENDPOINT_URL_S3", s3.url())];
    let start = async {
        s3.calls_reached(1).await;
        interrupt_a_replay(&db).await;
        // 0.11.0 may have saved the last id under this name.
        db.run("UPDATE outbox.replay SET plan = plan - 'last_id' || '{\"end_id\": 6}'").await;
        gate.open();
    };
    let (report, ()) = tokio::join!(invoke(&db, &settings, json!({})), start);
    assert_eq!(report.unwrap()["purged"], 5);
    assert_eq!(left(&db, "outbox").await, "4 5 6");
}
