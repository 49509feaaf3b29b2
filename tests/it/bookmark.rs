//! The bookmark hides no unfinished message, whoever writes it and however late. `plan/pinned.rs` shows what it saves.

mod random;
mod small;

use outbox_store::{GroupQuota, Store, Wanted};
use outbox_tests::Database;
use tokio_postgres::Client;

use crate::claim::{TERMS, quota, try_claim_of};

/// A database whose bookmark lists only its own open transactions.
///
/// The real list has those of the whole server. One of another test could end at any time, and make read messages unread again.
pub(crate) async fn undisturbed_database() -> Database {
    let db = Database::fresh().await;
    db.run(include_str!("bookmark/own_transactions.sql")).await;
    db
}

/// Moves the bookmark to the newest message.
pub(crate) async fn catch_up(store: &Store) {
    store.move_bookmark(true).await.unwrap(); // If the bookmark is invalid, this call only deletes it.
    while store.move_bookmark(true).await.unwrap() {}
}

async fn uncovered(client: &Client) -> Vec<i64> {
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

/// Makes a transaction count as long at once, and after a few ids.
async fn narrow_early(db: &Database) {
    let function: String =
        db.value("SELECT pg_get_functiondef('outbox.narrow_long_transaction'::regproc)").await;
    let eager = function.replace("'5 seconds'", "'0'").replace("numeric := 5000", "numeric := 1");
    db.run(&eager).await;
}

async fn claimed_ids(store: &Store, destination: &str) -> Vec<i64> {
    let claim = try_claim_of(store, &[quota(destination, 100)]).await.unwrap();
    claim.messages.iter().map(|message| message.id).collect()
}

const INSERT: &str =
    "INSERT INTO outbox.message (destination, message_type, payload, message_group)";

#[tokio::test]
async fn a_long_transaction_that_enqueued_is_found_at_its_commit_and_keeps_its_place_in_the_group()
{
    let db = undisturbed_database().await;
    let store = db.store();
    traffic_passes(&db, &store).await;
    let long = db.connect().await;
    let both =
        format!("BEGIN; {INSERT} VALUES ('orders', 't', '1', 'g'), ('orders', 't', '2', NULL)");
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

/// Opens a transaction that runs `sql`, and lets 600 messages pass. Returns it, and the first id that its end makes unread.
async fn outlast(db: &Database, store: &Store, sql: &str) -> (Client, i64) {
    let long = db.connect().await;
    long.batch_execute(&format!("BEGIN; {sql}")).await.unwrap();
    let xid: String =
        long.query_one("SELECT pg_current_xact_id()::text", &[]).await.unwrap().get(0);
    traffic_passes(db, store).await;
    traffic_passes(db, store).await;
    let from_id = format!(
        "SELECT (open_transactions #>> '{{{xid},from_id}}')::bigint FROM outbox.relay_bookmark"
    );
    (long, db.value(&from_id).await)
}

#[tokio::test]
async fn the_end_of_a_long_transaction_finds_its_writes_without_reading_what_was_sent_since() {
    let db = undisturbed_database().await;
    let store = db.store();
    narrow_early(&db).await;
    traffic_passes(&db, &store).await;
    db.pending(2).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 300").await;
    let writes = format!(
        "UPDATE outbox.message SET dispatched_at = NULL WHERE id = 301;
         DELETE FROM outbox.message WHERE id = 302;
         INSERT INTO outbox.message (id, destination, message_type, payload) VALUES (302, 'orders', 't', '1');
         SAVEPOINT inner_part; {INSERT} VALUES ('orders', 't', '2', NULL)"
    );
    let (long, from_id) = outlast(&db, &store, &writes).await;
    assert!(from_id > 900, "{from_id}");

    long.batch_execute("COMMIT").await.unwrap();
    assert_eq!(uncovered(&db.client).await, [0; 0]);
    catch_up(&store).await;
    assert_eq!(uncovered(&db.client).await, [0; 0]);
    assert_eq!(claimed_ids(&store, "orders").await, [301, 302, 303]);
}

#[tokio::test]
async fn a_long_transaction_with_too_many_writes_to_note_is_read_again_from_its_start() {
    let db = undisturbed_database().await;
    let store = db.store();
    narrow_early(&db).await;
    traffic_passes(&db, &store).await;
    let bulk = format!("{INSERT} SELECT 'orders', 't', '1', NULL FROM generate_series(1, 20001)");
    let (long, from_id) = outlast(&db, &store, &bulk).await;
    assert_eq!(from_id, 300);

    long.batch_execute("COMMIT").await.unwrap();
    assert_eq!(uncovered(&db.client).await, [0; 0]);
}

#[tokio::test]
async fn a_message_that_is_revived_moved_or_given_an_old_id_is_found() {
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
        "{old}; DELETE FROM outbox.late_message; UPDATE outbox.relay_bookmark SET moved_at = moved_at", // As a replicated row.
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
async fn row_security_that_hides_messages_from_the_owner_keeps_the_bookmark_where_it_is() {
    let db = undisturbed_database().await;
    db.run(
        "ALTER FUNCTION outbox.prepare_bookmark SECURITY INVOKER;
         GRANT EXECUTE ON FUNCTION outbox.lock_bookmark TO outbox_relay;
         ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY",
    )
    .await; // The tests' owner is a superuser, whom no policy binds. So the relay's login stands in for it.
    db.pending(300).await;
    let store = db.store_as(&db.url_as("outbox_relay").await);
    assert!(!store.move_bookmark(true).await.unwrap());
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.relay_bookmark").await, 0);
}

#[tokio::test]
async fn a_destination_with_too_many_groups_to_list_gets_its_list_back_once_they_are_sent() {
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
async fn a_message_imported_with_a_high_id_leaves_the_bounds_tight() {
    let db = undisturbed_database().await;
    traffic_passes(&db, &db.store()).await;
    db.run("INSERT INTO outbox.message (id, destination, message_type, payload) VALUES (9000000, 'orders', 't', '{}')")
        .await;
    assert_eq!(db.value::<i64>("SELECT fresh_from FROM outbox.bounds(NULL)").await, 9_000_000);
}

#[tokio::test]
async fn the_bookmark_is_written_only_when_that_saves_work() {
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
