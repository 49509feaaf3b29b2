//! A hold ends with its reason: when `on_dead` becomes `continue`, or when its dead message reaches
//! the destination's `max_age`.

use std::time::Duration;

use outbox::{Destinations, NewMessage, RunPolicy};
use outbox_engine::Relay;
use outbox_publish::AwsPublisher;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, eventually};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::operations::redrive::{apply, redrive, with_ids};

/// The queues refuse the body `bad`. The destination `ledger` always holds its groups for good.
struct Scene {
    db: Database,
    endpoint: Endpoint,
}

impl Scene {
    async fn new() -> Self {
        let (db, endpoint) = (Database::fresh().await, Endpoint::start());
        endpoint.answer_always(|request| {
            let refused = request.entries.iter().filter(|entry| entry.body == "bad");
            Answer::fail(refused.map(|entry| entry.id.as_str()), "InvalidMessageContents")
        });
        Self { db, endpoint }
    }

    fn destinations(&self, options: &Value) -> Destinations {
        let mut orders = options.clone();
        orders["target"] = json!(self.endpoint.queue_url("orders.fifo"));
        let all = json!({"orders": orders, "ledger": self.endpoint.queue_url("ledger.fifo")});
        Destinations::from_json(&all.to_string()).unwrap()
    }

    /// A relay with the privileges of `outbox_relay`, and these options for `orders`.
    async fn relay(&self, options: &Value) -> Relay<AwsPublisher> {
        let store = self.db.store_as(&self.db.url_as("outbox_relay").await);
        let publisher = AwsPublisher::new(&self.endpoint.sdk_config());
        let to = self.destinations(options);
        Relay::new(store, publisher, to, RunPolicy::default(), "test".to_owned())
    }

    /// One run; returns what has been accepted so far.
    async fn run(&self, relay: &Relay<AwsPublisher>) -> Vec<String> {
        relay.run_for(Duration::ZERO, None, &CancellationToken::new()).await.unwrap();
        self.endpoint.bodies()
    }

    async fn enqueue(&self, destination: &str, group: &str, body: &str) {
        self.db.enqueue([NewMessage::new(destination, "t", body).in_group(group)]).await;
    }

    /// Unlike [`Database::time_passes`], this ages dead messages too.
    async fn hours_pass(&self, hours: u32) {
        self.db
            .run(&format!(
                "UPDATE outbox.message
                 SET created_at = created_at - passed, available_at = available_at - passed, dead_at = dead_at - passed,
                     first_failed_at = first_failed_at - passed, first_due_at = first_due_at - passed
                 FROM make_interval(hours => {hours}) AS passed"
            ))
            .await;
    }

    async fn held(&self) -> String {
        let held = "SELECT concat(string_agg(destination || '/' || message_group, ' ' ORDER BY id))
                    FROM outbox.dead_letter WHERE holds_group";
        self.db.value(held).await
    }

    /// The next wake of a relay with these options, in whole hours.
    async fn wake_in_hours(&self, options: &Value) -> Option<u64> {
        let store = self.db.store().for_destinations(&self.destinations(options));
        let wake = store.next_wake(&["ledger", "orders"].map(str::to_owned), None, 0).await;
        wake.unwrap().map(|wake| (wake.delay.as_secs() + 600) / 3_600)
    }
}

fn continuing() -> Value {
    json!({"on_dead": "continue"})
}

fn expiring() -> Value {
    json!({"max_age": "10h"})
}

/// As in a rolling deploy. Both relays have recorded their targets before the groups are held.
#[tokio::test]
async fn a_relay_with_continue_releases_the_groups_that_another_has_held() {
    let scene = Scene::new().await;
    let (old, new) = (scene.relay(&json!({})).await, scene.relay(&continuing()).await);
    scene.run(&new).await;
    for destination in ["orders", "ledger"] {
        for body in ["bad", "first", "second"] {
            scene.enqueue(destination, "g", body).await;
        }
    }
    assert_eq!(scene.run(&old).await, [""; 0]);
    assert_eq!(scene.held().await, "orders/g ledger/g");
    assert_eq!(scene.wake_in_hours(&continuing()).await, Some(0));

    assert_eq!(scene.run(&new).await, ["first", "second"]);
    assert_eq!(scene.held().await, "ledger/g");
    assert_eq!(scene.db.count("dead").await, 2);
}

#[tokio::test]
async fn a_new_relay_also_ends_the_holds_behind_which_nothing_waits() {
    for options in [continuing(), expiring()] {
        let scene = Scene::new().await;
        scene.enqueue("orders", "g", "bad").await;
        scene.enqueue("ledger", "g", "bad").await;
        scene.run(&scene.relay(&json!({})).await).await;
        scene.hours_pass(11).await;
        scene.run(&scene.relay(&options).await).await;
        assert_eq!(scene.held().await, "ledger/g", "{options}");
    }
}

/// The message of `g` fails first after three hours, and dies after six. That of `h` is enqueued
/// then, and dies at once after another two.
#[tokio::test]
async fn a_hold_ends_when_its_message_reaches_max_age_counted_from_its_enqueue() {
    let scene = Scene::new().await;
    let relay = scene.relay(&expiring()).await;
    scene.enqueue("orders", "g", "bad").await;
    scene.hours_pass(3).await;
    scene.endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
    scene.run(&relay).await;
    scene.hours_pass(3).await;
    scene.run(&relay).await;
    scene.enqueue("orders", "h", "bad").await;
    scene.hours_pass(2).await;
    scene.run(&relay).await;
    assert_eq!(scene.wake_in_hours(&expiring()).await, None, "nothing waits");

    scene.enqueue("orders", "g", "g2").await;
    scene.enqueue("orders", "h", "h2").await;
    assert_eq!(scene.wake_in_hours(&json!({})).await, None, "only an operator ends these holds");
    let mut sent = Vec::new();
    for (hours_left, held, body) in [(2, "orders/g orders/h", "g2"), (6, "orders/h", "h2")] {
        assert_eq!(scene.wake_in_hours(&expiring()).await, Some(hours_left));
        scene.hours_pass(u32::try_from(hours_left).unwrap() - 1).await;
        assert_eq!(scene.run(&relay).await, sent);
        assert_eq!(scene.held().await, held);
        scene.hours_pass(1).await;
        sent.push(body);
        assert_eq!(scene.run(&relay).await, sent);
    }
    let reasons = "SELECT array_agg(dead_reason ORDER BY id) FROM outbox.dead_letter";
    assert_eq!(scene.db.value::<Vec<String>>(reasons).await, ["refused", "refused"]);
}

#[tokio::test]
async fn a_redrive_after_the_end_of_a_hold_restarts_the_age_and_can_hold_the_group_again() {
    let scene = Scene::new().await;
    let relay = scene.relay(&expiring()).await;
    scene.enqueue("orders", "g", "bad").await;
    scene.run(&relay).await;
    scene.hours_pass(11).await;
    scene.enqueue("orders", "g", "second").await;
    assert_eq!(scene.run(&relay).await, ["second"]);

    apply(&scene.db.store(), &redrive(with_ids(&[1]))).await.unwrap();
    scene.enqueue("orders", "g", "third").await;
    for _ in 0..2 {
        assert_eq!(scene.run(&relay).await, ["second"]);
    }
    scene.endpoint.answer_always(|_| Answer::Accept);
    apply(&scene.db.store(), &redrive(with_ids(&[1]))).await.unwrap();
    assert_eq!(scene.run(&relay).await, ["second", "bad", "third"]);
}

#[tokio::test]
async fn a_running_relay_ends_a_hold_when_its_time_comes() {
    let scene = Scene::new().await;
    let (relay, stop) = (scene.relay(&expiring()).await, CancellationToken::new());
    scene.enqueue("orders", "g", "bad").await;
    let (run, ()) = tokio::join!(relay.run_for(Duration::from_mins(5), None, &stop), async {
        eventually("the hold", async || (scene.held().await == "orders/g").then_some(())).await;
        scene.hours_pass(9).await;
        scene.enqueue("orders", "g", "second").await;
        scene.hours_pass(1).await;
        eventually("the send", async || (scene.endpoint.bodies() == ["second"]).then_some(()))
            .await;
        stop.cancel();
    });
    run.unwrap();
}

/// A statement reads 5,000 holds. The first 6,000 by name are young.
#[tokio::test]
async fn a_run_checks_every_page_of_holds_and_passes_a_locked_one() {
    let scene = Scene::new().await;
    let columns = "destination, message_group, created_at, dead_at, dead_reason, holds_group";
    let values = "'orders', 'g' || i + 10000, now() - (i > 6000)::integer * interval '11 hours', now(), 'refused', true";
    scene.db.fill(11_000, columns, values).await;
    scene.enqueue("orders", "g21000", "last").await;
    assert_eq!(scene.wake_in_hours(&expiring()).await, Some(0), "too many to know, so it polls");

    let mut other = scene.db.connect().await;
    let _lock = Database::hold(&mut other, 7_000).await;
    assert_eq!(scene.run(&scene.relay(&expiring()).await).await, ["last"]);
    let n_held = "SELECT count(*) FROM outbox.message WHERE holds_group";
    assert_eq!(scene.db.value::<i64>(n_held).await, 6_001);
}
