//! The bookmark never hides an unfinished message, however late it is written.
//! `database/plan/open_snapshot.rs` tests the work that it saves.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows.

mod damaged;
mod on_demand;
mod random;
mod start;

use outbox_ops::Wait;
use outbox_store::{GroupQuota, Store, Wanted};
use outbox_tests::Database;
use tokio_postgres::Client;

use crate::relay::claim::{TERMS, quota, try_claim_of};

/// A database in which any move starts a bookmark, as if scans were slow.
pub(crate) async fn slow_database() -> Database {
    let db = Database::fresh().await;
    db.run("CREATE OR REPLACE FUNCTION outbox.scans_are_slow() RETURNS boolean LANGUAGE sql RETURN true").await;
    db
}

/// A slow database whose bookmark lists only its own open transactions.
///
/// The real list covers the whole server. Another test's transaction could end at any time, and
/// make the bookmark read messages again.
pub(crate) async fn undisturbed_database() -> Database {
    let db = slow_database().await;
    db.run(include_str!("bookmark/own_transactions.sql")).await;
    db
}

/// Replaces a number in a function, so that a few messages reach that limit.
pub(crate) async fn lower_limit(db: &Database, function: &str, old: &str, new: &str) {
    let definition: String =
        db.value(&format!("SELECT pg_get_functiondef('outbox.{function}'::regproc)")).await;
    assert!(definition.contains(old), "{function} has no {old}");
    db.run(&definition.replace(old, new)).await;
}

/// Makes every bookmark start from the indexes, as it does beside many delayed messages.
async fn start_from_indexes(db: &Database) {
    lower_limit(db, "unfinished_ids", "100000", "-1").await;
}

/// Moves the bookmark to the newest message.
pub(crate) async fn catch_up(store: &Store) {
    // If the bookmark is invalid, this call only deletes it.
    store.move_bookmark(true).await.unwrap();
    while store.move_bookmark(true).await.unwrap() {}
}

pub(crate) async fn uncovered(client: &Client) -> Vec<i64> {
    let mut ids = Vec::new();
    for most_unread in [200_000_i32, 0] {
        let sql = include_str!("bookmark/uncovered.sql");
        ids.extend(client.query_one(sql, &[&most_unread]).await.unwrap().get::<_, Vec<i64>>(0));
    }
    ids
}

/// Sends 300 further messages, and moves the bookmark past them.
async fn traffic_passes(db: &Database, store: &Store) {
    let ids = db.insert(300, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' END").await;
    db.run(&format!("UPDATE outbox.message SET dispatched_at = now() WHERE id >= {}", ids[0]))
        .await;
    catch_up(store).await;
    assert_eq!(db.value::<i64>("SELECT next_id FROM outbox.relay_bookmark").await, ids[299]);
}

async fn claimed_ids(store: &Store, destination: &str) -> Vec<i64> {
    let claim = try_claim_of(store, &[quota(destination, 100)]).await.unwrap();
    claim.messages.iter().map(|message| message.id).collect()
}

const INSERT: &str =
    "INSERT INTO outbox.message (destination, message_type, payload, message_group)";

#[tokio::test]
async fn messages_of_a_long_transaction_are_claimed_in_group_order_right_after_its_commit() {
    let db = undisturbed_database().await;
    let store = db.store();
    traffic_passes(&db, &store).await;
    let long = db.connect().await;
    // At this level its commit draws no new id, so the message stays behind the bookmark.
    long.batch_execute("BEGIN ISOLATION LEVEL SERIALIZABLE").await.unwrap();
    let both = format!("{INSERT} VALUES ('orders', 't', '1', 'g'), ('orders', 't', '2', NULL)");
    long.batch_execute(&both).await.unwrap();
    traffic_passes(&db, &store).await;
    traffic_passes(&db, &store).await;
    let later = db.insert(1, "'orders'", "'g'").await[0];
    catch_up(&store).await;

    long.batch_execute("COMMIT").await.unwrap();
    // No move comes between the commit and the claim.
    let group =
        GroupQuota { destination: "orders".into(), message_group: "g".into(), n_messages: 1 };
    let wanted = Wanted { groups: vec![group], ..Wanted::default() };
    let first = store.claim(&wanted, 0..=1, TERMS).await.unwrap().messages;
    assert_eq!(first[0].id, 301, "and not {later}");
    assert_eq!(claimed_ids(&store, "orders").await, [302]);
}

#[tokio::test]
async fn a_long_transactions_messages_are_found_whether_it_began_before_or_after_the_bookmark() {
    for is_older in [false, true] {
        let db = undisturbed_database().await;
        let store = db.store();
        db.pending(302).await;
        db.run("UPDATE outbox.message SET dispatched_at = now()").await;
        if !is_older {
            catch_up(&store).await;
        }
        let long = db.connect().await;
        long.batch_execute(&format!(
            "BEGIN; UPDATE outbox.message SET dispatched_at = NULL WHERE id = 1;
             DELETE FROM outbox.message WHERE id = 302;
             INSERT INTO outbox.message (id, destination, message_type, payload) VALUES (302, 'orders', 't', '1');
             SAVEPOINT inner_part; {INSERT} VALUES ('orders', 't', '2', NULL)"
        ))
        .await
        .unwrap();
        traffic_passes(&db, &store).await;
        traffic_passes(&db, &store).await;

        long.batch_execute("COMMIT").await.unwrap();
        assert_eq!(uncovered(&db.client).await, [0; 0]);
        catch_up(&store).await;
        assert_eq!(uncovered(&db.client).await, [0; 0]);
        assert_eq!(claimed_ids(&store, "orders").await, [1, 302, 303]);
    }
}

#[tokio::test]
async fn the_bookmark_is_built_in_steps_if_there_are_too_many_unfinished_messages_to_list() {
    let db = undisturbed_database().await;
    lower_limit(&db, "unfinished_ids", "100000", "10").await;
    lower_limit(&db, "bound_groups", "100000", "10").await;
    lower_limit(&db, "move_bookmark", "2000", "5").await;
    let long = db.connect().await;
    long.batch_execute(&format!("BEGIN; {INSERT} VALUES ('other', 't', '1', 'g')")).await.unwrap();
    db.insert(30, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
    traffic_passes(&db, &db.store()).await;
    assert_eq!(uncovered(&db.client).await, [0; 0]);
    long.batch_execute("COMMIT").await.unwrap();
    assert_eq!(uncovered(&db.client).await, [0; 0]);
}

#[tokio::test]
async fn a_message_that_another_trigger_makes_due_is_found() {
    let db = undisturbed_database().await;
    let store = db.store();
    db.run(
        "CREATE FUNCTION make_due() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.available_at := NULL; RETURN NEW; END';
         CREATE TRIGGER make_due BEFORE UPDATE OF correlation_id ON outbox.message FOR EACH ROW EXECUTE FUNCTION make_due();
         SELECT outbox.enqueue('orders', 't', '{}', available_at => now() + interval '1 day')",
    )
    .await;
    traffic_passes(&db, &store).await;
    db.run("UPDATE outbox.message SET correlation_id = 'paid' WHERE id = 1").await;
    assert_eq!(uncovered(&db.client).await, [0; 0]);
    catch_up(&store).await;
    assert_eq!(claimed_ids(&store, "orders").await, [1]);
    assert_eq!(
        db.value::<i64>("SELECT count(*) FROM outbox.late_message").await,
        0,
        "a claim adds no row to late_message"
    );
}

/// `outbox.late_message` lists the messages that were inserted or changed behind the bookmark, so
/// that scans still find them.
#[tokio::test]
async fn an_update_is_noted_in_the_late_message_table_only_if_it_affects_the_bookmark() {
    let db = undisturbed_database().await;
    db.insert(1, "'orders'", "'g'").await;
    db.run("SELECT setval('outbox.late_below', 100)").await;
    for (change, n_notes) in [
        ("attempts = 1, locked_until = now(), claim_token = gen_random_uuid()", 0),
        ("available_at = NULL, dispatched_at = NULL, destination = 'orders'", 0),
        ("id = 2", 1),
        ("destination = 'invoices'", 1),
        ("message_group = 'h'", 1),
        ("created_at = now()", 1),
        ("available_at = now()", 1),
        ("first_failed_at = now()", 1),
        ("dispatched_at = now()", 0),
        ("dispatched_at = NULL", 1),
        ("dead_at = now(), dead_reason = 'refused'", 1),
        ("holds_group = true", 1),
    ] {
        db.run(&format!("DELETE FROM outbox.late_message; UPDATE outbox.message SET {change}"))
            .await;
        assert_eq!(
            db.value::<i64>("SELECT count(*) FROM outbox.late_message").await,
            n_notes,
            "{change}"
        );
    }
}

/// A bookmark move and a scan each wait for the `ALTER TABLE`.
#[tokio::test]
async fn no_message_is_missed_while_the_late_message_table_is_rewritten() {
    for query in ["SELECT outbox.move_bookmark()", "SELECT FROM outbox.bounds(NULL)"] {
        let db = undisturbed_database().await;
        traffic_passes(&db, &db.store()).await;
        db.run("UPDATE outbox.message SET dispatched_at = NULL WHERE id = 1").await;
        let (rewriter, relay) = (db.connect().await, db.connect().await);
        rewriter
            .batch_execute("BEGIN; ALTER TABLE outbox.late_message SET UNLOGGED")
            .await
            .unwrap();
        let commit = async {
            let waits = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation')";
            outbox_tests::eventually("the wait", async || {
                db.value::<bool>(waits).await.then_some(())
            })
            .await;
            rewriter.batch_execute("COMMIT").await.unwrap();
        };
        let (n_rows, ()) = tokio::join!(relay.execute(query, &[]), commit);
        assert_eq!(n_rows.unwrap(), 1, "{query}");
        assert_eq!(uncovered(&db.client).await, [0; 0], "{query}");
    }
}

/// The test resets a message to unsent, moves one to another destination, and inserts one with a
/// low id.
#[tokio::test]
async fn a_message_that_becomes_pending_behind_the_bookmark_is_still_claimed() {
    let db = undisturbed_database().await;
    let store = db.store();
    traffic_passes(&db, &store).await;
    db.run(
        "UPDATE outbox.message SET dispatched_at = NULL WHERE id IN (1, 2);
         UPDATE outbox.message SET dispatched_at = NULL, available_at = '2001-01-01', destination = 'other' WHERE id = 3;
         INSERT INTO outbox.message (id, destination, message_type, payload) VALUES (-7, 'orders', 't', '{}')",
    )
    .await;
    assert_eq!(claimed_ids(&store, "orders").await, [-7, 1, 2]);
    catch_up(&store).await;
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.late_message").await, 0);
    assert_eq!(claimed_ids(&store, "other").await, [3]);
}

#[tokio::test]
async fn messages_are_found_after_the_bookmark_was_invalidated_and_a_new_one_is_made() {
    for change in [
        "TRUNCATE outbox.message RESTART IDENTITY; {old}",
        "ALTER TABLE outbox.message DISABLE TRIGGER message_inserted_late; {old};
         ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_inserted_late",
        "ALTER SEQUENCE outbox.late_below RESTART; {old}",
        "{old}; TRUNCATE outbox.late_message",
        // Rewrite the bookmark row, as replication would.
        "{old}; DELETE FROM outbox.late_message; UPDATE outbox.relay_bookmark SET moved_at = moved_at",
        "{old}; DELETE FROM outbox.late_message; DELETE FROM outbox.relay_bookmark",
    ] {
        let db = undisturbed_database().await;
        let store = db.store();
        traffic_passes(&db, &store).await;
        let old = "INSERT INTO outbox.message (id, destination, message_type, payload) VALUES (0, 'orders', 't', '{}')";
        db.run(&change.replace("{old}", old)).await;
        assert_eq!(claimed_ids(&store, "orders").await, [0], "{change}");
        traffic_passes(&db, &store).await;
        assert_eq!(uncovered(&db.client).await, [0; 0], "{change}");
    }
}

#[tokio::test]
async fn no_bookmark_is_written_if_row_security_hides_messages_from_the_owner() {
    let db = undisturbed_database().await;
    db.run(
        "ALTER FUNCTION outbox.prepare_bookmark SECURITY INVOKER;
         GRANT EXECUTE ON FUNCTION outbox.lock_bookmark TO outbox_relay;
         ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY",
    )
    // The tests' owner is a superuser and bypasses row security, so the relay's login stands in for
    // it.
    .await;
    db.pending(300).await;
    let store = db.store_as(&db.url_as("outbox_relay").await);
    assert!(!store.move_bookmark(true).await.unwrap());
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.relay_bookmark").await, 0);
}

/// The bookmark stores a start id for each group. If a destination has too many groups, it stores
/// one id for all of them instead.
#[tokio::test]
async fn the_bookmark_lists_a_destinations_groups_again_once_few_enough_remain() {
    let db = undisturbed_database().await;
    let store = db.store();
    db.insert(5_000, "'paused'", "'g' || i").await;
    db.insert(3_000, "'orders'", "'g' || i").await;
    let crowded = "SELECT coalesce(string_agg(destination, ' ' ORDER BY destination), '')
                   FROM outbox.bounds(NULL) WHERE unlisted_from IS NOT NULL";
    catch_up(&store).await;
    assert_eq!(db.value::<String>(crowded).await, "orders paused");
    assert_eq!(uncovered(&db.client).await, [0; 0]);
    let from = outbox_store::GroupsFrom { destination: "orders".into(), group: String::new() };
    let visited = store.groups(&[from], 10_000).await.unwrap();
    let names: std::collections::HashSet<_> = visited.iter().map(|it| &it.message_group).collect();
    assert_eq!([visited.len(), names.len()], [3_000, 3_000]);

    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE destination = 'orders' AND id % 10 > 0")
        .await;
    catch_up(&store).await;
    assert_eq!(db.value::<String>(crowded).await, "paused");
    assert_eq!(uncovered(&db.client).await, [0; 0]);
}

#[tokio::test]
async fn the_scan_starts_at_an_imported_high_id_if_no_earlier_message_is_pending() {
    let db = undisturbed_database().await;
    traffic_passes(&db, &db.store()).await;
    db.run("INSERT INTO outbox.message (id, destination, message_type, payload) VALUES (9000000, 'orders', 't', '{}')")
        .await;
    assert_eq!(db.value::<i64>("SELECT fresh_from FROM outbox.bounds(NULL)").await, 9_000_000);
}

#[tokio::test]
async fn status_queries_work_after_a_scan_without_a_bookmark() {
    let db = Database::fresh().await;
    db.pending(3).await;
    let store = db.store();
    let n_waits = Wait::of(&store, &["orders"]).await.unwrap().len();
    store.scan().await.unwrap();
    assert_eq!(Wait::of(&store, &["orders"]).await.unwrap().len(), n_waits);
    crate::operations::status::counted(&store, 100).await;
}

#[tokio::test]
async fn the_bookmark_is_rewritten_only_after_enough_new_messages() {
    let db = undisturbed_database().await;
    let store = db.store_as(&db.url_as("outbox_relay").await);
    traffic_passes(&db, &store).await;
    let written_by = "SELECT moved_by::text FROM outbox.relay_bookmark";
    let before: String = db.value(written_by).await;
    db.pending(100).await;
    store.move_bookmark(false).await.unwrap();
    assert_eq!(db.value::<String>(written_by).await, before);
    db.pending(100).await;
    store.move_bookmark(false).await.unwrap();
    assert_ne!(db.value::<String>(written_by).await, before);
}

#[tokio::test]
async fn an_old_transactions_messages_stop_holding_back_the_bookmark_once_sent() {
    let db = undisturbed_database().await;
    let store = db.store();
    let long = db.connect().await;
    let both = format!("BEGIN; {INSERT} VALUES ('sent', 't', '1', 'g'), ('stuck', 't', '2', NULL)");
    long.batch_execute(&both).await.unwrap();
    db.run("SELECT setval('outbox.message_id_seq', 20000)").await;
    traffic_passes(&db, &store).await;
    long.batch_execute("COMMIT").await.unwrap();
    assert!(!store.move_bookmark(false).await.unwrap());
    assert_eq!(uncovered(&db.client).await, [0; 0]);

    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id = 1").await;
    assert_eq!(db.value::<String>("SELECT destination FROM outbox.bounds(NULL)").await, "stuck");
    catch_up(&store).await;
    assert_eq!(uncovered(&db.client).await, [0; 0]);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.late_message").await, 0);
}
