//! Pastes the page's own commands into a reader's shell.

use outbox_tests::Database;

use super::{EF_CORE, ROUTER, numbers};
use crate::cli::via::runbook::reader::{Shell, blocks};
use crate::cli::via::runbook::untidy::{Untidy, usual};
use crate::schema::upgrade::run_psql;

const PAGE: &str = "docs/migrating/another-outbox.md";

/// A shell in the scripts' folder. Claims end as soon as a block waits for them.
async fn shell(db: &Database) -> Shell {
    let shell = Shell::new(&[("DATABASE_URL", &db.url())]);
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../sql/migrate-in");
    let sleep =
        r#"sleep() { psql "$DATABASE_URL" -c "UPDATE outbox.message SET locked_until = NULL"; }"#;
    shell.follow(&format!("{sleep}; ln -s '{folder}'/*.sql .")).await;
    shell
}

/// Follows steps 1 to 3 for an EF Core table with three unsent rows.
async fn switch(db: &Database, shell: &Shell) {
    let [pause, install, route, switch, ..] = blocks::<11>(PAGE, "Steps");
    db.run(EF_CORE.create).await;
    EF_CORE.write_before(db, 3).await;
    shell.paste(&pause).await;
    shell.follow(&install.replace("SHAPE", EF_CORE.file)).await;
    db.run(&route.replace("public.outboxevent", EF_CORE.table).replace("'order'", "'*'")).await;
    shell.follow(&switch.replace("SHAPE", EF_CORE.file)).await;
}

async fn pause_reason(db: &Database) -> Option<String> {
    db.value("SELECT max(pause_reason) FROM outbox.destination WHERE paused_at IS NOT NULL").await
}

#[tokio::test]
async fn the_old_table_is_dropped_only_after_its_import() {
    let db = Database::fresh().await;
    let shell = shell(&db).await;
    let [.., import, _, resume, clean_up, _, _] = blocks::<11>(PAGE, "Steps");
    switch(&db, &shell).await;
    db.run(&EF_CORE.insert(4, 4)).await;
    let error = run_psql(&db.url(), &clean_up, &[]).await.unwrap_err();
    assert!(error.contains("nothing was dropped"), "{error}");

    db.run(&import).await;
    shell.follow(&resume).await;
    db.run(&clean_up).await;
    assert_eq!((numbers(&db).await, pause_reason(&db).await), (vec![1, 2, 3, 4], None));
}

#[tokio::test]
async fn debeziums_clean_up_drops_nothing_after_going_back() {
    let db = ROUTER.switched().await;
    let [.., clean_up, drop_functions] = blocks::<11>(PAGE, "Steps");
    db.run(&ROUTER.sql("-back")).await;
    run_psql(&db.url(), &clean_up, &[]).await.unwrap_err();
    db.run(&ROUTER.sql("-switch")).await;
    db.run(&clean_up).await;
    db.run(&drop_functions).await;
    assert!(db.value::<bool>("SELECT to_regnamespace('migrate_in') IS NULL").await);
}

#[tokio::test]
async fn cleaning_up_one_table_leaves_the_view_of_another_working() {
    let db = ROUTER.switched().await;
    switch(&db, &shell(&db).await).await;
    let [.., import, _, _, clean_up, clean_up_debezium, drop_functions] =
        blocks::<11>(PAGE, "Steps");
    db.run(&import).await;
    db.run(&clean_up).await;
    let error = run_psql(&db.url(), &drop_functions, &[]).await.unwrap_err();
    assert!(error.contains("nothing was dropped"), "{error}");

    db.run(&ROUTER.insert(4, 4)).await;
    db.run(&clean_up_debezium).await;
    db.run(&drop_functions).await;
    assert_eq!(numbers(&db).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn going_back_before_the_import_ends_the_migrations_pause() {
    let db = Database::fresh().await;
    let shell = shell(&db).await;
    switch(&db, &shell).await;
    for block in blocks::<3>(PAGE, "Going back") {
        shell.follow(&block.replace("SHAPE", EF_CORE.file)).await;
    }
    assert_eq!(pause_reason(&db).await, None);
}

#[tokio::test]
async fn a_colleagues_pause_outlasts_the_switch_and_the_way_back() {
    let db = Database::fresh().await;
    let shell = shell(&db).await;
    shell.follow("outbox pause orders --reason theirs --yes").await;
    switch(&db, &shell).await;
    let [.., resume, _, _, _] = blocks::<11>(PAGE, "Steps");
    for block in [resume].into_iter().chain(blocks::<3>(PAGE, "Going back")) {
        shell.paste(&block.replace("SHAPE", EF_CORE.file)).await;
    }
    assert_eq!(pause_reason(&db).await.as_deref(), Some("theirs"));
}

#[tokio::test]
async fn after_going_back_the_relay_sends_what_stayed_and_no_reminder_is_early() {
    let untidy = Untidy::new("orders").await;
    let (db, shell) = (&untidy.db, shell(&untidy.db).await);
    // A reminder with the producer's own id looks like a row of the old table.
    db.run(
        "UPDATE outbox.message SET message_id_generated = false WHERE payload LIKE 'v_ scheduled'",
    )
    .await;
    switch(db, &shell).await;
    let [.., import, _, resume, _, _, _] = blocks::<11>(PAGE, "Steps");
    db.run(&import).await;
    shell.follow(&resume).await;

    let [pause, back, resume] = blocks(PAGE, "Going back");
    shell.follow(&pause).await;
    for block in [&back, &resume] {
        assert_ne!(shell.paste(block).await.code, Some(0), "there is no file SHAPE-back.sql");
    }
    shell.follow(&back.replace("SHAPE", EF_CORE.file)).await;
    shell.follow(&resume).await;
    assert_eq!(db.value::<i64>(&format!("SELECT count(*) FROM {}", EF_CORE.table)).await, 3);
    untidy.assert_fates(usual).await;
}
