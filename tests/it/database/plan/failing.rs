//! What the queries about consumers read while very many messages are failing.

use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::Database;

use super::blocked::touched;
use crate::database::statement;

#[tokio::test]
async fn status_show_and_one_give_up_read_few_pages_beside_100_000_failures() {
    let db = Database::fresh().await;
    db.run(
        "ALTER TABLE outbox.inbox_failure SET (autovacuum_enabled = off);
         INSERT INTO outbox.inbox_failure (consumer, inbox_id, message_id, message_type, error_type, n_failures)
         SELECT 'billing', md5(i::text)::uuid, md5(i::text)::uuid, 't', 'E', 1 + i % 2 FROM generate_series(1, 100000) AS i;
         INSERT INTO outbox.inbox (consumer, message_id) SELECT 'billing', gen_random_uuid() FROM generate_series(1, 20000)",
    )
    .await;

    let session = db.connect().await;
    // Status looks 2,000 messages up in the inbox. Reading all would take 200,000 pages.
    let statements = [
        ("failing", "1000, 300000, 100", 8_000),
        ("give_up", "'billing', ARRAY[md5('8')::uuid], 'ada', '{}', 'r'", 1_000),
        ("receipts", "ARRAY[md5('7')::uuid], 'acme', false", 100),
        (
            "failures_to_give_up",
            "'billing', md5('7')::uuid, NULL, NULL, NULL, 4102444800000000",
            100,
        ),
    ];
    for (name, ..) in statements {
        statement::prepare(&session, name).await;
    }
    for statistics in ["SELECT", "ANALYZE outbox.inbox_failure, outbox.inbox"] {
        db.run(statistics).await;
        for (name, arguments, most_pages) in statements {
            session.batch_execute(BEGIN_GUARDED).await.unwrap();
            let plan =
                statement::explain(&session, "ANALYZE, BUFFERS, COSTS OFF", name, arguments).await;
            session.batch_execute("ROLLBACK").await.unwrap();
            assert!(touched(&plan) <= most_pages, "{name}:\n{plan}");
        }
    }
}
