//! The statements of producers that were written for Debezium.

use std::time::SystemTime;

use outbox::RunPolicy;
use outbox_tests::{Queue, destinations, queue_at, relay};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{QUARKUS, ROUTER, failure, numbers};

/// The message's columns that the old row maps to, as one text.
const MAPPED: &str =
    "SELECT format('%s|%s|%s|%s|%s|%s|%s', message_id, destination, message_group, message_type,
                      traceparent, tracestate, headers) FROM outbox.message";

/// The *router* is Debezium's outbox event router, which reads these five columns by default.
#[tokio::test]
async fn an_insert_of_the_routers_columns_enqueues_in_the_same_transaction() {
    let db = ROUTER.switched().await;
    let mut client = db.connect().await;
    let insert = "INSERT INTO outboxevent (id, aggregatetype, aggregateid, type, payload) VALUES ($1, $2, $3, $4, $5)";
    let id = Uuid::new_v4();
    for commits in [false, true] {
        let transaction = client.transaction().await.unwrap();
        let statement = transaction.prepare(insert).await.unwrap();
        let types: Vec<_> = statement.params().iter().map(|of| of.name().to_owned()).collect();
        assert_eq!(types, ["uuid", "varchar", "varchar", "varchar", "jsonb"], "as in the table");
        let written = transaction
            .execute(&statement, &[&id, &"order", &"o-7", &"OrderPlaced", &json!({"n": 1})])
            .await
            .unwrap();
        assert_eq!(written, 1);
        if commits {
            transaction.commit().await.unwrap();
        }
    }
    assert_eq!(
        db.value::<String>(MAPPED).await,
        format!("{id}|orders|o-7|OrderPlaced|||{{\"aggregatetype\": \"order\"}}")
    );
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outboxevent_old").await, 0);
}

/// Quarkus defaults to `remove-after-insert`, and Hibernate fails unless the DELETE reports one
/// row.
#[tokio::test]
async fn a_message_and_its_trace_survive_the_delete_that_quarkus_runs_after_inserting() {
    let db = QUARKUS.switched().await;
    let mut client = db.connect().await;
    let id = Uuid::new_v4();
    let trace = "#Thu Dec 03 10:00:00 UTC 2026\ntraceparent=00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\n\
                 tracestate=vendor\\=one\n";
    let transaction = client.transaction().await.unwrap();
    let insert = "insert into OutboxEvent (aggregateid, aggregatetype, payload, timestamp, tracingspancontext, type, id) \
         values ($1, $2, $3, $4, $5, $6, $7)";
    let now = SystemTime::now();
    let written = transaction
        .execute(insert, &[&"o-7", &"order", &"{\"n\":1}", &now, &trace, &"OrderPlaced", &id])
        .await
        .unwrap();
    let delete = "delete from OutboxEvent where id=$1";
    assert_eq!((written, transaction.execute(delete, &[&id]).await.unwrap()), (1, 1));
    transaction.commit().await.unwrap();
    assert_eq!(
        db.value::<String>(MAPPED).await,
        format!(
            "{id}|orders|o-7|OrderPlaced|00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01|vendor=one|\
             {{\"aggregatetype\": \"order\"}}"
        )
    );

    assert_eq!(client.execute(delete, &[&id]).await.unwrap(), 0, "a clean-up deletes nothing");
    assert_eq!(client.execute("DELETE FROM outboxevent", &[]).await.unwrap(), 0);
    assert_eq!(db.count("pending").await, 1);
    let shown = "SELECT type || ' ' || (\"timestamp\" <= now() AT TIME ZONE 'UTC') FROM outboxevent WHERE id = $1";
    let shown: String = client.query_one(shown, &[&id]).await.unwrap().get(0);
    assert_eq!(shown, "OrderPlaced true", "it can be looked up");
}

/// Covers another tracer's context and a malformed traceparent.
#[tokio::test]
async fn a_trace_context_that_is_not_in_w3c_format_is_left_out() {
    let db = QUARKUS.switched().await;
    for context in [
        "NULL",
        "''",
        "'uber-trace-id=1:2:0:1'",
        "'traceparent=00-short'",
        "'xtraceparent=00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'",
    ] {
        db.run(&format!(
            "INSERT INTO outboxevent (id, aggregatetype, aggregateid, type, timestamp, payload, tracingspancontext)
             VALUES (gen_random_uuid(), 'order', '1', 't', now(), '{{}}', {context})"
        ))
        .await;
    }
    let traced = "SELECT count(*) FROM outbox.message WHERE traceparent IS NOT NULL";
    assert_eq!(db.value::<i64>(traced).await, 0);
    assert_eq!(db.count("pending").await, 5);
}

#[tokio::test]
async fn a_multi_row_insert_keeps_its_order_and_supports_returning() {
    let db = ROUTER.switched().await;
    let insert = "INSERT INTO outboxevent (id, aggregatetype, aggregateid, type, payload) VALUES
                  (gen_random_uuid(), 'order', 'o-7', 'placed', '{\"n\":1}'),
                  (gen_random_uuid(), 'order', 'o-7', 'paid', '{\"n\":2}'),
                  (gen_random_uuid(), 'order', 'o-7', 'sent', '{\"n\":3}') RETURNING id, type, payload";
    let returned = db.client.query(insert, &[]).await.unwrap();
    let types: Vec<&str> = returned.iter().map(|row| row.get("type")).collect();
    assert_eq!(types, ["placed", "paid", "sent"]);
    assert_eq!(returned[1].get::<_, Value>("payload"), json!({"n": 2}));
    let enqueued = db.client.query("SELECT message_id FROM outbox.message ORDER BY id", &[]).await;
    for (returned, enqueued) in returned.iter().zip(enqueued.unwrap()) {
        assert_eq!(returned.get::<_, Uuid>("id"), enqueued.get::<_, Uuid>(0));
    }
    db.run(&ROUTER.insert(4, 200)).await;
    assert_eq!(numbers(&db).await, (1..=200).collect::<Vec<_>>());
}

/// jsonb doesn't preserve the original text, and didn't in the old table either.
#[tokio::test]
async fn a_text_payload_is_kept_byte_for_byte_and_a_jsonb_one_as_postgres_prints_it() {
    let written = "{\"b\": 1.10, \"a\":1E+2,\t\"a\" : \"é\u{1F980}\"}\n ";
    for (of_type, kept) in [
        ("text", written),
        ("varchar(8000)", written),
        ("json", written),
        ("jsonb", "{\"a\": \"é\u{1F980}\", \"b\": 1.10}"),
    ] {
        let db = ROUTER.prepared().await;
        let alter = format!(
            "ALTER TABLE outboxevent ALTER COLUMN payload TYPE {of_type} USING payload::text::{of_type}"
        );
        db.run(&alter).await;
        db.run(&ROUTER.sql("-switch")).await;
        let insert = format!(
            "INSERT INTO outboxevent VALUES (gen_random_uuid(), 'order', '1', 't', $1::text::{of_type})"
        );
        db.client.execute(&insert, &[&written]).await.unwrap();
        assert_eq!(
            db.value::<String>("SELECT payload FROM outbox.message").await,
            kept,
            "{of_type}"
        );
    }
}

/// The old table's primary key would have refused the duplicate. The manual mentions this
/// difference.
#[tokio::test]
async fn an_id_that_is_written_twice_is_one_message_for_each_destination() {
    let db = ROUTER.switched().await;
    for aggregatetype in ["order", "order", "customer"] {
        let insert = format!(
            "INSERT INTO outboxevent VALUES ('6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d', '{aggregatetype}', '1', 't', '{{}}')"
        );
        assert_eq!(db.client.execute(&insert, &[]).await.unwrap(), 1);
    }
    let enqueued = "SELECT string_agg(destination, ' ' ORDER BY id) FROM outbox.message";
    assert_eq!(db.value::<String>(enqueued).await, "orders customers");
}

#[tokio::test]
async fn an_unsendable_row_is_refused_with_the_name_of_its_column() {
    let db = QUARKUS.switched().await;
    let values =
        |id: &str, aggregatetype: &str, aggregateid: &str, of_type: &str, payload: &str| {
            format!(
                "INSERT INTO outboxevent (id, aggregatetype, aggregateid, type, payload, timestamp)
             VALUES ({id}, {aggregatetype}, {aggregateid}, {of_type}, {payload}, now())"
            )
        };
    let id = "gen_random_uuid()";
    for (sql, column, problem) in [
        (values("NULL", "'order'", "'1'", "'t'", "'secret'"), "id", "is NULL"),
        (values(id, "NULL", "'1'", "'t'", "'secret'"), "aggregatetype", "is NULL"),
        (
            values(id, "'invoice'", "'1'", "'t'", "'secret'"),
            "aggregatetype",
            "is 'invoice', which no row of migrate_in.route has",
        ),
        (values(id, "'order'", "''", "'t'", "'secret'"), "aggregateid", "is empty"),
        (values(id, "'order'", "'1'", "NULL", "'secret'"), "type", "is NULL"),
        (values(id, "'order'", "'1'", "E'a\\u0001'", "'secret'"), "type", "U+0001"),
        (values(id, "'order'", "'1'", "'t'", "NULL"), "payload", "is NULL"),
        (values(id, "'order'", "'1'", "'t'", "''"), "payload", "is empty"),
        (values(id, "'order'", "'1'", "'t'", "E'secret\\u0001'"), "payload", "U+0001"),
    ] {
        let error = failure(&db.client, &sql).await;
        assert_eq!(error.column(), Some(column), "{sql}: {error:?}");
        assert!(error.message().contains(problem) && error.hint().is_some(), "{error:?}");
        assert!(!format!("{error:?}").contains("secret"), "{error:?}");
    }
    assert_eq!(db.count("pending").await, 0);
    db.run(&values(id, "'order'", "NULL", "'t'", "'{}'")).await;
    assert_eq!(
        db.value::<i64>("SELECT count(*) FROM outbox.message WHERE message_group IS NULL").await,
        1
    );
}

#[tokio::test]
async fn an_update_is_refused_with_the_reason_even_if_it_matches_no_row() {
    let db = ROUTER.switched().await;
    for sql in [
        "UPDATE outboxevent SET payload = '{}'",
        "UPDATE outboxevent SET type = 't' WHERE aggregateid = 'none'",
    ] {
        let error = failure(&db.client, sql).await;
        assert!(error.message().contains("public.outboxevent is a view"), "{error:?}");
    }
}

/// Even a plan made while the outbox is empty must use the index, because the outbox grows.
#[tokio::test]
async fn a_lookup_by_id_uses_the_index() {
    let db = ROUTER.switched().await;
    db.run("PREPARE del (uuid) AS DELETE FROM outboxevent WHERE id = $1; SET plan_cache_mode = force_generic_plan").await;
    let explain = "EXPLAIN EXECUTE del('6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d')";
    let plan = db.client.query(explain, &[]).await.unwrap();
    let plan: Vec<String> = plan.iter().map(|row| row.get(0)).collect();
    assert!(plan.iter().any(|line| line.contains("message_identity_idx")), "{plan:#?}");
}

#[tokio::test]
async fn the_rows_of_an_aggregate_are_published_in_order() {
    let (db, fifo) = tokio::join!(ROUTER.switched(), Queue::fifo());
    db.run(&ROUTER.insert(1, 12)).await;
    let orders = destinations([queue_at("orders", fifo.url())]);
    let relay = relay(&db, &Queue::sdk_config(), orders, RunPolicy::default());
    relay.run(None, &CancellationToken::new()).await.unwrap();
    let received = fifo.received(12).await;
    let bodies: Vec<&str> = received.iter().map(|message| message.body.as_str()).collect();
    let expected: Vec<String> = (1..=12).map(|n| format!("{{\"n\": {n}}}")).collect();
    assert_eq!(bodies, expected);
    let first = &received[0];
    assert_eq!(first.message_group.as_deref(), Some("o-7"));
    let attributes: Vec<_> =
        first.attributes.iter().map(|(name, (_, value))| format!("{name}={value}")).collect();
    let expected = [
        "aggregatetype=order",
        "content_type=application/json",
        &format!("message_id={}", first.message_id),
        "message_type=placed",
    ];
    assert_eq!(attributes, expected);
}
