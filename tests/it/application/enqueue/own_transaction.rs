//! What a producer's tests may read: the messages of their own transaction, and no others.

use outbox_tests::Database;

use crate::application::commit_order::begun;

#[tokio::test]
async fn a_producer_lists_only_the_messages_of_its_open_transaction() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let producer = begun(
        &db,
        "SELECT outbox.enqueue('orders', 't', 'plain'), outbox.reschedule(1, NULL);
         SAVEPOINT a; SELECT outbox.enqueue('orders', 't', 'released'); RELEASE a;
         SAVEPOINT b; SELECT outbox.enqueue('orders', 't', 'undone'); ROLLBACK TO b",
    )
    .await;
    // Another transaction may have begun in the same microsecond.
    let began: std::time::SystemTime =
        producer.query_one("SELECT now()", &[]).await.unwrap().get(0);
    let twin = "INSERT INTO outbox.message (destination, message_type, payload, created_at)
                VALUES ('orders', 't', 'foreign', $1)";
    db.client.execute(twin, &[&began]).await.unwrap();

    let listed = async || {
        let list = "SELECT ARRAY(SELECT payload FROM outbox.enqueued_in_transaction())";
        producer.query_one(list, &[]).await.unwrap().get::<_, Vec<String>>(0)
    };
    assert_eq!(listed().await, ["plain", "released"]);
    producer.batch_execute("COMMIT").await.unwrap();
    assert_eq!(listed().await, [""; 0]);
}
