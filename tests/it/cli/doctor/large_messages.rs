//! What `outbox doctor` reports about large messages, their bucket, and subscriptions that filter
//! on the body.

use aws_sdk_s3::types::NoncurrentVersionExpiration;
use outbox_tests::endpoint::Answer;
use outbox_tests::{Bucket, Database, Process, Queue, ScriptedS3, Topic};
use serde_json::{Value, json};

use super::{findings, problem, read, severities};
use crate::cli::command;
use crate::repository::markdown::page;

fn advice<'a>(findings: &'a [[String; 3]], of: &str, expected: &str) -> &'a [String; 3] {
    let mut found =
        findings.iter().filter(|[_, subject, advice]| subject == of && advice.contains(expected));
    found
        .next()
        .unwrap_or_else(|| panic!("no finding about {of} contains {expected}: {findings:?}"))
}

#[tokio::test]
async fn doctor_checks_that_the_bucket_exists_and_that_enqueue_and_send_limits_agree() {
    let db = Database::fresh().await;
    let queue = Queue::of_at_most(262_144).await;
    let bucket = Bucket::create().await;
    let missing = format!("s3://missing-{}", bucket.name());
    let to = |claim_check: Option<&str>| match claim_check {
        Some(place) => json!({ "target": queue.url(), "max_bytes": 262_144, "claim_check": place }),
        None => json!({ "target": queue.url(), "max_bytes": 262_144 }),
    };
    let destinations = json!({
        "there": to(Some(&bucket.archive_url())), "missing": to(Some(&missing)), "plain": to(None),
    });
    let url = db.url_as("outbox_relay").await;
    let (found, code) = findings(&url, &destinations).await;
    assert_eq!(code, Some(1), "{found:?}");
    assert!(problem(&found, "destination missing").contains("does not exist: create it"));
    assert_eq!(advice(&found, "destination there", "large messages exists")[0], "ok");

    // Running the SQL from the note clears the note.
    let [severity, _, note] = advice(&found, "destination there", "INSERT INTO");
    assert_eq!(severity, "note");
    db.run(note.split('`').nth(1).unwrap()).await;
    db.run("INSERT INTO outbox.destination (name, max_bytes) VALUES ('plain', 2000000)").await;
    let (found, _) = findings(&url, &destinations).await;
    assert!(
        !found.iter().any(|[_, of, text]| of == "destination there" && text.contains("INSERT"))
    );
    let too_much = problem(&found, "destination plain");
    assert!(too_much.contains("2000000 bytes") && too_much.contains("too_large"), "{too_much}");
    db.run(too_much.split('`').nth(1).unwrap()).await;
    let (found, _) = findings(&url, &destinations).await;
    assert!(!severities(&found, "destination plain").contains(&"problem"), "{found:?}");
}

/// Consumers may need a body for 56 days: 14 each in the queue and its dead-letter queue, and both
/// again after a redrive. So a lifecycle rule of 29 days is too short.
#[tokio::test]
async fn a_bucket_that_deletes_bodies_too_early_or_never_is_a_note() {
    let (db, queue, bucket) =
        (Database::fresh().await, Queue::standard().await, Bucket::create().await);
    let place = bucket.archive_url();
    let destinations = json!({ "orders": { "target": queue.url(), "claim_check": place } });
    let url = db.url_as("outbox_relay").await;
    let (found, _) = findings(&url, &destinations).await;
    assert_eq!(advice(&found, "destination orders", "forever")[0], "note");

    for (prefix, days, expected) in [
        ("outbox/", 29, Some("after 29 days")),
        ("", 29, Some("after 29 days")),
        ("elsewhere/", 29, Some("forever")),
        ("outbox/", 60, None),
    ] {
        bucket.delete_after(prefix, days).await;
        let (found, _) = findings(&url, &destinations).await;
        let mentions = |text: &str| found.iter().any(|[_, _, advice]| advice.contains(text));
        for text in ["after 29 days", "forever"] {
            assert_eq!(
                mentions(text),
                expected == Some(text),
                "{prefix:?}, {days} days: {found:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_versioned_bucket_needs_a_lifecycle_rule_that_expires_all_old_versions() {
    let (db, queue, bucket) =
        tokio::join!(Database::fresh(), Queue::standard(), Bucket::versioned());
    let destinations =
        json!({ "orders": { "target": queue.url(), "claim_check": bucket.archive_url() } });
    let manual = page("docs/guides/large-messages.md");
    let rules = manual.split('\'').find(|part| part.starts_with(r#"{"Rules""#)).unwrap();
    let rules: Value = serde_json::from_str(rules).unwrap();
    let days = rules["Rules"][0]["NoncurrentVersionExpiration"]["NoncurrentDays"].as_i64().unwrap();
    let all = NoncurrentVersionExpiration::builder().noncurrent_days(days.try_into().unwrap());
    let all_but_one = all.clone().newer_noncurrent_versions(1);
    for (old, keeps) in
        [(None, true), (Some(all_but_one.build()), true), (Some(all.build()), false)]
    {
        bucket.expire("outbox/", 60, old).await;
        let (found, _) = findings(&db.url(), &destinations).await;
        assert_eq!(
            found.iter().any(|[_, _, advice]| advice.contains("forever")),
            keeps,
            "{found:?}"
        );
    }
}

/// Like the relay's role in the template, which may only put objects.
#[tokio::test]
async fn denied_access_to_a_bucket_is_a_note_that_names_both_permissions() {
    let db = Database::fresh().await;
    let (queue, s3) = (Queue::standard().await, ScriptedS3::start());
    let orders: Value = json!({ "target": queue.url(), "claim_check": "s3://my-bucket/outbox" });
    s3.answer_next([Answer::error(403, "AccessDenied", "for now")]);
    let url = db.url_as("outbox_relay").await;
    let mut command = command(&url, &["doctor", "--output", "ndjson"]);
    command.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
    command.env("AWS_ENDPOINT_URL", Queue::endpoint_url()).env("AWS_ENDPOINT_URL_S3", s3.url());
    let ended = Process::start(command).ended().await;
    let found = read(&ended);
    let [severity, _, text] = advice(&found, "destination orders", "s3:ListBucket");
    assert_eq!(severity, "note");
    assert!(text.contains("s3:ListBucket") && text.contains("s3:PutObject"), "{text}");
    assert_eq!((s3.calls(), s3.contents().len()), (1, 0), "one request and no writes");
}

#[tokio::test]
async fn a_subscription_that_filters_on_the_body_is_a_note_if_there_is_an_envelope() {
    let db = Database::fresh().await;
    let (queue, topic) = (Queue::standard().await, Topic::standard().await);
    topic.deliver_by_body_to(&queue, &json!({ "country": ["no"] })).await;
    let destinations = json!({
        "plain": topic.arn(),
        "events": { "target": topic.arn(), "envelope": "cloudevents" },
    });
    let (found, _) = findings(&db.url_as("outbox_relay").await, &destinations).await;
    let finding = advice(&found, "destination events", "filtered by 1 ");
    assert!(finding[0] == "note" && finding[2].contains("under `data`"), "{finding:?}");
    let of_plain = found.iter().filter(|[_, subject, _]| subject == "destination plain");
    assert!(of_plain.clone().count() > 0);
    assert!(
        !of_plain.clone().any(|[_, _, advice]| advice.contains("FilterPolicyScope")),
        "{found:?}"
    );
}

/// Both break AWS's extended clients, which fetch large bodies from S3. Without raw delivery, they
/// don't find the S3 pointer inside the SNS notification. With several queues, the Java client
/// deletes the body while the other queues still need it.
#[tokio::test]
async fn doctor_notes_subscriptions_without_raw_delivery_and_queues_that_share_an_s3_body() {
    let db = Database::fresh().await;
    let topic = Topic::standard().await;
    let (raw, wrapped) = (Queue::standard().await, Queue::standard().await);
    topic.deliver_to(&raw).await;
    topic.deliver_wrapped_to(&wrapped).await;
    let bucket = Bucket::create().await;
    let destinations = json!({
        "plain": topic.arn(),
        "large": { "target": topic.arn(), "claim_check": bucket.archive_url() },
    });
    let (found, code) = findings(&db.url_as("outbox_relay").await, &destinations).await;
    assert_eq!(code, Some(0), "{found:?}");
    for name in ["plain", "large"] {
        let of = format!("destination {name}");
        assert_eq!(advice(&found, &of, "wraps the messages for 1 ")[0], "note");
    }
    let shared = advice(&found, "destination large", "2 queues share each body");
    assert!(shared[2].contains("withPayloadSupportEnabled(s3, bucket, false)"), "{shared:?}");
}

#[tokio::test]
async fn doctor_reads_every_subscription_of_a_large_topic() {
    let (db, topic) = (Database::fresh().await, Topic::standard().await);
    let mut queues = Vec::new();
    for n in 0..30 {
        let queue = Queue::standard().await;
        if n < 25 {
            topic.deliver_to(&queue).await;
        } else {
            topic.deliver_wrapped_to(&queue).await;
        }
        queues.push(queue);
    }
    let (found, _) = findings(&db.url(), &json!({ "orders": topic.arn() })).await;
    assert_eq!(advice(&found, "destination orders", "wraps the messages for 5 of")[0], "note");
}
