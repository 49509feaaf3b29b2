//! Importing the old table's backlog: each row once, in order, and ahead of the messages written
//! since the switch.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{ALL, EF_CORE, QUARKUS, SNAKE_CASE, Shape, failure, numbers};

#[tokio::test]
async fn the_backlog_is_imported_once_in_order_and_ahead_of_newer_messages() {
    for shape in ALL {
        let db = shape.prepared().await;
        shape.write_before(&db, 25).await;
        db.run(&shape.sql("-switch")).await;
        db.run(&shape.insert(26, 30)).await;
        shape.import(&db, 10).await;
        let left = format!("SELECT count(*) FROM {}", shape.old_table);
        assert_eq!(db.value::<i64>(&left).await, 0);
        shape.import(&db, 10).await;
        assert_eq!(numbers(&db).await, (1..=30).collect::<Vec<_>>(), "{}", shape.file);
        let groups = "SELECT count(DISTINCT message_group) FROM outbox.message";
        assert_eq!(db.value::<i64>(groups).await, 1);
    }
}

/// A row's `ctid` is unique only within one partition or child table.
#[tokio::test]
async fn each_row_of_a_partitioned_or_inherited_table_is_imported_once_and_can_move_back() {
    for shape in ALL {
        let (table, id) = (shape.table, shape.id);
        let partitioned = format!("{} PARTITION BY HASH ({id})", shape.create);
        let partition = |n| {
            format!(
                "CREATE TABLE part_{n} PARTITION OF {table} FOR VALUES WITH (MODULUS 2, REMAINDER {n})"
            )
        };
        let child = |n| format!("CREATE TABLE part_{n} () INHERITS ({table})");
        let whole = shape.create.to_owned();
        for (create, parts) in [(partitioned, [0, 1].map(partition)), (whole, [0, 1].map(child))] {
            let db = Shape { create: create.leak(), ..shape }.prepared().await;
            db.run(&parts.join(";")).await;
            shape.write_before(&db, 12).await;
            // Postgres doesn't route rows to child tables, so move some there.
            if parts[0].contains("INHERITS") {
                let fill = |n| {
                    format!(
                        "INSERT INTO part_{n} SELECT * FROM ONLY {table} WHERE hashtext({id}::text) % 3 = {n}"
                    )
                };
                db.run(&format!("{}; {}", fill(0), fill(1))).await;
                db.run(&format!(
                    "DELETE FROM ONLY {table} AS o WHERE hashtext({id}::text) % 3 IN (0, 1)"
                ))
                .await;
            }
            db.run(&shape.sql("-switch")).await;
            shape.import(&db, 5).await;
            let left = format!("SELECT count(*) FROM {}", shape.old_table);
            assert_eq!(db.value::<i64>(&left).await, 0);
            let mut moved = numbers(&db).await;
            moved.sort_unstable();
            assert_eq!(moved, (1..=12).collect::<Vec<_>>(), "{}: {}", shape.file, parts[0]);
            db.run(&shape.sql("-back")).await;
            assert_eq!(db.value::<i64>(&format!("SELECT count(*) FROM {table}")).await, 12);
        }
    }
}

#[tokio::test]
async fn processed_rows_are_not_imported_and_the_others_keep_their_creation_time() {
    for shape in [EF_CORE, SNAKE_CASE] {
        let db = shape.prepared().await;
        shape.write_before(&db, 3).await;
        let processed = if shape.id == "id" { "processed_at" } else { "\"ProcessedAt\"" };
        db.run(&format!(
            "UPDATE {0} SET {processed} = now() WHERE {1}::text LIKE '%2%';
             UPDATE {0} SET {2} = '2026-01-02 03:04:05+00' WHERE {1}::text LIKE '%3%'",
            shape.table, shape.payload, shape.created_at
        ))
        .await;
        db.run(&format!("SET TimeZone = 'Asia/Tokyo'; {}", shape.sql("-switch"))).await;
        shape.import(&db, 1000).await;
        assert_eq!(numbers(&db).await, [3, 1], "ordered by creation time");
        let oldest = "SELECT (min(created_at) AT TIME ZONE 'UTC')::text FROM outbox.message";
        assert_eq!(db.value::<String>(oldest).await, "2026-01-02 03:04:05");
        let left = format!("SELECT count(*) FROM {}", shape.old_table);
        assert_eq!(db.value::<i64>(&left).await, 1);
    }
}

#[tokio::test]
async fn an_import_while_producers_write_keeps_the_order_and_loses_nothing() {
    for shape in [QUARKUS, EF_CORE] {
        let db = shape.prepared().await;
        shape.write_before(&db, 60).await;
        db.run(&shape.sql("-switch")).await;
        let is_over = Arc::new(AtomicBool::new(false));
        let producer = db.connect().await;
        let producing = async {
            let mut last = 60;
            while !is_over.load(Ordering::Relaxed) {
                last += 1;
                producer.batch_execute(&shape.insert(last, last)).await.unwrap();
            }
            last
        };
        let importing = async {
            shape.import(&db, 7).await;
            is_over.store(true, Ordering::Relaxed);
        };
        let (last, ()) = tokio::join!(producing, importing);
        assert_eq!(numbers(&db).await, (1..=last).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn two_concurrent_imports_move_each_row_once_and_in_order() {
    let db = EF_CORE.prepared().await;
    EF_CORE.write_before(&db, 40).await;
    db.run(&EF_CORE.sql("-switch")).await;
    let loops =
        "DO $$ BEGIN WHILE migrate_in.import_outboxmessages(3) > 0 LOOP COMMIT; END LOOP; END $$";
    let (one, two) = (db.connect().await, db.connect().await);
    let (one, two) = tokio::join!(one.batch_execute(loops), two.batch_execute(loops));
    one.unwrap();
    two.unwrap();
    assert_eq!(numbers(&db).await, (1..=40).collect::<Vec<_>>());
}

#[tokio::test]
async fn an_interrupted_import_resumes() {
    for shape in ALL {
        let db = shape.prepared().await;
        shape.write_before(&db, 9).await;
        db.run(&shape.sql("-switch")).await;
        let batch = format!("SELECT {}4)", shape.import);
        db.run(&batch).await;
        let mut client = db.connect().await;
        let lost = client.transaction().await.unwrap();
        lost.batch_execute(&batch).await.unwrap();
        drop(lost); // Like a lost connection, it never commits.
        drop(client);
        shape.import(&db, 4).await;
        assert_eq!(numbers(&db).await, (1..=9).collect::<Vec<_>>());
    }
}

/// A producer retried its insert through the view, before the backlog was imported.
#[tokio::test]
async fn a_row_whose_message_already_exists_is_not_duplicated() {
    let db = EF_CORE.prepared().await;
    let row = |n| {
        format!(
            "INSERT INTO \"OutboxMessages\" VALUES ('00000000-0000-4000-8000-00000000000{n}', 't', '{{\"n\":{n}}}', now())"
        )
    };
    for n in 1..=3 {
        db.run(&row(n)).await;
    }
    db.run(&EF_CORE.sql("-switch")).await;
    db.run(&row(2)).await;
    EF_CORE.import(&db, 10).await;
    assert_eq!(numbers(&db).await, [1, 3, 2]);
    let left = "SELECT count(*) FROM \"OutboxMessages_old\"";
    assert_eq!(db.value::<i64>(left).await, 0);
}

#[tokio::test]
async fn an_unsendable_row_stops_the_import_and_is_named() {
    for (shape, break_row, fix_row, column) in [
        (
            QUARKUS,
            "UPDATE outboxevent SET payload = NULL WHERE payload LIKE '%3%'",
            "UPDATE outboxevent_old SET payload = '{\"n\":3}' WHERE payload IS NULL",
            "payload",
        ),
        (
            EF_CORE,
            "UPDATE \"OutboxMessages\" SET \"Payload\" = \"Payload\" || E'\\u0001' WHERE \"Payload\" LIKE '%3%'",
            "UPDATE \"OutboxMessages_old\" SET \"Payload\" = '{\"n\":3}' WHERE \"Payload\" LIKE '%3%'",
            "payload",
        ),
    ] {
        let db = shape.prepared().await;
        shape.write_before(&db, 5).await;
        db.run(break_row).await;
        let broken = format!(
            "SELECT {0}::text FROM {1} WHERE {2} IS NULL OR {2} LIKE '%3%'",
            shape.id, shape.table, shape.payload
        );
        let broken: String = db.value(&broken).await;
        db.run(&shape.sql("-switch")).await;
        let batch = format!("SELECT {}2)", shape.import);
        db.run(&batch).await;
        let error = failure(&db.client, &batch).await;
        assert_eq!(error.column(), Some(column));
        let names = format!("{broken} of {}: not enqueued", shape.old_table);
        assert!(error.message().contains(&names), "{error:?}");
        db.run(fix_row).await;
        shape.import(&db, 2).await;
        assert_eq!(numbers(&db).await, [1, 2, 3, 4, 5]);
    }
}

#[tokio::test]
async fn the_debezium_import_moves_only_rows_since_the_given_time() {
    let db = QUARKUS.prepared().await;
    QUARKUS.write_before(&db, 4).await;
    db.run(
        "UPDATE outboxevent SET \"timestamp\" = '2026-01-01 12:00' WHERE payload LIKE '%1%' OR payload LIKE '%2%'",
    )
    .await;
    db.run(&QUARKUS.sql("-switch")).await;
    let import = "SELECT migrate_in.import_outboxevent(since => '2026-01-01 12:00:01+00')";
    assert_eq!(db.value::<i64>(import).await, 2);
    assert_eq!(numbers(&db).await, [3, 4]);
}

#[tokio::test]
async fn an_import_before_the_switch_or_with_invalid_arguments_is_refused() {
    for shape in ALL {
        let db = shape.prepared().await;
        let error = failure(&db.client, &format!("SELECT {}10)", shape.import)).await;
        assert!(error.message().ends_with("is not switched to a view yet"), "{error:?}");
        db.run(&shape.sql("-switch")).await;
        for most in ["0", "-1", "NULL", "100001"] {
            let error = failure(&db.client, &format!("SELECT {}{most})", shape.import)).await;
            assert_eq!(error.column(), Some("most"), "{error:?}");
            assert!(
                error.message().contains(most) && error.message().contains("1 to 100000"),
                "{error:?}"
            );
        }
    }
    let db = QUARKUS.switched().await;
    let error = failure(&db.client, "SELECT migrate_in.import_outboxevent(since => NULL)").await;
    assert_eq!(error.column(), Some("since"));
}

/// The switch to the view reserves ids for the backlog, so that it sorts before newer messages.
#[tokio::test]
async fn the_import_stops_if_there_are_more_rows_than_reserved_ids() {
    let db = EF_CORE.prepared().await;
    EF_CORE.write_before(&db, 5).await;
    let few = EF_CORE.sql("-switch").replace(
        "reserve_ids('public.\"OutboxMessages\"')",
        "reserve_ids('public.\"OutboxMessages\"', 3)",
    );
    db.run(&few).await;
    let error = failure(&db.client, "SELECT migrate_in.import_outboxmessages()").await;
    assert!(error.message().contains("all ids that were kept"), "{error:?}");
    assert_eq!(db.count("pending").await, 0);
}
