//! What an erasure leaves in S3.

use std::sync::atomic::{AtomicBool, Ordering};

use outbox_tests::bucket::gzipped;
use outbox_tests::endpoint::{Answer, Gate};
use outbox_tests::{Bucket, Database, Process, Queue, ScriptedS3, eventually};
use serde_json::json;
use uuid::Uuid;

use super::denying::{reply_denying, reply_refusing};
use super::{SECRET, customers, n_versions_with, place_in, s3, send_large};
use crate::cli::replay::archive::purge;
use crate::cli::replay::{operator, reply};
use crate::database::statement;

const ERASE: &str = "erase --yes --reason request --group ada";
const DRY_RUN: &str = "erase --dry-run --group ada";

/// The bucket gets a body of `ada`, one of `bob`, and an archive object with both messages.
async fn archived(bucket: &Bucket) -> Database {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    send_large(&db, bucket, &queue).await;
    purge(&db, bucket).await;
    db
}

/// Deletes as a lifecycle rule does.
async fn expire(bucket: &Bucket, is_archive: bool) {
    for version in bucket.versions().await {
        if version.key.contains("dispatched") == is_archive && version.text.contains(SECRET) {
            s3().delete_object().bucket(bucket.name()).key(version.key).send().await.unwrap();
        }
    }
}

/// Writes an object of one message, as releases before 0.4 did.
async fn put_unmarked(bucket: &Bucket, id: u32, group: &str, payload: &str) {
    let line = json!({
        "id": id, "message_id": Uuid::max(), "destination": "orders", "message_group": group, "message_type": "t",
        "content_type": "text/plain", "headers": {}, "payload": payload, "created_at": "2026-01-01T10:00:00Z",
    });
    bucket
        .put(
            &format!("outbox/dispatched/2026/01/01/{id}-{id}-abc.ndjson.gz"),
            gzipped(&format!("{line}\n")),
        )
        .await;
}

#[tokio::test]
async fn old_versions_and_delete_markers_are_removed_as_the_dry_run_predicts() {
    let bucket = Bucket::versioned().await;
    let db = archived(&bucket).await;
    expire(&bucket, false).await;
    let preview = reply(&db, DRY_RUN, 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 2);
    assert_eq!(reply(&db, ERASE, 0).await, preview);
    assert_eq!(
        (n_versions_with(&bucket, SECRET).await, n_versions_with(&bucket, "bobbob").await),
        (0, 2)
    );

    reply(&db, "erase --yes --reason request --group bob", 0).await;
    let listed = s3().list_object_versions().bucket(bucket.name()).send().await.unwrap();
    assert_eq!((listed.versions().len(), listed.delete_markers().len()), (0, 0));
}

#[tokio::test]
async fn every_version_that_cannot_be_deleted_is_reported_on_every_run() {
    let bucket = Bucket::versioned().await;
    let db = archived(&bucket).await;
    let mut versions = bucket.versions().await.into_iter();
    let body = versions.find(|it| it.text.starts_with(SECRET)).unwrap();
    for _ in 0..20 {
        bucket.put(&body.key, SECRET.into()).await;
    }
    for _ in 0..2 {
        let deletes_version = |line: &str| line.starts_with("DELETE") && line.contains("versionId");
        let left = reply_denying(deletes_version, &db, ERASE, 1).await["in_s3"]["left"].to_string();
        assert_eq!(left.matches("cannot delete").count(), 22, "{left}");
    }
    assert_eq!(statement::run(&db, "unfinished_erasures", "").await.len(), 1);
    reply(&db, ERASE, 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
    assert_eq!(statement::run(&db, "unfinished_erasures", "").await.len(), 0);
}

#[tokio::test]
async fn glacier_and_a_disabled_kms_key_are_reported_and_a_conflicting_write_is_retried() {
    static IS_FIRST: AtomicBool = AtomicBool::new(true);
    let bucket = Bucket::create().await;
    let db = archived(&bucket).await;
    let reads: fn(&str) -> bool = |line| line.starts_with("GET") && line.contains(".ndjson.gz?");
    let writes: fn(&str) -> bool = |line| line.starts_with("PUT");
    for (error, is_refused) in
        [((403, "InvalidObjectState"), reads), ((400, "KMS.DisabledException"), writes)]
    {
        let reply = reply_refusing(error, is_refused, &db, ERASE, 1).await;
        assert!(reply["in_s3"]["left"].to_string().contains(error.1), "{reply}");
    }
    let writes_first =
        |line: &str| line.starts_with("PUT") && IS_FIRST.swap(false, Ordering::Relaxed);
    reply_refusing((409, "ConditionalRequestConflict"), writes_first, &db, ERASE, 0).await;
    assert!(!IS_FIRST.load(Ordering::Relaxed));
    assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
}

#[tokio::test]
async fn if_listing_versions_is_denied_only_an_unversioned_bucket_counts_as_erased() {
    for (bucket, code) in [(Bucket::create().await, 0), (Bucket::versioned().await, 1)] {
        let db = archived(&bucket).await;
        reply_denying(
            |line| line.contains("versions") || line.contains("versionId"),
            &db,
            ERASE,
            code,
        )
        .await;
        assert!(
            !bucket.versions().await.iter().any(|it| it.is_current && it.text.contains(SECRET))
        );
    }
}

/// `erase` reports the version that it kept, and exits with 1.
#[tokio::test]
async fn erase_keeps_an_object_version_that_is_the_last_copy_of_other_customers_messages() {
    let bucket = Bucket::versioned().await;
    let db = archived(&bucket).await;
    expire(&bucket, true).await;
    assert!(reply(&db, ERASE, 1).await.to_string().contains("last copy"));
    assert_eq!(n_versions_with(&bucket, "bobbob").await, 2);
}

#[tokio::test]
async fn erase_keeps_the_s3_body_of_a_pending_message_until_the_message_is_discarded() {
    let (db, bucket, queue) = tokio::join!(Database::fresh(), Bucket::create(), Queue::standard());
    send_large(&db, &bucket, &queue).await;
    db.run("UPDATE outbox.message SET dispatched_at = NULL, locked_until = NULL").await;
    reply(&db, ERASE, 1).await;
    reply(&db, "discard --pending --tried 1 2 --reason request --yes", 0).await;
    db.run("SELECT outbox.enqueue('other', 't', 'text')").await;
    reply(&db, &format!("{ERASE} --destination other"), 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 1);
    reply(&db, ERASE, 0).await;
    assert_eq!(
        (n_versions_with(&bucket, SECRET).await, n_versions_with(&bucket, "bobbob").await),
        (0, 1)
    );
}

/// A body's S3 key normally ends in *tags* that say whose it is. Without them, `erase` looks up the
/// body's message in the table or the archive. If it is in neither, `erase` keeps the body and
/// reports it.
#[tokio::test]
async fn a_body_without_tags_is_erased_only_if_its_message_is_found_and_matches() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    let (message_id, place) = (Uuid::max(), bucket.archive_url());
    db.run(&format!(
        "INSERT INTO outbox.message (message_id, destination, message_type, message_group, payload, dispatched_at)
         SELECT '{message_id}', name, 't', name, name, now() FROM unnest(ARRAY['ada', 'bob']) AS name"
    ))
    .await;
    put_unmarked(&bucket, 3, "ada", SECRET).await;
    put_unmarked(&bucket, 4, "bob", "bob").await;
    for (id, text) in (1..).zip([SECRET, "bob", SECRET, "bob", "unknown"]) {
        bucket.put(&format!("outbox/{message_id}-{id}-9"), text.into()).await;
    }
    let preview = reply(&db, &format!("{DRY_RUN} --archive {place} --bodies {place}"), 1).await;
    assert_eq!(
        reply(&db, &format!("{ERASE} --archive {place} --bodies {place}"), 1).await,
        preview
    );
    assert!(preview["in_s3"]["n_left"] == 1 && preview.to_string().contains("-5-9"), "{preview}");
    assert_eq!((n_versions_with(&bucket, SECRET).await, bucket.versions().await.len()), (0, 4));
}

#[tokio::test]
async fn objects_of_another_outbox_are_erased_only_on_request() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    archived(&bucket).await;
    reply(&db, &format!("{ERASE} --other-outboxes"), 1).await;
    let erase =
        format!("{ERASE} --archive {} --bodies {}", bucket.archive_url(), place_in(&bucket));
    assert_eq!(reply(&db, &erase, 1).await["in_s3"]["n_left"], 2);
    assert_eq!(n_versions_with(&bucket, SECRET).await, 2);
    reply(&db, &format!("{erase} --other-outboxes"), 0).await;
    assert_eq!(
        (n_versions_with(&bucket, SECRET).await, n_versions_with(&bucket, "bobbob").await),
        (0, 2)
    );
}

#[tokio::test]
async fn an_s3_location_given_as_an_option_is_remembered_until_the_erasure_succeeds() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    put_unmarked(&bucket, 1, "ada", SECRET).await;
    for args in [format!("{ERASE} --archive {}", bucket.archive_url()), ERASE.to_owned()] {
        reply_denying(|line| line.starts_with("DELETE"), &db, &args, 1).await;
    }
    reply(&db, ERASE, 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
}

#[tokio::test]
async fn erasing_one_destination_keeps_the_s3_objects_of_others_and_says_so() {
    let bucket = Bucket::create().await;
    let db = archived(&bucket).await;
    db.run("SELECT outbox.enqueue('other', 't', 'text')").await;
    let erased = reply(&db, &format!("{ERASE} --destination other"), 0).await;
    assert_eq!(erased["notes"].to_string().matches("other destinations").count(), 2, "{erased}");
    assert_eq!(n_versions_with(&bucket, SECRET).await, 2);
}

#[tokio::test]
async fn a_missing_bucket_is_reported_until_its_recorded_location_is_deleted_from_the_database() {
    let bucket = Bucket::create().await;
    let db = archived(&bucket).await;
    drop(bucket);
    assert!(reply(&db, ERASE, 1).await.to_string().contains("NoSuchBucket"));
    db.run("DELETE FROM outbox.place").await;
    reply(&db, ERASE, 0).await;
}

#[tokio::test]
async fn erase_asks_for_the_archive_if_its_location_was_never_recorded() {
    let db = Database::fresh().await;
    db.run(r#"SELECT outbox.record_run('purge', 'old', 1, NULL, '{"archived": 1}')"#).await;
    assert!(reply(&db, ERASE, 1).await["left"].to_string().contains("--archive"));
}

#[tokio::test]
async fn an_erasure_waits_for_a_purge_that_has_read_its_messages() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    customers(&db).await;
    db.run("DELETE FROM outbox.message WHERE id = 3").await;
    let (slow_s3, gate) = (ScriptedS3::start(), Gate::closed());
    slow_s3.answer_next([Answer::Accept.behind(&gate)]);
    let mut purge = operator(&db, "purge").await;
    purge.env("OUTBOX_ARCHIVE", bucket.archive_url()).env("OUTBOX_RETENTION_HOURS", "0");
    purge.env("AWS_ENDPOINT_URL_S3", slow_s3.url());
    let purge = Process::start(purge);
    slow_s3.calls_reached(1).await;
    assert_eq!(statement::run(&db, "uploads", "").await.len(), 1);

    let arrives_late = async {
        let is_erased = "SELECT count(erased_at) > 0 FROM outbox.message";
        eventually("the rows are erased", async || db.value::<bool>(is_erased).await.then_some(()))
            .await;
        for (path, body) in slow_s3.contents() {
            bucket.put(path.splitn(3, '/').nth(2).unwrap(), body).await;
        }
        assert_eq!(n_versions_with(&bucket, SECRET).await, 1);
        gate.open();
    };
    tokio::join!(reply(&db, ERASE, 0), arrives_late, purge.ended());
    assert_eq!(
        (n_versions_with(&bucket, SECRET).await, n_versions_with(&bucket, "bobbob").await),
        (0, 1)
    );
}
