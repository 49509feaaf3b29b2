//! Transactions with several groups: how many locks they hold, and when they can deadlock.

use outbox_tests::Database;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::{at_once, begun, id_of, n_locks, ordered};

/// One statement that enqueues to these groups, upwards or downwards.
fn enqueue(from: i32, to: i32) -> String {
    let step = if from <= to { 1 } else { -1 };
    format!(
        "SELECT max(outbox.enqueue('orders', 't', 'p', i)) FROM generate_series({from}, {to}, {step}) AS i"
    )
}

fn lock_groups(from: i32, to: i32) -> String {
    format!(
        "SELECT outbox.lock_groups('{{orders}}', ARRAY(SELECT generate_series({from}, {to})::text))"
    )
}

async fn finish(producer: &Client, sql: &str) {
    producer.batch_execute(&format!("{sql}; COMMIT")).await.unwrap();
}

/// Asserts that `waiter` can't run its statement before `holder` has run its own and committed, and
/// then gets a higher id.
async fn assert_waits(db: &Database, waiter: (&Client, &str), holder: (&Client, &str)) {
    let (later, earlier) = tokio::join!(id_of(waiter.0, waiter.1), async {
        db.lock_waits(1).await;
        let id = id_of(holder.0, holder.1).await;
        finish(holder.0, "").await;
        id
    });
    finish(waiter.0, "").await;
    assert!(later > earlier);
}

/// It locks the destination and the first 32 groups, and takes one lock for all other groups.
#[tokio::test]
async fn a_transaction_with_fifty_thousand_groups_holds_34_locks() {
    let db = ordered().await;
    db.run("BEGIN").await;
    db.insert(50_000, "'orders'", "i").await;
    assert_eq!(n_locks(&db).await, 34);
    db.run(&format!("ROLLBACK; BEGIN; {}", lock_groups(1, 50_000))).await;
    assert_eq!(n_locks(&db).await, 1);
}

#[tokio::test]
async fn many_messages_in_32_groups_block_no_other_group() {
    let db = ordered().await;
    let groups = "ARRAY(SELECT (i % 32)::text FROM generate_series(1, 100) AS i)";
    let lock = format!("SELECT outbox.lock_groups('{{orders}}', {groups})");
    let _open = begun(&db, &[lock, enqueue(0, 31), enqueue(31, 0)].join(";")).await;
    at_once(&db, &enqueue(32, 32)).await;
}

#[tokio::test]
async fn a_transaction_with_40_groups_blocks_no_other_destination_and_no_ungrouped_message() {
    let db = ordered().await;
    for large in [enqueue(1, 40), lock_groups(1, 40)] {
        let open = begun(&db, &large).await;
        at_once(
            &db,
            "SELECT outbox.enqueue('ledger', 't', 'p', 1), outbox.enqueue('orders', 't', 'p')",
        )
        .await;
        finish(&open, "").await;
    }
}

#[tokio::test]
async fn groups_after_the_32nd_keep_commit_order_too() {
    let db = ordered().await;
    let (many, one) = (enqueue(1, 40), enqueue(40, 40));

    let (large, small) = (begun(&db, &many).await, begun(&db, "").await);
    assert_waits(&db, (&small, &one), (&large, &one)).await;

    let (large, small) = (begun(&db, "").await, begun(&db, &one).await);
    assert_waits(&db, (&large, &many), (&small, &one)).await;
}

/// Two transactions would deadlock if both held a shared lock on the destination and then upgraded
/// it.
#[tokio::test]
async fn large_transactions_without_a_common_group_do_not_deadlock() {
    let db = ordered().await;
    let (first, second) = (begun(&db, &enqueue(1, 32)).await, begun(&db, &enqueue(101, 132)).await);
    first.batch_execute(&enqueue(33, 33)).await.unwrap();
    assert_waits(&db, (&second, &enqueue(133, 200)), (&first, &enqueue(34, 100))).await;
}

#[tokio::test]
async fn a_bulk_statement_waits_for_a_running_one_that_uses_the_opposite_order() {
    let db = ordered().await;
    let (upwards, downwards) = (begun(&db, &enqueue(1, 33)).await, begun(&db, "").await);
    assert_waits(&db, (&downwards, &enqueue(200, 1)), (&upwards, &enqueue(34, 200))).await;
}

#[tokio::test]
async fn lock_groups_does_not_deadlock_with_a_transaction_that_uses_the_opposite_order() {
    let db = ordered().await;
    for last in [3, 200] {
        let (downwards, locking) = (begun(&db, &enqueue(last, last)).await, begun(&db, "").await);
        let all = format!("{}; {}", lock_groups(1, last), enqueue(1, last));
        tokio::join!(finish(&locking, &all), async {
            db.lock_waits(1).await;
            finish(&downwards, &enqueue(last - 1, 1)).await;
        });
    }
}

/// The deadlock is unavoidable: no commit order would match the ids that the two transactions
/// already have.
#[tokio::test]
async fn two_transactions_that_each_hold_the_others_next_group_deadlock() {
    let db = ordered().await;
    let (first, second) = (db.connect().await, db.connect().await);
    let (one, two) = (enqueue(1, 1), enqueue(2, 2));
    for (session, sql) in [(&first, &one), (&second, &two)] {
        session
            .batch_execute(&format!("SET deadlock_timeout = '50ms'; BEGIN; {sql}"))
            .await
            .unwrap();
    }
    let ends = tokio::join!(first.batch_execute(&two), second.batch_execute(&one));
    let errors: Vec<_> = [ends.0, ends.1].into_iter().filter_map(Result::err).collect();
    assert_eq!(errors.len(), 1);
    assert_eq!(errors[0].code(), Some(&SqlState::T_R_DEADLOCK_DETECTED));
}
