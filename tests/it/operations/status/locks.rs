//! What the commands that read say about a locked table.

use futures_util::future::join_all;
use outbox_tests::{Database, Process};
use tokio_postgres::Client;

use crate::cli::{command, outbox, sentence};
use crate::database::pooler::PgBouncer;

/// Opens a transaction with that statement, and returns its session and process id.
async fn begin(db: &Database, statement: &str) -> (Client, i32) {
    let session = db.connect().await;
    let pid = session.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    session.batch_execute(&format!("BEGIN; {statement}")).await.unwrap();
    (session, pid)
}

/// A rewrite of the table waits for a report, and everybody else waits for the rewrite.
#[tokio::test]
async fn a_check_of_a_locked_table_names_the_lock_and_leaves_no_session_waiting() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    let pooled = pgbouncer.url(&url);
    let (_report, report_pid) = begin(&db, "SELECT FROM outbox.message").await;
    let (rewrite, rewrite_pid) = begin(&db, "").await;
    let _rewrite = tokio::spawn(async move { rewrite.batch_execute("LOCK outbox.message").await });
    db.lock_waits(1).await;

    let runs = [
        (&url, &["status"][..]),
        (&url, &["doctor"]),
        (&url, &["list", "--message-id", "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d"]),
        (&pooled, &["status"]),
        (&pooled, &["doctor"]),
    ];
    let processes = runs.map(|(url, args)| Process::start(command(url, args)));
    for ended in join_all(processes.iter().map(Process::ended_at_last)).await {
        assert_eq!(ended.code, Some(3), "{}", ended.output);
        for part in [
            &format!("outbox.message is locked: process {rewrite_pid} waits"),
            &format!("until process {report_pid} ends"),
            "55P03",
            "docs/operations.md#producers-wait-in-enqueue",
        ] {
            assert!(sentence(&ended).contains(part), "{}", ended.output);
        }
    }
    db.lock_waits(1).await;
}

#[tokio::test]
async fn the_checks_outlast_a_short_lock_that_stops_a_search() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let (migration, pid) = begin(&db, "LOCK outbox.message").await;
    let checks = ["status", "doctor"].map(|verb| Process::start(command(&url, &[verb])));
    db.lock_waits(2).await;

    let search = outbox(&url, &["list"]).await;
    let holder = format!("outbox.message is locked: process {pid} holds");
    assert!(sentence(&search).contains(&holder), "{}", search.output);

    migration.batch_execute("COMMIT").await.unwrap();
    for ended in join_all(checks.iter().map(Process::ended)).await {
        assert_eq!(ended.code, Some(0), "{}", ended.output);
    }
}
