//! The S3 locations that an outbox records in `outbox.place`, and the id that marks its objects
//! there.

use outbox_store::{SCHEMA_VERSION, Schema, upgrade_sql};
use outbox_tests::{Database, Function, ScriptedS3};
use serde_json::json;

use super::{ARCHIVE, Fleet};
use crate::function::MINUTE;
use crate::function::sources::{add_tenant, enqueue, for_sources};
use crate::schema::upgrade::run_psql;

/// Records an archive and a location for bodies, as the purge and the relay of 0.3.0 did.
async fn record_as_released(db: &Database, bucket: &str) {
    db.run(&format!(
        r#"SELECT outbox.record_run('purge', 'test', 1, NULL, '{{"archive": "s3://{bucket}/archive"}}');
           INSERT INTO outbox.destination (name, claim_check) VALUES ('orders', 's3://{bucket}/bodies')
           ON CONFLICT (name) DO UPDATE SET claim_check = excluded.claim_check"#
    ))
    .await;
}

#[tokio::test]
async fn locations_that_only_a_run_or_a_destination_named_are_kept_through_the_upgrade() {
    let db = Database::empty().await;
    for (from, to, bucket) in [(0, 19, "before"), (19, 24, "later")] {
        run_psql(&db.url(), &upgrade_sql(&Schema::default(), from, to), &[]).await.unwrap();
        record_as_released(&db, bucket).await;
    }
    db.run(&upgrade_sql(&Schema::default(), 24, SCHEMA_VERSION)).await;
    db.run("TRUNCATE outbox.run, outbox.destination; ALTER TABLE outbox.place ENABLE ROW LEVEL SECURITY").await;
    let mut identity = db.store_as(&db.url_as("outbox_admin").await).identity().await.unwrap();
    identity.archives.sort();
    identity.bodies.sort();
    assert_eq!(identity.archives, ["s3://before/archive", "s3://later/archive"]);
    assert_eq!(identity.bodies, ["s3://before/bodies", "s3://later/bodies"]);
    assert_eq!(identity.created_ms, None);
}

#[tokio::test]
async fn programs_that_start_concurrently_agree_on_one_id() {
    let db = Database::fresh().await;
    let stores = [(); 4].map(|()| db.store());
    let recorded = stores.iter().map(|store| store.record_archive(ARCHIVE));
    let ids = futures_util::future::try_join_all(recorded).await.unwrap();
    let identity = db.store().identity().await.unwrap();
    assert_eq!(ids, [identity.id; 4]);
    assert!(identity.archives == [ARCHIVE] && identity.created_ms.is_some(), "{identity:?}");
}

/// `Store::adopt` normally records the outbox's id on first use. Here it succeeds without writing.
#[tokio::test]
async fn on_a_read_only_database_adopt_assigns_no_id_and_recording_an_archive_fails() {
    let db = Database::fresh().await;
    db.run(&format!("ALTER DATABASE {} SET default_transaction_read_only = on", db.name())).await;
    let store = db.store();
    store.adopt().await.unwrap();
    assert!(store.identity().await.unwrap().id.is_nil());
    assert!(store.record_archive(ARCHIVE).await.unwrap_err().leaves_nothing_to_write_to());
}

/// The outbox gets its own S3 keys, and its S3 locations and targets are recorded again.
#[tokio::test]
async fn a_warm_relay_treats_a_recreated_outbox_as_a_new_one() {
    let (fleet, s3) = (Fleet::unused(&[]).await, ScriptedS3::start());
    let Fleet { db, endpoint } = &fleet;
    let orders = json!({"target": endpoint.topic_arn("orders"), "claim_check": "s3://my-bucket", "claim_check_above": 0});
    let mut command = for_sources("relay", &db.url_as("outbox_relay").await, endpoint, None);
    command.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
    command.env("AWS_ENDPOINT_URL_S3", s3.url());
    let relay = Function::start(command).await;
    for n_bodies in [1, 2] {
        add_tenant(db, "acme").await;
        enqueue(db, "acme", 1).await;
        relay.invoke(&json!({}), MINUTE).await.unwrap();
        assert_eq!(s3.contents().len(), n_bodies, "equal messages of two outboxes need two keys");
        assert_eq!(
            db.value::<String>("SELECT DISTINCT address FROM acme.place").await,
            "s3://my-bucket/acme"
        );
        assert_eq!(
            db.value::<i64>("SELECT count(target) FROM acme.destination WHERE name = 'orders'")
                .await,
            1
        );
        db.run("DROP SCHEMA acme CASCADE; DELETE FROM public.tenant").await;
    }
}
