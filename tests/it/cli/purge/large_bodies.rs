//! No purge archives among large bodies, because their lifecycle rule would expire the archive.

use outbox_tests::{Bucket, Database};
use serde_json::json;

use super::{ARCHIVE, HOURS, fill, left, refusal, run_cli, run_deployed_purge, start_service};
use crate::cli::sentence;
use crate::function::sources::{QUERY, tenants};

/// As a relay records it.
async fn store_bodies_in(db: &Database, schema: &str, place: &str) {
    db.run(&format!(
        "INSERT INTO {schema}.destination (name, claim_check) VALUES ('orders', '{place}')
         ON CONFLICT (name) DO UPDATE SET claim_check = excluded.claim_check"
    ))
    .await;
}

#[tokio::test]
async fn an_archive_inside_the_place_of_large_bodies_is_refused_and_not_remembered() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    let bodies = bucket.archive_url();
    store_bodies_in(&db, "outbox", &bodies).await;
    fill(&db, "outbox").await;
    for archive in [bodies.clone(), format!("{bodies}/sent")] {
        let settings = [(HOURS, "168"), (ARCHIVE, archive.as_str())];
        for args in ["purge --dry-run", "purge"] {
            assert!(sentence(&run_cli(&db, args, &settings, 2).await).contains("claim_check"));
        }
        assert!(refusal(&db, &settings).await.contains("claim_check"));
    }
    assert_eq!((left(&db, "outbox").await.as_str(), bucket.objects().await.len()), ("100 30 2", 0));
    assert_eq!(
        db.value::<i64>("SELECT count(*) FROM outbox.place WHERE kind = 'archive'").await,
        0
    );

    run_deployed_purge(&db, &[(ARCHIVE, &format!("{bodies}-archive"))]).await;
    assert_eq!((left(&db, "outbox").await.as_str(), bucket.objects().await.len()), ("2", 2));
}

#[tokio::test]
async fn a_recorded_archive_is_refused_while_large_bodies_go_there() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    run_deployed_purge(&db, &[(ARCHIVE, &bucket.archive_url())]).await;
    fill(&db, "outbox").await;
    store_bodies_in(&db, "outbox", &format!("s3://{}", bucket.name())).await;
    run_cli(&db, "purge", &[], 2).await;
    store_bodies_in(&db, "outbox", &format!("s3://{}/bodies", bucket.name())).await;
    run_cli(&db, "purge", &[], 0).await;
    assert_eq!(left(&db, "outbox").await, "2");
}

#[tokio::test]
async fn the_folder_of_a_source_does_not_hide_the_shared_place() {
    let (db, bucket) = (tenants(&["acme"]).await, Bucket::create().await);
    store_bodies_in(&db, "acme", &format!("{}/acme", bucket.archive_url())).await;
    fill(&db, "acme").await;
    let archive = format!("{}/sent", bucket.archive_url());
    let said = refusal(&db, &[("OUTBOX_SOURCES", QUERY), (ARCHIVE, &archive)]).await;
    assert!(said.contains("claim_check"), "{said}");
    assert_eq!(left(&db, "acme").await, "100 30 2");
}

#[tokio::test]
async fn a_service_is_refused_before_its_relay_has_recorded_the_place() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    fill(&db, "outbox").await;
    let place = bucket.archive_url();
    let orders = json!({"target": "arn:aws:sqs:us-east-1:000000000000:o", "claim_check": place});
    let destinations = json!({ "orders": orders }).to_string();
    let settings = [(ARCHIVE, place.as_str()), ("OUTBOX_DESTINATIONS", destinations.as_str())];
    let failed = start_service(&db, &settings).await.logs("purge failed").await;
    assert_eq!(failed["error.type"], "purge_settings");
    assert_eq!(left(&db, "outbox").await, "100 30 2");
}
