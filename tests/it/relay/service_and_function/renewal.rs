//! A relay keeps its connections until it has new ones.
//!
//! A *wake* is a small SQS message that starts a relay run.

use outbox_tests::proxy::Side;
use outbox_tests::{ClockShift, Database, Function, Queue, eventually};
use serde_json::json;
use url::Url;

use super::host::Host;
use super::scene::Scene;
use crate::cli::outbox;
use crate::function::{MINUTE, SESSIONS, set_up};

/// A relay that has sent a message. Its login is not a superuser, so connection limits apply.
struct Running {
    host: Host,
    clock: ClockShift,
    login: String,
}

async fn running(scene: &Scene) -> Running {
    let mut url = Url::parse(&scene.db.url_as("outbox_relay").await).unwrap();
    url.set_port(Some(scene.proxy.port)).unwrap();
    let (clock, mut command) = (ClockShift::build().await, scene.command());
    command.env("OUTBOX_DATABASE_URL", url.as_str());
    command.envs([("OUTBOX_DOORBELL", "false"), ("OUTBOX_BATCH_SIZE", "10")]);
    clock.shift(&mut command, 0);
    let host = scene.start(command).await;
    sends(scene, &host, 1).await;
    Running { host, clock, login: url.username().to_owned() }
}

/// With more than one batch, claims and marks overlap.
async fn sends(scene: &Scene, host: &Host, n_messages: usize) {
    scene.enqueue(n_messages).await;
    scene.drain(host).await;
}

async fn sessions(db: &Database) -> Vec<i32> {
    db.value(&format!("SELECT coalesce(array_agg(pid ORDER BY pid), '{{}}') {SESSIONS}")).await
}

async fn two_sessions(scene: &Scene, host: &Host) -> Vec<i32> {
    let has_two = async || {
        sends(scene, host, 50).await;
        Some(sessions(&scene.db).await).filter(|it| it.len() == 2)
    };
    eventually("a second connection", has_two).await
}

async fn replaces(scene: &Scene, host: &Host, old: &[i32]) {
    let are_gone = async || sessions(&scene.db).await.iter().all(|it| !old.contains(it));
    host.run_until("the old connections to close", are_gone).await;
    sends(scene, host, 1).await;
}

async fn limit_database(db: &Database, limit: i32) {
    db.run(&format!("ALTER DATABASE {} CONNECTION LIMIT {limit}", db.name())).await;
}

async fn fails_to_renew(host: &Host) {
    host.run_until("a warning", async || host.process().output().contains("could not renew")).await;
}

check!(a_relay_keeps_its_connections_while_the_database_is_full: service_with_one, function_with_one);
async fn a_relay_keeps_its_connections_while_the_database_is_full(scene: &Scene) {
    let Running { host, clock, .. } = running(scene).await;
    let old = two_sessions(scene, &host).await;
    limit_database(&scene.db, 0).await;
    clock.skip(30);
    fails_to_renew(&host).await;
    sends(scene, &host, 50).await;
    assert_eq!(sessions(&scene.db).await, old);
    assert!(host.process().output().contains("too many connections for database"));

    limit_database(&scene.db, -1).await;
    clock.skip(5);
    replaces(scene, &host, &old).await;
    host.stop_without_failures().await;
}

check!(at_the_logins_connection_limit_one_connection_closes_to_make_room: service_with_one, function_with_one);
async fn at_the_logins_connection_limit_one_connection_closes_to_make_room(scene: &Scene) {
    let Running { host, clock, login } = running(scene).await;
    let old = two_sessions(scene, &host).await;
    scene.db.run(&format!("ALTER ROLE {login} CONNECTION LIMIT 2")).await;
    clock.skip(30);
    replaces(scene, &host, &old).await;
    host.stop_without_failures().await;
}

check!(if_renewal_fails_the_relay_keeps_sending_on_its_last_connection: service_with_one, function_with_one);
async fn if_renewal_fails_the_relay_keeps_sending_on_its_last_connection(scene: &Scene) {
    let Running { host, clock, login } = running(scene).await;
    two_sessions(scene, &host).await;
    scene.db.run(&format!("ALTER ROLE {login} CONNECTION LIMIT 0")).await;
    clock.skip(30);
    fails_to_renew(&host).await;
    sends(scene, &host, 100).await;
    assert_eq!(sessions(&scene.db).await.len(), 1);
    assert!(!host.stop().await.contains("failed and is tried again"));
}

check!(messages_flow_during_a_slow_sign_in: service_with_one, function_with_one);
async fn messages_flow_during_a_slow_sign_in(scene: &Scene) {
    let Running { host, clock, .. } = running(scene).await;
    let old = two_sessions(scene, &host).await;
    let sign_in = scene.proxy.trap("connect", 1, Side::Request);
    clock.skip(30);
    scene.enqueue(50).await;
    tokio::join!(host.tick(), async {
        sign_in.sprung().await;
        eventually("the messages", async || scene.is_all_sent().await.then_some(())).await;
        sign_in.go_on();
    });
    replaces(scene, &host, &old).await;
    assert!(!host.stop().await.contains("could not renew"));
}

check!(the_first_run_after_a_freeze_follows_a_switchover: function_with_one);
async fn the_first_run_after_a_freeze_follows_a_switchover(scene: &Scene) {
    let green = scene.twin().await;
    let Running { host, clock, .. } = running(scene).await;
    scene.proxy.swap_database(scene.db.name(), green.name());
    green.pending(1).await;
    clock.skip(28);
    host.tick().await;
    assert_eq!(green.count("dispatched").await, 1);
}

check!(a_run_succeeds_if_its_connections_stopped_responding_during_a_short_lambda_freeze: function_with_one);
async fn a_run_succeeds_if_its_connections_stopped_responding_during_a_short_lambda_freeze(
    scene: &Scene,
) {
    let Running { host, clock, .. } = running(scene).await;
    sends(scene, &host, 100).await; // Only a busy connection sends its ping with the scan.
    scene.proxy.silence();
    clock.skip(2);
    sends(scene, &host, 1).await;
    assert!(!host.stop().await.contains("WARN"));
    scene.db.run(&format!("SELECT pg_terminate_backend(pid) {SESSIONS}")).await;
}

check!(a_failed_renewal_shows_in_status_and_fails_the_invocation_five_minutes_later: function_with_one);
async fn a_failed_renewal_shows_in_status_and_fails_the_invocation_five_minutes_later(
    scene: &Scene,
) {
    let Running { host, clock, login } = running(scene).await;
    let run = async || host.function().invoke(&json!({}), 10 * MINUTE).await;
    let status = async || outbox(&scene.db.url(), &["status", "--output", "json"]).await;
    scene.db.run(&format!("ALTER ROLE {login} NOLOGIN")).await;
    clock.skip(30);
    run().await.unwrap();
    let said = status().await;
    assert!(said.code == Some(1) && said.stdout.contains("connections_not_renewed"), "{said:?}");

    clock.skip(300);
    scene.enqueue(1).await;
    assert_eq!(run().await.unwrap_err()["errorType"], "database_sign_in");
    assert!(scene.is_all_sent().await);

    scene.db.run(&format!("ALTER ROLE {login} LOGIN")).await;
    clock.skip(5);
    run().await.unwrap();
    assert_eq!(status().await.code, Some(0));
}

check!(a_function_wakes_itself_if_its_new_connection_opens_after_the_run_has_ended: function_with_one);
async fn a_function_wakes_itself_if_its_new_connection_opens_after_the_run_has_ended(
    scene: &Scene,
) {
    let (green, wakes, clock) = tokio::join!(scene.twin(), Queue::standard(), ClockShift::build());
    let mut command = scene.command_with_wakes(&wakes);
    clock.shift(&mut command, 0);
    let host = scene.start(command).await;
    host.wake(&["wake"]).await;
    scene.proxy.swap_database(scene.db.name(), green.name());
    green.pending(1).await;
    let sign_in = scene.proxy.trap("connect", 1, Side::Answer);
    clock.skip(30);
    tokio::join!(host.wake(&["wake"]), async {
        let n_runs = || host.process().output().matches("run finished").count();
        eventually("a run on the old database", async || (n_runs() == 2).then_some(())).await;
        sign_in.go_on();
    });
    let is_sent = async || {
        host.deliver(&wakes).await;
        (green.count("dispatched").await == 1).then_some(())
    };
    eventually("the new database's message", is_sent).await;
}

check!(an_operators_command_never_uses_an_old_connection: function_with_one);
async fn an_operators_command_never_uses_an_old_connection(scene: &Scene) {
    let clock = ClockShift::build().await;
    let mut command = set_up("admin", &scene.db.url_as("outbox_admin").await, &scene.endpoint);
    clock.shift(&mut command, 0);
    let (admin, status) = (Function::start(command).await, json!({ "command": "status" }));
    admin.invoke(&status, MINUTE).await.unwrap();
    limit_database(&scene.db, 0).await;
    clock.skip(30);
    assert_eq!(admin.invoke(&status, MINUTE).await.unwrap_err()["errorType"], "database_busy");
}
