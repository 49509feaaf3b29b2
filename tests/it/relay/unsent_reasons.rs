//! `Store::not_sent` counts unsent messages by the reason why they wait.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_store::{NotSent, NotSentReason as Reason};
use outbox_tests::Database;

/// Counts by destination and reason, for a relay that has `orders`, `events` and `down` in its
/// settings.
async fn left(db: &Database, started_ago: Duration) -> BTreeMap<(String, Reason), i64> {
    let destinations = ["orders", "events", "down"].map(str::to_owned);
    let left = db.store().not_sent(&destinations, started_ago).await.unwrap();
    left.into_iter()
        .map(|NotSent { destination, reason, messages, .. }| ((destination, reason), messages))
        .collect()
}

/// In a group, the first message decides the reason for the rest.
#[tokio::test]
async fn every_unsent_message_is_counted_under_the_reason_why_it_waits() {
    let db = Database::fresh().await;
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, message_group)
         SELECT destination, 't', 'p', message_group
         FROM (VALUES ('orders', NULL), ('orders', NULL), ('orders', 'later'), ('orders', 'later'), ('orders', 'dead'),
                      ('orders', 'dead'), ('orders', 'claimed'), ('orders', 'claimed'), ('orders', 'failed'),
                      ('orders', 'failed'), ('events', NULL), ('events', 'g'), ('down', NULL), ('invoices', NULL))
             AS message (destination, message_group);
         UPDATE outbox.message SET available_at = now() + interval '1 week' WHERE id IN (2, 3);
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = 5;
         UPDATE outbox.message SET locked_until = now() + interval '1 minute' WHERE id = 7;
         UPDATE outbox.message SET available_at = now() + interval '1 minute', first_failed_at = now() WHERE id = 9;
         INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('events', now(), 'me');
         INSERT INTO outbox.destination (name, breaker_opened_at, probe_at) VALUES ('down', now(), now())",
    )
    .await;
    let expected = |of_orders: &[(Reason, i64)]| {
        let orders = of_orders.iter().map(|&(reason, n)| (("orders".to_owned(), reason), n));
        let others = [
            (("events".to_owned(), Reason::Paused), 2),
            (("down".to_owned(), Reason::BreakerOpen), 1),
            (("invoices".to_owned(), Reason::NotInSettings), 1),
        ];
        orders.chain(others).collect::<BTreeMap<_, _>>()
    };
    let blocked = [(Reason::Scheduled, 2), (Reason::BehindScheduled, 1), (Reason::BehindDead, 1)];
    let progressing = [(Reason::Due, 1), (Reason::Claimed, 2), (Reason::Retrying, 2)];
    let all = [&blocked[..], &progressing].concat();
    assert_eq!(left(&db, Duration::ZERO).await, expected(&all));

    // A relay doesn't wait for due, claimed or retrying messages that were enqueued after it
    // started.
    let newer = [&blocked[..], &[(Reason::Newer, 5)]].concat();
    assert_eq!(left(&db, Duration::from_hours(1)).await, expected(&newer));
}

#[tokio::test]
async fn a_due_message_is_found_behind_any_number_of_scheduled_ones() {
    let db = Database::fresh().await;
    db.insert(12_000, "'orders'", "'g' || i").await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 week' WHERE id < 12000")
        .await;
    let left = left(&db, Duration::ZERO).await;
    assert_eq!(left[&("orders".to_owned(), Reason::Due)], 1, "{left:?}");
}

#[tokio::test]
async fn the_relays_queries_work_with_infinite_timestamps() {
    let db = Database::fresh().await;
    db.insert(5, "'orders'", "CASE WHEN i > 2 THEN 'g' || i / 4 END").await;
    db.run("UPDATE outbox.message SET available_at = CASE id % 2 WHEN 0 THEN 'infinity' ELSE '-infinity' END::timestamptz").await;
    let left = left(&db, Duration::ZERO).await;
    let counts = [Reason::Scheduled, Reason::BehindScheduled, Reason::Due]
        .map(|it| left[&("orders".to_owned(), it)]);
    assert_eq!(counts, [2, 1, 2]);
    assert_eq!(db.store().due().await.unwrap().len(), 1);
    assert!(db.store().next_wake(&["orders".to_owned()], None, 0).await.unwrap().is_some());

    db.run("UPDATE outbox.message SET locked_until = 'infinity'").await;
    let left = db.store().not_sent(&["orders".to_owned()], Duration::ZERO).await.unwrap();
    assert!(left.iter().all(|it| it.next_seconds.is_none()), "nobody should wait for {left:?}");
}
