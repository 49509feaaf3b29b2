//! An outbox that may hold another one's messages pauses itself.

use outbox_store::{SCHEMA_VERSION, Schema, upgrade_sql};
use outbox_tests::Database;

use super::Fleet;
use crate::relay::kept_target::refusals;
use crate::schema::upgrade::{at_version, dump, run_psql};

const PRODUCTION: &str = "arn:aws:sqs:eu-west-1:111122223333:orders";
const STAGING: &str = "arn:aws:sqs:eu-west-1:444455556666:orders";

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', '{}')";
const RESUME: &str =
    "UPDATE outbox.destination SET paused_at = NULL, paused_by = NULL, pause_reason = NULL";

/// The reason of the pause of all destinations, or the empty text.
async fn pause(db: &Database, schema: &str) -> String {
    db.value(&format!(
        "SELECT concat(max(pause_reason)) FROM {schema}.destination WHERE name = '*'"
    ))
    .await
}

#[tokio::test]
async fn a_clone_under_another_name_is_paused_only_if_it_has_unsent_messages() {
    for (change, is_paused) in [
        ("attempts = 0", true),
        ("available_at = now() + interval '1 day'", true),
        ("dead_at = now(), dead_reason = 'refused'", true),
        ("dispatched_at = now()", false),
    ] {
        let (mut fleet, _) = Fleet::with_acme().await;
        let enqueue = "SELECT acme.enqueue('orders', 't', '{}')";
        fleet.db.run(&format!("{enqueue}; UPDATE acme.message SET {change}")).await;
        let clone = fleet.db.copy().await;
        fleet.list(&[("acme", &fleet.db, "acme"), ("sandbox", &clone, "acme")]).await;
        let output = fleet.outbox("migrate --source sandbox", 0).await;
        assert!(output.contains("cloned: a copy of the outbox of acme"), "{output}");
        assert_eq!(pause(&clone, "acme").await.contains("a clone of acme"), is_paused, "{change}");
        assert_eq!(pause(&fleet.db, "acme").await, "");
    }
}

#[tokio::test]
async fn a_restore_under_its_own_name_and_a_renamed_tenant_are_not_paused() {
    let mut single = Database::fresh().await;
    refusals(&single, PRODUCTION).await;
    single.run(ENQUEUE).await;
    let restored = Database::empty().await;
    run_psql(&restored.url(), &dump(&single, &[]).await, &[]).await.unwrap();
    for db in [&single.copy().await, &restored] {
        db.store().adopt().await.unwrap();
        assert_eq!((refusals(db, PRODUCTION).await, pause(db, "outbox").await), (0, String::new()));
    }

    let (mut fleet, _) = Fleet::with_acme().await;
    fleet.db.run("SELECT acme.enqueue('orders', 't', '{}')").await;
    let backup = fleet.db.copy().await;
    for (name, db) in [("acme", &backup), ("apex", &fleet.db)] {
        fleet.list(&[(name, db, "acme")]).await;
        fleet.outbox("migrate", 0).await;
        assert_eq!(pause(db, "acme").await, "", "{name}");
    }
}

#[tokio::test]
async fn rows_that_are_restored_beside_a_running_relay_pause_the_outbox_once() {
    let production = Database::fresh().await;
    refusals(&production, PRODUCTION).await;
    production.run(ENQUEUE).await;
    let both = "outbox.identity, outbox.destination";
    for (has_triggers, emptied) in [(true, both), (false, both), (true, "outbox.identity")] {
        let staging = Database::fresh().await;
        refusals(&staging, STAGING).await;
        staging.run(&format!("TRUNCATE {emptied}")).await;
        refusals(&staging, STAGING).await; // The next poll of the same run.

        // The row of the destination would conflict with staging's.
        let mut options = vec!["--data-only", "--exclude-table", "outbox.destination"];
        options.extend((!has_triggers).then_some("--disable-triggers"));
        run_psql(&staging.url(), &dump(&production, &options).await, &[]).await.unwrap();
        if !has_triggers {
            refusals(&staging, STAGING).await;
        }
        assert!(pause(&staging, "outbox").await.contains("were restored"), "{has_triggers}");

        staging.run(RESUME).await;
        refusals(&staging, STAGING).await;
        assert_eq!(pause(&staging, "outbox").await, "");
    }
}

#[tokio::test]
async fn a_second_identity_from_before_the_upgrade_pauses_nothing_but_a_third_does() {
    let add = "INSERT INTO outbox.identity (id, server, database_oid, schema_name, table_oid, names, unsure_ids)
               VALUES (gen_random_uuid(), 's', 1, 'outbox', 2, '{}', '{}')";
    let db = at_version(25).await;
    db.run(&format!("{add}; {add}; {ENQUEUE}")).await;
    db.run(&upgrade_sql(&Schema::default(), 25, SCHEMA_VERSION)).await;
    let restored = Database::empty().await;
    run_psql(&restored.url(), &dump(&db, &[]).await, &[]).await.unwrap();
    for db in [&db, &restored] {
        refusals(db, PRODUCTION).await;
        assert_eq!(pause(db, "outbox").await, "");
        db.run(add).await;
        assert_ne!(pause(db, "outbox").await, "");
    }
}
