//! A relay with missing or invalid AWS credentials reports how to fix them, and affects neither
//! messages nor other relays.

use std::path::PathBuf;
use std::time::Duration;

use outbox::{Destination, RunPolicy, Target};
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Function, Process, destinations, queue_at, relay};
use serde_json::json;
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use crate::cli::sentence;
use crate::function::{MINUTE, set_up};

/// The messages are untouched, and no circuit breaker has counted a failure.
async fn assert_nothing_changed(db: &Database, n_messages: i64) {
    let untouched = "SELECT count(*) FROM outbox.message
        WHERE attempts = 0 AND available_at IS NULL AND locked_until IS NULL AND last_error IS NULL";
    assert_eq!(db.value::<i64>(untouched).await, n_messages);
    let failing = "SELECT count(*) FROM outbox.destination WHERE failed_requests > 0 OR breaker_opened_at IS NOT NULL";
    assert_eq!(db.value::<i64>(failing).await, 0);
}

#[tokio::test]
async fn refused_credentials_end_the_run_and_leave_messages_and_breaker_as_they_were() {
    for (status, code, attempts) in [
        (403, "ExpiredToken", 3), // The SDK fetches new credentials, and tries again.
        (403, "InvalidClientTokenId", 1),
        (403, "SignatureDoesNotMatch", 1),
        (400, "UnrecognizedClientException", 1),
    ] {
        let db = Database::fresh().await;
        let endpoint = Endpoint::start();
        endpoint.answer_always(move |_| Answer::error(status, code, "not yours"));
        db.insert(60, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i % 10 END").await;
        // Without the error, the run would keep polling for a minute.
        let policy = RunPolicy { linger: MINUTE, ..RunPolicy::default() };
        let to = destinations(
            ["orders", "idle"].map(|name| queue_at(name, &endpoint.queue_url("q.fifo"))),
        );
        let relay = relay(&db, &endpoint.sdk_config(), to, policy);
        let report = relay.run_for(MINUTE, None, &CancellationToken::new()).await.unwrap();
        let fault = report.own_fault.unwrap();
        assert!(code.starts_with(&fault.code) && fault.detail.contains("renew them"), "{fault:?}");
        assert!(endpoint.calls() <= 3 * attempts, "{code}: {}", endpoint.calls());
        assert_nothing_changed(&db, 60).await;

        endpoint.answer_always(|_| Answer::Accept);
        let report = relay.run_for(Duration::ZERO, None, &CancellationToken::new()).await.unwrap();
        assert_eq!((report.counts.dispatched, report.own_fault), (60, None), "{code}");
    }
}

/// The destination's region doesn't know the account. Another relay left its breaker open and due
/// for a trial request.
#[tokio::test]
async fn a_destination_that_refuses_the_credentials_does_not_block_one_that_accepts_them() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|request| {
        let is_abroad = request.target.ends_with("abroad");
        if is_abroad { Answer::error(403, "InvalidClientTokenId", "?") } else { Answer::Accept }
    });
    let abroad =
        Target::Queue { url: endpoint.queue_url("abroad"), region: Some("af-south-1".into()) };
    let to =
        [Destination::new("abroad", abroad), queue_at("orders", &endpoint.queue_url("orders"))];
    let relay = relay(&db, &endpoint.sdk_config(), destinations(to), RunPolicy::default());
    for n_accepted in [30, 0] {
        db.run(
            "INSERT INTO outbox.destination (name, failed_requests, last_error_code, breaker_opened_at, probe_at)
             VALUES ('abroad', 3, 'InvalidClientTokenId', now(), now())
             ON CONFLICT (name) DO UPDATE SET probe_at = now()",
        )
        .await;
        db.insert(30, "'abroad'", "NULL").await;
        db.insert(n_accepted, "'orders'", "NULL").await;
        let report = relay.run_for(Duration::ZERO, None, &CancellationToken::new()).await.unwrap();
        assert_eq!(report.counts.dispatched, n_accepted.unsigned_abs(), "{report:?}");
        assert_eq!((report.own_fault, report.counts.retried, report.counts.dead), (None, 0, 0));
    }
    assert!(endpoint.calls() <= 9, "{}", endpoint.calls());
}

#[tokio::test]
async fn a_function_with_an_expired_token_fails_its_invocation_with_the_code() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|_| Answer::error(403, "ExpiredToken", "it has expired"));
    db.pending(3).await;
    let relay = Function::start(set_up("relay", &db.url(), &endpoint)).await;
    let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "ExpiredToken", "{error}");
    assert_nothing_changed(&db, 3).await;
}

/// Runs the command as on a developer's machine: with a profile of `missing_credentials/config`, no
/// access key, and no instance metadata.
pub(crate) fn with_aws_profile(mut command: Command, profile: &str) -> Command {
    let home = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("it/targets/missing_credentials");
    command
        .env_remove("AWS_ACCESS_KEY_ID")
        .env_remove("AWS_SECRET_ACCESS_KEY")
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("HOME", &home)
        .env("AWS_CONFIG_FILE", home.join("config"))
        .env("AWS_PROFILE", profile);
    command
}

#[tokio::test]
async fn without_credentials_the_relay_exits_with_the_same_sign_in_advice_as_doctor() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(3).await;
    for (profile, advice) in [
        ("sso", "aws sso login --profile sso"),
        ("console", "aws login --profile console"),
        ("broken", "credential_process of the AWS profile \"broken\""),
        ("nonesuch", "has no such profile"),
        ("default", "there are no AWS credentials"),
    ] {
        for args in [&["relay"][..], &["relay", "--until-drained"]] {
            let mut command = with_aws_profile(set_up("outbox", &db.url(), &endpoint), profile);
            command.args(args).env("OUTBOX_LOG_LEVEL", "error");
            let ended = Process::start(command).ended().await;
            assert_eq!(ended.code, Some(2), "{}", ended.output);
            assert!(sentence(&ended).contains(advice), "{}", ended.output);
            assert!(!ended.output.contains("s3cret"), "{}", ended.output);
        }
        let mut command = with_aws_profile(set_up("outbox", &db.url(), &endpoint), profile);
        command.args(["doctor", "--as", "relay"]);
        let output = Process::start(command).ended().await.output;
        assert_eq!(output.matches(advice).count(), 1, "{output}");
    }
    assert_eq!(endpoint.calls(), 0);
    assert_nothing_changed(&db, 3).await;
}

#[tokio::test]
async fn a_relay_authenticates_with_the_credential_process_of_a_profile() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(3).await;
    let mut command = with_aws_profile(set_up("outbox", &db.url(), &endpoint), "process");
    command.args(["relay", "--until-drained"]).env_remove("AWS_REGION");
    let ended = Process::start(command).ended().await;
    assert_eq!((ended.code, endpoint.accepted().len()), (Some(0), 3), "{}", ended.output);
}

#[tokio::test]
async fn a_relay_without_a_region_names_the_destination_that_needs_one() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.arg("relay").env("AWS_REGION", " ").env("AWS_CONFIG_FILE", "/dev/null");
    let ended = Process::start(command).ended().await;
    assert_eq!(ended.code, Some(2), "{}", ended.output);
    let output = sentence(&ended);
    assert!(output.contains("destination orders") && output.contains("set AWS_REGION"), "{output}");
}
