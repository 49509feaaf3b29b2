//! Views and functions that were installed at schema version 8 keep working through the upgrade.

use outbox_tests::Database;

use super::{SNAKE_CASE, file, numbers};
use crate::schema::upgrade::{ALL_TOOLS, Tool, at_version};

/// A switched table with a backlog of two rows.
async fn switched_at_version_8() -> Database {
    let db = at_version(8).await;
    db.run(SNAKE_CASE.create).await;
    SNAKE_CASE.write_before(&db, 2).await;
    let common = file("common");
    let (without_the_view, _) = common.split_once("CREATE OR REPLACE VIEW").unwrap();
    db.run(&format!("{without_the_view} COMMIT")).await;
    db.run(&SNAKE_CASE.sql("")).await;
    db.run("INSERT INTO migrate_in.route VALUES ('public.outbox_messages', '*', 'orders')").await;
    db.run(include_str!("version_8.sql")).await;
    db
}

#[tokio::test]
async fn the_view_the_import_and_the_switch_back_work_after_the_upgrade() {
    let with_generated_id = r#"SELECT outbox.enqueue('orders', 't', '{"n":0}')"#;
    let rows = "SELECT string_agg(payload ->> 'n', ' ' ORDER BY created_at) FROM outbox_messages";
    for tool in ALL_TOOLS {
        let db = switched_at_version_8().await;
        db.run(&SNAKE_CASE.insert(3, 3)).await;
        db.run(with_generated_id).await;
        tool.upgrade(&db).await.unwrap();
        db.run(&SNAKE_CASE.insert(4, 4)).await;
        db.run(with_generated_id).await;
        SNAKE_CASE.import(&db, 10).await;
        assert_eq!(db.value::<String>(rows).await, "1 2 3 4");

        db.run(&SNAKE_CASE.sql("-back")).await;
        assert_eq!(db.value::<String>(rows).await, "1 2 3 4");
        assert_eq!(numbers(&db).await, [0, 0]);
    }
}

#[tokio::test]
async fn an_upgrade_blocked_by_a_locked_view_names_it_and_can_be_repeated() {
    let db = switched_at_version_8().await;
    // This locks the view, but not the message table behind it.
    db.run("BEGIN; COMMENT ON VIEW outbox_messages IS 'in use'").await;
    let output = Tool::Program.upgrade(&db).await.unwrap_err();
    assert!(output.contains("could not update view public.outbox_messages"), "{output}");
    db.run("COMMIT").await;
    Tool::Program.upgrade(&db).await.unwrap();
}

#[tokio::test]
async fn functions_that_outlived_their_view_do_not_stop_the_upgrade() {
    let db = switched_at_version_8().await;
    db.run("DROP VIEW outbox_messages").await;
    Tool::Program.upgrade(&db).await.unwrap();
}
