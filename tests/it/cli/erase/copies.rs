//! `outbox erase` and `outbox purge` in a copy of the database, which still lists the original's S3
//! locations. The fault campaign also tests copies made by base backup.

use std::time::Duration;

use outbox_tests::{Bucket, Database, Function, Process, Queue, program};
use serde_json::json;

use super::denying::reply_denying;
use super::{SECRET, n_versions_with, place_in, send, send_large};
use crate::cli::replay::archive::purge;
use crate::cli::replay::{operator, reply, run};
use crate::schema::upgrade::{dump, run_psql};

const ERASE: &str = "erase --yes --reason request --group ada";

/// The original database. Its bucket has a body of `ada`, one of `bob`, and an archive object with
/// both messages.
async fn production() -> (Database, Bucket) {
    let (db, bucket, queue) = tokio::join!(Database::fresh(), Bucket::create(), Queue::standard());
    send_large(&db, &bucket, &queue).await;
    deployed_purge(&db, &bucket).await;
    (db, bucket)
}

async fn deployed_purge(db: &Database, bucket: &Bucket) {
    let mut purge = program("purge");
    purge.env("OUTBOX_DATABASE_URL", db.url_as("outbox_admin").await);
    purge.env("OUTBOX_ARCHIVE", bucket.archive_url()).env("OUTBOX_RETENTION_HOURS", "0");
    purge.env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    Function::start(purge).await.invoke(&json!({}), Duration::from_mins(2)).await.unwrap();
}

async fn restored(db: &Database) -> Database {
    let copy = Database::empty().await;
    run_psql(&copy.url(), &dump(db, &[]).await, &[]).await.unwrap();
    copy
}

async fn contents(bucket: &Bucket) -> Vec<(String, String)> {
    bucket.versions().await.into_iter().map(|it| (it.key, it.text)).collect()
}

#[tokio::test]
async fn a_copy_purges_and_erases_without_changing_the_originals_bucket() {
    let (mut db, bucket) = production().await;
    let before = contents(&bucket).await;
    for copy in [restored(&db).await, db.copy().await] {
        let (own_bucket, queue) = tokio::join!(Bucket::create(), Queue::standard());
        send_large(&copy, &own_bucket, &queue).await;
        for args in ["purge --dry-run", "purge"] {
            let ended = run(&copy, args).await;
            assert!(ended.code == Some(2) && ended.output.contains("OUTBOX_ARCHIVE"), "{args}");
        }
        deployed_purge(&copy, &own_bucket).await;
        reply(&copy, "purge", 0).await;

        for args in [ERASE.to_owned(), format!("{ERASE} --other-outboxes")] {
            let left = reply(&copy, &args, 1).await["in_s3"]["left"].to_string();
            for (option, place) in
                [("archive", bucket.archive_url()), ("bodies", place_in(&bucket))]
            {
                assert!(left.contains(&format!("--{option} {place}")), "{left}");
            }
        }
        assert_eq!(n_versions_with(&own_bucket, SECRET).await, 0);
        assert_eq!(contents(&bucket).await, before);
    }
}

#[tokio::test]
async fn a_restored_database_erases_in_s3_once_the_operator_names_the_locations() {
    let (db, bucket) = production().await;
    let (restore, place) = (restored(&db).await, bucket.archive_url());
    reply(&restore, "erase --yes --reason request --group nobody", 0).await;
    reply(&restore, &format!("{ERASE} --archive {place}"), 1).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 1);
    reply(&restore, &format!("{ERASE} --bodies {}", place_in(&bucket)), 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
    reply(&restore, "erase --yes --reason request --group bob", 1).await;
}

/// A relay run and a purge confirm that the S3 locations belong to this database, even if they have
/// nothing to do.
#[tokio::test]
async fn erase_reaches_s3_from_a_restored_database_once_a_relay_and_a_purge_have_run() {
    let (db, bucket) = production().await;
    let restore = restored(&db).await;
    send(&restore, &bucket, &Queue::standard().await).await;
    deployed_purge(&restore, &bucket).await;
    reply(&restore, "purge", 0).await;
    reply(&restore, ERASE, 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
}

#[tokio::test]
async fn erase_reaches_the_archive_from_a_restored_database_once_a_manual_purge_has_used_it() {
    let (db, bucket) = production().await;
    let restore = restored(&db).await;
    purge(&restore, &bucket).await;
    reply(&restore, &format!("{ERASE} --bodies {}", place_in(&bucket)), 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
}

#[tokio::test]
async fn s3_locations_missing_from_the_backup_are_taken_from_the_operators_settings() {
    let (db, bucket) = production().await;
    let (restore, queue) = tokio::join!(restored(&db), Queue::standard());
    restore.run("DELETE FROM outbox.place").await;
    let orders = json!({"target": queue.url(), "claim_check": place_in(&bucket)});
    let mut erase = operator(&restore, ERASE).await;
    erase.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
    erase.env("OUTBOX_ARCHIVE", bucket.archive_url());
    let ended = Process::start(erase).ended().await;
    assert_eq!(
        (ended.code, n_versions_with(&bucket, SECRET).await),
        (Some(0), 0),
        "{}",
        ended.output
    );
}

#[tokio::test]
async fn a_copy_does_not_inherit_an_s3_location_from_the_originals_unfinished_erasure() {
    let (db, bucket) = production().await;
    db.run("DELETE FROM outbox.place").await;
    let typed = format!("{ERASE} --bodies {}", place_in(&bucket));
    reply_denying(|line| line.starts_with("DELETE"), &db, &typed, 1).await;
    let copy = restored(&db).await;
    for _ in 0..2 {
        let left = reply(&copy, ERASE, 1).await["in_s3"]["left"].to_string();
        assert!(left.contains("--bodies"), "{left}");
    }
    assert_eq!(n_versions_with(&bucket, SECRET).await, 2);
}

#[tokio::test]
async fn erase_in_an_outbox_with_copied_rows_leaves_s3_alone_and_asks_for_the_locations() {
    let (db, bucket) = production().await;
    let copy = Database::fresh().await;
    let rows = dump(&db, &["--data-only", "--exclude-table", "outbox.place"]).await;
    run_psql(&copy.url(), &rows, &[]).await.unwrap();
    let left = reply(&copy, ERASE, 1).await["in_s3"]["left"].to_string();
    assert!(left.contains("add --archive") && left.contains("add --bodies"), "{left}");
    assert_eq!(n_versions_with(&bucket, SECRET).await, 2);
}
