//! Connections to AWS that die while a function is frozen.
//!
//! A *wake* is a small SQS message that starts a relay run.

use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::proxy::{Loss, Proxy};
use outbox_tests::{ClockShift, Database, Function, Queue, ScriptedS3, Secret, program};
use serde_json::{Value, json};
use url::Url;

use super::{LATE_RETRIES, MINUTE};

/// A function that reaches AWS through a proxy.
struct Scene {
    function: Function,
    aws: Proxy,
    clock: ClockShift,
}

impl Scene {
    async fn new(name: &str, db: &Database, aws_url: &str, more: &[(&str, &str)]) -> Self {
        let aws = Proxy::to(aws_url.trim_start_matches("http://").to_owned()).await;
        let (mut command, clock) = (program(name), ClockShift::build().await);
        clock.shift(&mut command, 0);
        command
            .env("OUTBOX_DATABASE_URL", db.url())
            .env("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", aws.port))
            .envs(LATE_RETRIES)
            .envs(more.iter().copied());
        Self { function: Function::start(command).await, aws, clock }
    }

    /// Simulates a freeze that breaks the connections. Only the wall clock advances by `seconds`.
    fn freeze(&self, seconds: u64, loss: Loss) {
        self.function.process.freeze();
        self.aws.lose(loss);
        self.clock.skip(seconds);
        self.function.process.thaw();
    }

    async fn invoke(&self, event: Value) -> Value {
        self.function.invoke(&event, 3 * MINUTE).await.unwrap()
    }
}

/// Returns how many dead connections the run after the freeze has tried.
async fn relay_after_a_freeze(
    seconds: u64,
    loss: Loss,
    target: fn(&Endpoint, &str) -> String,
) -> usize {
    let (db, endpoint, gate) = (Database::fresh().await, Endpoint::start(), Gate::closed());
    let targets = json!({ "orders": target(&endpoint, "orders") });
    let settings = [("OUTBOX_DESTINATIONS", &*targets.to_string())];
    let relay = Scene::new("relay", &db, endpoint.url(), &settings).await;
    // After its first answer, the relay opens more connections than the SDK has attempts.
    db.pending(100).await;
    endpoint.answer_next([Answer::Accept]);
    endpoint.answer_next((1..10).map(|_| Answer::Accept.behind(&gate)));
    tokio::join!(relay.invoke(json!({})), async {
        endpoint.calls_reached(10).await;
        gate.open();
    });

    relay.freeze(seconds, loss);
    db.pending(2).await;
    let report = relay.invoke(json!({})).await;
    assert_eq!((&report["dispatched"], &report["retried"]), (&json!(2), &json!(0)), "{report}");
    assert_eq!(endpoint.accepted().len(), 102);
    relay.aws.n_lost_requests()
}

#[tokio::test]
async fn a_relay_tries_no_old_connection_after_a_long_freeze() {
    assert_eq!(relay_after_a_freeze(60, Loss::Silence, Endpoint::topic_arn).await, 0);
}

#[tokio::test]
async fn after_a_short_freeze_a_retry_gets_a_new_connection() {
    assert!(relay_after_a_freeze(0, Loss::Reset, Endpoint::queue_url).await <= 1);
}

#[tokio::test]
async fn after_a_freeze_the_purge_uses_a_new_connection_to_s3() {
    let (db, s3) = (Database::fresh().await, ScriptedS3::start());
    let archive = [("OUTBOX_ARCHIVE", "s3://archive/outbox")];
    let purge = Scene::new("purge", &db, s3.url(), &archive).await;
    for _ in 0..2 {
        db.pending(1).await;
        db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
        assert_eq!(purge.invoke(json!({})).await["archived"], 1);
        purge.freeze(60, Loss::Reset);
    }
    assert_eq!(purge.aws.n_lost_requests(), 0);
}

#[tokio::test]
async fn after_a_freeze_the_admin_function_uses_new_connections_for_secrets_and_wakes() {
    let (db, wakes) = tokio::join!(Database::fresh(), Queue::standard());
    let owner = Url::parse(&db.url()).unwrap();
    let login = json!({ "username": owner.username(), "password": owner.password() });
    let secret = Secret::holding(&login.to_string()).await;
    let settings =
        [("OUTBOX_WAKE_QUEUE_URL", wakes.url()), ("OUTBOX_MIGRATION_SECRET_ARN", secret.arn())];
    let admin = Scene::new("admin", &db, &Queue::endpoint_url(), &settings).await;
    db.pending(1).await;
    for _ in 0..2 {
        admin.invoke(json!({ "command": "migrate" })).await;
        for command in ["pause", "resume"] {
            admin
                .invoke(json!({ "command": command, "destination": "orders", "reason": "a test", "operator": "ada" }))
                .await;
        }
        assert!(!wakes.bodies().await.is_empty());
        admin.freeze(60, Loss::Reset);
    }
    assert_eq!(admin.aws.n_lost_requests(), 0);
}

#[tokio::test]
async fn a_wake_tries_no_old_connection_even_after_a_short_freeze() {
    let (db, wakes) = tokio::join!(Database::fresh(), Queue::standard());
    let settings = [("OUTBOX_WAKE_QUEUE_URL", wakes.url())];
    let admin = Scene::new("admin", &db, &Queue::endpoint_url(), &settings).await;
    db.pending(1).await;
    for command in ["pause", "resume", "pause", "resume"] {
        let event = json!({ "command": command, "destination": "orders", "reason": "a test", "operator": "ada" });
        admin.invoke(event).await;
        admin.freeze(0, Loss::Silence);
    }
    assert!(!wakes.bodies().await.is_empty());
    assert_eq!(admin.aws.n_lost_requests(), 0);
}
