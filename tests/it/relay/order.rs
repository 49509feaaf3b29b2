//! Order within a message group: a claim takes a group's first unfinished messages without a gap,
//! or none.

use std::time::Duration;

use outbox::Mark;
use outbox_store::{GroupQuota, Marks, Wanted};
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, destinations, late_retries, queue_at, relay};
use tokio_util::sync::CancellationToken;

use crate::relay::claim::{TERMS, claim, claim_of, ids, quota};

mod commits;
mod interleavings;
mod many_groups;
mod reference;

const RETRY: Mark = Mark::Retry {
    delay: Duration::from_mins(1),
    gives_attempt_back: false,
    code: String::new(),
    detail: String::new(),
};

/// A group's *head* is its first unfinished message.
#[tokio::test]
async fn a_group_waits_behind_its_leased_head() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(4, "'orders'", "'g'").await;

    assert_eq!(ids(&claim(&store, &[quota("orders", 2)]).await), group[..2]);
    assert!(claim(&store, &[quota("orders", 9)]).await.is_empty());
}

#[tokio::test]
async fn a_retrying_message_blocks_only_its_own_group() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(3, "'orders'", "'g'").await;
    let first = claim_of(&store, &[quota("orders", 1)]).await;
    let mut marks = Marks::default();
    marks.push(group[0], RETRY);
    store.mark(first.token, &marks).await.unwrap();
    let other_group = db.insert(1, "'orders'", "'h'").await;
    let ungrouped = db.insert(1, "'orders'", "NULL").await;
    let other_destination = db.insert(1, "'events'", "'g'").await;

    let claimed = ids(&claim(&store, &[quota("orders", 9), quota("events", 9)]).await);
    assert_eq!(claimed, [other_group[0], ungrouped[0], other_destination[0]]);

    db.everything_is_due().await;
    let retried = ids(&claim(&store, &[quota("orders", 9)]).await);
    assert_eq!(retried, group, "the whole group is claimable once its head is due");
}

/// The blocked group has the lowest ids. Later messages must still be found.
#[tokio::test]
async fn a_long_blocked_group_does_not_fill_the_quota() {
    let db = Database::fresh().await;
    let store = db.store();
    db.insert(500, "'orders'", "'g'").await;
    claim(&store, &[quota("orders", 1)]).await;
    let behind = db.pending(3).await;
    assert_eq!(ids(&claim(&store, &[quota("orders", 10)]).await), behind);
}

/// B's claim starts before A's commits, so B's snapshot shows the group as free. B skips the rows
/// that A has locked, and must not take those behind them.
#[tokio::test]
async fn a_claim_skips_the_groups_of_an_uncommitted_claim() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(4, "'orders'", "'g'").await;
    let free = db.insert(1, "'orders'", "'h'").await;
    let mut other = db.connect().await;
    let a = other.transaction().await.unwrap();
    a.query("SELECT FROM outbox.message WHERE id = ANY ($1) FOR UPDATE", &[&&group[..2]])
        .await
        .unwrap();

    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), free);
    a.rollback().await.unwrap();
    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), group);
}

/// A claims and commits after B's statement has begun, but before B locks. B's snapshot shows the
/// group as free, and no row is locked any more.
#[tokio::test]
async fn a_claim_with_a_stale_snapshot_skips_a_group_that_another_relay_just_claimed() {
    let db = Database::fresh().await;
    let group = db.insert(3, "'orders'", "'g'").await;
    // The policy applies only to B's role, and blocks B when it reads its first row.
    db.run(
        "ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY waits ON outbox.message USING (pg_advisory_xact_lock_shared(1)::text = '');
         SELECT pg_advisory_lock(1)",
    )
    .await;
    let (a, b) = (db.store(), db.store_as(&db.url_as("outbox_relay").await));
    let (destination, message_group) = ("orders".to_owned(), "g".to_owned());
    let groups = vec![GroupQuota { destination, message_group, n_messages: 9 }];
    let wanted = Wanted { groups, ..Wanted::default() };
    let meanwhile = async {
        db.lock_waits(1).await;
        let claimed = claim(&a, &[quota("orders", 2)]).await;
        db.run("SELECT pg_advisory_unlock(1)").await;
        claimed
    };
    let (of_b, of_a) = tokio::join!(b.claim(&wanted, 0..=i32::MAX, TERMS), meanwhile);
    assert_eq!(ids(&of_a), group[..2]);
    assert!(of_b.unwrap().messages.is_empty(), "B has leased what A holds");
}

#[tokio::test]
async fn a_message_scheduled_within_a_group_holds_back_what_is_behind_it() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(3, "'orders'", "'g'").await;
    let later = format!(
        "UPDATE outbox.message SET available_at = now() + interval '1 day' WHERE id = {}",
        group[1]
    );
    db.run(&later).await;
    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), group[..1]);
}

/// The group's first message fails twice.
#[tokio::test]
async fn a_failed_message_holds_back_its_own_group_only() {
    let db = Database::fresh().await;
    db.insert(3, "'orders'", "'g'").await;
    db.insert(3, "'orders'", "'h' || i").await;
    let endpoint = Endpoint::start();
    let fails = std::sync::atomic::AtomicU32::new(2);
    endpoint.answer_always(move |request| {
        let first = request
            .entries
            .iter()
            .find(|e| e.body == r#"{"n": 1}"# && e.group_id.as_deref() == Some("g"));
        match first {
            Some(entry) if fails.load(std::sync::atomic::Ordering::SeqCst) > 0 => {
                fails.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
                Answer::fail([entry.id.as_str()], "InternalError")
            }
            _ => Answer::Accept,
        }
    });
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders.fifo"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, late_retries());
    let stop = CancellationToken::new();

    relay.run(None, &stop).await.unwrap();
    assert_eq!(db.count("dispatched").await, 3, "the other groups are through");
    db.everything_is_due().await;
    relay.run(None, &stop).await.unwrap();
    db.everything_is_due().await;
    relay.run(None, &stop).await.unwrap();

    assert_eq!(db.count("dispatched").await, 6);
    let of_group: Vec<_> = endpoint
        .accepted()
        .into_iter()
        .filter(|e| e.group_id.as_deref() == Some("g"))
        .map(|e| e.body)
        .collect();
    assert_eq!(of_group, [r#"{"n": 1}"#, r#"{"n": 2}"#, r#"{"n": 3}"#]);
}

/// All messages are due, but the head became due last. If the others filled the quota, every claim
/// would drop them for lack of their head.
#[tokio::test]
async fn messages_that_were_due_before_their_head_do_not_stall_their_destination() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(4, "'orders'", "'g'").await;
    db.run("UPDATE outbox.message SET available_at = now() - interval '1 hour'").await;
    let head = format!("UPDATE outbox.message SET available_at = now() WHERE id = {}", group[0]);
    db.run(&head).await;
    assert_eq!(ids(&claim(&store, &[quota("orders", 1)]).await), group[..1]);
}

/// Checked with random states and due times.
#[tokio::test]
async fn a_claim_is_never_empty_while_a_groups_head_is_free_and_due() {
    let db = Database::fresh().await;
    let store = db.store();
    for seed in 0..40 {
        db.run("DELETE FROM outbox.message").await;
        db.insert(12, "'orders'", "'g' || i % 3").await;
        let arrange = format!(
            "SELECT setseed({seed}::float8 / 40);
             UPDATE outbox.message SET available_at = CASE floor(random() * 3)
                 WHEN 0 THEN NULL
                 WHEN 1 THEN now() - random() * interval '1 hour'
                 ELSE now() + random() * interval '1 hour' END;
             UPDATE outbox.message SET dispatched_at = now() WHERE random() < 0.3"
        );
        db.run(&arrange).await;
        let due_heads = "SELECT count(*) FROM (
                SELECT DISTINCT ON (message_group) available_at FROM outbox.message
                WHERE dispatched_at IS NULL ORDER BY message_group, id
            ) AS head WHERE available_at IS NULL OR available_at <= now()";
        let n_heads: i64 = db.value(due_heads).await;
        for limit in [1, 2, 12] {
            let n_claimed = claim(&store, &[quota("orders", limit)]).await.len();
            assert_eq!(n_claimed > 0, n_heads > 0, "seed {seed}, limit {limit}, {n_heads} heads");
            db.run("UPDATE outbox.message SET locked_until = NULL").await;
        }
    }
}
