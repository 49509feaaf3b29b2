//! Rerouting moves the messages of a mistyped destination to the right one. It keeps their order,
//! adds no duplicates, and is audited.

use std::time::Duration;

use outbox::Mark;
use outbox_ops::{MessageSelection, Operation, Request};
use outbox_store::{Marks, Store};
use outbox_tests::Database;

use crate::database::roles::{connect_as, refused};
use crate::operations::redrive::{
    Changed, apply, count, dead_of, of, operation, redrive_with, with_ids,
};
use crate::relay::claim::{claim, claim_of, ids, quota};

/// Moves the selected messages to `orders`.
async fn reroute(store: &Store, operation: Operation) -> Changed {
    apply(store, &redrive_with(to_orders(operation))).await.unwrap()
}

fn to_orders(operation: Operation) -> Operation {
    Operation { to: Some("orders".into()), ..operation }
}

fn pending(selection: MessageSelection) -> Operation {
    Operation { pending: true, ..operation(selection) }
}

pub(crate) fn tried(selection: MessageSelection) -> Operation {
    Operation { tried: true, ..pending(selection) }
}

async fn ids_of(db: &Database, destination: &str) -> Vec<i64> {
    let sql =
        "SELECT coalesce(array_agg(id ORDER BY id), '{}') FROM outbox.message WHERE destination = ";
    db.value(&format!("{sql}'{destination}'")).await
}

/// Runs with the role `outbox_admin`.
#[tokio::test]
async fn dead_messages_of_a_mistyped_destination_are_redriven_to_another_one_in_order() {
    let db = Database::fresh().await;
    let misspelt = dead_of(&db, 3, "ordres", "'customer-7'", "no_route").await;
    let kept = "SELECT jsonb_agg(to_jsonb(m) - ARRAY['destination', 'available_at', 'first_failed_at', 'last_error_code',
                       'last_error', 'attempts', 'lost_claims', 'locked_until', 'claim_token', 'dead_at',
                       'dead_reason', 'holds_group'] ORDER BY id)
                FROM outbox.message AS m";
    let before: serde_json::Value = db.value(kept).await;
    let store = db.store_as(&db.url_as("outbox_admin").await);
    let done = reroute(&store, operation(of("ordres"))).await;
    assert_eq!((done.n_messages, done.n_skipped, done.n_already_there), (3, Some(0), 0));
    assert_eq!(db.value::<serde_json::Value>(kept).await, before, "other columns are unchanged");
    assert_eq!(ids(&claim(&db.store(), &[quota("orders", 9)]).await), misspelt);

    let audit =
        "SELECT string_agg(format('%s %s %s %s', action, selection ->> 'to', n_messages, reason), ', ' ORDER BY action)
         FROM outbox.audit";
    let written = "redrive orders 3 the queue is back, reroute orders 3 the queue is back";
    assert_eq!(db.value::<String>(audit).await, written);
    let details = "SELECT details ->> '1' FROM outbox.audit WHERE action = 'reroute'";
    assert_eq!(db.value::<String>(details).await, "ordres");
}

/// The messages fill more than one batch and are in several groups. Some are scheduled.
#[tokio::test]
async fn pending_messages_go_to_another_destination_with_their_ids_times_and_order() {
    let db = Database::fresh().await;
    db.insert(5_200, "'ordres'", "CASE WHEN i % 3 > 0 THEN 'g' || i % 7 END").await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 day' WHERE id % 5 = 0")
        .await;
    db.insert(3, "'events'", "NULL").await;
    let kept = "SELECT md5(string_agg(concat_ws(' ', id, message_id, created_at, available_at, message_group), ',' ORDER BY id))
                FROM outbox.message";
    let before: String = db.value(kept).await;
    let store = db.store_as(&db.url_as("outbox_admin").await);
    let done = reroute(&store, pending(of("ordres"))).await;
    assert_eq!((done.n_messages, done.n_skipped, done.n_already_there), (5_200, Some(0), 0));
    assert_eq!(db.value::<String>(kept).await, before);
    assert_eq!((ids_of(&db, "orders").await.len(), ids_of(&db, "events").await.len()), (5_200, 3));
    let audit = "SELECT string_agg(n_messages::text, ' ' ORDER BY id) FROM outbox.audit";
    assert_eq!(db.value::<String>(audit).await, "5000 200");
}

/// Messages 1 to 3 are in one group, and 4 has none. A relay claims 1, its lease expires, and its
/// mark comes too late.
///
/// The flag `tried` also selects messages that a relay has attempted to send.
#[tokio::test]
async fn a_claimed_message_and_its_group_move_only_after_the_lease_and_with_the_tried_flag() {
    let db = Database::fresh().await;
    let all = db.insert(4, "'ordres'", "CASE WHEN i < 4 THEN 'customer-7' END").await;
    let store = db.store();
    let late = claim_of(&store, &[quota("ordres", 1)]).await;
    assert_eq!(late.messages.len(), 2, "the group's first, and the one without a group");
    let mut released = Marks::default();
    released.push(all[3], Mark::Released);
    store.mark(late.token, &released).await.unwrap();

    let done = reroute(&store, pending(of("ordres"))).await;
    assert_eq!((done.n_messages, done.n_skipped), (1, Some(3)));
    assert_eq!(ids_of(&db, "orders").await, all[3..], "it was released unsent");

    assert_eq!(reroute(&store, tried(of("ordres"))).await.n_messages, 0, "it is leased");
    db.expire_leases().await;
    let untried = reroute(&store, pending(of("ordres"))).await;
    assert_eq!((untried.n_messages, untried.n_skipped), (0, Some(3)), "it may have been sent");
    assert_eq!(reroute(&store, tried(of("ordres"))).await.n_messages, 3);

    let mut sent = Marks::default();
    sent.push(all[0], Mark::Dispatched { broker_message_id: "b".into() });
    assert_eq!(store.mark(late.token, &sent).await.unwrap().fenced, 1);
    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), all);
}

/// The flag `tried` also selects messages that a relay has attempted to send.
#[tokio::test]
async fn a_message_with_a_failed_attempt_moves_only_with_the_tried_flag() {
    let db = Database::fresh().await;
    let all = db.insert(1, "'ordres'", "NULL").await;
    let store = db.store();
    let claim = claim_of(&store, &[quota("ordres", 1)]).await;
    let mut failed = Marks::default();
    let retry = Mark::Retry {
        delay: Duration::ZERO,
        gives_attempt_back: true,
        code: "timeout".into(),
        detail: String::new(),
    };
    failed.push(all[0], retry);
    store.mark(claim.token, &failed).await.unwrap();
    assert_eq!(count(&store, to_orders(pending(of("ordres")))).await.pending, []);
    assert_eq!(reroute(&store, pending(of("ordres"))).await.n_skipped, Some(1));
    assert_eq!(count(&store, to_orders(tried(of("ordres")))).await.pending[0].messages, 1);
    assert_eq!(reroute(&store, tried(of("ordres"))).await.n_messages, 1);
}

/// Three of a group's four message ids already exist at the new destination. One was chosen by the
/// producer, and one was generated for each destination.
#[tokio::test]
async fn a_message_already_at_the_new_destination_is_not_moved_and_does_not_block_its_group() {
    for is_dead in [false, true] {
        let db = Database::fresh().await;
        let enqueue = async |destination: &str, message_id: &str| {
            let sql =
                "SELECT outbox.enqueue('DESTINATION', 't', '{}', 'g', message_id => MESSAGE_ID)";
            let sql = sql.replace("DESTINATION", destination).replace("MESSAGE_ID", message_id);
            db.value::<i64>(&sql).await
        };
        let of_row = |id: i64| format!("(SELECT message_id FROM outbox.message WHERE id = {id})");
        let made_there = enqueue("orders", "NULL").await;
        let chosen = "'6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d'";
        enqueue("orders", chosen).await;
        let again = [
            enqueue("ordres", &of_row(made_there)).await,
            enqueue("ordres", chosen).await,
            enqueue("ordres", "NULL").await,
        ];
        enqueue("orders", &of_row(again[2])).await;
        let last = enqueue("ordres", "NULL").await;
        if is_dead {
            db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'defect' WHERE destination = 'ordres'")
                .await;
        }
        let selected = Operation { pending: !is_dead, ..operation(of("ordres")) };
        let done = reroute(&db.store(), selected).await;
        let counts = (done.n_messages, done.n_skipped, done.n_already_there);
        assert_eq!(counts, (1, Some(0), 3), "dead: {is_dead}");
        assert_eq!(ids_of(&db, "ordres").await, again);
        assert!(ids_of(&db, "orders").await.contains(&last));
        let twice = "SELECT count(*) - count(DISTINCT message_id) FROM outbox.message WHERE destination = 'orders'";
        assert_eq!(db.value::<i64>(twice).await, 0);
        assert_eq!(db.status(again[0]).await, if is_dead { "dead" } else { "pending" });
    }
}

#[tokio::test]
async fn pending_messages_can_be_discarded_on_request_and_this_is_audited() {
    let db = Database::fresh().await;
    let all = db.insert(3, "CASE WHEN i < 3 THEN 'ordres' ELSE 'orders' END", "NULL").await;
    claim_of(&db.store(), &[quota("ordres", 1)]).await;
    let url = db.url_as("outbox_admin").await;
    let discard = Request::Discard(Box::new(pending(of("ordres"))));
    let done = apply(&db.store_as(&url), &discard).await.unwrap();
    assert_eq!((done.n_messages, done.n_skipped), (1, Some(1)), "the other is claimed");
    assert_eq!(
        [ids_of(&db, "ordres").await, ids_of(&db, "orders").await].concat(),
        [all[0], all[2]]
    );
    let audit = "SELECT format('%s %s %s', action, selection ->> 'pending', details ? '2') FROM outbox.audit";
    assert_eq!(db.value::<String>(audit).await, "discard true t");
}

/// No role can change a destination or delete a pending message without an audit row.
#[tokio::test]
async fn only_an_operator_can_reroute_and_it_is_always_audited() {
    let db = Database::fresh().await;
    let id = db.pending(1).await[0];
    let call = "SELECT outbox.reroute(ARRAY[1], 'other', NULL, false, 'ada', '{}', 'r')";
    for role in ["outbox_relay", "outbox_producer"] {
        let client = connect_as(&db, role).await;
        refused(&client, call).await;
        refused(&client, "SELECT outbox.discard_pending(ARRAY[1], false, 'ada', '{}', 'r')").await;
    }
    let admin = connect_as(&db, "outbox_admin").await;
    refused(&admin, "UPDATE outbox.message SET destination = 'other'").await;
    refused(&admin, "DELETE FROM outbox.message").await;
    let without_a_reason = call.replace("'r')", "'')");
    assert!(admin.batch_execute(&without_a_reason).await.is_err());
    assert_eq!(ids_of(&db, "orders").await, [id]);
    admin.batch_execute(call).await.unwrap();
    assert_eq!(ids_of(&db, "other").await, [id]);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 1);
    let done = reroute(&db.store(), pending(with_ids(&[id]))).await;
    assert_eq!((done.n_messages, done.n_skipped), (1, Some(0)), "moved back by its id");
}

#[tokio::test]
async fn a_duplicate_at_the_new_destination_does_not_block_later_batches_of_its_group() {
    let db = Database::fresh().await;
    db.insert(5_200, "'ordres'", "'g'").await;
    db.run("SELECT outbox.enqueue('orders', 't', '{}', 'g', message_id) FROM outbox.message WHERE id = 1")
        .await;
    let done = reroute(&db.store(), pending(of("ordres"))).await;
    assert_eq!((done.n_messages, done.n_skipped, done.n_already_there), (5_199, Some(0), 1));
}
