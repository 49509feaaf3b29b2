//! A transaction that another has overtaken in a group draws new ids at its commit.

use outbox_tests::Database;

use super::commit_order::begun;
use crate::database::roles::connect_as;

fn enqueue(payload: &str, group: &str) -> String {
    format!("SELECT outbox.enqueue('orders', 't', '{payload}', '{group}', md5('{payload}')::uuid);")
}

/// The payloads in order of id. One that has moved is followed by its first id.
async fn order(db: &Database) -> String {
    db.value("SELECT string_agg(concat(payload, enqueued_as), ' ' ORDER BY id) FROM outbox.message")
        .await
}

/// Message `a` gets the id 1, and `b` overtakes it.
async fn overtake(db: &Database) {
    let slow = begun(db, &enqueue("a", "g")).await;
    db.run(&enqueue("b", "g")).await;
    slow.batch_execute("COMMIT").await.unwrap();
}

#[tokio::test]
async fn only_the_overtaken_group_moves_and_it_keeps_its_own_order() {
    let db = Database::fresh().await;
    let slow =
        begun(&db, &[enqueue("a", "g"), enqueue("x", "h"), enqueue("b", "g")].concat()).await;
    db.run(&enqueue("c", "g")).await;
    db.run("SELECT outbox.enqueue('ledger', 't', 'y', 'h')").await;
    slow.batch_execute(&format!("{} COMMIT", enqueue("d", "g"))).await.unwrap();
    assert_eq!(order(&db).await, "x c y a1 b3 d6");
}

const SEND: &str = "UPDATE outbox.message SET dispatched_at = now() WHERE dispatched_at IS NULL;";

/// Draws more ids than the check looks up one by one.
const BUSY: &str = "SELECT nextval('outbox.message_id_seq') FROM generate_series(1, 40);";

/// Removes the index entries that Postgres may remove.
async fn clean_up(db: &Database) {
    db.run("SELECT count(*) FROM outbox.group_heads('orders', '{}', 0, '', NULL)").await;
    db.run("VACUUM (INDEX_CLEANUP ON) outbox.message").await;
}

#[tokio::test]
async fn a_message_moves_behind_an_overtaker_that_no_longer_waits() {
    let db = Database::fresh().await;
    let dies = "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused';";
    let own_index = "CREATE INDEX mine ON outbox.message (destination, message_group, id)";
    for setup in ["", "SET track_counts = off", own_index] {
        let slow = db.connect().await;
        slow.batch_execute(setup).await.unwrap();
        for level in ["READ COMMITTED", "REPEATABLE READ"] {
            for meanwhile in ["", SEND, dies, &[SEND, BUSY].concat()] {
                for (last, expected) in [(String::new(), "b a"), (enqueue("c", "g"), "b a c")] {
                    db.run("DELETE FROM outbox.message").await;
                    let begin = format!("BEGIN ISOLATION LEVEL {level}; {}", enqueue("a", "g"));
                    slow.batch_execute(&begin).await.unwrap();
                    db.run(&enqueue("b", "g")).await;
                    db.run(meanwhile).await;
                    clean_up(&db).await;
                    slow.batch_execute(&format!("{last} COMMIT")).await.unwrap();
                    let stored = order(&db).await.replace(|c: char| c.is_ascii_digit(), "");
                    assert_eq!(stored, expected, "{setup}, {level}, {meanwhile}");
                }
            }
        }
    }
}

#[tokio::test]
async fn other_groups_and_a_transactions_own_changes_move_nothing() {
    let (b, c) = (enqueue("b", "g"), enqueue("c", "g"));
    for (own, expected) in [
        (format!("SAVEPOINT s; {b} ROLLBACK TO s; {c}"), "a c x"),
        (format!("{b} SELECT outbox.cancel(2); {c}"), "a c x"),
        (format!("{b} SELECT outbox.reschedule(2, now() + '1 day'); {c}"), "a b c x"),
    ] {
        let db = Database::fresh().await;
        let slow = begun(&db, &(enqueue("a", "g") + &own)).await;
        db.run(&[&enqueue("x", "h"), SEND, BUSY].concat()).await;
        slow.batch_execute("COMMIT").await.unwrap();
        assert_eq!(order(&db).await, expected, "{own}");
    }
}

/// Autovacuum can't see the open transaction's rows, so it finds a nearly drained table.
#[tokio::test]
async fn a_large_commit_reads_few_rows_for_each_message_whatever_the_statistics_say() {
    let read = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relid = 'outbox.message'::regclass";
    for (n_sent, is_overtaken) in [(0, false), (700, false), (700, true)] {
        let db = Database::fresh().await;
        db.insert(n_sent, "'orders'", "'g' || i % 150").await;
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 2").await;
        let bulk = "SELECT count(outbox.enqueue('orders', 't', '{}', 'g' || n % 1000)) FROM generate_series(1, 4000) AS n";
        let slow = begun(&db, bulk).await;
        if is_overtaken {
            db.insert(1_000, "'orders'", "'g' || i - 1").await;
            db.run(SEND).await;
        }
        db.run("ANALYZE outbox.message").await;
        let n_read = async || slow.query_one(read, &[]).await.unwrap().get::<_, i64>(0);
        let before = n_read().await;
        slow.batch_execute("SET CONSTRAINTS ALL IMMEDIATE").await.unwrap();
        let n_each = (n_read().await - before) / 4_000;
        assert!(n_each <= 10, "{n_each} rows for each message: {n_sent}, {is_overtaken}");
        slow.batch_execute("COMMIT").await.unwrap();
        let n_moved = db.value::<i64>("SELECT count(enqueued_as) FROM outbox.message").await;
        assert_eq!(n_moved, if is_overtaken { 4_000 } else { 0 });
    }
}

/// Postgres keeps the index entries of moved and cancelled rows while their transaction is open.
#[tokio::test]
async fn a_commit_reads_few_index_entries_for_each_message_that_has_moved_or_was_cancelled() {
    for (then, n_moved) in [("id", 501), ("outbox.cancel(id)", 1)] {
        let db = Database::fresh().await;
        let slow = begun(&db, &enqueue("a", "g")).await;
        db.run(&enqueue("b", "g")).await;
        let rest = format!(
            "SELECT {then}
             FROM generate_series(1, 500) AS n, outbox.enqueue('orders', 't', n::text, 'g') AS id;
             SELECT outbox.enqueue('ledger', 't', 'c');
             SET CONSTRAINTS ALL IMMEDIATE"
        );
        slow.batch_execute(&rest).await.unwrap();
        let counter =
            "SELECT pg_stat_get_xact_tuples_returned('outbox.message_group_idx'::regclass)";
        let n_read: i64 = slow.query_one(counter, &[]).await.unwrap().get(0);
        assert!((500..5_000).contains(&n_read), "{then}: {n_read}");
        slow.batch_execute("COMMIT").await.unwrap();
        let moved = "SELECT count(enqueued_as) FROM outbox.message";
        assert_eq!(db.value::<i64>(moved).await, n_moved, "{then}");
    }
}

/// As in an import of history.
#[tokio::test]
async fn a_commit_reads_few_index_entries_for_each_message_that_it_has_marked_as_sent() {
    let db = Database::fresh().await;
    let owner = db.connect().await;
    let bulk =
        "SELECT outbox.enqueue('orders', 't', n::text, 'g') FROM generate_series(1, 2000) AS n";
    let import = format!("BEGIN; {bulk}; {SEND} SET CONSTRAINTS ALL IMMEDIATE");
    owner.batch_execute(&import).await.unwrap();
    let counter = "SELECT pg_stat_get_xact_tuples_returned('outbox.message_group_idx'::regclass)";
    let n_read: i64 = owner.query_one(counter, &[]).await.unwrap().get(0);
    assert!((1_000..10_000).contains(&n_read), "{n_read}");
}

#[tokio::test]
async fn transactions_that_write_two_groups_in_opposite_orders_never_wait() {
    let db = Database::fresh().await;
    let no_wait = "SET lock_timeout = 1;";
    let one = begun(&db, &format!("{no_wait} {}", enqueue("a", "g"))).await;
    let other = begun(&db, &format!("{no_wait} {}", enqueue("b", "h"))).await;
    one.batch_execute(&enqueue("c", "h")).await.unwrap();
    other.batch_execute(&format!("{} COMMIT", enqueue("d", "g"))).await.unwrap();
    one.batch_execute("COMMIT").await.unwrap();
    assert_eq!(order(&db).await, "b c d a1");
}

#[tokio::test]
async fn the_returned_id_still_names_the_message() {
    let db = Database::fresh().await;
    overtake(&db).await;
    assert_eq!(order(&db).await, "b a1");
    let producer = connect_as(&db, "outbox_producer").await;
    let many = "jsonb_build_array(jsonb_build_object(
        'destination', 'orders', 'message_type', 't', 'payload', 'a', 'message_id', md5('a')::uuid))";
    for (call, expected) in [
        ("outbox.enqueue('orders', 't', 'a', 'g', md5('a')::uuid)", "1"),
        (&format!("outbox.enqueue_many({many})"), "{1}"),
        ("outbox.reschedule(1, now() + interval '1 day')", "rescheduled"),
        ("outbox.reschedule(3, now())", "rescheduled"),
        ("outbox.cancel(1)", "cancelled"),
        ("outbox.cancel(1)", "not_found"),
    ] {
        let row = producer.query_one(&format!("SELECT {call}::text"), &[]).await.unwrap();
        assert_eq!(row.get::<_, &str>(0), expected, "{call}");
    }
    assert_eq!(order(&db).await, "b");
}

#[tokio::test]
async fn a_message_that_moves_twice_keeps_its_first_id_and_can_be_backdated_by_it() {
    let db = Database::fresh().await;
    let slow = begun(&db, &enqueue("a", "g")).await;
    db.run(&enqueue("b", "g")).await;
    let check_early = "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED;";
    let backdate = "SELECT outbox.backdate('{1}', '{2020-01-01Z}');";
    slow.batch_execute(&[check_early, backdate, &enqueue("c", "g")].concat()).await.unwrap();
    db.run(&enqueue("d", "g")).await;
    slow.batch_execute("COMMIT").await.unwrap();
    assert_eq!(order(&db).await, "b d a1 c4");
    let old = "SELECT payload FROM outbox.message WHERE created_at = '2020-01-01Z'";
    assert_eq!(db.value::<String>(old).await, "a");
}

#[tokio::test]
async fn a_row_with_its_own_time_moves_and_one_with_its_own_id_stays() {
    for (column, value, expected) in [("created_at", "'2020-01-01Z'", "b a1"), ("id", "-7", "a b")]
    {
        let db = Database::fresh().await;
        let owner = db.connect().await;
        let insert = format!(
            "BEGIN; INSERT INTO outbox.message ({column}, destination, message_type, payload, message_group)
             VALUES ({value}, 'orders', 't', 'a', 'g')"
        );
        owner.batch_execute(&insert).await.unwrap();
        db.run(&enqueue("b", "g")).await;
        owner.batch_execute("COMMIT").await.unwrap();
        assert_eq!(order(&db).await, expected);
    }
}

#[tokio::test]
async fn no_message_passes_a_later_one_of_its_transaction_whose_id_was_given() {
    let db = Database::fresh().await;
    db.run(&format!(
        "BEGIN; {} SELECT setval('outbox.message_id_seq', 9); SAVEPOINT s;
         INSERT INTO outbox.message (id, destination, message_type, payload, message_group) VALUES (5, 'orders', 't', 'b', 'g');
         COMMIT",
        enqueue("a", "g")
    ))
    .await;
    assert_eq!(order(&db).await, "a b");
}

#[tokio::test]
async fn nothing_moves_in_a_destination_whose_groups_have_no_order() {
    for (is_ordered, expected) in [(false, "a b"), (true, "b a1")] {
        let db = Database::fresh().await;
        db.run(&format!(
            "INSERT INTO outbox.destination (name, ordered_groups) VALUES ('orders', {is_ordered})"
        ))
        .await;
        overtake(&db).await;
        assert_eq!(order(&db).await, expected);
    }
}

/// As after a single run of an old replica, whose target was a standard queue.
#[tokio::test]
async fn a_fifo_target_keeps_its_order_whatever_another_relay_has_recorded() {
    for (queue, expected) in [("orders", "a b"), ("orders.fifo", "b a1")] {
        let db = Database::fresh().await;
        db.run(&format!(
            "INSERT INTO outbox.destination (name, ordered_groups) VALUES ('orders', false);
             SELECT outbox.keep_targets('{{orders}}', '{{https://sqs.eu-west-1.amazonaws.com/111122223333/{queue}}}')"
        ))
        .await;
        overtake(&db).await;
        assert_eq!(order(&db).await, expected);
    }
}

/// Alembic can run several revisions in one transaction.
#[tokio::test]
async fn a_migrations_lock_lets_it_alter_the_table_after_an_enqueue_in_its_transaction() {
    let db = Database::fresh().await;
    let lock = include_str!("../../../sql/upgrade/lock.sql");
    let alter = "ALTER TABLE outbox.message ADD COLUMN mine text";
    db.run(&format!("BEGIN; {} {lock} {alter}; COMMIT", enqueue("a", "g"))).await;
    assert_eq!(order(&db).await, "a");
}
