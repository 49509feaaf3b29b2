//! `doctor` in the relay function, and the check of the wake queue.
//!
//! The *doorbell* tells a running relay of a commit, with `LISTEN`/`NOTIFY`. A *wake* is a small
//! SQS message that starts a relay run. A *source* is one of many outboxes that a relay serves.

use outbox_tests::endpoint::Answer;
use outbox_tests::{
    Database, Function, LambdaAnswer, Process, Queue, ScriptedLambda, ScriptedS3, Topic, program,
};
use serde_json::{Value, json};
use tokio::process::Command;

use super::{MINUTE, PASSWORD, with_password};

fn command(name: &str, database_url: &str, destinations: &Value) -> Command {
    let mut command = program(name);
    command
        .env("OUTBOX_DATABASE_URL", database_url)
        .env("OUTBOX_DESTINATIONS", destinations.to_string())
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url())
        .env("AWS_EC2_METADATA_DISABLED", "true");
    command
}

async fn doctor(function: Command) -> Value {
    Function::start(function).await.invoke(&json!({ "command": "doctor" }), MINUTE).await.unwrap()
}

fn subjects<'a>(report: &'a Value, severity: &str) -> Vec<&'a str> {
    let findings = report["findings"].as_array().unwrap().iter();
    let findings = findings.filter(|finding| finding["severity"] == severity);
    findings.map(|finding| finding["subject"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn the_relays_doctor_checks_its_login_and_destinations_without_sending_messages() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    db.pending(1).await;
    let url = db.url_as("outbox_relay").await;
    let destinations = json!({ "orders": queue.url(), "gone": format!("{}-gone", queue.url()) });
    for (url, subject, severity) in [
        (with_password(&url, PASSWORD), "database", "problem"),
        (db.url_as("outbox_producer").await, "role", "problem"),
        (url, "role", "ok"),
    ] {
        let report = doctor(command("relay", &url, &destinations)).await;
        assert!(subjects(&report, severity).contains(&subject), "{report}");
        assert!(subjects(&report, "ok").contains(&"destination orders"), "{report}");
        assert!(subjects(&report, "problem").contains(&"destination gone"), "{report}");
        assert!(!report.to_string().contains(PASSWORD));
    }
    assert_eq!(db.count("pending").await, 1);
}

/// `outbox verify` relies on this answer.
#[tokio::test]
async fn the_admin_functions_doctor_reports_a_login_that_lacks_the_admins_role() {
    let db = Database::fresh().await;
    for role in ["pg_read_all_data", "outbox_producer"] {
        let mut admin = program("admin");
        admin.env("OUTBOX_DATABASE_URL", db.url_as(role).await);
        let report = doctor(admin).await;
        assert!(subjects(&report, "problem").contains(&"role"), "{report}");
        assert!(report.to_string().contains("GRANT outbox_admin TO"), "{report}");
    }
}

#[tokio::test]
async fn unreachable_sqs_is_a_problem_only_with_a_queue_target_or_a_wake_queue() {
    let (db, queue, topic) = tokio::join!(Database::fresh(), Queue::standard(), Topic::standard());
    topic.deliver_to(&queue).await;
    let check = async |target: &str, wake_queue: Option<&str>, severity| {
        // Every other service refuses the connection.
        let mut relay = program("relay");
        relay
            .env("AWS_ENDPOINT_URL_SNS", Queue::endpoint_url())
            .env("OUTBOX_DATABASE_URL", db.url())
            .env("OUTBOX_DESTINATIONS", json!({ "orders": target }).to_string())
            .env("OUTBOX_PROBE_QUEUE_URL", queue.url())
            .envs(wake_queue.map(|url| ("OUTBOX_WAKE_QUEUE_URL", url)));
        let report = doctor(relay).await;
        assert!(subjects(&report, severity).contains(&"probe queue"), "{report}");
        assert_eq!(report["healthy"], severity == "note", "{report}");
    };
    tokio::join!(
        check(topic.arn(), None, "note"),
        check(topic.arn(), Some(queue.url()), "problem"),
        check(queue.url(), None, "problem"),
    );
}

#[tokio::test]
async fn in_a_stack_the_relays_doctor_uploads_a_test_object_to_the_claim_check_bucket() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    let orders = json!({ "target": queue.url(), "claim_check": "s3://bodies/large" });
    let s3 = ScriptedS3::start();
    s3.answer_next([Answer::error(403, "AccessDenied", "no")]);
    for is_allowed in [false, true] {
        let mut relay = command("relay", &db.url(), &json!({ "orders": orders }));
        relay.env("OUTBOX_PROBE_QUEUE_URL", queue.url()).env("AWS_ENDPOINT_URL_S3", s3.url());
        let report = doctor(relay).await;
        assert_eq!(report["healthy"], is_allowed, "{report}");
        assert_eq!(s3.contents().contains_key("/bodies/large/_outbox_verify"), is_allowed);
        assert!(!report.to_string().contains("probe queue"), "{report}");
    }
}

#[tokio::test]
async fn lifecycle_rules_that_the_relay_may_not_read_are_a_note() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    let orders = json!({ "target": queue.url(), "claim_check": "s3://bodies/large" });
    let s3 = ScriptedS3::start();
    s3.answer_next([Answer::Accept, Answer::error(403, "AccessDenied", "no")]);
    let mut relay = command("relay", &db.url(), &json!({ "orders": orders }));
    relay.env("OUTBOX_PROBE_QUEUE_URL", queue.url()).env("AWS_ENDPOINT_URL_S3", s3.url());
    let report = doctor(relay).await;
    assert_eq!(report["healthy"], true, "{report}");
    assert!(report.to_string().contains("needs s3:GetLifecycleConfiguration"), "{report}");
}

#[tokio::test]
async fn doctor_explains_that_the_source_placeholder_cannot_select_a_custom_event_bus() {
    let (db, endpoint) = (
        Database::fresh().await,
        ScriptedLambda::start(LambdaAnswer::Refuse(404, "ResourceNotFoundException")),
    );
    for (name, is_explained) in [("shop-{source}", true), ("shop", false)] {
        let bus = format!("arn:aws:events:us-east-1:000000000000:event-busv2/{name}/{:025}", 1);
        let mut relay = command("relay", &db.url(), &json!({ "orders": bus }));
        relay.env("AWS_ENDPOINT_URL", endpoint.url());
        relay.env("OUTBOX_SOURCES", r#"[{"name": "acme", "schema": "outbox"}]"#);
        let event = json!({ "command": "doctor", "source": "acme" });
        let report = Function::start(relay).await.invoke(&event, MINUTE).await.unwrap();
        assert!(subjects(&report, "problem").contains(&"destination orders"), "{report}");
        assert_eq!(report.to_string().contains("{source} can't select"), is_explained, "{report}");
    }
}

#[tokio::test]
async fn every_doctor_reports_a_wake_queue_that_it_cannot_send_to() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    let destinations = json!({ "orders": queue.url() });
    for (suffix, severity) in [("", "ok"), ("-gone", "problem")] {
        let [relay, admin, mut outbox] = ["relay", "admin", "outbox"].map(|name| {
            let mut command = command(name, &db.url(), &destinations);
            command.env("OUTBOX_WAKE_QUEUE_URL", format!("{}{suffix}", queue.url()));
            command
        });
        outbox.args(["doctor", "--output", "json"]);
        let printed = serde_json::from_str(&Process::start(outbox).ended().await.stdout).unwrap();
        for report in [doctor(relay).await, doctor(admin).await, printed] {
            assert!(subjects(&report, severity).contains(&"wake queue"), "{report}");
            assert_eq!(report["healthy"], subjects(&report, "problem").is_empty());
        }
    }

    // The test wake starts no run.
    db.pending(1).await;
    let receive = aws_sdk_sqs::Client::new(&Queue::sdk_config()).receive_message();
    let wakes = receive.queue_url(queue.url()).send().await.unwrap();
    let record = json!({ "eventSource": "aws:sqs", "body": wakes.messages()[0].body() });
    let mut relay = command("relay", &db.url(), &destinations);
    relay.env("OUTBOX_WAKE_QUEUE_URL", queue.url());
    Function::start(relay).await.invoke(&json!({ "Records": [record] }), MINUTE).await.unwrap();
    assert_eq!(db.count("pending").await, 1);
}

/// `outbox verify` sends its test messages to the destination `_outbox_verify`.
#[tokio::test]
async fn the_destination_reserved_for_verify_is_hidden_and_refuses_redrives_and_replays() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    let destinations = json!({ "orders": queue.url() });
    let mut relay = command("relay", &db.url(), &destinations);
    relay.env("OUTBOX_PROBE_QUEUE_URL", queue.url());
    Function::start(relay).await.invoke(&json!({}), MINUTE).await.unwrap();
    let admin = Function::start(command("admin", &db.url(), &destinations)).await;
    let known =
        admin.invoke(&json!({ "command": "destinations" }), MINUTE).await.unwrap().to_string();
    assert!(known.contains("orders") && !known.contains("_outbox_verify"), "{known}");
    for verb in ["redrive", "replay"] {
        let event = json!({ "command": verb, "destination": "orders", "to": "_outbox_verify", "dry_run": true });
        let refusal = admin.invoke(&event, MINUTE).await.unwrap_err().to_string();
        assert!(refusal.contains("only for the probes"), "{refusal}");
    }
}

#[tokio::test]
async fn the_functions_report_a_doorbell_that_is_turned_off() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    for name in ["relay", "admin"] {
        let mut function = command(name, &db.url(), &json!({ "orders": queue.url() }));
        function.env("OUTBOX_DOORBELL", "false");
        let report = doctor(function).await.to_string();
        assert!(report.contains("off, because OUTBOX_DOORBELL is false"), "{name}: {report}");
    }
}
