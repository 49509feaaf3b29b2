//! Rows that expire: `outbox.receive_for`, `outbox.purge_inbox` and `Inbox::keeping`.

use std::time::Duration;

use tokio_postgres::error::SqlState;

use super::{batch, counts, event, handler, in_a_minute, set_up};

const MOMENT: Duration = Duration::from_micros(1);
const N_ROWS: &str = "SELECT count(*) FROM outbox.inbox";
const PURGE: &str = "SELECT outbox.purge_inbox()";

#[tokio::test]
async fn a_consumer_can_purge_only_rows_that_their_writer_let_expire() {
    let (db, _) = set_up().await;
    let producer = db.login_as("outbox_producer").await;
    let (consumer, admin) =
        (db.login_as("outbox_consumer").await, db.login_as("outbox_admin").await);
    db.run(&format!(
        "SET ROLE {consumer};
         SELECT outbox.receive('plain', id), outbox.receive_for('never', id, NULL),
                outbox.receive_for('later', id, '1 hour'), outbox.receive_for('gone', id, '1 us')
         FROM CAST(md5('a') AS uuid) AS id",
    ))
    .await;
    let again = "SELECT bool_or(outbox.receive_for(name, md5('a')::uuid, '1 us'))
                 FROM unnest('{plain, never, later, gone}'::text[]) AS name";
    assert!(!db.value::<bool>(again).await);

    assert_eq!(db.value::<i32>(PURGE).await, 1);

    for (sql, code) in [
        ("UPDATE outbox.inbox SET expires_at = now()", SqlState::INSUFFICIENT_PRIVILEGE),
        (
            "SELECT outbox.receive_for('c', gen_random_uuid(), '0')",
            SqlState::INVALID_PARAMETER_VALUE,
        ),
        (&format!("SET ROLE {producer}; {PURGE}"), SqlState::INSUFFICIENT_PRIVILEGE),
    ] {
        assert_eq!(db.client.batch_execute(sql).await.unwrap_err().code(), Some(&code), "{sql}");
    }
    db.run(&format!("SET ROLE {admin}")).await;
    let left = "SELECT string_agg(consumer, ' ' ORDER BY consumer) FROM outbox.inbox";
    assert_eq!(db.value::<String>(left).await, "later never plain");
}

#[tokio::test]
async fn purges_take_small_steps_and_reach_every_row_that_is_not_locked() {
    let (db, _) = set_up().await;
    db.run(
        "SELECT outbox.receive_for('c', gen_random_uuid(), '1 us') FROM generate_series(1, 20000)",
    )
    .await;
    let other = db.connect().await;
    other.batch_execute("BEGIN; SELECT FROM outbox.inbox LIMIT 1 FOR UPDATE").await.unwrap();

    db.run("BEGIN").await;
    assert!((1..4_000).contains(&db.value::<i32>(PURGE).await));
    db.run("SELECT outbox.purge_inbox() FROM generate_series(1, 200)").await;
    let n_scanned = "SELECT pg_stat_get_xact_tuples_returned('outbox.inbox'::regclass)";
    assert!(db.value::<i64>(n_scanned).await < 21_000, "a purge has read other pages than its own");

    assert_eq!(db.value::<i64>(N_ROWS).await, 1);
}

#[tokio::test]
async fn the_inbox_stops_growing_even_if_each_process_handles_one_message() {
    let (db, plain) = set_up().await;
    let consume = async |inbox: outbox_consumer::Inbox, records: Vec<serde_json::Value>| {
        inbox.consume(event(&records), in_a_minute(), handler).await.into_result().unwrap();
    };
    consume(plain.clone().keeping(MOMENT), batch(["a"; 250])).await;
    assert_eq!(db.value::<i64>(N_ROWS).await, 49);

    consume(plain.clone(), batch(["kept"])).await;
    for _ in 0..3 {
        consume(plain.clone().keeping(MOMENT), batch(["a"])).await;
        assert_eq!(db.value::<i64>(N_ROWS).await, 1);
    }
}

#[tokio::test]
async fn a_purge_that_fails_or_hangs_or_loses_its_connection_fails_no_message() {
    let (db, plain) = set_up().await;
    for fault in ["1 / 0", "pg_sleep(60)", "pg_terminate_backend(pg_backend_pid())"] {
        db.run(&format!(
            "CREATE OR REPLACE FUNCTION outbox.do_purge_inbox() RETURNS integer LANGUAGE plpgsql
             AS 'BEGIN PERFORM {fault}; RETURN 0; END'"
        ))
        .await;
        let inbox = plain.clone().keeping(Duration::MAX);
        let response = inbox.consume(event(&batch(["a", "b"])), in_a_minute(), handler).await;
        assert_eq!(response.counts, counts(2, 0, 0, 0), "{fault}");
    }
}
