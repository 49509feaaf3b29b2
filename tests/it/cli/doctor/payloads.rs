//! What `outbox doctor` reports about bytes that were stored as hex.

use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::Database;

use super::{problem, read, severities};
use crate::cli::outbox;
use crate::database::statement;

/// What pgx sends for bytes in its modes for poolers.
const HEX: &str = r"'\x089601c0ffee'";
const PROTOBUF: &str = "application/x-protobuf";

async fn enqueue(db: &Database, payload: &str, content_type: &str) {
    let arguments = format!("'orders', 'placed', {payload}, content_type => '{content_type}'");
    db.run(&format!("SELECT outbox.enqueue({arguments})")).await;
}

async fn findings(url: &str) -> Vec<[String; 3]> {
    let ended = outbox(url, &["doctor", "--output", "ndjson"]).await;
    assert!(!ended.output.contains("089601c0"), "{}", ended.output);
    read(&ended)
}

#[tokio::test]
async fn hex_is_a_problem_until_the_producer_is_fixed_even_among_many_other_messages() {
    let db = Database::fresh().await;
    let admin = db.url_as("outbox_admin").await;
    enqueue(&db, HEX, PROTOBUF).await;
    db.pending(500).await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;

    let found = findings(&admin).await;
    let advice = problem(&found, "payloads");
    assert!(advice.contains("message 1 (placed to orders)"), "{advice}");
    assert!(advice.contains("AS bytea"), "{advice}");

    enqueue(&db, &format!("CAST({HEX} AS bytea)"), PROTOBUF).await;
    assert_eq!(severities(&findings(&admin).await, "payloads"), ["note"]);
}

#[tokio::test]
async fn only_hex_that_is_not_labelled_as_text_is_reported() {
    let db = Database::fresh().await;
    let admin = db.url_as("outbox_admin").await;
    for (payload, content_type, expected) in [
        (HEX, "application/json", &["problem"][..]),
        (r"'\x' || repeat('ab', 50000)", "application/avro", &["problem"]),
        (HEX, "text/plain", &[]),
        (r"'\xi is a letter'", "application/x-tex", &["ok"]),
        (r"'\x7b7d'", "application/json", &["ok"]),
    ] {
        db.run("TRUNCATE outbox.message").await;
        enqueue(&db, payload, content_type).await;
        assert_eq!(severities(&findings(&admin).await, "payloads"), expected, "{payload}");
    }
}

#[tokio::test]
async fn a_login_that_cannot_read_payloads_gets_a_note() {
    let db = Database::fresh().await;
    enqueue(&db, HEX, PROTOBUF).await;

    let found = findings(&db.url_as("outbox_producer").await).await;
    assert_eq!(severities(&found, "payloads"), ["note"], "{found:?}");
    assert!(found.iter().any(|[.., advice]| advice.contains("can't read payloads")), "{found:?}");
}

#[tokio::test]
async fn binary_types_that_do_not_fit_the_sample_get_a_note() {
    let db = Database::fresh().await;
    db.run(r"SELECT outbox.enqueue('orders', 't' || i, '\xff'::bytea) FROM generate_series(1, 101) AS i")
        .await;

    let found = findings(&db.url_as("outbox_admin").await).await;
    assert_eq!(severities(&found, "payloads"), ["note"], "{found:?}");
}

#[tokio::test]
async fn missing_destinations_do_not_hide_a_problem_in_the_database() {
    let db = Database::fresh().await;
    enqueue(&db, HEX, PROTOBUF).await;

    let ended = outbox(&db.url_as("outbox_relay").await, &["doctor"]).await;
    assert_eq!(ended.code, Some(2), "{}", ended.output);
    for text in ["OUTBOX_DESTINATIONS", "hex"] {
        assert!(ended.output.contains(text), "{}", ended.output);
    }
}

#[tokio::test]
async fn the_check_reads_few_pages_of_a_table_with_many_rows_and_large_payloads() {
    let db = Database::fresh().await;
    db.pending(5_000).await;
    db.run(
        "SELECT outbox.enqueue('orders', 't' || i, body, content_type => 'application/avro')
         FROM generate_series(1, 50) AS i,
              (SELECT string_agg(repeat(md5(n::text), 2), '') FROM generate_series(1, 3000) AS n) AS large (body)",
    )
    .await;
    let session = db.connect().await;
    statement::prepare(&session, "hex_payloads").await;
    session.batch_execute(BEGIN_GUARDED).await.unwrap();

    // The first run also reads the catalogs.
    let explain =
        || statement::explain(&session, "ANALYZE, BUFFERS", "hex_payloads", "100, 100, 300000");
    explain().await;
    let plan = explain().await;

    let buffers = plan.lines().find(|line| line.contains("Buffers:")).unwrap();
    let pages: u32 = buffers.split([' ', '=']).filter_map(|word| word.parse::<u32>().ok()).sum();
    assert!((1..100).contains(&pages), "{plan}");
}
