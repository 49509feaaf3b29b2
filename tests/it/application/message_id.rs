//! Message ids: generated ones are time-ordered UUIDs, and one index keeps all of them unique per
//! destination.

use outbox_ops::Page;
use outbox_store::Store;
use outbox_tests::Database;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use uuid::Uuid;

use crate::database::roles::connect_as;
use crate::operations::run_as;

const INSERT: &str = "INSERT INTO outbox.message (destination, message_type, payload";

async fn message_id(db: &Database, id: i64) -> Uuid {
    db.value(&format!("SELECT message_id FROM outbox.message WHERE id = {id}")).await
}

fn enqueue_sql(destination: &str, message_id: Uuid) -> String {
    format!("SELECT outbox.enqueue('{destination}', 'a.v1', '{{}}', message_id => '{message_id}')")
}

/// A UUID of version 8, as schema versions 7 to 11 generated it for that row.
fn old_id_of_row(id: i64) -> Uuid {
    format!("{id:012x}80008000000000000001").parse().unwrap()
}

#[tokio::test]
async fn a_message_without_a_message_id_gets_a_uuid_of_version_7() {
    let db = Database::fresh().await;
    db.run("SELECT outbox.enqueue('orders', 'order.placed.v1', '{}')").await;
    db.run(&format!("{INSERT}) VALUES ('orders', 'order.placed.v1', '{{}}'), ('orders', 'order.placed.v1', '{{}}')"))
        .await;
    // Some clients send NULL or the nil UUID for an unset field.
    db.run(&format!(
        "{INSERT}, message_id) VALUES ('orders', 'a.v1', '', NULL), ('orders', 'a.v1', '', '{}')",
        Uuid::nil()
    ))
    .await;
    for id in 1..=5 {
        let generated = message_id(&db, id).await;
        assert_eq!(generated.get_version_num(), 7, "{generated}");
        assert_eq!(generated.get_variant(), uuid::Variant::RFC4122, "{generated}");
        assert_eq!(db.store().show_ids(generated).await, [id]);
    }
}

#[tokio::test]
async fn generated_message_ids_start_with_the_time_and_sort_by_it() {
    let db = Database::fresh().await;
    let now = "SELECT floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint";
    let before: i64 = db.value(now).await;
    db.pending(500).await;
    let after: i64 = db.value(now).await;
    let ids: Vec<Uuid> =
        db.value("SELECT array_agg(message_id ORDER BY id) FROM outbox.message").await;
    // The second half is random.
    assert!(ids.is_sorted_by_key(|id| id.as_u64_pair().0), "{ids:?}");
    for id in ids {
        let millis = i64::try_from(id.as_u128() >> 80).unwrap();
        assert!((before..=after).contains(&millis), "{id} is not from {before} to {after}");
        assert_eq!((id.get_version_num(), id.get_variant()), (7, uuid::Variant::RFC4122));
    }
}

#[tokio::test]
async fn a_row_gets_a_message_id_even_if_its_row_id_is_zero_negative_or_the_maximum() {
    let db = Database::fresh().await;
    for id in [i64::MAX, 0, -1, i64::MIN] {
        db.run(&format!("{INSERT}, id) VALUES ('orders', 'a.v1', '', {id})")).await;
        let generated = message_id(&db, id).await;
        assert_eq!(generated.get_version_num(), 7);
        assert_eq!(db.store().show_ids(generated).await, [id]);
    }
}

/// Covers both `outbox.enqueue` and a plain INSERT.
#[tokio::test]
async fn a_generated_message_id_deduplicates_per_destination_like_a_chosen_one() {
    let db = Database::fresh().await;
    db.run("SELECT outbox.enqueue('orders', 'a.v1', '{}')").await;
    let (generated, chosen) = (message_id(&db, 1).await, Uuid::new_v4());
    db.run(&format!("SELECT outbox.enqueue('orders', 'a.v1', '{{}}', message_id => '{chosen}')"))
        .await;
    for (id, first) in [(generated, 1), (chosen, 2)] {
        let again =
            format!("SELECT outbox.enqueue('orders', 'a.v1', '{{}}', message_id => '{id}')");
        assert_eq!(db.value::<i64>(&again).await, first);
        let plain = format!("{INSERT}, message_id) VALUES ('orders', 'a.v1', '', '{id}')");
        let error = db.connect().await.batch_execute(&plain).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert_eq!(error.code(), &SqlState::UNIQUE_VIOLATION);
        assert_eq!(error.constraint(), Some("message_identity_idx"));
        // To another destination it is another message, and both are found.
        let other =
            format!("SELECT outbox.enqueue('events', 'a.v1', '{{}}', message_id => '{id}')");
        let second: i64 = db.value(&other).await;
        assert_eq!(db.value::<i64>(&other).await, second);
        assert_eq!(db.store().show_ids(id).await, [first, second]);
    }
}

/// The transaction's snapshot can't see the first message. `outbox.enqueue` fails with a
/// serialization failure, and a plain INSERT with a unique violation.
#[tokio::test]
async fn under_repeatable_read_reusing_a_message_id_committed_after_the_snapshot_fails() {
    let db = Database::fresh().await;
    let older = db.connect().await;
    for (again, code) in [
        (
            "SELECT outbox.enqueue('orders', 'a.v1', '{}', message_id => '",
            SqlState::T_R_SERIALIZATION_FAILURE,
        ),
        (
            "INSERT INTO outbox.message (message_type, payload, destination, message_id) VALUES ('a.v1', '{}', 'orders', '",
            SqlState::UNIQUE_VIOLATION,
        ),
    ] {
        older
            .batch_execute(
                "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM outbox.message",
            )
            .await
            .unwrap();
        let id: i64 = db.value("SELECT outbox.enqueue('orders', 'order.placed.v1', '{}')").await;
        let again = format!("{again}{}')", message_id(&db, id).await);
        assert_eq!(code_of(&older, &again).await, code);
        older.batch_execute("ROLLBACK").await.unwrap();
    }
    assert_eq!(db.count("pending").await, 2);
}

/// Schema versions 7 to 11 generated UUIDs of version 8.
#[tokio::test]
async fn a_version_8_uuid_deduplicates_like_any_other_message_id() {
    let db = Database::fresh().await;
    let id = old_id_of_row(1);
    for _ in 0..2 {
        assert_eq!(db.value::<i64>(&enqueue_sql("orders", id)).await, 1);
    }
    let insert = format!("{INSERT}, message_id) VALUES ('orders', 'a.v1', '{{}}', '{id}')");
    assert_eq!(code_of(&db.client, &insert).await, SqlState::UNIQUE_VIOLATION);
    assert_eq!(db.store().show_ids(id).await, [1]);
}

#[tokio::test]
async fn a_producer_can_skip_duplicates_with_its_own_on_conflict_clause() {
    let db = Database::fresh().await;
    let producer = connect_as(&db, "outbox_producer").await;
    db.pending(1).await;
    let (generated, chosen) = (message_id(&db, 1).await, Uuid::new_v4());
    let insert = format!(
        "{INSERT}, message_id) VALUES ($1, 'a.v1', '{{}}', $2) ON CONFLICT (message_id, destination) DO NOTHING"
    );
    for (destination, id, n_inserted) in [
        ("orders", generated, 0),
        ("orders", chosen, 1),
        ("orders", chosen, 0),
        ("events", chosen, 1),
    ] {
        assert_eq!(producer.execute(&insert, &[&destination, &id]).await.unwrap(), n_inserted);
    }
}

/// A *forwarded* id is one that the producer copies from another message.
#[tokio::test]
async fn enqueueing_with_a_forwarded_message_id_does_not_wait_for_open_transactions() {
    let db = Database::fresh().await;
    let open = db.connect().await;
    open.batch_execute("BEGIN").await.unwrap();
    let insert = format!("{INSERT}) VALUES ('orders', 'a.v1', '{{}}') RETURNING id, message_id");
    let uncommitted = open.query_one(&insert, &[]).await.unwrap();

    let forwarder = connect_as(&db, "outbox_producer").await;
    forwarder.batch_execute("SET lock_timeout = '5s'").await.unwrap();
    for (destination, incoming) in [
        ("events", uncommitted.get("message_id")),
        ("orders", "019b52f0-0000-7000-8000-000000000001".parse().unwrap()),
        ("orders", old_id_of_row(uncommitted.get("id"))),
    ] {
        forwarder.batch_execute(&enqueue_sql(destination, incoming)).await.unwrap();
    }
    open.batch_execute("COMMIT").await.unwrap();
    assert_eq!(db.count("pending").await, 4);
}

#[tokio::test]
async fn serializable_producers_with_different_message_ids_do_not_conflict() {
    let db = Database::fresh().await;
    let producers =
        [connect_as(&db, "outbox_producer").await, connect_as(&db, "outbox_producer").await];
    for step in [
        "BEGIN ISOLATION LEVEL SERIALIZABLE",
        "SELECT outbox.enqueue('orders', 'a.v1', '{}', message_id => gen_random_uuid())",
        &format!("{INSERT}, message_id) VALUES ('orders', 'a.v1', '{{}}', gen_random_uuid())"),
        "SELECT outbox.enqueue('orders', 'a.v1', '{}')",
        "COMMIT",
    ] {
        for producer in &producers {
            producer.batch_execute(step).await.expect(step);
        }
    }
    assert_eq!(db.count("pending").await, 6);
}

/// The message was purged, enqueued again from the archive, and then restored from a dump.
#[tokio::test]
async fn a_restored_row_is_refused_if_its_message_was_enqueued_again() {
    let db = Database::fresh().await;
    let id: i64 = db.value("SELECT outbox.enqueue('orders', 'order.placed.v1', '{}')").await;
    let generated = message_id(&db, id).await;
    let put_back =
        format!("{INSERT}, id, message_id) VALUES ('orders', 'a.v1', '{{}}', {id}, '{generated}')");
    let delete = "UPDATE outbox.message SET dispatched_at = now(); DELETE FROM outbox.message";
    db.run(delete).await;
    db.run(&put_back).await;
    db.run(delete).await;
    let again =
        format!("SELECT outbox.enqueue('orders', 'a.v1', '{{}}', message_id => '{generated}')");
    assert_eq!(db.value::<i64>(&again).await, db.value::<i64>(&again).await);
    assert_eq!(code_of(&db.connect().await, &put_back).await, SqlState::UNIQUE_VIOLATION);
}

async fn code_of(session: &Client, sql: &str) -> SqlState {
    session.batch_execute(sql).await.unwrap_err().code().unwrap().clone()
}

trait ShowIds {
    async fn show_ids(&self, message_id: Uuid) -> Vec<i64>;
}

impl ShowIds for Store {
    /// The rows that `show` and `list` find by a message id.
    async fn show_ids(&self, message_id: Uuid) -> Vec<i64> {
        let list = serde_json::json!({"command": "list", "message_id": message_id});
        let page: Page = run_as(self, "ada", list).await;
        page.messages.iter().map(|item| item.id).collect()
    }
}
