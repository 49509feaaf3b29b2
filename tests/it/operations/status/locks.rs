//! What the commands say about a locked table.

use futures_util::future::join_all;
use outbox_tests::{Database, Process, eventually};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio_postgres::Client;

use super::{age_messages, codes, next, record_run, status};
use crate::cli::{command, outbox, outbox_with_retention, sentence};
use crate::database::pooler::PgBouncer;

/// Opens a transaction with that statement, and returns its session and process id.
async fn begin(db: &Database, statement: &str) -> (Client, i32) {
    let session = db.connect().await;
    let pid = session.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    session.batch_execute(&format!("BEGIN; {statement}")).await.unwrap();
    (session, pid)
}

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', '{}')";

/// Runs the statement in a session of its own, and returns its task and process id.
async fn start(db: &Database, statement: &'static str) -> (JoinHandle<bool>, i32) {
    let session = db.connect().await;
    let pid = session.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    (tokio::spawn(async move { session.batch_execute(statement).await.is_ok() }), pid)
}

/// The status, for which a lock is long after one second instead of 30.
async fn impatient_status(url: &str) -> Value {
    let ended = outbox(url, &["status", "--oldest-due-limit", "1s", "--output", "json"]).await;
    ended.stdout.parse().expect(&ended.output)
}

/// Waits for the problem, checks that it names the process, and runs the SQL that it advises.
async fn end_as_status_says(db: &Database, pid: i32, state: &str) {
    let url = db.url_as("outbox_admin").await;
    let found = eventually(state, async || {
        Some(impatient_status(&url).await).filter(|it| it["healthy"] == false)
    })
    .await;
    assert_eq!(codes(&found["problems"]), ["producers_blocked"]);
    let text = found["problems"][0]["text"].as_str().unwrap();
    assert!(text.contains(&format!("pid {pid} (")) && text.contains(state), "{text}");
    db.run(next(&found).rsplit_once(": ").unwrap().1).await;
}

#[tokio::test]
async fn status_names_a_lock_that_blocks_only_writes_and_its_advice_ends_the_wait() {
    let db = Database::fresh().await;
    for (statement, state) in [
        ("CREATE INDEX ON outbox.message (correlation_id)", "holds a SHARE lock"),
        ("CREATE TABLE mine (id bigint REFERENCES outbox.message)", "a SHARE ROW EXCLUSIVE lock"),
        ("LOCK outbox.message IN EXCLUSIVE MODE", "holds an EXCLUSIVE lock"),
        ("ALTER SEQUENCE outbox.message_id_seq CACHE 1", "write to outbox.message_id_seq"),
    ] {
        let (_migration, pid) = begin(&db, statement).await;
        let (producer, _) = start(&db, ENQUEUE).await;
        db.lock_waits(1).await;
        end_as_status_says(&db, pid, state).await;
        assert!(producer.await.unwrap(), "{statement}");
        db.run("DELETE FROM outbox.message").await;
    }
}

/// Producers with a timeout have given up.
#[tokio::test]
async fn an_old_lock_is_a_problem_even_if_no_producer_waits() {
    let db = Database::fresh().await;
    let (_migration, pid) = begin(&db, "LOCK outbox.message IN SHARE MODE").await;
    end_as_status_says(&db, pid, "holds a SHARE lock").await;
}

#[tokio::test]
async fn status_names_an_index_build_that_waits_for_its_lock() {
    let db = Database::fresh().await;
    let (_slow, slow_pid) = begin(&db, ENQUEUE).await;
    let (_build, pid) = start(&db, "CREATE INDEX ON outbox.message (correlation_id)").await;
    db.lock_waits(1).await;
    let (producer, _) = start(&db, ENQUEUE).await;
    db.lock_waits(2).await;
    end_as_status_says(&db, pid, &format!("waits for a SHARE lock until process {slow_pid}")).await;
    assert!(producer.await.unwrap());
}

/// The concurrent build waits for the slow producer, and the vacuum waits for the build.
#[tokio::test]
async fn a_vacuum_a_concurrent_index_build_and_a_lock_elsewhere_are_no_problem() {
    let db = Database::fresh().await;
    db.run("CREATE TABLE public.message ()").await;
    let (_slow, _) = begin(&db, &format!("LOCK public.message; {ENQUEUE}")).await;
    let (_build, _) = start(&db, "CREATE INDEX CONCURRENTLY ON outbox.message (traceparent)").await;
    db.lock_waits(1).await;
    let (_vacuum, _) = start(&db, "VACUUM outbox.message").await;
    db.lock_waits(2).await;

    // Only a limit that the waits have passed shows that they don't count.
    db.run("SELECT pg_sleep(1)").await;
    let found = impatient_status(&db.url()).await;
    assert_eq!(found["healthy"], true, "{found}");
}

#[tokio::test]
async fn the_advice_for_an_overdue_message_names_the_transaction_that_may_have_locked_it() {
    let db = Database::fresh().await;
    db.pending(1).await;
    age_messages(&db, "10 minutes").await;
    record_run(&db, "relay", 5, "NULL").await;
    let (_client, pid) = begin(&db, "SELECT FROM outbox.message FOR UPDATE").await;
    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["due_too_long"]);
    let next = next(&found);
    assert!(next.contains("has locked") && next.contains(&format!("pid {pid},")), "{next}");
}

#[tokio::test]
async fn a_relays_doctor_and_the_dry_runs_name_the_lock_that_stops_them() {
    let (indexed, rewritten) = tokio::join!(Database::fresh(), Database::fresh());
    let (_build, build_pid) = begin(&indexed, "LOCK outbox.message IN SHARE MODE").await;
    let (_rewrite, rewrite_pid) = begin(&rewritten, "LOCK outbox.message").await;
    let (relay, owner) = (indexed.url_as("outbox_relay").await, rewritten.url());
    let (doctor, purge, migrate) = tokio::join!(
        async { Process::start(command(&relay, &["doctor"])).ended_at_last().await },
        outbox_with_retention(&owner, &["purge", "--dry-run"]),
        outbox(&owner, &["migrate", "--check"]),
    );
    for (ended, pid) in [(doctor, build_pid), (purge, rewrite_pid), (migrate, rewrite_pid)] {
        let holder = format!("outbox.message is locked: process {pid} holds");
        assert!(sentence(&ended).contains(&holder), "{}", ended.output);
    }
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
async fn a_discard_names_the_lock_that_stops_it() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    db.pending(1).await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'").await;
    let (_index, pid) = begin(&db, "LOCK outbox.message IN SHARE MODE").await;

    let discard = outbox(&url, &["discard", "--all", "--reason", "void", "--yes"]).await;
    let holder = format!("outbox.message is locked: process {pid} holds");
    assert!(discard.output.contains(&holder), "{}", discard.output);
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
