//! Payloads are stored in the message table, are read back unchanged, and need little extra disk
//! space.

use std::io::Cursor;
use std::pin::pin;

use futures_util::SinkExt;
use outbox::{Mark, RunPolicy};
use outbox_store::Marks;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, destinations, eventually, queue_at, relay};
use tokio_postgres::error::SqlState;
use tokio_util::sync::CancellationToken;

use crate::database::roles::{connect_as, refused};
use crate::relay::claim::{claim, claim_ungrouped, quota};

const INSERT: &str = "INSERT INTO outbox.message (destination, message_type, payload";
const MESSAGE_ID: &str = "'6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d'";
const MAKE_DEAD: &str = "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'";

#[tokio::test]
async fn a_payload_from_insert_copy_or_enqueue_is_read_back_byte_for_byte() {
    let db = Database::fresh().await;
    let producer = connect_as(&db, "outbox_producer").await;
    let insert = format!("{INSERT}, message_group) VALUES ('orders', 't', $1, $2)");
    let enqueue = "SELECT outbox.enqueue('orders', 't', $1::text, $2::text)";
    let copy =
        "COPY outbox.message (destination, message_type, payload, message_group) FROM STDIN CSV";
    let awkward = " {\"b\": 1.10,\t\"a\" : \"é\\u0000\u{1F980}\"}\r\n ";
    let mut written = Vec::new();
    for payload in [awkward.to_owned(), awkward.repeat(1_000), incompressible(100_000)] {
        for group in [None, Some("g")] {
            producer.execute(&insert, &[&payload, &group]).await.unwrap();
            producer.execute(enqueue, &[&payload, &group]).await.unwrap();
            let line =
                format!("orders,t,\"{}\",{}\n", payload.replace('"', "\"\""), group.unwrap_or(""));
            let mut sink = pin!(producer.copy_in(copy).await.unwrap());
            sink.send(Cursor::new(line)).await.unwrap();
            sink.finish().await.unwrap();
            written.extend(vec![payload.clone(); 3]);
        }
    }
    assert_eq!(payloads(&db).await, written);
    let sizes: Vec<i32> =
        db.value("SELECT array_agg(payload_bytes ORDER BY id) FROM outbox.message").await;
    assert!(written.iter().map(|payload| i32::try_from(payload.len()).unwrap()).eq(sizes));

    let store = db.store_as(&db.url_as("outbox_relay").await);
    let mut claimed = claim(&store, &[quota("orders", 99)]).await;
    claimed.sort_by_key(|message| message.id);
    assert!(claimed.iter().map(|message| &message.payload).eq(&written));

    db.run(MAKE_DEAD).await;
    let admin = connect_as(&db, "outbox_admin").await;
    for view in ["message", "dead_letter"] {
        let sql = format!("SELECT payload FROM outbox.{view} ORDER BY id");
        let rows = admin.query(&sql, &[]).await.unwrap();
        assert!(rows.iter().map(|row| row.get::<_, &str>(0)).eq(&written), "{view}");
    }
}

#[tokio::test]
async fn an_insert_that_repeats_an_id_obeys_its_on_conflict_clause() {
    let upsert = "UPDATE SET payload = excluded.payload";
    let steps = [
        ("first", "NOTHING", "first"),
        ("second", "NOTHING", "first"),
        ("third", upsert, "third"),
        ("fourth", upsert, "fourth"),
        ("fifth", "NOTHING", "fourth"),
    ];
    let keys = [("id", "7", "id"), ("message_id", MESSAGE_ID, "message_id, destination")];
    for isolation in ["read committed", "serializable"] {
        for (column, value, key) in keys {
            let db = Database::fresh().await;
            db.run(&format!("SET default_transaction_isolation = '{isolation}'")).await;
            for (payload, action, stored) in steps {
                db.run(&format!(
                    "{INSERT}, {column}) OVERRIDING SYSTEM VALUE VALUES ('orders', 't', '{payload}', {value})
                     ON CONFLICT ({key}) DO {action}"
                ))
                .await;
                assert_eq!(payloads(&db).await, [stored], "{isolation}, {key}");
            }
        }
    }
}

#[tokio::test]
async fn the_payload_can_be_read_in_a_returning_clause_and_in_an_update() {
    let db = Database::fresh().await;
    let payload = incompressible(700);
    let insert = format!("{INSERT}) VALUES ('orders', 't', '{payload}') RETURNING payload");
    assert_eq!(db.value::<String>(&insert).await, payload);
    let update = "UPDATE outbox.message SET id = 20, payload = payload || '!' RETURNING payload";
    assert_eq!(db.value::<String>(update).await, payload.clone() + "!");
    assert_eq!(claim(&db.store(), &[quota("orders", 9)]).await[0].payload, payload + "!");
}

#[tokio::test]
async fn a_null_payload_is_a_not_null_violation() {
    let db = Database::fresh().await;
    let producer = connect_as(&db, "outbox_producer").await;
    for sql in [
        "INSERT INTO outbox.message (destination, message_type) VALUES ('orders', 't')",
        &format!("{INSERT}, message_id) VALUES ('orders', 't', NULL, {MESSAGE_ID})"),
    ] {
        let error = producer.batch_execute(sql).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert_eq!(
            (error.code(), error.column()),
            (&SqlState::NOT_NULL_VIOLATION, Some("payload"))
        );
    }
    refused(&producer, &format!("{INSERT}, payload_bytes) VALUES ('orders', 't', NULL, 1)")).await;

    db.pending(1).await;
    let error =
        db.client.batch_execute("UPDATE outbox.message SET payload = NULL").await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::NOT_NULL_VIOLATION));
}

#[tokio::test]
async fn payloads_stay_correct_after_a_truncate_and_with_a_user_trigger_that_deletes_rows() {
    let db = Database::fresh().await;
    db.pending(3).await;
    db.run(
        "ALTER TABLE outbox.message DISABLE TRIGGER ALL;
         TRUNCATE outbox.message RESTART IDENTITY;
         ALTER TABLE outbox.message ENABLE TRIGGER ALL;
         CREATE FUNCTION keep_latest() RETURNS trigger LANGUAGE plpgsql AS
             $$ BEGIN DELETE FROM outbox.message WHERE message_group = NEW.message_group; RETURN NEW; END $$;
         CREATE TRIGGER trg_keep_latest BEFORE INSERT ON outbox.message FOR EACH ROW EXECUTE FUNCTION keep_latest()",
    )
    .await;
    for letter in ["a", "b"] {
        db.run(&format!("SELECT outbox.enqueue('orders', 't', repeat('{letter}', 500), 'g')"))
            .await;
    }
    assert_eq!(payloads(&db).await, ["b".repeat(500)]);
}

#[tokio::test]
async fn a_row_that_was_loaded_without_a_payload_makes_only_its_own_message_dead() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(6, "'orders'", "CASE WHEN i > 3 THEN 'g' || i END").await;
    db.run(
        "ALTER TABLE outbox.message DISABLE TRIGGER ALL;
         UPDATE outbox.message SET payload = NULL WHERE id IN (2, 5);
         ALTER TABLE outbox.message ENABLE TRIGGER ALL",
    )
    .await;
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
    relay.run(None, &CancellationToken::new()).await.unwrap();
    let dead: Vec<i64> = db.value("SELECT array_agg(id ORDER BY id) FROM outbox.dead_letter").await;
    assert_eq!(dead, [2, 5]);
    assert_eq!(db.count("dispatched").await, 4);
}

/// A large payload must move to the TOAST table even if it compresses well. The short columns must
/// stay inline.
#[tokio::test]
async fn only_large_payloads_are_stored_in_toast() {
    let db = Database::fresh().await;
    let toast: String =
        db.value("SELECT reltoastrelid::regclass::text FROM pg_class WHERE oid = 'outbox.message'::regclass").await;
    let enqueue = "SELECT outbox.enqueue('orders', 'shop.order.placed.by.phone.v1', $1::text, gen_random_uuid(),
                       correlation_id => gen_random_uuid()::text, headers => '{\"t\": \"acme\"}',
                       traceparent => '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01')";
    for (payload, n_values) in
        [(incompressible(100), 0), (incompressible(300), 1), (incompressible(300).repeat(30), 2)]
    {
        db.client.execute(enqueue, &[&payload]).await.unwrap();
        assert_eq!(
            db.value::<i64>(&format!("SELECT count(DISTINCT chunk_id) FROM {toast}")).await,
            n_values
        );
    }
    let shown =
        "SELECT max(length(padding::text)) + max(pg_column_size(padding)) FROM outbox.message";
    assert!(db.value::<i32>(shown).await < 130);
}

#[tokio::test]
async fn a_dispatched_message_takes_little_more_disk_than_its_payload() {
    const N_MESSAGES: i64 = 4_000;
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    let store = db.store();
    let insert = format!(
        "{INSERT}) SELECT 'orders', 'order.placed.v1', $1 FROM generate_series(1, {N_MESSAGES})"
    );
    let size = "SELECT pg_total_relation_size('outbox.message')";
    for (payload_bytes, max_bytes) in
        [(300, 1_150), (700, 1_550), (1_200, 2_200), (1_900, 2_900), (5_000, 6_800)]
    {
        db.run("TRUNCATE outbox.message").await;
        let empty_bytes: i64 = db.value(size).await;
        db.client.execute(&insert, &[&incompressible(payload_bytes)]).await.unwrap();
        let mut claims = Vec::new();
        for _ in 0..N_MESSAGES / 500 {
            claims.push(claim_ungrouped(&store, &[quota("orders", 500)]).await.unwrap());
        }
        // A mark reuses the space of the unclaimed row, unless an older write in any database of
        // the server is still open.
        older_writes_end(&db).await;
        for claim in claims {
            let mut marks = Marks::default();
            for message in &claim.messages {
                let broker_message_id = message.message_id.to_string();
                marks.push(message.id, Mark::Dispatched { broker_message_id });
            }
            store.mark(claim.token, &marks).await.unwrap();
        }
        assert_eq!(db.count("dispatched").await, N_MESSAGES);
        let disk_bytes = (db.value::<i64>(size).await - empty_bytes) / N_MESSAGES;
        assert!(disk_bytes <= max_bytes, "a payload of {payload_bytes} bytes takes {disk_bytes}");
    }
}

/// The payloads of all messages, in the order of their ids.
pub(crate) async fn payloads(db: &Database) -> Vec<String> {
    db.value("SELECT ARRAY(SELECT payload FROM outbox.message ORDER BY id)").await
}

async fn older_writes_end(db: &Database) {
    let now: String = db.value("SELECT pg_current_xact_id()::text").await;
    let ended = format!("SELECT pg_snapshot_xmin(pg_current_snapshot()) > '{now}'");
    eventually("older writes to end", async || db.value::<bool>(&ended).await.then_some(())).await;
}

fn incompressible(n_bytes: usize) -> String {
    let mut rng = fastrand::Rng::with_seed(0);
    (0..n_bytes).map(|_| rng.alphanumeric()).collect()
}
