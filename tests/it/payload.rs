//! Payloads: stored apart from their messages, read back unchanged, and deleted with them.

use std::io::Cursor;
use std::pin::pin;

use futures_util::SinkExt;
use outbox::{Mark, RunPolicy};
use outbox_store::{Marks, Selection};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, destinations, eventually, queue_at, relay};
use tokio_postgres::error::SqlState;
use tokio_util::sync::CancellationToken;

use crate::claim::{claim, claim_ungrouped, quota};
use crate::discard::discard;
use crate::purge::{WEEK, purge_once};
use crate::roles::{connect_as, refused};

const INSERT: &str = "INSERT INTO outbox.message (destination, message_type, payload";
const MESSAGE_ID: &str = "'6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d'";
const MAKE_PURGEABLE: &str = "UPDATE outbox.message SET dispatched_at = now() - interval '8 days'";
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
    assert_eq!(db.value::<i64>("SELECT count(payload) FROM outbox.message").await, 0);
    let sizes: Vec<i32> =
        db.value("SELECT array_agg(payload_bytes ORDER BY id) FROM outbox.message").await;
    assert!(written.iter().map(|payload| i32::try_from(payload.len()).unwrap()).eq(sizes));

    let store = db.store_as(&db.url_as("outbox_relay").await);
    let mut claimed = claim(&store, &[quota("orders", 99)]).await;
    claimed.sort_by_key(|message| message.id);
    assert!(claimed.iter().map(|message| &message.payload).eq(&written));

    db.run(MAKE_DEAD).await;
    let admin = connect_as(&db, "outbox_admin").await;
    for view in ["message_with_payload", "dead_letter"] {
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
            assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.payload").await, 0);
        }
    }
}

#[tokio::test]
async fn a_serializable_producer_stores_its_payloads_apart() {
    let db = Database::fresh().await;
    let producer = connect_as(&db, "outbox_producer").await;
    let sql = format!(
        "BEGIN ISOLATION LEVEL SERIALIZABLE; {INSERT}) VALUES ('orders', 't', 'a'); {}; COMMIT",
        enqueue_with_same_id("b")
    );
    producer.batch_execute(&sql).await.unwrap();
    assert_eq!(stored_ids(&db).await, [1, 2]);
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

    db.fill_with_old_rows(1, "destination", "'orders'").await;
    let error =
        db.client.batch_execute("UPDATE outbox.message SET payload = NULL").await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::NOT_NULL_VIOLATION));
}

#[tokio::test]
async fn a_duplicate_leaves_no_payload() {
    let db = Database::fresh().await;
    db.run(&format!(
        "{INSERT}, message_id) VALUES ('orders', 't', 'first', {MESSAGE_ID}), ('orders', 't', 'second', {MESSAGE_ID})
         ON CONFLICT (message_id, destination) DO NOTHING"
    ))
    .await;
    db.run(&enqueue_with_same_id("third")).await;
    assert_eq!(payloads(&db).await, ["first"]);
    assert_eq!(stored_ids(&db).await, [1]);
}

#[tokio::test]
async fn the_purge_deletes_the_payload_of_a_duplicate_that_lost_a_race() {
    let db = Database::fresh().await;
    let (winner, loser) = (db.connect().await, db.connect().await);
    winner.batch_execute(&format!("BEGIN; {}", enqueue_with_same_id("first"))).await.unwrap();
    let second = enqueue_with_same_id("second");
    let commit = async {
        db.lock_waits(1).await;
        winner.batch_execute("COMMIT").await
    };
    tokio::try_join!(loser.batch_execute(&second), commit).unwrap();
    assert_eq!(payloads(&db).await, ["first"]);
    assert_eq!(stored_ids(&db).await, [1, 2]);

    db.run(MAKE_PURGEABLE).await;
    let later = db.pending(1).await;
    assert_eq!(purge_once(&db.store(), WEEK, 10).await, 1);
    assert_eq!(stored_ids(&db).await, later);
}

#[tokio::test]
async fn purge_discard_and_delete_remove_the_payloads_of_their_messages() {
    let db = Database::fresh().await;
    let store = db.store_as(&db.url_as("outbox_admin").await);
    db.pending(6).await;
    db.run(&format!("{MAKE_PURGEABLE} WHERE id IN (1, 2, 4); {MAKE_DEAD} WHERE id = 5")).await;
    purge_once(&store, WEEK, 10).await;
    assert_eq!(stored_ids(&db).await, [3, 5, 6]);
    store.discard(&discard(Selection::default())).await.unwrap();
    assert_eq!(stored_ids(&db).await, [3, 6]);
    db.run("DELETE FROM outbox.message WHERE id = 6").await;
    assert_eq!(stored_ids(&db).await, [3]);
}

#[tokio::test]
async fn truncate_removes_all_payloads() {
    let db = Database::fresh().await;
    db.pending(2).await;
    for rest in ["RESTART IDENTITY", "", "CASCADE", ", outbox.payload RESTART IDENTITY"] {
        db.run(&format!("TRUNCATE outbox.message {rest}")).await;
        let ids = db.pending(1).await;
        assert_eq!(stored_ids(&db).await, ids, "{rest}");
    }
}

#[tokio::test]
async fn cleaning_the_table_with_triggers_off_still_removes_the_payloads() {
    let db = Database::fresh().await;
    for clean in ["DELETE FROM outbox.message", "TRUNCATE outbox.message"] {
        db.pending(2).await;
        db.run(&format!("SET LOCAL session_replication_role = replica; {clean}")).await;
        assert!(stored_ids(&db).await.is_empty(), "{clean}");
    }
}

#[tokio::test]
async fn no_deletion_touches_the_payload_of_a_message_that_exists() {
    let db = Database::fresh().await;
    let delete = "DELETE FROM outbox.message WHERE id = ANY ($1)";
    let insert =
        format!("{INSERT}, id) SELECT 'orders', 't', id::text, id FROM unnest($1::bigint[]) AS id");
    for seed in 0..50 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut existing = random_ids(&mut rng);
        existing.sort_unstable();
        existing.dedup();
        db.client.execute(&insert, &[&existing]).await.unwrap();
        for _ in 0..4 {
            let ids = random_ids(&mut rng);
            db.client.execute(delete, &[&ids]).await.unwrap();
            existing.retain(|id| !ids.contains(id));
            assert_eq!(stored_ids(&db).await, existing, "seed {seed}, deleted {ids:?}");

            let mut ids: Vec<_> = random_ids(&mut rng).into_iter().map(Some).collect();
            ids.extend(rng.bool().then_some(None));
            db.client.execute("SELECT outbox.delete_payloads($1)", &[&ids]).await.unwrap();
            assert_eq!(stored_ids(&db).await, existing, "seed {seed}, called with {ids:?}");
        }
        db.run("DELETE FROM outbox.message").await;
    }
}

#[tokio::test]
async fn a_message_that_commits_after_its_neighbours_are_deleted_keeps_its_payload() {
    let db = Database::fresh().await;
    let late = db.connect().await;
    db.pending(1).await;
    late.batch_execute("BEGIN; SELECT outbox.enqueue('orders', 't', 'late')").await.unwrap();
    db.pending(1).await;
    db.run("DELETE FROM outbox.message").await;
    late.batch_execute("COMMIT").await.unwrap();
    assert_eq!(payloads(&db).await, ["late"]);
}

#[tokio::test]
async fn the_owner_can_overwrite_a_payload_and_renumber_a_message() {
    let db = Database::fresh().await;
    db.pending(3).await;
    db.run("UPDATE outbox.message SET payload = 'redacted' WHERE id = 1").await;
    db.run("UPDATE outbox.message SET id = 20 WHERE id = 2").await;
    db.run("UPDATE outbox.message SET id = 30, payload = 'both' WHERE id = 3").await;
    let expected = ["redacted", r#"{"n": 2}"#, "both"];
    assert_eq!(payloads(&db).await, expected);
    assert_eq!(stored_ids(&db).await, [20], "overwritten payloads are deleted");
    let claimed = claim(&db.store(), &[quota("orders", 9)]).await;
    assert!(claimed.iter().map(|message| &message.payload).eq(expected));
}

#[tokio::test]
async fn no_role_writes_payloads_and_only_the_relay_and_the_admin_read_them() {
    let db = Database::fresh().await;
    db.pending(1).await;
    for (role, may_read) in
        [("producer", false), ("consumer", false), ("relay", true), ("admin", true)]
    {
        let client = connect_as(&db, &format!("outbox_{role}")).await;
        for sql in [
            "INSERT INTO outbox.payload VALUES (2, 'other')",
            "UPDATE outbox.payload SET payload = 'other'",
            "DELETE FROM outbox.payload",
            "TRUNCATE outbox.payload",
            "UPDATE outbox.message SET id = 2",
            "UPDATE outbox.message SET payload_bytes = 0",
            "DELETE FROM outbox.message_with_payload",
        ] {
            refused(&client, sql).await;
        }
        for source in ["payload", "message_with_payload"] {
            let sql = format!("SELECT payload FROM outbox.{source}");
            if may_read {
                client.query_one(&sql, &[]).await.unwrap();
            } else {
                refused(&client, &sql).await;
            }
        }
    }
}

#[tokio::test]
async fn a_missing_payload_makes_only_its_own_message_dead() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(6, "'orders'", "CASE WHEN i > 3 THEN 'g' || i END").await;
    db.run("DELETE FROM outbox.payload WHERE id IN (2, 5)").await;
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
    relay.run(None, &CancellationToken::new()).await.unwrap();
    let dead: Vec<i64> = db.value("SELECT array_agg(id ORDER BY id) FROM outbox.dead_letter").await;
    assert_eq!(dead, [2, 5]);
    assert_eq!(db.count("dispatched").await, 4);
}

#[tokio::test]
async fn a_dispatched_message_takes_little_more_disk_than_its_payload() {
    const N_MESSAGES: i64 = 4_000;
    let db = Database::fresh().await;
    for table in ["message", "payload"] {
        db.run(&format!("ALTER TABLE outbox.{table} SET (autovacuum_enabled = off)")).await;
    }
    let store = db.store();
    let insert = format!(
        "{INSERT}) SELECT 'orders', 'order.placed.v1', $1 FROM generate_series(1, {N_MESSAGES})"
    );
    let size = "SELECT pg_total_relation_size('outbox.message') + pg_total_relation_size('outbox.payload')";
    for (payload_bytes, max_bytes) in
        [(300, 1_000), (700, 1_450), (1_200, 2_100), (1_900, 2_800), (5_000, 6_700)]
    {
        db.run("TRUNCATE outbox.message").await;
        let empty_bytes: i64 = db.value(size).await;
        db.client.execute(&insert, &[&incompressible(payload_bytes)]).await.unwrap();
        let mut claims = Vec::new();
        for _ in 0..N_MESSAGES / 500 {
            claims.push(claim_ungrouped(&store, &[quota("orders", 500)]).await.unwrap());
        }
        // A mark reuses the space of the unclaimed row, unless an older write in any database of the server is still open.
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
    db.value("SELECT ARRAY(SELECT payload FROM outbox.message_with_payload ORDER BY id)").await
}

async fn stored_ids(db: &Database) -> Vec<i64> {
    db.value("SELECT ARRAY(SELECT id FROM outbox.payload ORDER BY id)").await
}

async fn older_writes_end(db: &Database) {
    let now: String = db.value("SELECT pg_current_xact_id()::text").await;
    let ended = format!("SELECT pg_snapshot_xmin(pg_current_snapshot()) > '{now}'");
    eventually("older writes to end", async || db.value::<bool>(&ended).await.then_some(())).await;
}

fn enqueue_with_same_id(payload: &str) -> String {
    format!("SELECT outbox.enqueue('orders', 't', '{payload}', message_id => {MESSAGE_ID})")
}

/// Unsorted ids with runs, gaps and repeats.
fn random_ids(rng: &mut fastrand::Rng) -> Vec<i64> {
    (0..rng.usize(..40)).map(|_| rng.i64(-5..30)).collect()
}

fn incompressible(n_bytes: usize) -> String {
    let mut rng = fastrand::Rng::with_seed(0);
    (0..n_bytes).map(|_| rng.alphanumeric()).collect()
}
