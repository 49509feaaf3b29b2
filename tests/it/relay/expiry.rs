//! A destination's `max_age`: which messages expire, and how that affects groups and breakers.

use std::time::Duration;

use outbox::{Backoff, Destinations, RunPolicy};
use outbox_engine::{FullReport, Relay};
use outbox_publish::AwsPublisher;
use outbox_tests::Database;
use outbox_tests::endpoint::{Answer, Endpoint};
use serde_json::json;
use tokio_util::sync::CancellationToken;

const HOUR: u32 = 3_600;
const EXPIRED: &str = "not sent within the destination's max_age of 36000 s";

/// A relay with the privileges of `outbox_relay`. Messages to `orders` expire after ten hours, and
/// those to `other` never do.
struct Scene {
    db: Database,
    endpoint: Endpoint,
    relay: Relay<AwsPublisher>,
}

impl Scene {
    async fn new() -> Self {
        let (db, endpoint) = (Database::fresh().await, Endpoint::start());
        let target = endpoint.queue_url("orders.fifo");
        let orders = json!({"target": target, "max_age": "10h", "on_dead": "hold"});
        let to = Destinations::from_json(&json!({"orders": orders, "other": target}).to_string());
        let year = Duration::from_hours(24 * 365);
        let policy =
            RunPolicy { backoff: Backoff { base: year, max: year }, ..RunPolicy::default() };
        let store = db.store_as(&db.url_as("outbox_relay").await);
        let publisher = AwsPublisher::new(&endpoint.sdk_config());
        let relay = Relay::new(store, publisher, to.unwrap(), policy, "test".to_owned());
        Self { db, endpoint, relay }
    }

    async fn run(&self) -> FullReport {
        self.relay.run_for(Duration::ZERO, None, &CancellationToken::new()).await.unwrap()
    }

    /// Each message's `dead_reason`, or else its status.
    async fn states(&self) -> Vec<String> {
        self.db
            .value(
                "SELECT array_agg(coalesce(m.dead_reason, s.status) ORDER BY id)
                 FROM outbox.message AS m JOIN outbox.message_status AS s USING (id)",
            )
            .await
    }

    async fn first_error(&self) -> String {
        self.db.value("SELECT last_error FROM outbox.message ORDER BY id LIMIT 1").await
    }

    /// Lets the next attempt of the only due message fail.
    async fn fail_once(&self) {
        self.endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
        assert_eq!(self.run().await.counts.retried, 1);
    }
}

#[tokio::test]
async fn an_expired_message_is_dead_but_never_holds_its_group() {
    let scene = Scene::new().await;
    scene.db.insert(2, "'orders'", "CASE i WHEN 1 THEN 'g' END").await;
    scene.db.insert(1, "'other'", "NULL").await;
    scene.db.time_passes(2 * HOUR).await;
    scene.db.insert(1, "'orders'", "'g'").await;
    scene.db.time_passes(9 * HOUR).await;
    let report = scene.run().await;
    assert_eq!((report.expired, report.counts.dead, report.counts.drained), (2, 2, true));
    assert_eq!(scene.states().await, ["expired", "expired", "dispatched", "dispatched"]);
    assert_eq!(scene.endpoint.received().len(), 2);
    assert_eq!(scene.first_error().await, EXPIRED);
    let unsent =
        "SELECT count(*) FROM outbox.message WHERE last_error_code = 'expired' AND attempts = 0";
    assert_eq!(scene.db.value::<i64>(unsent).await, 2);
}

#[tokio::test]
async fn each_message_of_a_group_ages_from_its_own_due_time() {
    let scene = Scene::new().await;
    scene.db.insert(3, "'orders'", "CASE WHEN i < 3 THEN 'g' END").await;
    scene
        .db
        .run("UPDATE outbox.message SET available_at = now() + interval '20 hours' WHERE id <> 2")
        .await;
    scene.db.time_passes(11 * HOUR).await;
    assert_eq!(scene.run().await.expired, 1);
    scene.db.time_passes(10 * HOUR).await;
    scene.run().await;
    assert_eq!(scene.states().await, ["dispatched", "expired", "dispatched"]);
}

#[tokio::test]
async fn messages_expire_behind_a_pause_an_open_breaker_and_a_held_group() {
    for obstacle in [
        "INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('orders', now(), 'me')",
        "INSERT INTO outbox.destination (name, breaker_opened_at, probe_at) VALUES ('orders', now(), now() + interval '1 day')",
        // It was redriven a moment ago, so it is young enough to hold its group.
        "UPDATE outbox.message SET available_at = now(), dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = 1",
    ] {
        let scene = Scene::new().await;
        scene.db.insert(2, "'orders'", "'g'").await;
        scene.db.time_passes(11 * HOUR).await;
        scene.db.insert(1, "'orders'", "'g'").await;
        scene.db.run(obstacle).await;
        scene.run().await;
        assert_eq!(scene.states().await[1..], ["expired", "pending"], "{obstacle}");
        assert_eq!(scene.endpoint.calls(), 0);
    }
}

#[tokio::test]
async fn a_retrying_message_expires_on_time_and_unblocks_its_group() {
    let scene = Scene::new().await;
    scene.db.insert(1, "'orders'", "'g'").await;
    scene.db.time_passes(8 * HOUR).await;
    scene.fail_once().await;
    scene.db.insert(1, "'orders'", "'g'").await;
    scene.db.time_passes(3 * HOUR).await;
    scene.run().await;
    assert_eq!(scene.states().await, ["expired", "dispatched"]);
    assert_eq!(
        scene.first_error().await,
        format!("{EXPIRED}; the last attempt failed with InternalError")
    );
    // Neither the possible outage nor the expiry counts as an attempt.
    assert_eq!(scene.db.value::<i32>("SELECT attempts FROM outbox.message WHERE id = 1").await, 0);
}

#[tokio::test]
async fn a_redrive_restarts_the_expiry_clock_even_if_first_due_at_is_not_reset() {
    let scene = Scene::new().await;
    scene.db.pending(1).await;
    scene.db.time_passes(11 * HOUR).await;
    assert_eq!(scene.run().await.expired, 1);
    scene
        .db
        .run(
            "UPDATE outbox.message
             SET dead_at = NULL, dead_reason = NULL, available_at = now(), first_failed_at = NULL, first_due_at = created_at",
        )
        .await;
    scene.fail_once().await;
    scene.db.everything_is_due().await;
    scene.run().await;
    assert_eq!(scene.states().await, ["dispatched"]);
}

#[tokio::test]
async fn an_expired_message_neither_closes_a_breaker_nor_uses_up_its_trial() {
    let scene = Scene::new().await;
    // The scan for expired messages goes by the first failure and misses this one, so the trial
    // claims it.
    scene.db.pending(1).await;
    scene
        .db
        .run(
            "UPDATE outbox.message SET first_due_at = now() - interval '11 hours', first_failed_at = now(), available_at = now();
             INSERT INTO outbox.destination (name, failed_requests, breaker_opened_at, probe_at) VALUES ('orders', 3, now(), now())",
        )
        .await;
    let report = scene.run().await;
    assert_eq!((report.counts.claimed, report.expired, scene.endpoint.calls()), (1, 1, 0));
    let is_trial_due = "SELECT probe_at <= now() AND failed_probes = 0 FROM outbox.destination WHERE name = 'orders'";
    assert!(scene.db.value::<bool>(is_trial_due).await);

    scene.db.pending(1).await;
    assert_eq!(scene.run().await.counts.dispatched, 1);
}

#[tokio::test]
async fn a_leased_message_expires_only_after_its_lease_and_is_reported_as_possibly_sent() {
    let scene = Scene::new().await;
    scene.db.pending(1).await;
    scene.db.time_passes(11 * HOUR).await;
    let lease =
        "locked_until = now() + interval '1 hour', claim_token = gen_random_uuid(), attempts = 1";
    scene.db.run(&format!("UPDATE outbox.message SET {lease}")).await;
    assert_eq!(scene.run().await.expired, 0);
    scene.db.expire_leases().await;
    assert_eq!(scene.run().await.expired, 1);
    assert!(scene.first_error().await.ends_with("the target may have the message"));
    assert_eq!(scene.endpoint.calls(), 0);
}
