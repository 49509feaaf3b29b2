//! Moving from another outbox library. The *switch* replaces that library's table with a view that
//! enqueues into this outbox, while producers keep writing.

use outbox_tests::{Database, eventually};

use super::{ALL, EF_CORE, ROUTER, SNAKE_CASE, Shape, failure, numbers};
use crate::schema::upgrade::client_program;

/// Waits until a session of this database is blocked on a lock.
async fn wait_for_blocked_session(db: &Database) {
    let waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted AND database =
                   (SELECT oid FROM pg_database WHERE datname = current_database())";
    let is_waiting = async || (db.value::<i64>(waiting).await > 0).then_some(());
    eventually("a blocked session", is_waiting).await;
}

fn switch_without_commit(shape: Shape) -> String {
    shape.sql("-switch").trim_end_matches("COMMIT").to_owned()
}

/// The producer's statement was prepared and planned against the old table.
#[tokio::test]
async fn a_producer_that_waits_for_the_switch_writes_through_the_view() {
    for shape in ALL {
        let db = shape.prepared().await;
        let (switching, producer) = (db.connect().await, db.connect().await);
        let insert = if shape.create.contains("timestamp") {
            shape.insert(1, 1)
        } else {
            shape.insert(1, 1).replace(", \"timestamp\"", "").replace(", now()", "")
        };
        let insert = producer.prepare(&insert).await.unwrap();
        for _ in 0..6 {
            producer.execute(&insert, &[]).await.unwrap();
        }
        switching.batch_execute(&switch_without_commit(shape)).await.unwrap();
        let (written, ()) = tokio::join!(producer.execute(&insert, &[]), async {
            wait_for_blocked_session(&db).await;
            switching.batch_execute("COMMIT").await.unwrap();
        });
        assert_eq!(written.unwrap(), 1);
        assert_eq!(db.count("pending").await, 1);
        let before = format!("SELECT count(*) FROM {}", shape.old_table);
        assert_eq!(db.value::<i64>(&before).await, 6);
    }
}

#[tokio::test]
async fn the_setup_script_refuses_a_second_table_but_can_run_again_for_the_first() {
    for shape in [ROUTER, EF_CORE, SNAKE_CASE] {
        let db = shape.prepared().await;
        let other = shape.sql("").replace("public.", "sales.");
        let error = failure(&db.client, &other).await;
        assert!(error.message().contains("serves another table already"), "{error}");
        db.run(&shape.sql("")).await;
    }
}

/// A *route* is a row of `migrate_in.route`. It sets the destination for the old table's rows.
#[tokio::test]
async fn a_table_without_any_route_is_not_switched() {
    let db = EF_CORE.prepared().await;
    db.run("UPDATE migrate_in.route SET old_table = replace(old_table, '\"', '')").await;
    let error = failure(&db.client, &EF_CORE.sql("-switch")).await;
    assert!(error.message().starts_with("not switched"), "{error}");
    db.run(&EF_CORE.insert(1, 1)).await;
}

#[tokio::test]
async fn the_switch_times_out_behind_a_long_transaction_and_nothing_is_lost() {
    let db = EF_CORE.prepared().await;
    let mut producer = db.connect().await;
    let writing = producer.transaction().await.unwrap();
    writing.batch_execute(&EF_CORE.insert(1, 1)).await.unwrap();
    let patient = EF_CORE.sql("-switch");
    let impatient = patient.replace("lock_timeout = '3s'", "lock_timeout = '50ms'");
    assert_ne!(patient, impatient);
    let error = failure(&db.client, &impatient).await;
    assert_eq!(error.code(), &tokio_postgres::error::SqlState::LOCK_NOT_AVAILABLE);
    db.run(&EF_CORE.insert(2, 2)).await;
    writing.commit().await.unwrap();

    db.run(&patient).await;
    db.run(&EF_CORE.insert(3, 3)).await;
    EF_CORE.import(&db, 10).await;
    let mut all = numbers(&db).await;
    assert_eq!(all.pop(), Some(3), "the newest row comes after the backlog");
    all.sort_unstable();
    assert_eq!(all, [1, 2]);
}

#[tokio::test]
async fn a_missing_or_mistyped_column_is_named_and_the_table_is_not_switched() {
    for (alter, message) in [
        (
            "ALTER TABLE outbox_messages RENAME payload TO content",
            "public.outbox_messages_old has no column payload",
        ),
        (
            "ALTER TABLE outbox_messages ALTER payload TYPE bytea USING ''::bytea",
            "column payload of public.outbox_messages_old is a bytea; allowed: text, varchar, json, jsonb, xml",
        ),
    ] {
        let db = SNAKE_CASE.prepared().await;
        db.run(&format!("{alter}; SET search_path = ''")).await;
        let error = failure(&db.client, &SNAKE_CASE.sql("-switch")).await;
        assert_eq!(error.message(), format!("not switched: {message}"));
        assert_eq!(db.value::<i64>("SELECT count(*) FROM public.outbox_messages").await, 0);
        assert!(db.value::<bool>("SELECT to_regclass('public.outbox_messages_old') IS NULL").await);
    }
}

/// The view may have more columns than the table. It always has the optional columns of Debezium's
/// outbox event router.
#[tokio::test]
async fn the_view_has_every_column_of_the_old_table_with_the_same_type() {
    for shape in ALL {
        let db = shape.switched().await;
        let differing = format!(
            "SELECT count(*) FROM pg_attribute AS a LEFT JOIN pg_attribute AS v
             ON v.attrelid = '{}'::regclass AND v.attname = a.attname AND v.atttypid = a.atttypid AND v.atttypmod = a.atttypmod
             WHERE a.attrelid = '{}'::regclass AND a.attnum > 0 AND v.attname IS NULL",
            shape.table, shape.old_table
        );
        assert_eq!(db.value::<i64>(&differing).await, 0);
    }
}

/// Without a pause, the relay sends a destination's messages before the operator has checked the
/// destination with `outbox doctor`.
#[tokio::test]
async fn the_switch_warns_about_each_destination_that_is_not_paused() {
    let db = SNAKE_CASE.prepared().await;
    db.run("INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('orders', now(), 'ada')")
        .await;
    let mut psql = client_program("psql");
    let output = psql.args([&db.url(), "-c", &SNAKE_CASE.sql("-switch")]).output().await.unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && stderr.contains("unchecked: customers\n"), "{stderr}");
}
