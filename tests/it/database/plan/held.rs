//! Held groups add only a few page reads to the search for the others, and never hide one.

use std::collections::BTreeSet;

use outbox_store::GroupsFrom;
use outbox_store::statement::{BEGIN_GUARDED, KEEP_PLANS};
use outbox_tests::Database;

use super::blocked::touched;
use crate::database::statement;

const NAME: &str = "md5(i::text)";

async fn with_held_groups(n: i64) -> Database {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    let columns = "destination, message_group, dead_at, dead_reason, holds_group";
    db.fill(n, columns, &format!("'orders', {NAME}, now(), 'refused', true")).await;
    db
}

async fn pages(db: &Database, name: &str, arguments: &str) -> u64 {
    let session = db.connect().await;
    statement::prepare(&session, name).await;
    session.batch_execute(&format!("{BEGIN_GUARDED}; {KEEP_PLANS}")).await.unwrap();
    let explain = || statement::explain(&session, "ANALYZE, BUFFERS", name, arguments);
    explain().await; // The first run also reads the catalog.
    touched(&explain().await)
}

/// The free groups of a whole search, and how many pages of that size it took.
async fn search(db: &Database, size: u32) -> (BTreeSet<String>, u32) {
    let mut from = [GroupsFrom { destination: "orders".into(), group: String::new() }];
    let (store, mut free, mut n_pages) = (db.store(), BTreeSet::new(), 0);
    loop {
        let mut pages = store.free_groups(&from, size).await.unwrap();
        let page = pages.remove("orders").unwrap_or_default();
        free.extend(page.free.into_iter().map(|(group, _)| group));
        n_pages += 1;
        if page.n_visited < size {
            return (free, n_pages);
        }
        from[0].group = format!("{}\u{1}", page.last_group);
    }
}

/// Visiting the 20,000 groups would take 80,000 pages.
#[tokio::test]
async fn the_cost_of_a_search_depends_on_the_waiting_messages_and_not_on_the_held_groups() {
    let db = with_held_groups(20_000).await;
    db.insert(1, "'orders'", "'healthy'").await;
    for (n_waiting, most_pages) in [(1, 100), (2_000, 12_000)] {
        db.insert(n_waiting, "'orders'", NAME).await;
        assert_eq!(search(&db, 2_000).await, (BTreeSet::from(["healthy".into()]), 1));
        for (name, arguments) in [
            ("groups", "ARRAY['orders'], ARRAY[''], 2000, false"),
            ("claimable", "ARRAY['orders'], 500, 500"),
            ("next_wake", "ARRAY['orders'], 0, 0"),
        ] {
            let pages = pages(&db, name, arguments).await;
            assert!(pages < most_pages, "{name} reads {pages} pages with {n_waiting} waiting");
        }
    }
}

#[tokio::test]
async fn a_search_beside_held_groups_finds_every_free_group() {
    for (n_waiting, n_free) in [(5, 3), (300, 40), (3_000, 40)] {
        let db = with_held_groups(400).await;
        db.insert(n_waiting, "'orders'", "md5((i % 400 + 1)::text)").await;
        db.insert(n_free, "'orders'", "'G' || i").await;
        // An operator has redriven a message from before the one that holds its group.
        db.run(
            "INSERT INTO outbox.message (id, destination, message_type, payload, message_group, available_at)
             VALUES (0, 'orders', 't', '{}', md5('2'), now())",
        )
        .await;
        let mut free: BTreeSet<_> = (1..=n_free).map(|n| format!("G{n}")).collect();
        free.insert(db.value("SELECT md5('2')").await);
        for size in [7, 2_000] {
            assert_eq!(search(&db, size).await.0, free, "{n_waiting} waiting, pages of {size}");
        }
    }
}

#[tokio::test]
async fn the_free_groups_of_the_newest_messages_are_found_without_a_search() {
    let db = with_held_groups(20_000).await;
    db.insert(20_000, "'orders'", NAME).await;
    db.insert(3, "'orders'", "(ARRAY['retrying', 'leased', 'suspect'])[i]").await;
    db.run(
        "UPDATE outbox.message SET first_failed_at = now(), available_at = now() WHERE message_group = 'retrying';
         UPDATE outbox.message SET locked_until = now() + interval '1 hour' WHERE message_group = 'leased';
         UPDATE outbox.message SET lost_claims = 2 WHERE message_group = 'suspect'",
    )
    .await;
    db.insert(2, "(ARRAY['ledger', 'unasked'])[i]", "'other'").await;
    db.insert(5, "'orders'", "(ARRAY['retrying', 'leased', 'suspect', 'healthy', 'healthy'])[i]")
        .await;

    let names = ["ledger", "orders"].map(str::to_owned);
    let mut found = db.store().newest_groups(&names).await.unwrap();
    found.sort();
    let expected = [("ledger", "other"), ("orders", "healthy")];
    assert_eq!(found, expected.map(|(to, group)| (to.to_owned(), group.to_owned())));
    let pages = pages(&db, "newest_groups", "ARRAY['orders']").await;
    assert!(pages < 1_200, "{pages} pages");
}
