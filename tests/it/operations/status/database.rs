//! What `outbox status` reports about the database: read-only mode, transactions that hold back
//! vacuum, and table size.

use outbox_tests::{Database, eventually};

use super::{codes, record_run, status};
use crate::cli::{outbox, outbox_with_retention, sentence};

/// Makes new sessions read-only, as on a replica, or writable again.
async fn set_read_only(db: &Database, is_read_only: bool) {
    let name: String = db.value("SELECT current_database()::text").await;
    let value = if is_read_only { "on" } else { "off" };
    db.run(&format!("ALTER DATABASE {name} SET default_transaction_read_only = {value}")).await;
}

#[tokio::test]
async fn a_read_only_database_is_a_problem() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    assert!(status(&db).await.1.is_empty());
    set_read_only(&db, true).await;
    let (status, problems) = status(&db).await;
    assert_eq!(
        (problems, &status["database"]["takes_writes"]),
        (vec!["read_only".into()], &false.into())
    );
}

#[tokio::test]
async fn a_run_on_a_read_only_database_fails_and_is_not_recorded() {
    let db = Database::fresh().await;
    set_read_only(&db, true).await;
    let endpoint = outbox_tests::endpoint::Endpoint::start();
    let command = crate::function::set_up("relay", &db.url(), &endpoint);
    let relay = outbox_tests::Function::start(command).await;
    let error = relay.invoke(&serde_json::json!({}), crate::function::MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "database_busy", "{error}");
    relay.process.terminate();
    let output = relay.process.ended().await.output;
    assert!(!output.contains("could not record"), "{output}");
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.run").await, 0);
}

/// The purge must not retry for two minutes and then report an unhelpful error.
#[tokio::test]
async fn a_purge_on_a_read_only_database_fails_at_once_and_names_the_cause() {
    let db = Database::fresh().await;
    set_read_only(&db, true).await;
    let ended = outbox_with_retention(&db.url(), &["purge"]).await;
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    assert!(sentence(&ended).contains("default_transaction_read_only"), "{}", ended.output);
    assert_eq!(outbox_with_retention(&db.url(), &["purge", "--dry-run"]).await.code, Some(0));
    set_read_only(&db, false).await;
    assert_eq!(outbox_with_retention(&db.url(), &["purge"]).await.code, Some(0));
}

#[tokio::test]
async fn an_open_transaction_of_another_role_is_seen_by_an_operator() {
    let db = Database::fresh().await;
    let mut config = db.config();
    config.application_name("report builder");
    let (client, connection) = config.connect(tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    client.batch_execute("BEGIN; SELECT txid_current()").await.unwrap();
    let pid: i32 = client.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);

    let operator = db.store_as(&db.url_as("outbox_admin").await);
    let seen = eventually("the idle transaction", async || {
        let seen = outbox_ops::database_status(&operator).await.unwrap();
        let open = seen.oldest_transaction.clone();
        open.filter(|open| open.state.as_deref() == Some("idle in transaction")).map(|_| seen)
    });
    let seen = seen.await;
    let open = seen.oldest_transaction.unwrap();
    assert_eq!((open.pid, open.application_name.as_deref()), (pid, Some("report builder")));
    assert!(open.age_seconds > 0.0 && open.age_seconds < 600.0, "{open:?}");
    assert_eq!(seen.hidden_sessions, 0, "the owner of the schema is a superuser here");

    client.batch_execute("COMMIT").await.unwrap();
    eventually("no open transaction", async || {
        let seen = outbox_ops::database_status(&operator).await.unwrap();
        seen.oldest_transaction.is_none().then_some(())
    })
    .await;
}

/// The owner lacks the privilege to see other roles' sessions, so finding no open transaction
/// proves nothing.
#[tokio::test]
async fn sessions_hidden_from_the_schemas_owner_are_counted_and_noted() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let owner = url::Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!("ALTER FUNCTION outbox.oldest_transaction OWNER TO {owner}")).await;
    let other = db.connect().await;
    other.batch_execute("BEGIN; SELECT txid_current()").await.unwrap();
    let seen = outbox_ops::database_status(&db.store_as(&url)).await.unwrap();
    assert!(seen.oldest_transaction.is_none(), "{seen:?}");
    assert!(seen.hidden_sessions >= 1, "{seen:?}");
    let (status, problems) = status(&db).await;
    assert!(problems.is_empty(), "{status}");
    assert!(codes(&status["notes"]).contains(&"hidden_sessions".to_owned()), "{status}");

    let mut notes = status["notes"].as_array().unwrap().iter();
    let note = notes.find(|note| note["code"] == "hidden_sessions").unwrap();
    db.run(note["next"].as_str().unwrap().rsplit_once(": ").unwrap().1).await;
    assert_eq!(outbox_ops::database_status(&db.store_as(&url)).await.unwrap().hidden_sessions, 0);
}

#[tokio::test]
async fn status_reports_the_tables_size_and_last_vacuum() {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    db.pending(1_000).await;
    let before = outbox_ops::database_status(&db.store()).await.unwrap().storage;
    assert!(before.table_bytes > 100_000 && before.index_bytes > 10_000, "{before:?}");
    assert_eq!(before.vacuumed_seconds_ago, None);
    // Inserts that reach the statistics after a vacuum count twice until the next one.
    let after = eventually("1,000 rows after a vacuum", async || {
        db.run("VACUUM outbox.message").await;
        let storage = outbox_ops::database_status(&db.store()).await.unwrap().storage;
        storage.vacuumed_seconds_ago.filter(|_| storage.live_rows == 1_000)
    });
    assert!(after.await >= 0.0);
}

#[tokio::test]
async fn the_size_of_a_used_inbox_is_shown_without_waiting_for_its_lock() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let inbox_line = async || {
        let ended = outbox(&url, &["status"]).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        ended.stdout.lines().find_map(|line| Some(line.strip_prefix("inbox")?.trim().to_owned()))
    };
    let shows_rows =
        async || inbox_line().await.filter(|line| line.starts_with("about 900 rows in "));
    assert_eq!(inbox_line().await, None);

    // A session reports its statistics when it ends.
    let receive = "SELECT outbox.receive('c', gen_random_uuid()) FROM generate_series(1, 900)";
    db.connect().await.batch_execute(receive).await.unwrap();
    eventually("the inbox's rows", &shows_rows).await;

    db.run("ANALYZE outbox.inbox; SELECT pg_stat_reset()").await;
    assert!(shows_rows().await.is_some(), "as after a failover");

    db.run("BEGIN; LOCK outbox.inbox").await;
    assert_eq!(inbox_line().await, None);
}

/// A crash or a failover resets the counters too.
#[tokio::test]
async fn a_table_whose_counters_are_lost_is_not_called_empty() {
    let db = Database::fresh().await;
    let table_line = async || {
        let text = outbox(&db.url(), &["status"]).await.stdout;
        text.lines().find_map(|line| Some(line.strip_prefix("table")?.trim().to_owned())).unwrap()
    };
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    assert!(table_line().await.starts_with("about 0 rows in "));

    db.pending(500).await;
    for (before, expected) in
        [("", "an unknown number of rows in "), ("ANALYZE outbox.message;", "about 500 rows in ")]
    {
        db.run(before).await;
        // The session may report its inserts only after a reset.
        let is_shown = async || {
            db.run("SELECT pg_stat_reset()").await;
            table_line().await.starts_with(expected).then_some(())
        };
        eventually(expected, is_shown).await;
    }
}
