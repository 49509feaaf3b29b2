//! Cancel and reschedule. They either take effect before a relay claims the message, or report that
//! it is too late.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows.

use std::time::{Duration, SystemTime};

use outbox::{Mark, RunPolicy};
use outbox_ops::Operation;
use outbox_producer::{Change, NewMessage, Uuid, cancel, enqueue_strict, reschedule};
use outbox_store::Marks;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, committed, destinations, queue_at, relay};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_util::sync::CancellationToken;

use crate::application::commit_order::begun;
use crate::database::roles::{connect_as, refused};
use crate::operations::redrive::{apply, dead, redrive, redrive_with, with_ids};
use crate::operations::reroute::tried;
use crate::relay::bookmark::{catch_up, undisturbed_database};
use crate::relay::claim::{claim, claim_of, ids, quota};

fn tomorrow() -> SystemTime {
    SystemTime::now() + Duration::from_hours(24)
}

fn message(payload: &str) -> NewMessage {
    NewMessage::new("orders", "t", payload)
}

async fn claimed_ids(db: &Database) -> Vec<i64> {
    ids(&claim(&db.store(), &[quota("orders", 100)]).await)
}

async fn assert_too_late(producer: &Client, id: i64, state: &str) {
    assert_eq!(cancel(producer, id).await.unwrap(), Change::TooLate, "{state}");
    assert_eq!(reschedule(producer, id, tomorrow()).await.unwrap(), Change::TooLate, "{state}");
}

#[tokio::test]
async fn a_cancelled_message_is_never_sent_and_frees_its_group() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders.fifo"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
    let reminder = message("reminder").in_group("g").with_available_at(tomorrow());
    let reminder = db.enqueue([reminder, message("reset").in_group("g")]).await[0];
    assert_eq!(relay.run(None, &CancellationToken::new()).await.unwrap().dispatched, 0);

    let producer = connect_as(&db, "outbox_producer").await;
    assert_eq!(cancel(&producer, reminder).await.unwrap(), Change::Done);
    assert_eq!(cancel(&producer, reminder).await.unwrap(), Change::NotFound);
    db.everything_is_due().await;
    relay.run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!(endpoint.bodies(), ["reset"]);
}

/// The message id can be used again after the cancel.
#[tokio::test]
async fn cancel_and_reschedule_by_message_id_affect_only_the_given_destination() {
    let db = Database::fresh().await;
    let (mut producer, id) = (connect_as(&db, "outbox_producer").await, Uuid::new_v4());
    let order = message("first").with_message_id(id);
    db.enqueue([order.clone(), NewMessage { destination: "audit".into(), ..order }]).await;

    assert_eq!(reschedule(&producer, ("audit", id), tomorrow()).await.unwrap(), Change::Done);
    assert_eq!(cancel(&producer, ("orders", id)).await.unwrap(), Change::Done);
    assert_eq!(cancel(&producer, ("orders", id)).await.unwrap(), Change::NotFound);
    assert_eq!(reschedule(&producer, ("other", id), tomorrow()).await.unwrap(), Change::NotFound);
    committed(&mut producer, async |it| {
        enqueue_strict(it, &message("second").with_message_id(id)).await
    })
    .await
    .unwrap();
    let rows =
        "SELECT array_agg(concat_ws(' ', destination, payload, available_at > now()) ORDER BY id)
                FROM outbox.message";
    assert_eq!(db.value::<Vec<String>>(rows).await, ["audit first t", "orders second"]);
}

#[tokio::test]
async fn a_message_that_was_ever_claimed_cannot_be_changed() {
    let db = Database::fresh().await;
    let (store, producer) = (db.store(), connect_as(&db, "outbox_producer").await);
    let id = db.pending(1).await[0];
    assert_eq!(claimed_ids(&db).await, [id]);
    assert_too_late(&producer, id, "claimed").await;
    db.expire_leases().await;
    assert_too_late(&producer, id, "lease expired").await;

    let reroute = redrive_with(Operation { to: Some("other".into()), ..tried(with_ids(&[id])) });
    assert_eq!(apply(&store, &reroute).await.unwrap().n_messages, 1);
    assert_too_late(&producer, id, "rerouted").await;

    for mark in [Mark::Released, Mark::Dispatched { broker_message_id: "b".into() }] {
        let claim = claim_of(&store, &[quota("other", 1)]).await;
        let (state, mut marks) = (format!("{mark:?}"), Marks::default());
        marks.push(claim.messages[0].id, mark);
        store.mark(claim.token, &marks).await.unwrap();
        assert_too_late(&producer, id, &state).await;
    }

    let dead = dead(&db, 1, "orders", "x").await;
    assert_too_late(&producer, dead[0], "dead").await;
    assert_eq!(apply(&store, &redrive(with_ids(&dead))).await.unwrap().n_messages, 1);
    assert_too_late(&producer, dead[0], "redriven").await;
}

/// An operator's own SQL may clear the columns that show that the message was once claimed.
#[tokio::test]
async fn a_message_redriven_by_hand_cannot_be_cancelled_or_rescheduled() {
    let db = Database::fresh().await;
    let id = dead(&db, 1, "orders", "x").await[0];
    let operator = connect_as(&db, "outbox_admin").await;
    let redrive = "INSERT INTO outbox.audit (actor, action, n_messages, reason) VALUES ('test', 'redrive', 1, 'repaired');
                   UPDATE outbox.message SET dead_at = NULL, dead_reason = NULL, first_failed_at = NULL, attempts = 0,
                                             locked_until = NULL, claim_token = NULL, claimed_by = NULL";
    operator.batch_execute(redrive).await.unwrap();
    assert_too_late(&connect_as(&db, "outbox_producer").await, id, "redriven").await;
}

#[tokio::test]
async fn cancel_and_reschedule_apply_to_the_new_message_if_it_is_replaced_while_they_wait() {
    let id = Uuid::new_v4();
    let enqueue = format!("SELECT outbox.enqueue('orders', 't', 'p', message_id => '{id}')");
    for (call, expected) in [
        (format!("SELECT outbox.cancel('orders', '{id}')"), "cancelled"),
        (format!("SELECT outbox.reschedule('orders', '{id}', now())"), "rescheduled"),
    ] {
        let db = Database::fresh().await;
        db.run(&enqueue).await;
        let replacer = begun(&db, &format!("SELECT outbox.cancel(1); {enqueue}")).await;
        let producer = connect_as(&db, "outbox_producer").await;
        let (outcome, ()) = tokio::join!(producer.query_one(&call, &[]), async {
            db.lock_waits(1).await;
            replacer.batch_execute("COMMIT").await.unwrap();
        });
        assert_eq!(outcome.unwrap().get::<_, &str>(0), expected);
    }
}

#[tokio::test]
async fn an_uncommitted_cancel_holds_back_only_its_message_and_the_rest_of_its_group() {
    for (end, expected) in [("COMMIT", vec![3]), ("ROLLBACK", vec![2, 3, 5])] {
        let db = Database::fresh().await;
        db.insert(6, "'orders'", "CASE WHEN i <= 3 THEN 'g' WHEN i = 4 THEN 'h' END").await;
        let producer = begun(&db, "SELECT outbox.cancel(2), outbox.cancel(5)").await;
        assert_eq!(claimed_ids(&db).await, [1, 4, 6]);
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id IN (1, 4, 6)").await;
        assert_eq!(claimed_ids(&db).await, [0; 0]);
        producer.batch_execute(end).await.unwrap();
        assert_eq!(claimed_ids(&db).await, expected, "{end}");
    }
}

#[tokio::test]
async fn a_cancel_that_waits_for_a_claim_is_too_late_and_leaves_no_lock() {
    let db = Database::fresh().await;
    let id = db.pending(1).await[0];
    let claimer = db.connect().await;
    let lease = "BEGIN; UPDATE outbox.message
                 SET attempts = 1, claimed_by = 'a relay', locked_until = now() + interval '1 minute'";
    claimer.batch_execute(lease).await.unwrap();
    let producer = begun(&db, "").await;
    let (change, ()) = tokio::join!(cancel(&producer, id), async {
        db.lock_waits(1).await;
        claimer.batch_execute("COMMIT").await.unwrap();
    });
    assert_eq!(change.unwrap(), Change::TooLate);
    // The relay can mark the message while the producer's transaction is still open.
    db.run("SELECT FROM outbox.message FOR UPDATE NOWAIT").await;
}

#[tokio::test]
async fn a_snapshot_from_before_the_claim_cannot_cancel() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let producer = begun(&db, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    assert_eq!(claimed_ids(&db).await, [1]);
    let error = producer.batch_execute("SELECT outbox.cancel(1)").await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE));
}

#[tokio::test]
async fn a_rescheduled_message_is_claimed_when_due_even_if_the_bookmark_has_passed_it() {
    for group in ["NULL", "'g'"] {
        let db = undisturbed_database().await;
        let (store, producer) = (db.store(), connect_as(&db, "outbox_producer").await);
        let id = db.insert(1, "'orders'", group).await[0];
        assert_eq!(reschedule(&producer, id, tomorrow()).await.unwrap(), Change::Done);
        db.pending(300).await;
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 1").await;
        catch_up(&store).await;
        assert_eq!(claimed_ids(&db).await, [0; 0]);

        db.time_passes(3600).await;
        catch_up(&store).await;
        let past = SystemTime::UNIX_EPOCH;
        assert_eq!(reschedule(&producer, id, past).await.unwrap(), Change::Done);
        let is_overdue = "SELECT oldest_due_seconds >= 3600 FROM outbox.backlog";
        assert!(!db.value::<bool>(is_overdue).await, "{group}");
        assert_eq!(claimed_ids(&db).await, [id], "{group}");
    }
}

#[tokio::test]
async fn rescheduling_a_message_to_infinity_is_refused() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let error =
        db.client.batch_execute("SELECT outbox.reschedule(1, 'infinity')").await.unwrap_err();
    let error = error.as_db_error().unwrap();
    assert_eq!((error.code().code(), error.column()), ("22023", Some("available_at")));
}

#[tokio::test]
async fn only_a_producer_may_cancel_or_reschedule_and_row_level_security_applies() {
    let db = Database::fresh().await;
    db.insert(2, "CASE WHEN i = 1 THEN 'mine' ELSE 'theirs' END", "NULL").await;
    for role in ["outbox_consumer", "outbox_relay", "outbox_admin"] {
        let client = connect_as(&db, role).await;
        refused(&client, "SELECT outbox.cancel(1)").await;
        refused(&client, "SELECT outbox.change_unclaimed(1, NULL, true, NULL)").await;
    }
    db.run(
        "ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY tenant ON outbox.message TO outbox_producer USING (destination = 'mine')",
    )
    .await;
    let producer = connect_as(&db, "outbox_producer").await;
    assert_eq!(cancel(&producer, 2).await.unwrap(), Change::NotFound);
    assert_eq!(reschedule(&producer, 2, tomorrow()).await.unwrap(), Change::NotFound);
    let by_row_id_alone = "SELECT outbox.change_unclaimed(2, NULL, true, NULL)";
    producer.batch_execute(by_row_id_alone).await.unwrap();
    assert_eq!(cancel(&producer, 1).await.unwrap(), Change::Done);
    assert_eq!(db.value::<i64>("SELECT id FROM outbox.message").await, 2);
}
