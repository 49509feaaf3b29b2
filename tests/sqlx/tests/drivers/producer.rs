use std::time::{Duration, UNIX_EPOCH};

use outbox_producer::{Change, Error, NewMessage, Schema, Uuid, sqlx as outbox};
use serde_json::Value;
use sqlx::Acquire;

use crate::cases::{self, Given, given};
use crate::database::Database;

/// Bytes always go alone, because a `NewMessage` has only text.
async fn by_sqlx(db: &Database, given: &Given, is_many: bool) -> Result<i64, Error> {
    let (mut tx, message) = (db.sqlx.begin().await?, given.message.clone());
    let id = match &given.bytes {
        Some(bytes) => outbox::enqueue_bytes(&mut tx, &message, bytes).await?,
        None if is_many => outbox::enqueue_many(&mut tx, &[message]).await?[0],
        None => outbox::enqueue_strict(&mut tx, &message).await?,
    };
    tx.commit().await?;
    Ok(id)
}

async fn by_tokio(db: &Database, given: &Given, is_many: bool) -> Result<i64, Error> {
    let (mut client, message) = (db.tokio.get().await.unwrap(), given.message.clone());
    let tx = client.transaction().await?;
    let id = match &given.bytes {
        Some(bytes) => outbox_producer::enqueue_bytes(&tx, &message, bytes).await?,
        None if is_many => outbox_producer::enqueue_many(&tx, &[message]).await?[0],
        None => outbox_producer::enqueue_strict(&tx, &message).await?,
    };
    tx.commit().await?;
    Ok(id)
}

/// Deletes the message. Returns whether it had the expected columns, and all that a producer sets.
async fn take(db: &Database, id: i64, expected: &Value) -> (bool, String) {
    let sql = "DELETE FROM outbox.message m WHERE id = $1
               RETURNING to_jsonb(jsonb_populate_record(m, $2::jsonb)) = to_jsonb(m),
                         (destination, message_type, payload, message_group, headers, available_at,
                          correlation_id, traceparent, tracestate, content_type)::text";
    sqlx::query_as(sql).bind(id).bind(expected.to_string()).fetch_one(&db.sqlx).await.unwrap()
}

fn both_ways(list: &str) -> impl Iterator<Item = (Value, bool)> {
    cases::list(list).into_iter().flat_map(|case| [(case.clone(), false), (case, true)])
}

fn message(payload: &str) -> NewMessage {
    NewMessage::new("orders", "t", payload)
}

#[tokio::test]
async fn sqlx_stores_valid_messages_as_tokio_postgres_does() {
    let db = Database::with_schema("outbox").await;
    for (case, is_many) in both_ways("accepted") {
        let given = given(&case["message"]).unwrap();
        let fields = case.get("stored").unwrap_or(&case["message"]).as_object().unwrap();
        let expected = fields.iter().map(|(name, value)| (name, cases::plain(value))).collect();
        let ours = take(&db, by_sqlx(&db, &given, is_many).await.unwrap(), &expected).await;
        let theirs = take(&db, by_tokio(&db, &given, is_many).await.unwrap(), &expected).await;
        assert!(ours.0 && ours == theirs, "{case}");
    }
}

#[tokio::test]
async fn sqlx_refuses_invalid_messages_with_the_same_error_as_tokio_postgres() {
    let db = Database::with_schema("outbox").await;
    for (case, is_many) in both_ways("refused") {
        let Ok(given) = given(&case["message"]) else {
            assert_eq!(case["name"], "a message id that is no UUID");
            continue;
        };
        let ours = by_sqlx(&db, &given, is_many).await;
        assert_eq!(format!("{ours:?}"), format!("{:?}", by_tokio(&db, &given, is_many).await));
        let Err(Error::Refused { field, .. }) = ours else { panic!("{case}: {ours:?}") };
        assert_eq!(field.as_deref(), case["field"].as_str(), "{case}");
    }
}

#[tokio::test]
async fn sqlx_handles_duplicates_as_tokio_postgres_does() {
    let db = Database::with_schema("outbox").await;
    for (case, is_many) in both_ways("duplicates") {
        let first = by_sqlx(&db, &given(&case["first"]).unwrap(), is_many).await.unwrap();
        let second = given(&case["second"]).unwrap();
        let ours = by_sqlx(&db, &second, is_many).await;
        assert_eq!(format!("{ours:?}"), format!("{:?}", by_tokio(&db, &second, is_many).await));
        let outcome = match ours {
            Ok(id) if id == first => "same_id",
            Ok(_) => "new_id",
            Err(Error::Conflict { .. }) => "conflict",
            Err(error) => panic!("{case}: {error}"),
        };
        assert_eq!(case["outcome"], outcome, "{case}");
        db.execute("DELETE FROM outbox.message").await;
    }
}

#[tokio::test]
async fn a_message_commits_or_rolls_back_with_its_transaction_and_savepoint() -> anyhow::Result<()>
{
    let db = Database::with_schema("outbox").await;
    outbox::enqueue(&mut *db.sqlx.begin().await?, &message("dropped")).await?;
    let mut tx = db.sqlx.begin().await?;
    outbox::enqueue(&mut *tx.begin().await?, &message("in a dropped savepoint")).await?;
    outbox::enqueue(&mut *tx.begin().await?, &message("")).await.unwrap_err();
    outbox::enqueue(&mut tx, &message("committed")).await?;
    tx.commit().await?;
    assert_eq!(db.texts("SELECT payload FROM outbox.message").await, ["committed"]);
    Ok(())
}

/// It is spawned, as in a web server, so every call's future must be `Send`.
#[tokio::test]
async fn calls_work_in_another_schema_without_named_prepared_statements() -> anyhow::Result<()> {
    let schema = Schema::new("My-\"Schema")?;
    let (db, outbox) = (Database::with_schema(schema.name()).await, outbox::Producer::new(&schema));
    let mut tx = db.sqlx.begin().await?;
    let calls = tokio::spawn(async move {
        let key = Uuid::new_v4();
        let messages = [message("a").in_group("g").with_message_id(key), message("b")];
        outbox.lock_groups(&mut tx, &messages).await?;
        let ids = outbox.enqueue_many(&mut tx, &messages).await?;
        assert_eq!(outbox.enqueue_strict(&mut tx, &messages[0]).await?, ids[0]);
        assert_eq!(outbox.enqueue_bytes(&mut tx, &messages[0], &[0]).await?, ids[0]);
        let time = UNIX_EPOCH + Duration::from_micros(4_000_000_000_000_001);
        assert_eq!(outbox.reschedule(&mut tx, ("orders", key), time).await?, Change::Done);
        assert_eq!(outbox.cancel(&mut tx, ids[1]).await?, Change::Done);
        assert_eq!(outbox.cancel(&mut tx, ids[1]).await?, Change::NotFound);
        assert!(outbox.receive(&mut tx, "mail", key).await?);
        assert!(!outbox.receive(&mut tx, "mail", key).await?);
        let named = sqlx::query("TABLE pg_prepared_statements").persistent(false);
        assert_eq!(named.fetch_all(&mut *tx).await?.len(), 0);
        anyhow::Ok(tx.commit().await?)
    });
    calls.await??;
    let times = r#"SELECT extract(epoch FROM available_at)::text FROM "My-""Schema".message"#;
    assert_eq!(db.texts(times).await, ["4000000000.000001"]);
    Ok(())
}

#[tokio::test]
async fn both_drivers_suggest_outbox_migrate_if_the_schema_is_missing() {
    let db = Database::with_schema("elsewhere").await;
    let given = Given { message: message("a"), bytes: None };
    let ours = by_sqlx(&db, &given, false).await.unwrap_err();
    assert!(matches!(ours, Error::Sqlx(_)) && ours.to_string().contains("outbox migrate"));
    assert_eq!(ours.to_string(), by_tokio(&db, &given, false).await.unwrap_err().to_string());
}

#[tokio::test]
async fn a_connection_is_accepted_only_inside_a_transaction() {
    async fn every_call(connection: &mut sqlx::PgConnection) -> [Option<Error>; 8] {
        [
            outbox::lock_groups(connection, &[]).await.err(),
            outbox::enqueue(connection, &message("1")).await.err(),
            outbox::enqueue_strict(connection, &message("2")).await.err(),
            outbox::enqueue_bytes(connection, &message(""), b"3").await.err(),
            outbox::enqueue_many(connection, &[message("4")]).await.err(),
            outbox::reschedule(connection, 1, UNIX_EPOCH).await.err(),
            outbox::cancel(connection, 1).await.err(),
            outbox::receive(connection, "mail", Uuid::new_v4()).await.err(),
        ]
    }
    let db = Database::with_schema("outbox").await;
    let mut connection = db.sqlx.acquire().await.unwrap();

    let mut tx = connection.begin().await.unwrap();
    let errors = every_call(&mut tx).await;
    assert!(errors.iter().all(Option::is_none), "{errors:?}");
    drop(tx);

    let errors = every_call(&mut connection).await;
    assert!(errors.iter().all(|error| matches!(error, Some(Error::NoTransaction))), "{errors:?}");
    assert!(db.texts("SELECT payload FROM outbox.message").await.is_empty());
}
