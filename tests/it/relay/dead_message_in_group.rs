//! `on_dead`: a group either continues without its dead message, or is held until an operator acts.

use outbox::{DeadReason, Destination, Mark, NewMessage, OnDead, RunPolicy};
use outbox_engine::Relay;
use outbox_publish::AwsPublisher;
use outbox_store::{Marks, Store};
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, destinations, queue_at, relay};
use tokio_util::sync::CancellationToken;

use crate::operations::discard::discard;
use crate::operations::redrive::{apply, redrive, with_ids};
use crate::relay::claim::{claim_of, quota};

/// A group whose first message the destination refuses, and one message of another group.
struct Scene {
    db: Database,
    endpoint: Endpoint,
    relay: Relay<AwsPublisher>,
    store: Store,
    group: Vec<i64>,
}

impl Scene {
    async fn of(on_dead: OnDead) -> Self {
        Self::with("orders", |orders| Destination { on_dead, ..orders }).await
    }

    async fn with(queue: &str, set: impl Fn(Destination) -> Destination) -> Self {
        let (db, endpoint) = (Database::fresh().await, Endpoint::start());
        let to = destinations([set(queue_at("orders", &endpoint.queue_url(queue)))]);
        let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
        let message =
            |body: &str, group: &str| NewMessage::new("orders", "t", body).in_group(group);
        let of_group = ["g1", "g2", "g3"].map(|body| message(body, "g"));
        let group = db.enqueue(of_group).await;
        db.enqueue([message("h1", "h")]).await;
        endpoint.answer_always(|request| {
            let refused = request.entries.iter().filter(|entry| entry.body == "g1");
            Answer::fail(refused.map(|entry| entry.id.as_str()), "InvalidMessageContents")
        });
        let store = db.store();
        Self { db, endpoint, relay, store, group }
    }

    /// One run; returns what the destination has accepted so far.
    async fn run(&self) -> Vec<String> {
        self.relay.run(None, &CancellationToken::new()).await.unwrap();
        self.endpoint.bodies()
    }

    /// Asserts that the group waits behind its dead head for two runs, and is reported as held.
    async fn assert_held(&self) {
        for _ in 0..2 {
            assert_eq!(self.run().await, ["h1"]);
        }
        assert_eq!(self.db.status(self.group[0]).await, "dead");
        let backlog = outbox_ops::read_backlog(&self.store).await.unwrap();
        assert_eq!((backlog[0].held_groups, backlog[0].held, backlog[0].dead), (1, 2, 1));
        let held = "SELECT message_group FROM outbox.dead_letter WHERE holds_group";
        assert_eq!(self.db.value::<String>(held).await, "g");
    }

    /// Asserts that no group is held.
    async fn assert_not_held(&self) {
        let backlog = outbox_ops::read_backlog(&self.store).await.unwrap();
        assert!(backlog.iter().all(|backlog| backlog.held_groups == 0), "{backlog:?}");
    }
}

#[tokio::test]
async fn by_default_a_fifo_group_waits_for_its_dead_message() {
    Scene::with("orders.fifo", |orders| orders).await.assert_held().await;
}

/// As after an upgrade from a release whose default was `continue`.
#[tokio::test]
async fn a_message_that_died_before_its_destination_held_groups_holds_nothing() {
    let continuing = |orders| Destination { on_dead: OnDead::Continue, ..orders };
    let mut scene = Scene::with("orders.fifo", continuing).await;
    assert_eq!(scene.run().await.len(), 3);

    let to = destinations([queue_at("orders", &scene.endpoint.queue_url("orders.fifo"))]);
    scene.relay = relay(&scene.db, &scene.endpoint.sdk_config(), to, RunPolicy::default());
    scene.db.enqueue([NewMessage::new("orders", "t", "g4").in_group("g")]).await;
    assert_eq!(scene.run().await[3..], ["g4"]);
    scene.assert_not_held().await;
}

#[tokio::test]
async fn with_continue_a_group_goes_on_without_its_dead_message() {
    let scene = Scene::of(OnDead::Continue).await;
    let mut accepted = scene.run().await;
    accepted.sort_unstable();
    assert_eq!(accepted, ["g2", "g3", "h1"]);
    assert_eq!(scene.db.status(scene.group[0]).await, "dead");
    scene.assert_not_held().await;
}

#[tokio::test]
async fn a_held_group_continues_in_order_when_its_head_is_redriven() {
    let scene = Scene::of(OnDead::Hold).await;
    scene.assert_held().await;
    scene.endpoint.answer_always(|_| Answer::Accept);
    apply(&scene.store, &redrive(with_ids(&scene.group[..1]))).await.unwrap();
    scene.assert_not_held().await;
    assert_eq!(scene.run().await, ["h1", "g1", "g2", "g3"]);
}

#[tokio::test]
async fn a_redriven_head_that_is_refused_again_holds_its_group_again() {
    let scene = Scene::of(OnDead::Hold).await;
    scene.assert_held().await;
    apply(&scene.store, &redrive(with_ids(&scene.group[..1]))).await.unwrap();
    scene.assert_held().await;
}

#[tokio::test]
async fn a_held_group_continues_when_its_dead_message_is_discarded() {
    let scene = Scene::of(OnDead::Hold).await;
    scene.assert_held().await;
    let discard = discard(with_ids(&scene.group[..1]));
    assert_eq!(apply(&scene.store, &discard).await.unwrap().n_messages, 1);
    scene.assert_not_held().await;
    assert_eq!(scene.run().await, ["h1", "g2", "g3"]);
}

/// The dead message stays in the table.
#[tokio::test]
async fn a_held_group_continues_without_its_dead_message_when_it_is_resumed() {
    let scene = Scene::of(OnDead::Hold).await;
    scene.assert_held().await;
    let as_admin = scene.db.store_as(&scene.db.url_as("outbox_admin").await);
    let resume = async |destination: &str, group: &str| {
        crate::operations::resume(&as_admin, destination, Some(group), "ops", "order 42 is void")
            .await
    };
    assert!(!resume("orders", "h").await && !resume("events", "g").await);
    assert!(resume("orders", "g").await);
    assert!(!resume("orders", "g").await, "nothing holds it any more");
    scene.assert_not_held().await;
    assert_eq!(scene.run().await, ["h1", "g2", "g3"]);
    assert_eq!(scene.db.status(scene.group[0]).await, "dead");
    let audit = "SELECT string_agg(format('%s %s %s %s', actor, action, selection, n_messages), ', ') FROM outbox.audit";
    let expected = r#"ops resume {"destination": "orders", "message_group": "g"} 1"#;
    assert_eq!(scene.db.value::<String>(audit).await, expected);
}

/// The mark's response was lost, and an operator resumes the group before the relay retries the
/// mark.
#[tokio::test]
async fn a_repeated_mark_does_not_hold_a_resumed_group_again() {
    let db = Database::fresh().await;
    let store = db.store();
    let ids = db
        .enqueue(["g1", "g2"].map(|body| NewMessage::new("orders", "t", body).in_group("g")))
        .await;
    let claim = claim_of(&store, &[quota("orders", 1)]).await;
    let mut marks = Marks::default();
    let (code, detail) = ("too_large".to_owned(), "9 bytes are over the limit".to_owned());
    let dead = Mark::Dead { reason: DeadReason::Defect, code, detail, holds_group: true };
    marks.extend([(ids[0], dead)]);
    let held = "SELECT count(*) FROM outbox.dead_letter WHERE holds_group";

    assert_eq!(store.mark(claim.token, &marks).await.unwrap().dead, 1);
    assert_eq!(db.value::<i64>(held).await, 1);
    assert!(
        crate::operations::resume(&store, "orders", Some("g"), "ops", "order 42 is void").await
    );
    assert_eq!(store.mark(claim.token, &marks).await.unwrap().dead, 1, "the token is still valid");
    assert_eq!(db.value::<i64>(held).await, 0);
}

/// The relay itself rejects the empty payload, before any request.
#[tokio::test]
async fn an_invalid_message_holds_its_group_too() {
    let scene = Scene::of(OnDead::Hold).await;
    scene.db.run("UPDATE outbox.message SET payload = '' WHERE payload = 'g1'").await;
    scene.assert_held().await;
}

#[tokio::test]
async fn a_group_with_two_dead_messages_counts_as_one_held_group() {
    let db = Database::fresh().await;
    db.insert(5, "'orders'", "'g'").await;
    db.insert(2, "'orders'", "'h'").await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true
         WHERE id IN (1, 3, 6)",
    )
    .await;
    let store = db.store();
    let backlog = &outbox_ops::read_backlog(&store).await.unwrap()[0];
    assert_eq!((backlog.held_groups, backlog.held, backlog.dead), (2, 4, 3));
    assert_eq!(store.due().await.unwrap()[0].held_groups, 2);

    let status = Box::pin(outbox_ops::status(&store, outbox_ops::StatusOptions::default())).await;
    let backlog = &status.unwrap().destinations[0].counts.backlog;
    assert_eq!((backlog.held_groups, backlog.held, backlog.dead), (2, 4, 3));
}
