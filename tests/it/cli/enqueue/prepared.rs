//! `outbox enqueue` prepares its statement in each transaction.

use std::process::Stdio;

use outbox_tests::Database;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::pipes::{committed, write};
use super::{ended, enqueue, lines, start};
use crate::database::pooler::PgBouncer;

/// Each message's correlation id says whether a client had prepared a statement for it.
async fn noting_statements() -> Database {
    let db = Database::fresh().await;
    db.run(
        "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
         BEGIN
             NEW.correlation_id := EXISTS (SELECT FROM pg_prepared_statements WHERE NOT from_sql);
             RETURN NEW;
         END $$;
         CREATE TRIGGER note BEFORE INSERT ON outbox.message FOR EACH ROW EXECUTE FUNCTION note()",
    )
    .await;
    db
}

/// How many messages there are, and how many of them had a prepared statement.
async fn counts(db: &Database) -> Vec<i64> {
    db.value("SELECT ARRAY[count(*), count(*) FILTER (WHERE correlation_id = 'true')] FROM outbox.message").await
}

#[tokio::test]
async fn the_statement_is_prepared_directly_and_behind_any_pooler_and_an_error_keeps_its_line() {
    let db = noting_statements().await;
    let url = db.url_as("outbox_producer").await;
    let plain = PgBouncer::start(&[&url]).await;
    let tracking = PgBouncer::start_tracking(&[&url], "max_prepared_statements = 10").await;
    let input = lines(1..=1_006) + &lines(1_007..=1_009).replace("orders", "");
    for url in [plain.url(&url), plain.url(&url), tracking.url(&url), url] {
        db.run("DELETE FROM outbox.message").await;
        let (code, output) = enqueue(&url, &input, &[]).await;
        assert!(code == Some(1) && output.contains("line 1007: "), "{output}");
        let (code, output) = enqueue(&url, &lines(1..=1_006), &[]).await;
        assert_eq!(code, Some(0), "{output}");
        assert_eq!(counts(&db).await, [1_006, 1_006]);
    }
}

#[tokio::test]
async fn a_name_that_another_client_left_in_a_pooled_session_does_no_harm_and_none_is_added() {
    let db = noting_statements().await;
    let url = db.url_as("outbox_producer").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    let (other, connection) = tokio_postgres::connect(&pgbouncer.url(&url), NoTls).await.unwrap();
    tokio::spawn(connection);
    other.batch_execute("PREPARE s0 AS SELECT 1").await.unwrap();

    let mut child = start(&pgbouncer.url(&url), Stdio::piped(), &[]);
    write(&mut child, lines(1..=1)).await;
    committed(&db, 1).await;
    write(&mut child, lines(2..=3)).await;
    let (code, _, output) = ended(child).await;
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(counts(&db).await, [3, 2], "only the first transaction met the name");
    let left = other.simple_query("SELECT name FROM pg_prepared_statements").await.unwrap();
    assert_eq!(left.iter().filter(|it| matches!(it, SimpleQueryMessage::Row(_))).count(), 1);
}
