//! A deployed purge that lacks a setting never keeps less than the outbox's record says.

use outbox_tests::{Bucket, Database};
use serde_json::{Value, json};

use super::{
    ARCHIVE, HOURS, fill, invoke, left, refusal, run_cli, run_deployed_purge, start_service,
};
use crate::cli::answer;
use crate::function::sources::{QUERY, tenants};

/// As a stack passes them.
const UNSET: [(&str, &str); 2] = [(HOURS, ""), (ARCHIVE, "")];

const AGE_THE_RUNS: &str = "UPDATE outbox.run
    SET started_at = started_at - interval '8 days', ended_at = ended_at - interval '8 days'";

/// An outbox with old messages, whose purge has had this archive.
async fn archived_at(bucket: &Bucket) -> Database {
    let db = Database::fresh().await;
    run_deployed_purge(&db, &[(ARCHIVE, &bucket.archive_url())]).await;
    fill(&db, "outbox").await;
    db
}

async fn record(db: &Database) -> Value {
    serde_json::from_str(&db.value::<String>("SELECT purge::text FROM outbox.identity").await)
        .unwrap()
}

#[tokio::test]
async fn without_a_retention_it_takes_the_longer_of_seven_days_and_the_recorded_one() {
    for (recorded, kept, hours) in [("2160", "30 2", 2_160), ("1", "2", 168)] {
        let db = Database::fresh().await;
        run_deployed_purge(&db, &[(HOURS, recorded)]).await;
        // A service records its settings at its start, even if no purge is due.
        start_service(&db, &[]).await.logs("purge is not due yet").await;
        assert_eq!(record(&db).await["retention_seconds"], hours * 3_600);

        fill(&db, "outbox").await;
        run_deployed_purge(&db, &UNSET).await;
        assert_eq!(left(&db, "outbox").await, kept);
        let (status, _) = answer(&db, &["status"]).await;
        assert_eq!(status["last_runs"]["purge"]["report"]["retention_seconds"], hours * 3_600);
    }
}

#[tokio::test]
async fn without_a_record_the_last_purge_by_hand_counts_and_with_one_it_does_not() {
    let db = Database::fresh().await;
    for hours in ["9000", "2160"] {
        run_cli(&db, "purge", &[(HOURS, hours)], 0).await;
    }
    fill(&db, "outbox").await;
    run_deployed_purge(&db, &UNSET).await;
    assert_eq!(left(&db, "outbox").await, "30 2");

    run_cli(&db, "purge", &[(HOURS, "1000")], 0).await;
    run_deployed_purge(&db, &UNSET).await;
    assert_eq!(record(&db).await["retention_seconds"], 2_160 * 3_600);
}

#[tokio::test]
async fn a_purge_by_hand_that_failed_does_not_shorten_the_retention() {
    let db = Database::fresh().await;
    run_cli(&db, "purge", &[(HOURS, "2160")], 0).await;
    fill(&db, "outbox").await;
    run_cli(&db, "purge", &[(HOURS, "24"), (ARCHIVE, "s3://no-such-bucket/sent")], 1).await;
    run_deployed_purge(&db, &[(ARCHIVE, "off")]).await;
    assert_eq!(left(&db, "outbox").await, "30 2");
}

#[tokio::test]
async fn the_settings_of_a_purge_by_hand_outlast_its_run_while_the_deployed_purge_is_refused() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    run_cli(&db, "purge", &[(HOURS, "2160"), (ARCHIVE, &bucket.archive_url())], 0).await;
    fill(&db, "outbox").await;
    for _ in 0..2 {
        db.run(AGE_THE_RUNS).await;
        assert!(refusal(&db, &UNSET).await.contains(&bucket.archive_url()));
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.run").await, 1);

    run_deployed_purge(&db, &[(ARCHIVE, &bucket.archive_url())]).await;
    assert_eq!((left(&db, "outbox").await.as_str(), bucket.objects().await.len()), ("30 2", 1));
}

/// A purge of 0.11.0 reports none.
#[tokio::test]
async fn it_needs_a_retention_if_the_last_purge_by_hand_did_not_report_one() {
    let db = Database::fresh().await;
    db.run(r#"SELECT outbox.record_run('purge', 'cron', 1, NULL, '{"deployed": false}')"#).await;
    fill(&db, "outbox").await;
    for _ in 0..2 {
        db.run(AGE_THE_RUNS).await;
        assert!(refusal(&db, &UNSET).await.contains(HOURS));
    }
    assert_eq!(left(&db, "outbox").await, "100 30 2");
    run_deployed_purge(&db, &[(HOURS, "2160")]).await;
    assert_eq!(left(&db, "outbox").await, "30 2");
}

#[tokio::test]
async fn without_an_archive_setting_it_fails_until_that_is_set_to_off() {
    let bucket = Bucket::create().await;
    let db = archived_at(&bucket).await;
    let before = record(&db).await;
    db.run(AGE_THE_RUNS).await;
    let said = refusal(&db, &[(ARCHIVE, ""), (HOURS, "1")]).await;
    assert!(said.contains("or to off") && said.contains(&bucket.archive_url()), "{said}");
    assert_eq!((left(&db, "outbox").await.as_str(), record(&db).await), ("100 30 2", before));

    let problem = answer(&db, &["status"]).await.0["problems"][0].take();
    assert_eq!(problem["code"], "purge_failed");
    assert!(problem["next"].as_str().unwrap().contains("to off"), "{problem}");
    for (archive, is_healthy) in [("", false), ("off", true)] {
        let found = invoke(&db, &[(ARCHIVE, archive)], json!({"command": "doctor"})).await.unwrap();
        assert_eq!(found["healthy"], is_healthy, "{found}");
    }

    run_deployed_purge(&db, &[(ARCHIVE, "off")]).await;
    fill(&db, "outbox").await;
    run_deployed_purge(&db, &UNSET).await;
    assert_eq!(left(&db, "outbox").await, "2 2");
}

#[tokio::test]
async fn a_replica_without_the_archive_fails_and_the_one_with_it_purges_at_once() {
    let bucket = Bucket::create().await;
    let db = archived_at(&bucket).await;
    for is_due in [false, true] {
        if is_due {
            db.run(AGE_THE_RUNS).await;
        }
        let unset = start_service(&db, &[]).await;
        assert_eq!(unset.logs("purge failed").await["error.type"], "purge_settings");
        unset.reaches("outbox_failed_purges_total", 1).await;
    }
    assert_eq!(left(&db, "outbox").await, "100 30 2");

    start_service(&db, &[(ARCHIVE, &bucket.archive_url())]).await.logs("purge finished").await;
    assert_eq!((left(&db, "outbox").await.as_str(), bucket.objects().await.len()), ("2", 2));
}

#[tokio::test]
async fn with_sources_each_outbox_has_its_own_record() {
    let (db, bucket) = (tenants(&["acme", "globex", "initech"]).await, Bucket::create().await);
    let acme = ("OUTBOX_SOURCES", r#"[{"name": "acme", "schema": "acme"}]"#);
    let globex = ("OUTBOX_SOURCES", r#"[{"name": "globex", "schema": "globex"}]"#);
    run_deployed_purge(&db, &[acme, (ARCHIVE, &bucket.archive_url())]).await;
    run_deployed_purge(&db, &[globex, (HOURS, "2160")]).await;
    for schema in ["acme", "globex", "initech"] {
        fill(&db, schema).await;
    }

    assert!(refusal(&db, &[("OUTBOX_SOURCES", QUERY)]).await.contains("The first is acme"));
    let kept = [left(&db, "acme").await, left(&db, "globex").await, left(&db, "initech").await];
    assert_eq!(kept, ["100 30 2", "30 2", "2"]);
}
