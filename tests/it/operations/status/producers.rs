//! `outbox status` reports producers that are blocked by commit order, and a sequence that caches
//! ids.

use outbox_ops::{BlockedProducers, Blocker};
use outbox_tests::{Database, eventually};
use serde_json::Value;

use super::{codes, next, status};
use crate::cli::outbox;
use crate::database::statement;

fn enqueue(group: &str) -> String {
    format!("SELECT outbox.enqueue('orders', 't', '{{}}', {group})")
}

/// Runs the statements in a session of their own, and returns once that many sessions wait for a
/// lock.
async fn start_waiting(db: &Database, sql: String, n_waiting: i64) -> tokio::task::JoinHandle<()> {
    let session = db.connect().await;
    let task = tokio::spawn(async move { session.batch_execute(&sql).await.unwrap() });
    db.lock_waits(n_waiting).await;
    task
}

async fn with_commit_order() -> Database {
    let db = Database::fresh().await;
    statement::run(&db, "set_commit_order", "'orders', true, 'test', 'test'").await;
    db
}

/// Runs the SQL at the end of the advice.
async fn follow(db: &Database, status: &Value) {
    db.run(next(status).rsplit_once(": ").unwrap().1).await;
}

#[tokio::test]
async fn status_names_the_session_that_blocks_a_producer_and_its_advice_ends_the_wait() {
    let db = with_commit_order().await;
    let holder = db.connect().await;
    let forty_groups = enqueue("'g' || i") + " FROM generate_series(1, 40) AS i";
    holder
        .batch_execute(&format!("SET application_name = importer; BEGIN; {forty_groups}"))
        .await
        .unwrap();
    let producer = start_waiting(&db, enqueue("'other'"), 1).await;

    let url = db.url_as("outbox_admin").await;
    let found: Value = eventually("a problem", async || {
        let ended = outbox(&url, &["status", "--oldest-due-limit", "1s", "--output", "json"]).await;
        (ended.code == Some(1)).then(|| ended.stdout.parse().unwrap())
    })
    .await;
    assert_eq!(codes(&found["problems"]), ["producers_blocked"]);
    assert!(
        found["problems"][0]["text"].as_str().unwrap().contains("(importer, login "),
        "{found}"
    );
    follow(&db, &found).await;
    producer.await.unwrap();
    assert!(status(&db).await.1.is_empty());
}

#[tokio::test]
async fn only_a_wait_for_a_commit_order_lock_counts_as_a_blocked_producer() {
    let db = with_commit_order().await;
    let store = db.store_as(&db.url_as("outbox_admin").await);
    let holder = db.connect().await;
    let pid: i32 = holder.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    let whole = "SELECT outbox.lock_destination('orders')".to_owned();
    let own = "SELECT pg_advisory_xact_lock(7)".to_owned();
    let group = enqueue("'g'");
    for (held, wanted, n_found) in
        [(&group, &group, 1), (&whole, &group, 1), (&group, &whole, 1), (&own, &own, 0)]
    {
        holder.batch_execute(&format!("BEGIN; {held}")).await.unwrap();
        let producer = start_waiting(&db, wanted.clone(), 1).await;
        let blocked = eventually(wanted, async || {
            Some(BlockedProducers::find(&store).await.unwrap()).filter(|it| it.len() == n_found)
        });
        for of in blocked.await {
            assert!(
                matches!(of.blocker, Blocker::Session { pid: found, .. } if found == pid),
                "{of:?}"
            );
        }
        holder.batch_execute("ROLLBACK").await.unwrap();
        producer.await.unwrap();
    }
}

#[tokio::test]
async fn a_sequence_that_caches_ids_is_a_problem_until_the_advice_is_followed() {
    let db = Database::fresh().await;
    db.run("ALTER SEQUENCE outbox.message_id_seq CACHE 1000").await;
    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["ids_cached"]);
    follow(&db, &found).await;
    assert!(status(&db).await.1.is_empty());
}
