//! In an aged table, each delayed or dead message lies on a page of its own, which may not be cached.
//! No regular query may read them all.
//!
//! The comparison of the bookmark with the table (`missed.sql`) is exempt.

use outbox_ops::{COUNTED_ROWS, Status, StatusOptions};
use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::{Database, eventually};

use crate::database::statement;
use crate::relay::bookmark::{catch_up, lower_limit, uncovered, undisturbed_database};

async fn aged_database(n_each: i32) -> Database {
    let db = undisturbed_database().await;
    db.run("ALTER TABLE outbox.message SET (fillfactor = 10, autovacuum_enabled = off)").await;
    age(&db, n_each).await;
    db
}

async fn age(db: &Database, n_each: i32) {
    db.run("SET synchronous_commit = on").await; // Vacuum trusts only commits that are on disk.
    db.client.execute(include_str!("aged.sql"), &[&n_each]).await.unwrap();
}

/// Lets index-only scans skip the table.
async fn vacuum(db: &Database) {
    let is_done =
        "SELECT relallvisible = relpages FROM pg_class WHERE oid = 'outbox.message'::regclass";
    eventually("a complete vacuum", async || {
        db.run("VACUUM (INDEX_CLEANUP ON) outbox.message").await;
        db.value::<bool>(is_done).await.then_some(())
    })
    .await;
}

/// Their limits are scaled down, so that the small table reaches them too.
fn regular_queries() -> Vec<(&'static str, String)> {
    let both = "ARRAY['orders', 'reminders']";
    let lease = "gen_random_uuid(), 'test', 60000, 0, 1";
    let claim = format!("{lease}, {both}, ARRAY[50, 50], ARRAY[0, 0], 16777216, false");
    vec![
        ("due", String::new()),
        ("unfinished", String::new()),
        ("groups", format!("{both}, ARRAY['', ''], 2000, false")),
        ("claim", claim.clone()),
        ("claim_unordered", claim),
        ("claim_groups", format!("{lease}, {both}, '{{g, g}}', '{{50, 50}}', 16777216, false")),
        ("claimable", format!("{both}, 500, 500")),
        ("claimable_unordered", format!("{both}, 500")),
        ("expire", format!("{both}, ARRAY[60, 60], 500, NULL, '{{}}'")),
        ("next_wake", format!("{both}, 0, 0")),
        ("next_wake_unordered", format!("{both}, 0, 0")),
        ("end_holds", "ARRAY['held'], ARRAY[864000], '', 100".to_owned()),
        ("purge_window", "1000, 0, 100, '{}'".to_owned()),
        ("purge", "1000, 0, 100, '{}'".to_owned()),
        ("destination_status", "100000, 100".to_owned()),
        ("waits", format!("{both} || ARRAY['failing', 'held', 'unserved'], 100")),
        ("dead_groups", "NULL, 100000, 100".to_owned()),
        ("dead_waiting", "100".to_owned()),
        ("hex_payloads", "1000, 100, 4000000".to_owned()),
        ("knows_destination", "'orders'".to_owned()),
    ]
}

/// How often each statement fetches a page of the table. Its changes are rolled back.
async fn table_pages(
    db: &Database,
    statements: &[(&'static str, String)],
) -> Vec<(&'static str, i64)> {
    let session = db.connect().await;
    let counter = "SELECT pg_stat_get_xact_blocks_fetched('outbox.message'::regclass)";
    let n_fetched = async || session.query_one(counter, &[]).await.unwrap().get::<_, i64>(0);

    let mut pages = Vec::new();
    for (name, arguments) in statements {
        statement::prepare(&session, name).await;
        session.batch_execute(BEGIN_GUARDED).await.unwrap();
        let before = n_fetched().await;
        statement::execute(&session, name, arguments).await;
        pages.push((*name, n_fetched().await - before));
        session.batch_execute("ROLLBACK").await.unwrap();
    }
    pages
}

/// The pages of each query before and after a vacuum, of the bookmark's start, and of each query
/// with the bookmark.
async fn measure(db: &Database) -> Vec<(&'static str, i64)> {
    let mut pages = table_pages(db, &regular_queries()).await;
    vacuum(db).await;
    pages.extend(table_pages(db, &regular_queries()).await);

    db.run("SELECT outbox.prepare_bookmark(true)").await;
    pages.extend(table_pages(db, &[("move_bookmark", String::new())]).await);

    catch_up(&db.store()).await;
    pages.extend(table_pages(db, &regular_queries()).await);
    assert!(db.value::<bool>("SELECT outbox.drop_bookmark()").await);
    db.run("SELECT setval('outbox.late_below', 0)").await;
    pages
}

#[tokio::test]
async fn no_regular_query_reads_more_pages_of_an_aged_table_at_ten_times_its_size() {
    let db = aged_database(250).await;
    lower_limit(&db, "move_bookmark", "2000", "50").await;
    db.insert(4, "'orders'", "CASE WHEN i > 2 THEN 'g' END").await;
    let small = measure(&db).await;
    age(&db, 2_250).await;
    let large = measure(&db).await;

    for ((name, small), (_, large)) in small.into_iter().zip(large) {
        assert!(large <= small + 30 && large <= 500, "{name}: {small} pages, and then {large}");
    }
}

#[tokio::test]
async fn expired_messages_are_not_read_for_the_count_of_those_that_wait_and_a_large_count_stops() {
    let db = aged_database(0).await;
    db.fill(2_000, "destination, dead_at, dead_reason", "'codes', now(), 'expired'").await;
    assert_eq!(db.store().count_dead_waiting().await.unwrap(), 0);
    assert_eq!(table_pages(&db, &[("dead_waiting", "1000".to_owned())]).await[0].1, 0);

    db.run("UPDATE outbox.message SET dead_reason = 'refused' WHERE id = 2000").await;
    assert_eq!(db.store().count_dead_waiting().await.unwrap(), 1);

    db.run("UPDATE outbox.message SET dead_reason = 'refused'").await;
    assert_eq!(db.store().count_dead_waiting().await.unwrap(), 1_000);
}

/// The bookmark can list 2,000 groups.
#[tokio::test]
async fn the_bookmark_starts_from_few_pages_beside_groups_of_several_reminders() {
    for n_groups in [1_500, 2_000, 2_001] {
        let db = aged_database(0).await;
        let values = format!("'reminders', md5((i % {n_groups})::text), now() + interval '1 day'");
        db.fill(8_000, "destination, message_group, available_at", &values).await;
        vacuum(&db).await;

        db.run("SELECT outbox.prepare_bookmark(true)").await;
        let (_, n_pages) = table_pages(&db, &[("move_bookmark", String::new())]).await[0];
        assert!(n_pages <= 250, "{n_groups} groups: {n_pages} pages");

        catch_up(&db.store()).await;
        assert_eq!(uncovered(&db.client).await, [0; 0]);
    }
}

async fn status(db: &Database) -> Status {
    Box::pin(outbox_ops::status(&db.store(), StatusOptions::default())).await.unwrap()
}

#[tokio::test]
async fn status_marks_cut_counts_hides_no_trouble_and_counts_exactly_from_the_indexes() {
    let db = aged_database(2_100).await;
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, created_at, message_group, dead_at, dead_reason, holds_group)
         VALUES ('reminders', 't', '{}', now() - interval '1 hour', 'z', NULL, NULL, false),
                ('small', 't', '{}', now(), 'g', now(), 'refused', true),
                ('small', 't', '{}', now(), 'g', NULL, NULL, false)",
    )
    .await;

    let cut = status(&db).await;
    let rows: Vec<_> = cut.destinations.iter().map(|row| &row.counts).collect();
    let [failing, held, orders, reminders, small, unserved] = rows[..] else { panic!("{cut:?}") };
    assert!([failing, held, orders, reminders, unserved].iter().all(|of| of.is_bounded), "{cut:?}");
    assert!(failing.backlog.retrying > 0 && held.backlog.held_groups > 0);
    assert!(reminders.backlog.due == 1 && reminders.backlog.oldest_due_seconds > 3_599.0);
    assert_eq!((small.backlog.dead, small.backlog.held, small.is_bounded), (1, 1, false));
    assert!(dead_text(&cut).starts_with("at least "), "{cut:?}");

    vacuum(&db).await;
    let without_bookmark = status(&db).await;
    catch_up(&db.store()).await;
    for exact in [without_bookmark, status(&db).await] {
        assert_eq!((exact.scheduled, exact.dead, exact.held_groups), (4_200, 4_201, 2_101));
        assert_eq!(dead_text(&exact), "2100 messages dead for orders: 999+ timeout");
        assert_eq!(exact.destinations[5].counts.backlog.due, 2_100);
        assert!(exact.notes.iter().any(|note| note.code == "more_dead_codes"));
    }
}

#[tokio::test]
async fn cheap_counts_stay_exact_after_other_destinations_have_used_up_the_free_pages() {
    let db = aged_database(2_100).await;
    db.run(include_str!("aged_cheap.sql")).await;
    vacuum(&db).await;
    let store = db.store();
    let view = outbox_ops::read_backlog(&store).await.unwrap();

    let without_bookmark = crate::operations::status::counted(&store, COUNTED_ROWS).await;
    catch_up(&store).await;
    for counted in
        [without_bookmark, crate::operations::status::counted(&store, COUNTED_ROWS).await]
    {
        assert_eq!(counted.len(), view.len());
        for (mut of, expected) in counted.into_iter().zip(&view) {
            of.backlog.oldest_due_seconds = expected.oldest_due_seconds;
            match &*expected.destination {
                "failing" | "unserved" => assert!(of.is_bounded, "{of:?}"),
                "with-expired" => assert_eq!(of.dead_letters[0].messages, 2_500),
                _ => assert_eq!((&of.backlog, of.is_bounded), (expected, false)),
            }
        }
    }
}

fn dead_text(status: &Status) -> &str {
    &status.problems.iter().find(|problem| problem.code == "dead").unwrap().text
}
