//! While a long transaction is open, vacuum can't remove the index entries of sent messages. The
//! relay's queries must still read few pages.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows.

use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::Database;

use super::blocked::touched;
use crate::database::statement;
use crate::relay::bookmark::{catch_up, undisturbed_database};

const N_SENT: u64 = 20_000;

fn statements() -> [(&'static str, String); 10] {
    let lease = "gen_random_uuid(), 'test', 60000, 0, 1";
    [
        ("due", String::new()),
        ("unfinished", String::new()),
        ("groups", "ARRAY['orders'], ARRAY[''], 2000, false".to_owned()),
        // A run starts its claims at the first fresh id, which `due` returns.
        (
            "claim",
            format!("{lease}, ARRAY['orders'], ARRAY[500], ARRAY[{N_SENT}], 16777216, false"),
        ),
        (
            "claim_groups",
            format!("{lease}, ARRAY['orders'], ARRAY['busy'], ARRAY[500], 16777216, false"),
        ),
        ("claimable", "ARRAY['orders'], 500, 500".to_owned()),
        ("expire", "ARRAY['orders'], ARRAY[86400], 500, NULL, '{}'".to_owned()),
        ("next_wake", "ARRAY['orders'], 0, 0".to_owned()),
        ("destination_status", "300000, 2000".to_owned()),
        ("waits", "ARRAY['orders'], 10000".to_owned()),
    ]
}

/// The long transaction has enqueued, too. The oldest messages are stuck: a held group, a retry and
/// a scheduled message.
#[tokio::test]
async fn with_the_bookmark_queries_skip_the_messages_sent_during_a_long_transaction() {
    let db = undisturbed_database().await;
    let store = db.store();
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    let pin = db.connect().await;
    pin.batch_execute(
        "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT outbox.enqueue('orders', 't', '{}', 'busy')",
    )
    .await
    .unwrap();
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, message_group, available_at, first_failed_at, dead_at, dead_reason, holds_group)
         VALUES ('orders', 't', '{}', 'held', NULL, NULL, now(), 'refused', true),
                ('orders', 't', '{}', 'held', NULL, NULL, NULL, NULL, false),
                ('orders', 't', '{}', 'failing', now() + interval '1 hour', now(), NULL, NULL, false),
                ('orders', 't', '{}', NULL, now() + interval '1 hour', NULL, NULL, NULL, false)",
    )
    .await;
    let kinds = "CASE i % 4 WHEN 0 THEN 'busy' WHEN 1 THEN 'own-' || i END";
    db.run(&format!(
        "INSERT INTO outbox.message (destination, message_type, payload, message_group, available_at)
         SELECT 'orders', 't', '{{}}', {kinds}, CASE WHEN i % 4 = 2 THEN now() END FROM generate_series(1, {N_SENT}) AS i;
         UPDATE outbox.message SET dispatched_at = now() WHERE id > 5"
    ))
    .await;
    db.insert(8, "'orders'", kinds).await;

    let without = pages(&db, &statements()).await;
    catch_up(&store).await;
    let with = pages(&db, &statements()).await;
    for ((name, _), (without, with)) in statements().iter().zip(without.into_iter().zip(with)) {
        assert!(
            with < 200 && without > 2 * with,
            "{name}: {with} pages, and {without} without a bookmark"
        );
    }
}

/// After a purge under an open snapshot, the table is large and `ANALYZE` finds almost no live
/// rows.
#[tokio::test]
async fn marks_do_not_scan_purged_rows_when_the_statistics_show_a_small_table() {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    let pin = db.connect().await;
    pin.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    db.pending(N_SENT.cast_signed()).await;
    db.run("DELETE FROM outbox.message WHERE id > 5; ANALYZE outbox.message").await;

    let ids = "'{1,2,3,4,5,6,7,8,9,10}'";
    let [text, number, flag] =
        ["'x'::text", "1::bigint", "true"].map(|value| format!("array_fill({value}, ARRAY[10])"));
    let claim = format!("gen_random_uuid(), {ids}");
    let marks = [
        ("mark_dispatched", format!("{claim}, {text}")),
        ("mark_retry", format!("{claim}, {number}, {flag}, {text}, {text}")),
        ("mark_dead", format!("{claim}, {text}, {text}, {text}, {flag}")),
        ("release", claim),
        ("purge_archived", format!("0, {ids}, {text}, '{{}}'")),
    ];
    for ((name, _), pages) in marks.iter().zip(pages(&db, &marks).await) {
        assert!(pages < 100, "{name}: {pages} pages");
    }
}

/// The pages that each statement touches, run as the store does.
async fn pages(db: &Database, statements: &[(&str, String)]) -> Vec<u64> {
    let session = db.connect().await;
    let mut pages = Vec::new();
    for (name, arguments) in statements {
        statement::prepare(&session, name).await;
        let mut fewest = u64::MAX;
        // The first run also reads the catalog.
        for _ in 0..2 {
            session.batch_execute(BEGIN_GUARDED).await.unwrap();
            let plan =
                statement::explain(&session, "ANALYZE, BUFFERS, COSTS OFF", name, arguments).await;
            session.batch_execute("ROLLBACK").await.unwrap();
            fewest = fewest.min(touched(&plan));
        }
        pages.push(fewest);
    }
    pages
}
