//! The statements of producers with a hand-made outbox, whose columns have EF Core's names or
//! snake-case names.

use std::time::SystemTime;

use serde_json::json;
use uuid::Uuid;

use super::{EF_CORE, SNAKE_CASE, failure, numbers};

/// `SaveChanges` passes every column as a typed parameter.
#[tokio::test]
async fn an_ef_core_insert_enqueues_in_the_same_transaction() {
    let db = EF_CORE.switched().await;
    let mut client = db.connect().await;
    let insert = "INSERT INTO \"OutboxMessages\" (\"Id\", \"CreatedAt\", \"Payload\", \"ProcessedAt\", \"Type\")
                  VALUES ($1, $2, $3, $4, $5)";
    let id = Uuid::new_v4();
    let payload = "{\"b\": 1.10, \"a\":1E+2,\t\"a\" : \"é\"}\n ";
    for commits in [false, true] {
        let transaction = client.transaction().await.unwrap();
        let none: Option<SystemTime> = None;
        transaction
            .execute(insert, &[&id, &SystemTime::now(), &payload, &none, &"OrderPlaced"])
            .await
            .unwrap();
        if commits {
            transaction.commit().await.unwrap();
        }
    }
    let row = "SELECT format('%s|%s|%s|%s|%s', message_id, destination, message_group, message_type, payload)
               FROM outbox.message";
    let expected = format!("{id}|orders|all|OrderPlaced|{payload}");
    assert_eq!(db.value::<String>(row).await, expected, "the payload byte for byte");
}

/// The view has the old table's defaults.
#[tokio::test]
async fn columns_that_are_left_out_have_their_defaults_and_are_returned() {
    let db = SNAKE_CASE.switched().await;
    let insert = "INSERT INTO outbox_messages (type, payload) VALUES ($1, $2), ($1, $3) RETURNING id, created_at";
    let values = [json!({"n": 1}), json!({"n": 2})];
    let returned =
        db.client.query(insert, &[&"OrderPlaced", &values[0], &values[1]]).await.unwrap();
    let ids: Vec<Uuid> = returned.iter().map(|row| row.get("id")).collect();
    let _: SystemTime = returned[0].get("created_at");
    let enqueued = "SELECT array_agg(message_id ORDER BY id) FROM outbox.message";
    assert_eq!(db.value::<Vec<Uuid>>(enqueued).await, ids);
    assert_eq!(numbers(&db).await, [1, 2]);
}

#[tokio::test]
async fn the_view_shows_a_row_as_unprocessed_until_it_is_published() {
    for shape in [EF_CORE, SNAKE_CASE] {
        let db = shape.switched().await;
        db.run(&shape.insert(1, 4)).await;
        let processed = if shape.id == "id" { "processed_at" } else { "\"ProcessedAt\"" };
        let unprocessed = format!(
            "SELECT coalesce(string_agg({0}::jsonb ->> 'n', ' ' ORDER BY {1}, {0}::text), '') FROM {2} WHERE {processed} IS NULL",
            shape.payload, shape.created_at, shape.table
        );
        assert_eq!(db.value::<String>(&unprocessed).await, "1 2 3 4");
        // One is dead, one waits for a retry: neither is published.
        db.run(
            "UPDATE outbox.message SET dispatched_at = now() WHERE payload LIKE '%1%';
             UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE payload LIKE '%2%';
             UPDATE outbox.message SET available_at = now() WHERE payload LIKE '%3%'",
        )
        .await;
        assert_eq!(db.value::<String>(&unprocessed).await, "2 3 4");
        let all = format!("SELECT count(*) FROM {}", shape.table);
        assert_eq!(db.value::<i64>(&all).await, 3, "the view omits published messages");
    }
}

#[tokio::test]
async fn the_old_relay_can_neither_update_nor_delete_messages_through_the_view() {
    for (shape, processed) in [(EF_CORE, "\"ProcessedAt\""), (SNAKE_CASE, "processed_at")] {
        let db = shape.switched().await;
        db.run(&shape.insert(1, 2)).await;
        for condition in ["true", "false"] {
            let update =
                format!("UPDATE {} SET {processed} = now() WHERE {condition}", shape.table);
            let error = failure(&db.client, &update).await;
            assert!(error.message().contains("only the relay of the outbox"), "{error:?}");
            assert!(error.hint().unwrap().contains("Stop the old relay"), "{error:?}");
        }
        let delete = format!("DELETE FROM {}", shape.table);
        assert_eq!(db.client.execute(&delete, &[]).await.unwrap(), 0);
        assert_eq!(db.count("pending").await, 2);
    }
}

#[tokio::test]
async fn an_unsendable_row_is_refused_with_the_name_of_its_column() {
    let db = EF_CORE.switched().await;
    let values = |id: &str, of_type: &str, payload: &str, processed: &str| {
        format!(
            "INSERT INTO \"OutboxMessages\" (\"Id\", \"Type\", \"Payload\", \"CreatedAt\", \"ProcessedAt\")
             VALUES ({id}, {of_type}, {payload}, now(), {processed})"
        )
    };
    let id = "gen_random_uuid()";
    for (sql, column, problem) in [
        (values("NULL", "'t'", "'secret'", "NULL"), "\"Id\"", "is NULL"),
        (values(id, "NULL", "'secret'", "NULL"), "\"Type\"", "is NULL"),
        (values(id, "repeat('t', 257)", "'secret'", "NULL"), "\"Type\"", "has 257 bytes"),
        (values(id, "'t'", "NULL", "NULL"), "\"Payload\"", "is NULL"),
        (values(id, "'t'", "''", "NULL"), "\"Payload\"", "is empty"),
        (values(id, "'t'", "'secret'", "now()"), "\"ProcessedAt\"", "has a time"),
    ] {
        let error = failure(&db.client, &sql).await;
        assert_eq!(error.column(), Some(column), "{error:?}");
        let named = format!("column {column} of public.\"OutboxMessages\" {problem}");
        assert!(error.message().contains(&named), "{error:?}");
        assert!(!format!("{error:?}").contains("secret"), "{error:?}");
    }
    assert_eq!(db.count("pending").await, 0);
}

/// A *route* is a row of `migrate_in.route`, which maps a type to a destination and a group.
#[tokio::test]
async fn a_type_uses_its_own_route_or_else_the_wildcard_route() {
    let db = SNAKE_CASE.switched().await;
    db.run("INSERT INTO outbox_messages (type, payload) VALUES ('other', '{}'), ('placed', '{}')")
        .await;
    let enqueued = "SELECT string_agg(concat_ws(' ', message_type, destination, message_group), ', ' ORDER BY id)
                    FROM outbox.message";
    assert_eq!(db.value::<String>(enqueued).await, "other customers, placed orders all");
}
