//! The bookmark exists only while plain scans are slow.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows. A
//! *source* is one of many outboxes that a relay serves. A *visit* serves one source.

use outbox::RunPolicy;
use outbox_store::{Error, SCHEMA_VERSION};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, destinations, queue_at, relay};
use tokio_util::sync::CancellationToken;

/// Sends one new message with a new relay. Returns whether anything of the bookmark exists
/// afterwards.
async fn has_bookmark_after_a_run(db: &Database) -> bool {
    let endpoint = Endpoint::start();
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    db.insert(1, "'orders'", "'live'").await;
    let relay = relay(db, &endpoint.sdk_config(), to, RunPolicy::default());
    let report = relay.run(None, &CancellationToken::new()).await.unwrap();
    assert!(report.dispatched == 1 && report.drained, "{report:?}");
    db.value(
        "SELECT is_in_use OR EXISTS (SELECT FROM outbox.relay_bookmark) OR EXISTS (SELECT FROM outbox.late_message)
         FROM outbox.bookmark_state",
    )
    .await
}

#[tokio::test]
async fn the_bookmark_is_created_under_an_old_snapshot_and_dropped_once_the_indexes_are_clean() {
    for group in ["NULL", "'g' || i % 100", "'g' || i"] {
        let db = Database::fresh().await;
        db.run(
            "INSERT INTO outbox.message (destination, message_type, payload, message_group, first_failed_at, available_at)
             VALUES ('orders', 't', '{}', 'stuck', now(), now() + interval '1 day')",
        )
        .await;
        let pin = db.connect().await;
        pin.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
        assert!(!has_bookmark_after_a_run(&db).await, "a snapshot alone slows nothing");

        db.insert(5_000, "'orders'", group).await;
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 1").await;
        assert!(has_bookmark_after_a_run(&db).await, "{group}");
        assert!(has_bookmark_after_a_run(&db).await, "{group}");

        // The transactions of other tests can hold a vacuum back, so this cleans the indexes by
        // force.
        pin.batch_execute("COMMIT").await.unwrap();
        db.run("TRUNCATE outbox.message").await;
        assert!(!has_bookmark_after_a_run(&db).await, "{group}");
    }
}

/// The function checks that itself, whatever its caller has seen.
#[tokio::test]
async fn a_move_does_not_create_a_bookmark_while_scans_are_fast() {
    let db = Database::fresh().await;
    db.insert(5_000, "'d' || i % 500", "'g' || i").await;
    db.store().move_bookmark(true).await.unwrap();
    db.run("SELECT outbox.move_bookmark()").await;
    assert!(!has_bookmark_after_a_run(&db).await);
}

#[tokio::test]
async fn the_relay_works_without_the_sequence_of_the_bookmark() {
    let db = Database::fresh().await;
    db.run("DROP SEQUENCE outbox.late_below CASCADE").await;
    assert!(!has_bookmark_after_a_run(&db).await);
}

/// A source with a bookmark needs a run, because only a run checks the bookmark and drops it.
#[tokio::test]
async fn a_source_with_a_bookmark_does_not_count_as_idle() {
    let db = super::undisturbed_database().await;
    assert!(db.store().is_idle_source().await.unwrap());
    super::traffic_passes(&db, &db.store()).await;
    assert!(!db.store().is_idle_source().await.unwrap());
}

#[tokio::test]
async fn a_visits_idle_check_fails_on_an_older_or_missing_schema_and_accepts_a_newer_one() {
    let db = Database::fresh().await;
    let store = db.store();
    let set =
        "CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer LANGUAGE sql RETURN";
    db.run(&format!("{set} {}", SCHEMA_VERSION - 1)).await;
    assert!(matches!(store.is_idle_source().await, Err(Error::SchemaVersion { .. })));
    db.run(&format!("{set} {}", SCHEMA_VERSION + 1)).await;
    assert!(store.is_idle_source().await.unwrap());
    db.run("DROP SCHEMA outbox CASCADE").await;
    assert!(matches!(store.is_idle_source().await, Err(Error::NoOutbox { .. })));
}

#[tokio::test]
async fn an_old_snapshot_leads_to_a_bookmark_even_if_many_messages_are_waiting() {
    let db = Database::fresh().await;
    let store = db.store();
    let pin = db.connect().await;
    pin.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    db.insert(10_000, "'orders'", "'stuck'").await;
    db.insert(4_500, "'orders'", "'g' || i % 50").await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 10000").await;
    db.insert(1_100, "'orders'", "'g' || i % 50").await;
    super::catch_up(&store).await;
    assert!(db.value::<bool>("SELECT is_in_use FROM outbox.bookmark_state").await);
    assert!(!store.check_table().await.unwrap().scans_are_quick);
}

#[tokio::test]
async fn a_source_does_not_count_as_idle_if_an_old_snapshot_slows_its_scans() {
    let db = Database::fresh().await;
    let pin = db.connect().await;
    pin.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    db.pending(4_500).await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    assert!(!db.store().is_idle_source().await.unwrap());
}

#[tokio::test]
async fn without_a_bookmark_a_visit_sends_all_messages_and_never_calls_outbox_bounds() {
    let db = Database::fresh().await;
    db.insert(6, "'orders'", "CASE WHEN i > 3 THEN 'g' || i % 2 END").await;
    db.run("UPDATE outbox.message SET available_at = now() WHERE id = 1").await;
    db.run("DROP FUNCTION outbox.bounds CASCADE").await;
    let store = db.store();
    assert!(!store.is_idle_source().await.unwrap());
    assert!(store.next_wake(&["orders".to_owned()], None, 0).await.unwrap().is_some());

    let endpoint = Endpoint::start();
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let publisher = outbox_publish::AwsPublisher::new(&endpoint.sdk_config());
    let relay =
        outbox_engine::Relay::new(store, publisher, to, RunPolicy::default(), "test".to_owned());
    let report = relay.run(None, &CancellationToken::new()).await.unwrap();
    assert!(report.dispatched == 6 && report.drained, "{report:?}");
}
