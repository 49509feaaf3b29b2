//! Clones, templates, restores and logical copies.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox_store::Schema;
use outbox_tests::Database;

use super::{ARCHIVE, Fleet, past};
use crate::schema::upgrade::{dump, run_psql};

async fn restore(db: &Database, dump: &str) {
    run_psql(&db.url(), dump, &[]).await.unwrap();
}

#[tokio::test]
async fn a_clone_with_all_names_replaced_inherits_no_s3_location_or_running_replay() {
    let (fleet, acme) = Fleet::with_acme().await;
    let db = &fleet.db;
    db.run("INSERT INTO acme.replay VALUES (1, '{}', '{}', 1, 0)").await;
    restore(db, &dump(db, &["--schema", "acme"]).await.replace("acme", "sandbox")).await;
    fleet.list(&[("acme", db, "acme"), ("sandbox", db, "sandbox")]).await;
    fleet.outbox("migrate --source sandbox", 0).await;
    let clone = past(db, "sandbox").await;
    assert_ne!(clone.id, acme.id);
    assert_eq!(clone.archives, ["s3://my-bucket/archive/sandbox"]);
    assert_eq!(past(db, "acme").await, acme);
    for (schema, is_dropped) in [("acme", false), ("sandbox", true)] {
        let sql = format!("SELECT is_cancelled FROM {schema}.replay");
        assert_eq!(db.value::<bool>(&sql).await, is_dropped, "{schema}");
    }
}

#[tokio::test]
async fn two_sources_that_are_swapped_during_a_move_are_refused() {
    let (fleet, _) = Fleet::with_acme().await;
    crate::function::sources::add_tenant(&fleet.db, "globex").await;
    fleet.outbox("migrate", 0).await;
    let moved = Database::empty().await;
    restore(&moved, &dump(&fleet.db, &["--schema", "acme", "--schema", "globex"]).await).await;
    fleet.list(&[("acme", &moved, "globex"), ("globex", &moved, "acme")]).await;
    let output = fleet.outbox("migrate", 1).await;
    assert!(output.contains("through a spare name") && !output.contains("renamed"), "{output}");

    fleet.list(&[("acme", &moved, "acme"), ("globex", &moved, "globex")]).await;
    fleet.outbox("migrate", 0).await;
}

/// The *reader* is `Store::identity`, called on a store that belongs to no source.
#[tokio::test]
async fn a_schema_copied_within_a_database_is_detected_by_a_reader_with_no_sources_set() {
    let db = Database::fresh().await;
    let id = db.store().record_archive(ARCHIVE).await.unwrap();
    let dumped = dump(&db, &["--schema", "outbox"]).await;
    restore(&db, &format!("ALTER SCHEMA outbox RENAME TO sandbox;\n{dumped}")).await;
    let schema = Schema::new("sandbox").unwrap();
    outbox_store::bring_up_to_date(&mut db.connect().await, &schema).await.unwrap();
    let sandbox = db.store_in(schema);
    let seen = sandbox.identity().await.unwrap();
    assert!(seen.is_new_copy && seen.id.is_nil() && seen.archives.is_empty(), "{seen:?}");
    assert_eq!(past(&db, "sandbox").await.id, id, "a reader records nothing");

    db.store().adopt().await.unwrap();
    sandbox.adopt().await.unwrap();
    let original = past(&db, "outbox").await;
    assert_eq!(original.id, id);
    past(&db, "sandbox").await.assert_is_unsure_copy_of(&original);
}

#[tokio::test]
async fn a_dump_restored_after_its_original_was_renamed_is_treated_as_a_possible_copy() {
    let (fleet, acme) = Fleet::with_acme().await;
    let db = &fleet.db;
    let dumped = dump(db, &["--schema", "acme"]).await;
    db.run("ALTER SCHEMA acme RENAME TO globex").await;
    fleet.list(&[("acme", db, "acme"), ("globex", db, "globex")]).await;
    fleet.outbox("migrate --source globex", 0).await;
    restore(db, &dumped).await;
    fleet.drain("acme").await;
    assert_eq!(past(db, "globex").await, acme);
    past(db, "acme").await.assert_is_unsure_copy_of(&acme);
}

/// The *template* is the database that `CREATE DATABASE` copies, and its outbox already has an id.
#[tokio::test]
async fn a_database_from_a_used_template_gets_its_own_id_automatically() {
    let (mut fleet, acme) = Fleet::with_acme().await;
    let copy = fleet.db.copy().await;
    let without_sources = copy.store_in(Schema::new("acme").unwrap()).identity().await.unwrap();
    assert_eq!((without_sources.is_new_copy, without_sources.unsure_ids), (true, vec![acme.id]));

    fleet.list(&[("acme", &fleet.db, "acme"), ("globex", &copy, "acme")]).await;
    let reader = fleet.db.url_as("pg_read_all_data").await;
    fleet.outbox_as(&reader, "list --source globex", 0).await;
    fleet.outbox("erase --group g --dry-run --source globex", 0).await;
    fleet.outbox("migrate --check --source globex", 0).await;
    assert_eq!(past(&copy, "acme").await, acme, "readers and dry runs record nothing");
    fleet.drain("globex").await;
    past(&copy, "acme").await.assert_is_unsure_copy_of(&acme);
}

#[tokio::test]
async fn a_restored_outbox_keeps_its_history_even_if_renamed_after_its_first_relay_run() {
    let (fleet, acme) = Fleet::with_acme().await;
    let restored = Database::empty().await;
    restore(&restored, &dump(&fleet.db, &["--schema", "acme"]).await).await;
    let without_sources = restored.store_in(Schema::new("acme").unwrap());
    assert_eq!(without_sources.identity().await.unwrap().id, acme.id);
    for name in ["acme", "globex"] {
        fleet.list(&[(name, &restored, "acme")]).await;
        fleet.drain(name).await;
        assert_eq!(past(&restored, "acme").await, acme, "{name}");
    }
}

#[tokio::test]
async fn an_outbox_that_is_moved_and_renamed_at_once_is_treated_as_a_possible_copy() {
    let (fleet, acme) = Fleet::with_acme().await;
    let moved = Database::empty().await;
    restore(&moved, &dump(&fleet.db, &["--schema", "acme"]).await).await;
    moved.store_in(Schema::new("acme").unwrap()).adopt().await.unwrap();
    fleet.list(&[("globex", &moved, "acme")]).await;
    fleet.drain("globex").await;
    past(&moved, "acme").await.assert_is_unsure_copy_of(&acme);
}

#[tokio::test]
async fn erase_in_a_copy_skips_the_originals_archive_only_while_the_original_is_a_source() {
    let (fleet, _) = Fleet::with_acme().await;
    let db = &fleet.db;
    let dumped = dump(db, &["--schema", "acme"]).await;
    restore(db, &format!("ALTER SCHEMA acme RENAME TO backup;\n{dumped}")).await;
    let searched = async |source: &str, code| {
        let erase = format!("erase --group g --dry-run --skip-s3 --source {source}");
        fleet.outbox(&erase, code).await.contains(ARCHIVE)
    };
    fleet.list(&[("acme", db, "acme"), ("checked", db, "backup")]).await;
    fleet.outbox("migrate --source checked", 0).await;
    assert!(!searched("checked", 0).await);

    for name in ["checked", "acme"] {
        fleet.list(&[(name, db, "backup")]).await;
        fleet.outbox("migrate", 0).await;
        assert!(searched(name, 1).await, "{name}");
    }
}

#[tokio::test]
async fn rows_copied_into_a_migrated_outbox_bring_their_identity_along() {
    let (fleet, acme) = Fleet::with_acme().await;
    let target = Database::empty().await;
    target.admit_test_logins().await;
    fleet.list(&[("acme", &target, "acme")]).await;
    fleet.outbox("migrate", 0).await;
    past(&target, "acme").await.assert_has_nothing_of(&acme);
    restore(&target, &dump(&fleet.db, &["--schema", "acme", "--data-only"]).await).await;
    fleet.outbox("resume --source acme --yes --reason restored", 0).await;
    fleet.drain("acme").await;
    assert_eq!(past(&target, "acme").await, acme);
}
