//! `outbox health`

use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Ended, Process, eventually, program};
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket};
use tokio::process::Command;
use url::Url;

use super::sentence;
use crate::function::set_up;

/// Starts a relay and returns it with its health port.
async fn start(mut command: Command) -> (Process, String) {
    command.args(["relay", "--health-port", "0"]).env("AWS_EC2_METADATA_DISABLED", "true");
    let relay = Process::start(command);
    let listening = || async { relay.logged("listening for health probes") };
    let port = eventually("the listener", listening).await["port"].to_string();
    (relay, port)
}

async fn health(port: &str, more: &[&str]) -> Ended {
    let mut command = program("outbox");
    command.args(["health", "--port", port]).args(more);
    Process::start(command).ended().await
}

async fn wait_until_ready(port: &str) {
    let ready = || async { (health(port, &["--ready"]).await.code == Some(0)).then_some(()) };
    eventually("the relay to be ready", ready).await;
}

#[tokio::test]
async fn a_relay_is_alive_without_its_database_and_ready_once_it_has_reached_it() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let url = db.url_as("outbox_relay").await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    let limit = |n: i32| format!("ALTER ROLE {login} CONNECTION LIMIT {n}");
    db.run(&limit(0)).await;
    let (relay, port) = start(set_up("outbox", &url, &endpoint)).await;
    let n_failed = || relay.output().matches("run failed, retrying").count();
    eventually("a failed run", || async { (n_failed() > 0).then_some(()) }).await;
    assert_eq!(health(&port, &[]).await.code, Some(0));
    assert_eq!(health(&port, &["--ready"]).await.code, Some(1));

    db.run(&limit(-1)).await;
    wait_until_ready(&port).await;

    let before = n_failed();
    db.run(&limit(0)).await;
    let disconnect =
        format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{login}'");
    let failed_again = || async {
        db.run(&disconnect).await;
        (n_failed() > before).then_some(())
    };
    eventually("another failed run", failed_again).await;
    assert_eq!(health(&port, &["--ready"]).await.code, Some(0));
    relay.terminate();
    assert_eq!(relay.ended().await.code, Some(0));
}

#[tokio::test]
async fn a_relay_is_not_ready_while_its_database_is_read_only() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.pending(1).await;
    let url = db.url_as("outbox_relay").await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!("ALTER ROLE {login} SET default_transaction_read_only = on")).await;
    let (relay, port) = start(set_up("outbox", &url, &endpoint)).await;
    let n_failed = || relay.output().matches("run failed, retrying").count();
    eventually("two failed runs", || async { (n_failed() > 1).then_some(()) }).await;
    assert_eq!(health(&port, &["--ready"]).await.code, Some(1));

    db.run(&format!("ALTER ROLE {login} RESET default_transaction_read_only")).await;
    wait_until_ready(&port).await;
}

#[tokio::test]
async fn a_backlog_a_dead_message_and_an_open_breaker_do_not_fail_the_health_check() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    endpoint.answer_always(|_| Answer::error(403, "AccessDenied", "not yours"));
    db.pending(60).await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = 1").await;
    let (relay, port) = start(set_up("outbox", &db.url(), &endpoint)).await;
    eventually("the breaker to open", || async { relay.logged("breaker opened") }).await;
    wait_until_ready(&port).await;
    assert_eq!(super::outbox(&db.url(), &["status"]).await.code, Some(1));
}

#[tokio::test]
async fn a_frozen_relay_fails_its_health_check_while_another_one_passes() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let (frozen, port) = start(set_up("outbox", &db.url(), &endpoint)).await;
    let (_other, other_port) = start(set_up("outbox", &db.url(), &endpoint)).await;
    frozen.freeze();
    wait_until_ready(&other_port).await;
    let ended = health(&port, &[]).await;
    assert_eq!(ended.code, Some(1));
    assert!(sentence(&ended).contains("timed out"), "{}", ended.output);
    frozen.thaw();
    wait_until_ready(&port).await;
}

#[tokio::test]
async fn a_disabled_relay_is_ready_and_a_second_relay_cannot_take_its_port() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.env("OUTBOX_ENABLED", "false");
    let (_relay, port) = start(command).await;
    let ended = health(&port, &["--ready", "--output", "json"]).await;
    let answer: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!((answer["state"].as_str(), ended.code), (Some("disabled"), Some(0)));

    let mut second = set_up("outbox", &db.url(), &endpoint);
    second.args(["relay", "--health-port", &port]);
    let ended = Process::start(second).ended().await;
    assert_eq!(ended.code, Some(2));
    assert!(sentence(&ended).contains(&port), "{}", ended.output);
}

#[tokio::test]
async fn a_closed_port_a_stuck_relay_and_another_program_fail_the_health_check() {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = socket.local_addr().unwrap().port().to_string();
    let ended = health(&port, &[]).await;
    assert_eq!(ended.code, Some(1));
    assert!(sentence(&ended).contains("--health-port"), "{}", ended.output);

    let listener = socket.listen(1).unwrap();
    for (answer, expected) in [("stuck", "restart"), ("220 mail", "unexpected"), ("", "unexpected")]
    {
        let serve = async {
            listener.accept().await.unwrap().0.write_all(answer.as_bytes()).await.unwrap();
        };
        let (ended, ()) = tokio::join!(health(&port, &[]), serve);
        assert_eq!(ended.code, Some(1));
        assert!(ended.output.contains(expected), "{}", ended.output);
    }
}

#[tokio::test]
async fn a_relay_that_waits_for_aws_credentials_is_not_ready_and_stops_at_sigterm() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.env_remove("AWS_ACCESS_KEY_ID").env("AWS_CONTAINER_CREDENTIALS_FULL_URI", url);
    let (relay, port) = start(command).await;
    let ended = health(&port, &["--ready"]).await;
    assert!(ended.stdout.starts_with("starting"), "{}", ended.output);
    relay.terminate();
    assert_eq!(relay.ended().await.code, Some(0));
}
