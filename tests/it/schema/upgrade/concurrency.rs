//! During the migration: producers, interruptions and a second migrator. The two *tools* are
//! `outbox migrate` (the *program*) and psql with `sql/upgrade.sql`. The *printed upgrade* is the
//! SQL that the program prints for other tools. The *index* is the one that migration 12 needs,
//! or migration 25.

use outbox_store::{SCHEMA_VERSION, Schema, upgrade_sql};
use outbox_tests::{Database, eventually};
use tokio_postgres::Client;

use super::{ALL_TOOLS, ENQUEUE, TOOLS, Tool, at_version, grow_beyond, in_use, psql};
use crate::database::roles::connect_as;
use crate::schema::install_file::assert_same_as_a_new_install;

#[tokio::test]
async fn producers_can_enqueue_while_the_index_build_waits() {
    for (tool, version) in TOOLS.into_iter().flat_map(|tool| [(tool, 8), (tool, 24)]) {
        let (db, reader) = large_with_an_old_snapshot(version).await;
        let (upgraded, ()) = tokio::join!(tool.upgrade(&db), async {
            waiting_build(&db).await;
            enqueue_one_id_twice(&db.client).await;
            reader.batch_execute("COMMIT").await.unwrap();
        });
        upgraded.unwrap();
        assert_migrated(&db).await;
    }
}

#[tokio::test]
async fn producers_can_enqueue_while_the_migration_retries_its_lock() {
    let upgrade = async |tool: Tool, version| {
        let db = at_version(version).await;
        let slow = db.connect().await;
        slow.batch_execute(&format!("BEGIN; {ENQUEUE}")).await.unwrap();
        let (upgraded, ()) = tokio::join!(tool.upgrade(&db), async {
            db.lock_waits(1).await;
            db.run(ENQUEUE).await;
            slow.batch_execute("COMMIT").await.unwrap();
        });
        upgraded.unwrap();
        assert_eq!(db.count("pending").await, 2);
        assert_migrated(&db).await;
    };
    tokio::join!(upgrade(Tool::Program, 8), upgrade(Tool::Psql, 8), upgrade(Tool::Program, 11));
}

#[tokio::test]
async fn either_tool_resumes_after_the_other_was_terminated_in_the_index_build() {
    for (first, second) in [(Tool::Psql, Tool::Program), (Tool::Program, Tool::Psql)] {
        let (db, reader) = large_with_an_old_snapshot(8).await;
        let (interrupted, ()) = tokio::join!(first.upgrade(&db), async {
            let pid = waiting_build(&db).await;
            db.run(&format!("SELECT pg_terminate_backend({pid})")).await;
        });
        interrupted.unwrap_err();
        reader.batch_execute("COMMIT").await.unwrap();
        enqueue_one_id_twice(&db.client).await;

        let output = second.upgrade(&db).await.unwrap();
        assert!(output.contains("V12__") && !output.contains("V11__"), "{output}");
        assert_migrated(&db).await;
    }
}

#[tokio::test]
async fn every_tool_resumes_after_the_index_build_of_migration_25_was_terminated() {
    for tool in ALL_TOOLS {
        let (db, reader) = large_with_an_old_snapshot(24).await;
        let (interrupted, ()) = tokio::join!(Tool::Program.upgrade(&db), async {
            let pid = waiting_build(&db).await;
            db.run(&format!("SELECT pg_terminate_backend({pid})")).await;
        });
        interrupted.unwrap_err();
        reader.batch_execute("COMMIT").await.unwrap();
        tool.upgrade(&db).await.unwrap();
        assert_same_as_a_new_install(&db).await;
    }
}

#[tokio::test]
async fn the_program_keeps_an_index_that_psql_has_built() {
    let db = at_version(11).await;
    grow_beyond(&db, 4).await;
    psql(&db, "upgrade/index.sql", &[]).await;
    let built: u32 = db.value("SELECT 'outbox.message_identity_new'::regclass::oid").await;
    Tool::Program.upgrade(&db).await.unwrap();
    assert_eq!(db.value::<u32>("SELECT 'outbox.message_identity_idx'::regclass::oid").await, built);
}

/// Each tool runs twice, all at the same time. The index build waits for all older transactions, so
/// it would deadlock if a waiting migrator kept one open.
#[tokio::test]
async fn concurrent_migrators_apply_each_migration_once() {
    let db = in_use().await;
    grow_beyond(&db, 4).await;
    let migrators = TOOLS.iter().chain(&TOOLS).map(|tool| tool.upgrade(&db));
    let output = futures_util::future::try_join_all(migrators).await.unwrap().concat();
    assert_eq!(output.matches("V12__").count(), 1, "{output}");
    assert_migrated(&db).await;
}

#[tokio::test]
async fn migration_12_refuses_a_large_table_if_it_is_run_without_the_upgrade_script() {
    let db = at_version(11).await;
    grow_beyond(&db, 16).await;
    let file = "migrations/V12__payloads_apart.sql";
    let output = psql(&db, file, &["-1", "-v", "ON_ERROR_STOP=1"]).await.output;
    assert!(output.contains("55000") && output.contains("sql/upgrade.sql"), "{output}");
    assert_eq!(db.value::<i32>("SELECT outbox.schema_version()").await, 11);
}

/// The printed SQL runs in a transaction. Its errors have the statements to run first.
#[tokio::test]
async fn the_printed_upgrade_of_a_large_table_fails_until_the_index_is_built_by_hand() {
    let db = in_use().await;
    grow_beyond(&db, 100).await;
    let error = Tool::PrintedInTransaction.upgrade(&db).await.unwrap_err();
    let statement = &error[error.find("CREATE UNIQUE INDEX CONCURRENTLY").expect(&error)..];
    db.run(statement.lines().next().unwrap()).await;

    for index in ["message_enqueued_as_new", "message_dead_waiting_new"] {
        let error = Tool::PrintedInTransaction.upgrade(&db).await.unwrap_err();
        assert!(error.contains(index), "{error}");
        assert_eq!(db.value::<i32>("SELECT outbox.schema_version()").await, 8);
        let statements = error.lines().skip_while(|line| !line.ends_with("migrate again:")).skip(1);
        for statement in statements.take_while(|line| line.ends_with(';')) {
            db.run(statement).await;
        }
    }
    Tool::PrintedInTransaction.upgrade(&db).await.unwrap();
    assert_migrated(&db).await;
}

/// The call of the old function resumes after the upgrade commits, on the newest schema.
#[tokio::test]
async fn an_enqueue_of_version_8_that_waits_for_the_whole_upgrade_succeeds() {
    let db = in_use().await;
    let (producer, migrator) = (db.connect().await, db.connect().await);
    let enqueue = "SELECT outbox.enqueue('orders', 't', 'p', message_id => md5('once')::uuid)";
    producer.batch_execute(enqueue).await.unwrap();
    let upgrade = upgrade_sql(&Schema::default(), 8, SCHEMA_VERSION);
    migrator.batch_execute("BEGIN; LOCK TABLE outbox.message").await.unwrap();
    let (enqueued, ()) = tokio::join!(producer.query_one(enqueue, &[]), async {
        db.lock_waits(1).await;
        migrator.batch_execute(&format!("{upgrade} COMMIT")).await.unwrap();
    });
    assert_eq!(enqueued.unwrap().get::<_, i64>(0), 2);
}

#[tokio::test]
async fn a_repeated_enqueue_of_version_24_that_waits_for_the_upgrade_succeeds() {
    let db = at_version(24).await;
    let (producer, migrator) = (connect_as(&db, "outbox_producer").await, db.connect().await);
    let enqueue = "SELECT outbox.enqueue('orders', 't', repeat('p', 2000), 'g', md5('once')::uuid)";
    producer.batch_execute(enqueue).await.unwrap();
    let upgrade = upgrade_sql(&Schema::default(), 24, SCHEMA_VERSION);
    // The migration's own locks. The call waits while it reads the destination's size limit.
    migrator.batch_execute("BEGIN; LOCK TABLE outbox.message, outbox.destination").await.unwrap();
    let (enqueued, ()) = tokio::join!(producer.query_one(enqueue, &[]), async {
        db.lock_waits(1).await;
        migrator.batch_execute(&format!("{upgrade} COMMIT")).await.unwrap();
    });
    assert_eq!(enqueued.unwrap().get::<_, i64>(0), 1);
}

#[tokio::test]
async fn a_transaction_that_began_before_the_migration_can_enqueue_after_it() {
    for (tool, isolation) in [(Tool::Program, "READ COMMITTED"), (Tool::Psql, "REPEATABLE READ")] {
        let db = in_use().await;
        let producer = db.connect().await;
        enqueue_one_id_twice(&producer).await; // The session now has the old functions cached.
        let begin = format!("BEGIN ISOLATION LEVEL {isolation}; SELECT 1");
        producer.batch_execute(&begin).await.unwrap();
        tool.upgrade(&db).await.unwrap();
        enqueue_one_id_twice(&producer).await;
        producer.batch_execute(&format!("{ENQUEUE}; COMMIT")).await.unwrap();
        let intact = "SELECT count(*) FROM outbox.message WHERE payload = 'p'";
        assert_eq!(db.value::<i64>(intact).await, 4, "{isolation}");
    }
}

/// The index build cannot end until the returned session commits.
async fn large_with_an_old_snapshot(version: usize) -> (Database, Client) {
    let db = at_version(version).await;
    grow_beyond(&db, 4).await;
    let reader = db.connect().await;
    reader.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    (db, reader)
}

/// Returns the process id of the index build, once it waits for the old snapshot.
async fn waiting_build(db: &Database) -> i32 {
    let pid = "SELECT min(pid) FROM pg_stat_progress_create_index
               WHERE datname = current_database() AND phase = 'waiting for old snapshots'";
    eventually("the index build to wait", async || db.value::<Option<i32>>(pid).await).await
}

async fn enqueue_one_id_twice(producer: &Client) {
    let twice = "SELECT count(DISTINCT outbox.enqueue('orders', 't', 'p', message_id => $1))
                 FROM generate_series(1, 2)";
    let row = producer.query_one(twice, &[&uuid::Uuid::new_v4()]).await.unwrap();
    assert_eq!(row.get::<_, i64>(0), 1);
}

async fn assert_migrated(db: &Database) {
    assert_eq!(db.value::<i32>("SELECT outbox.schema_version()").await, SCHEMA_VERSION);
    assert!(db.value::<bool>("SELECT bool_and(indisvalid) FROM pg_index").await);
    enqueue_one_id_twice(&db.client).await;
}
