//! The query that finds the session for which producers wait.

use outbox_tests::Database;
use tokio_postgres::{Client, NoTls};

use super::{RUNBOOK, blocks};
use crate::cli::outbox;

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', '{}', 'customer-7')";

/// Checks that the page finds this session as the only cause, and ends it.
async fn end_as_the_page_says(db: &Database, cause: &Client) {
    let [find, terminate] = blocks(RUNBOOK, "Producers wait in enqueue");
    let pid: i32 = cause.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    let url = db.url_as("pg_read_all_stats").await;
    let (reader, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
    tokio::spawn(connection);

    let blockers = reader.query(&find, &[]).await.unwrap();
    let causes = blockers.iter().filter(|it| it.get::<_, Vec<i32>>("waits_for").is_empty());
    let causes: Vec<(i32, &str)> = causes.map(|it| (it.get("pid"), it.get("state"))).collect();
    assert_eq!(causes, [(pid, "idle in transaction")]);
    db.run(&terminate.replace("PID", &pid.to_string())).await;
}

#[tokio::test]
async fn the_query_finds_the_report_for_which_a_table_lock_and_a_producer_wait() {
    let db = Database::fresh().await;
    let (report, migration, producer) = tokio::join!(db.connect(), db.connect(), db.connect());
    report.batch_execute("BEGIN; SELECT FROM outbox.message").await.unwrap();
    let migrated = tokio::spawn(async move {
        migration.batch_execute("BEGIN; LOCK TABLE outbox.message; COMMIT").await
    });
    db.lock_waits(1).await;
    let enqueued = tokio::spawn(async move { producer.batch_execute(ENQUEUE).await });
    db.lock_waits(2).await;

    end_as_the_page_says(&db, &report).await;
    migrated.await.unwrap().unwrap();
    enqueued.await.unwrap().unwrap();
}

#[tokio::test]
async fn the_query_finds_the_transaction_that_has_locked_a_group() {
    let db = Database::fresh().await;
    let ended = outbox(&db.url(), &["commit-order", "on", "orders", "--reason", "ledger"]).await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    let (slow, producer) = tokio::join!(db.connect(), db.connect());
    slow.batch_execute(&format!("BEGIN; {ENQUEUE}")).await.unwrap();
    let enqueued = tokio::spawn(async move { producer.batch_execute(ENQUEUE).await });
    db.lock_waits(1).await;

    end_as_the_page_says(&db, &slow).await;
    enqueued.await.unwrap().unwrap();
}
