//! Each database role has the privileges for its job, and no others.

use std::time::Duration;

use outbox::{Mark, NewMessage};
use outbox_ops::{MessageSelection, Page, Seen, Shown};
use outbox_store::{FailedRequests, Marks, Terms, Wanted};
use outbox_tests::{Database, committed};
use serde_json::json;
use tokio_postgres::{Client, NoTls};

use crate::operations::failures::note;
use crate::operations::purge::TestPurge;
use crate::operations::redrive::{apply, redrive};
use crate::operations::run_as;

pub(crate) async fn connect_as(db: &Database, role: &str) -> Client {
    let (client, connection) =
        tokio_postgres::connect(&db.url_as(role).await, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

pub(crate) async fn refused(client: &Client, sql: &str) {
    let error = client.batch_execute(sql).await.expect_err(sql);
    assert_eq!(
        error.code(),
        Some(&tokio_postgres::error::SqlState::INSUFFICIENT_PRIVILEGE),
        "{sql}"
    );
}

#[tokio::test]
async fn a_producer_can_enqueue_but_cannot_read_payloads_or_use_the_inbox() {
    let db = Database::fresh().await;
    let mut client = connect_as(&db, "outbox_producer").await;
    let message =
        NewMessage::new("orders", "order.placed.v1", "{}").with_message_id(uuid::Uuid::new_v4());
    let first = committed(&mut client, async |it| outbox_producer::enqueue(it, &message).await)
        .await
        .unwrap();
    assert_eq!(
        committed(&mut client, async |it| outbox_producer::enqueue(it, &message).await)
            .await
            .unwrap(),
        first
    );
    let insert = "INSERT INTO outbox.message (destination, message_type, payload) VALUES ('d', 't', 'p') RETURNING id";
    client.query_one(insert, &[]).await.unwrap();

    for sql in [
        "SELECT payload FROM outbox.message",
        "UPDATE outbox.message SET attempts = 0",
        "DELETE FROM outbox.message",
        "INSERT INTO outbox.message (destination, message_type, payload, dispatched_at) VALUES ('d', 't', 'p', now())",
        "SELECT * FROM outbox.dead_letter",
        "SELECT * FROM outbox.audit",
        "SELECT * FROM outbox.inbox",
        "SELECT outbox.receive('billing', gen_random_uuid())",
        "INSERT INTO outbox.inbox (consumer, message_id) VALUES ('billing', gen_random_uuid())",
    ] {
        refused(&client, sql).await;
    }
}

#[tokio::test]
async fn a_consumer_receives_and_does_nothing_else() {
    let db = Database::fresh().await;
    let mut client = connect_as(&db, "outbox_consumer").await;
    let id = uuid::Uuid::new_v4();
    assert!(
        committed(&mut client, async |it| outbox_producer::receive(it, "billing", id).await)
            .await
            .unwrap()
    );
    assert!(
        !committed(&mut client, async |it| outbox_producer::receive(it, "billing", id).await)
            .await
            .unwrap()
    );
    for sql in [
        "SELECT outbox.enqueue('d', 't', 'p')",
        "INSERT INTO outbox.message (destination, message_type, payload) VALUES ('d', 't', 'p')",
        "SELECT id FROM outbox.message",
        "SELECT * FROM outbox.inbox",
        "DELETE FROM outbox.inbox",
    ] {
        refused(&client, sql).await;
    }
}

#[tokio::test]
async fn only_consumers_record_failures_and_only_operators_read_them_or_give_up() {
    let db = Database::fresh().await;
    let record = note("billing", "a", Some("KeyError"));
    let statements = [
        (record.as_str(), "outbox_consumer"),
        ("SELECT FROM outbox.failing", "outbox_admin"),
        ("SELECT FROM outbox.inbox_failure", "outbox_admin"),
        (
            "SELECT outbox.give_up('billing', ARRAY[md5('a')::uuid], 'ada', '{}', 'r')",
            "outbox_admin",
        ),
        (
            &record.replace("note_failure", "do_note_failure").replace("false)", "false, NULL)"),
            "nobody",
        ),
        ("SELECT outbox.purge_failures(1)", "nobody"),
        ("DELETE FROM outbox.inbox_failure", "nobody"),
        ("UPDATE outbox.failing SET n_failures = 0", "nobody"),
    ];
    for role in ["outbox_producer", "outbox_relay", "outbox_consumer", "outbox_admin"] {
        let client = connect_as(&db, role).await;
        for (sql, allowed) in statements {
            if role == allowed {
                client.batch_execute(sql).await.expect(sql);
            } else {
                refused(&client, sql).await;
            }
        }
    }
    assert_eq!(db.value::<i64>("SELECT n_messages FROM outbox.audit").await, 1);
}

#[tokio::test]
async fn a_relay_can_claim_and_mark_but_not_change_a_messages_content() {
    let db = Database::fresh().await;
    db.pending(2).await;
    let store = db.store_as(&db.url_as("outbox_relay").await);
    store.check_version().await.unwrap();
    assert_eq!(store.due().await.unwrap().len(), 1);
    assert_eq!(
        outbox_ops::read_backlog(&store).await.unwrap().len(),
        1,
        "`outbox relay --until-drained` needs this"
    );
    assert_eq!(store.not_sent(&[], Duration::ZERO).await.unwrap().len(), 1, "it needs this too");
    let quotas = [crate::relay::claim::quota("orders", 9)];
    let claim = crate::relay::claim::claim_of(&store, &quotas).await;
    let mut marks = Marks::default();
    marks.push(claim.messages[0].id, Mark::Dispatched { broker_message_id: "b".into() });
    marks.push(claim.messages[1].id, Mark::Released);
    assert_eq!(store.mark(claim.token, &marks).await.unwrap().fenced, 0);

    let failed = FailedRequests {
        destination: "orders".into(),
        n_requests: 3,
        code: "c".into(),
        probe: None,
    };
    assert_eq!(store.requests_failed(&[failed]).await.unwrap(), ["orders"]);
    db.run("UPDATE outbox.destination SET probe_at = now()").await;
    let wanted =
        Wanted { probes: vec!["orders".into()], ungrouped: quotas.to_vec(), ..Wanted::default() };
    let terms = Terms {
        lease: Duration::from_mins(1),
        claimed_by: "test",
        max_bytes: u64::MAX,
        for_envelopes: false,
    };
    assert_eq!(store.claim(&wanted, 0..=1, terms).await.unwrap().messages.len(), 1);
    assert_eq!(store.recovered(&["orders".to_owned()]).await.unwrap(), ["orders"]);

    let client = connect_as(&db, "outbox_relay").await;
    for sql in [
        "INSERT INTO outbox.message (destination, message_type, payload) VALUES ('d', 't', 'p')",
        "SELECT outbox.enqueue('d', 't', 'p')",
        "UPDATE outbox.message SET payload = 'other'",
        "UPDATE outbox.message SET destination = 'other'",
        "DELETE FROM outbox.message",
        "INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('d', now(), 'relay')",
        "INSERT INTO outbox.audit (actor, action, n_messages, reason) VALUES ('a', 'redrive', 1, 'r')",
    ] {
        refused(&client, sql).await;
    }
}

#[tokio::test]
async fn an_admin_can_purge_and_redrive_but_not_change_a_messages_content() {
    let db = Database::fresh().await;
    db.pending(2).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days' WHERE id = 1")
        .await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = 2").await;
    let url = db.url_as("outbox_admin").await;
    let store = db.store_as(&url);
    store.check_version().await.unwrap();
    assert_eq!(TestPurge::of(&url).run().await.unwrap().purged, 1);
    assert_eq!(outbox_ops::read_backlog(&store).await.unwrap().len(), 1);
    assert_eq!(apply(&store, &redrive(MessageSelection::default())).await.unwrap().n_messages, 1);

    let listed: Page = run_as(&store, "ada", json!({"command": "list"})).await;
    assert_eq!(listed.messages.iter().map(|item| item.id).collect::<Vec<_>>(), [2]);
    let show = json!({"command": "show", "id": 2, "payload": true, "headers": true});
    assert!(run_as::<Shown>(&store, "ada", show).await.messages[0].payload.is_some());
    let tail = json!({"command": "tail_poll", "after": 0, "followed": []});
    assert_eq!(run_as::<Vec<Seen>>(&store, "ada", tail).await.len(), 1);

    let client = connect_as(&db, "outbox_admin").await;
    for sql in [
        "SELECT outbox.enqueue('d', 't', 'p')",
        "UPDATE outbox.message SET payload = 'other'",
        "UPDATE outbox.message SET dispatched_at = now()",
        "UPDATE outbox.audit SET reason = 'other'",
        "DELETE FROM outbox.audit",
    ] {
        refused(&client, sql).await;
    }
}

/// Tests changes made with manual SQL. The CLI writes the change and its audit row in one
/// statement.
#[tokio::test]
async fn an_admin_changes_a_message_only_with_a_row_in_the_audit() {
    let db = Database::fresh().await;
    db.pending(2).await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = 2").await;
    let client = connect_as(&db, "outbox_admin").await;
    let later = "UPDATE outbox.message SET available_at = now() + interval '1 year' WHERE id = 1";
    for sql in [
        later,
        "UPDATE outbox.message SET message_id = gen_random_uuid()",
        "UPDATE outbox.message SET first_failed_at = now() WHERE id = 1",
        "UPDATE outbox.message SET locked_until = now() + interval '1 year' WHERE id = 1",
        "UPDATE outbox.message SET locked_until = 'infinity', claim_token = gen_random_uuid() WHERE id = 1",
        "UPDATE outbox.message SET attempts = 99 WHERE id = 1",
        "UPDATE outbox.message SET locked_until = now() + interval '59 minutes' WHERE id = 1",
        "UPDATE outbox.message SET locked_until = now(), claim_token = gen_random_uuid(), attempts = 99 WHERE id = 1",
        "UPDATE outbox.message SET locked_until = NULL, claim_token = gen_random_uuid() WHERE id = 1",
        "UPDATE outbox.message SET locked_until = now(), claim_token = gen_random_uuid(), available_at = now() WHERE id = 1",
        "UPDATE outbox.message SET dead_at = NULL, dead_reason = NULL WHERE id = 2",
    ] {
        refused(&client, sql).await;
    }
    let audit = "INSERT INTO outbox.audit (actor, action, n_messages, reason) VALUES ('ada', 'postpone', 1, 'r')";
    client.batch_execute(audit).await.unwrap();
    refused(&client, later).await; // The audit row was in another transaction.
    for [first, second] in [[later, audit], [audit, later]] {
        client.batch_execute(&format!("BEGIN; {first}; {second}; COMMIT")).await.unwrap();
    }
    let postponed = "SELECT count(*) FROM outbox.message WHERE available_at > now()";
    assert_eq!(db.value::<i64>(postponed).await, 1);
}
