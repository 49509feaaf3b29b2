//! Upgrading from schema version 22, which adds a column to the inbox.

use outbox_store::{SCHEMA_VERSION, Schema, upgrade_sql};

use super::{ALL_TOOLS, ENQUEUE, Tool, at_version, version};

const RECEIVE: &str = "SELECT outbox.receive('billing', md5('once')::uuid)";

#[tokio::test]
async fn the_upgrade_neither_reads_nor_rewrites_the_inbox_and_its_rows_never_expire() {
    let db = at_version(22).await;
    db.run(RECEIVE).await;
    let footprint = "SELECT (pg_relation_filenode(t), pg_stat_get_xact_blocks_fetched(t))::text
                     FROM to_regclass('outbox.inbox') AS t";

    db.run("BEGIN").await;
    let before: String = db.value(footprint).await;
    db.run(&upgrade_sql(&Schema::default(), 22, SCHEMA_VERSION)).await;
    assert_eq!(db.value::<String>(footprint).await, before);
    db.run("COMMIT").await;
    db.run(&format!("SET ROLE {}", db.login_as("outbox_consumer").await)).await;

    assert_eq!(db.value::<i32>("SELECT outbox.purge_inbox()").await, 0);
    assert!(!db.value::<bool>(RECEIVE).await);
}

#[tokio::test]
async fn a_running_handler_can_enqueue_while_the_upgrade_waits_for_it() {
    for tool in ALL_TOOLS {
        let db = at_version(21).await;
        let consumer = db.connect().await;
        consumer.batch_execute(&format!("BEGIN; SET lock_timeout = 1; {RECEIVE}")).await.unwrap();
        let finish_handler = async {
            db.lock_waits(1).await;
            consumer.batch_execute(&format!("{ENQUEUE}; COMMIT")).await.unwrap();
        };
        let (upgraded, ()) = tokio::join!(tool.upgrade(&db), finish_handler);
        assert_eq!(version(&db).await, SCHEMA_VERSION, "{tool:?}: {upgraded:?}");
    }
}

#[tokio::test]
async fn a_column_expires_at_of_the_application_is_not_taken_over() {
    let db = at_version(22).await;
    db.run("ALTER TABLE outbox.inbox ADD expires_at timestamptz").await;
    for tool in ALL_TOOLS {
        let refusal = tool.upgrade(&db).await.unwrap_err();
        assert!(refusal.contains("column expires_at of table"), "{tool:?}: {refusal}");
    }
}

#[tokio::test]
async fn a_role_with_grants_of_its_own_can_use_the_new_functions_and_column() {
    let db = at_version(22).await;
    db.run(
        "GRANT INSERT, SELECT (consumer, message_id, received_at) ON outbox.inbox TO outbox_relay;
         GRANT EXECUTE ON FUNCTION outbox.receive, outbox.do_receive TO outbox_relay",
    )
    .await;
    Tool::Psql.upgrade(&db).await.unwrap();

    let relay = db.login_as("outbox_relay").await;
    db.run(&format!("SET ROLE {relay}; SELECT * FROM outbox.inbox")).await;
    db.run("SELECT outbox.receive_for('c', gen_random_uuid(), '1 us')").await;
    assert_eq!(db.value::<i32>("SELECT outbox.purge_inbox()").await, 1);
}
