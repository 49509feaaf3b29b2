//! Which receivers would get a message, according to `outbox doctor` and `outbox show`.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Bus, Database, Queue, Topic};
use serde_json::{Value, json};
use tokio::process::Command;

use super::command;
use super::sources::{expect_exit, json_of};

/// A topic whose only subscription has that filter on attributes.
pub(super) async fn filtered_topic(queue: &Queue, policy: Value) -> Topic {
    let topic = Topic::standard().await;
    let sns = aws_sdk_sns::Client::new(&Queue::sdk_config());
    let subscribe = sns.subscribe().topic_arn(topic.arn()).protocol("sqs");
    let subscribe = subscribe.endpoint(queue.arn().await).attributes("RawMessageDelivery", "true");
    subscribe.attributes("FilterPolicy", policy.to_string()).send().await.unwrap();
    topic
}

async fn enqueue(db: &Database, message_type: &str, payload: Value, headers: Value) {
    db.run(&format!(
        "INSERT INTO outbox.message (destination, message_type, payload, headers)
         VALUES ('orders', '{message_type}', '{payload}', '{headers}')"
    ))
    .await;
}

/// `outbox` with the one destination `orders`, against the local emulator.
fn outbox(url: &str, orders: &Value, args: &str) -> Command {
    let mut command = command(url, &args.split(' ').collect::<Vec<_>>());
    command.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
    command.env("AWS_ENDPOINT_URL", Queue::endpoint_url()).env("AWS_EC2_METADATA_DISABLED", "true");
    command
}

/// Runs `doctor`, and checks the severity and a part of the text of each finding about receivers.
pub(super) async fn assert_finds(doctor: Command, expected: &[(&str, &str)]) {
    let has_problem = expected.iter().any(|(severity, _)| *severity == "problem");
    let report = json_of(doctor, has_problem.into()).await;
    let all = report["findings"].as_array().unwrap().iter();
    let found: Vec<_> =
        all.filter(|it| it["subject"].as_str().unwrap().starts_with("receivers")).collect();
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (finding, (severity, text)) in found.iter().zip(expected) {
        let has_text = finding["advice"].as_str().unwrap().contains(text);
        assert!(finding["severity"] == *severity && has_text, "{text}: {found:#?}");
    }
    assert!(!report.to_string().contains("s3cret"), "{report}");
}

pub(super) const COMPARED: (&str, &str) = ("note", "compared");

#[tokio::test]
async fn doctor_names_a_missing_attribute_and_suggests_a_setting_that_fixes_delivery() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    let topic = filtered_topic(&queue, json!({"eventType": ["booked"]})).await;
    let (url, plain) = (db.url_as("outbox_relay").await, json!(topic.arn()));
    assert_finds(outbox(&url, &plain, "doctor"), &[("note", "no waiting or recent")]).await;

    enqueue(&db, "booked", json!("s3cret"), json!({"token": "s3cret"})).await;
    let advice = ("problem", r#""type_attribute": "eventType""#);
    assert_finds(outbox(&url, &plain, "doctor"), &[advice, COMPARED]).await;

    let fixed = json!({"target": topic.arn(), "type_attribute": "eventType"});
    assert_finds(outbox(&url, &fixed, "doctor"), &[("ok", "1 of 1 types")]).await;
    enqueue(&db, "moved", json!({}), json!({})).await;
    expect_exit(outbox(&url, &fixed, "relay --until-drained"), 0).await;
    assert_eq!(queue.received(1).await.len(), 1);
    let sent_to_nobody = ("problem", "nobody would receive messages of type moved:");
    assert_finds(outbox(&url, &fixed, "doctor"), &[sent_to_nobody, COMPARED]).await;
}

/// The emulator delivers such a message, but AWS doesn't.
#[tokio::test]
async fn a_quote_in_one_messages_header_is_a_problem_only_if_binary_attributes_are_turned_off() {
    let (db, queue, audit) =
        (Database::fresh().await, Queue::standard().await, Queue::standard().await);
    let topic = filtered_topic(&queue, json!({"message_type": ["booked"]})).await;
    topic.deliver_to(&audit).await;
    enqueue(&db, "booked", json!({}), json!({"trace": r#"{"id": "s3cret"}"#})).await;
    for _ in 0..8 {
        enqueue(&db, "booked", json!({"longer": 1}), json!({"trace": "plain"})).await;
    }
    let url = db.url_as("outbox_admin").await;
    let plain = json!({"target": topic.arn(), "binary_headers": []});
    let fix = r#"in attribute trace. Remove the destination's "binary_headers": []"#;
    assert_finds(outbox(&url, &plain, "doctor"), &[("problem", fix), COMPARED]).await;
    let shown = json_of(outbox(&url, &plain, "show 1"), 0).await["wire"][0].to_string();
    let has_all_parts =
        ["SNS drops it", "binary_headers", "outbox replay"].iter().all(|it| shown.contains(it));
    assert!(has_all_parts && !shown.contains("s3cret"), "{shown}");

    let fixed = json!(topic.arn());
    assert_finds(outbox(&url, &fixed, "doctor"), &[("ok", "1 of 1 types")]).await;
    let text = expect_exit(outbox(&url, &fixed, "show 1 --headers"), 0).await.stdout;
    assert!(text.contains(r#"trace (Binary): {"id": "s3cret"}"#), "{text}");

    db.run(
        r#"UPDATE outbox.message SET content_type = 'text/plain; charset="utf-8"' WHERE id = 2"#,
    )
    .await;
    assert_finds(outbox(&url, &fixed, "doctor"), &[("ok", "1 of 1 types")]).await;
}

#[tokio::test]
async fn a_filter_does_not_see_a_binary_header() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    let topic = filtered_topic(&queue, json!({"depot": ["north"]})).await;
    enqueue(&db, "booked", json!({}), json!({"depot": "north"})).await;
    let to = json!({"target": topic.arn(), "binary_headers": ["depot"]});
    let doctor = outbox(&db.url_as("outbox_admin").await, &to, "doctor");
    assert_finds(doctor, &[("problem", "take depot out of binary_headers"), COMPARED]).await;

    db.run(r#"UPDATE outbox.message SET headers = '{"depot": "\"north\""}'"#).await;
    let doctor = outbox(&db.url_as("outbox_admin").await, &json!(topic.arn()), "doctor");
    assert_finds(doctor, &[("problem", "so it goes as Binary"), COMPARED]).await;
}

#[tokio::test]
async fn doctor_reports_a_filter_that_matches_nothing_even_beside_an_unfiltered_subscription() {
    let (db, queue, audit) = tokio::join!(Database::fresh(), Queue::standard(), Queue::standard());
    let topic = filtered_topic(&queue, json!({"region": ["eu"]})).await;
    topic.deliver_to(&audit).await;
    let doctor = || outbox(&db.url(), &json!(topic.arn()), "doctor");
    let missing = "would miss messages of type booked: attribute region is missing";
    enqueue(&db, "booked", json!({}), json!({})).await;
    assert_finds(doctor(), &[("problem", missing), COMPARED]).await;

    // The sample keeps the one message without the header.
    for _ in 0..10 {
        enqueue(&db, "booked", json!({}), json!({"region": "eu"})).await;
    }
    assert_finds(doctor(), &[("note", missing), ("note", "compared 5 of 11")]).await;

    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'").await;
    enqueue(&db, "booked", json!({}), json!({"region": "us"})).await;
    assert_finds(doctor(), &[("note", "Found no match for sqs ")]).await;
}

#[tokio::test]
async fn doctor_checks_messages_against_an_eventbridge_rule_that_filters_on_the_detail_field() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    let bus = Bus::missing().create().await;
    bus.deliver_to(&queue, r#"{"detail": {"state": ["paid"]}}"#).await;
    let doctor =
        |detail| outbox(&db.url(), &json!({"target": bus.arn(), "detail": detail}), "doctor");
    enqueue(&db, "changed", json!({"state": "paid"}), json!({})).await;
    let wrapped = ("problem", "detail.state is missing). The payload is under detail.data");
    assert_finds(doctor("wrapped"), &[wrapped, COMPARED]).await;
    assert_finds(doctor("payload"), &[("ok", "each has a receiver")]).await;

    enqueue(&db, "changed", json!({"state": "s3cret"}), json!({})).await;
    enqueue(&db, "listed", json!([1]), json!({})).await;
    let dead = ("problem", "mark messages of type listed as dead");
    let by_value = ("note", "nobody would receive some messages of type changed");
    assert_finds(doctor("payload"), &[dead, by_value, COMPARED]).await;
}

#[tokio::test]
async fn doctor_finds_one_oversized_message_among_many_small_ones_of_its_type() {
    let (db, queue, topic) = tokio::join!(Database::fresh(), Queue::standard(), Topic::standard());
    topic.deliver_to(&queue).await;
    enqueue(&db, "booked", json!("x".repeat(5000)), json!({})).await;
    for _ in 0..10 {
        enqueue(&db, "booked", json!({}), json!({})).await;
    }
    let doctor = outbox(&db.url(), &json!({"target": topic.arn(), "max_bytes": 2048}), "doctor");
    assert_finds(doctor, &[("problem", "some messages of type booked as dead"), COMPARED]).await;
}

#[tokio::test]
async fn doctor_says_what_its_sample_leaves_out() {
    let (db, queue, topic) = tokio::join!(Database::fresh(), Queue::standard(), Topic::standard());
    topic.deliver_to(&queue).await;
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload)
         SELECT 'orders', 't' || i % 600, '{}' FROM generate_series(1, 10001) AS i",
    )
    .await;
    let expected = [
        ("note", "types were not compared"),
        ("note", "the backlog"),
        ("note", "500 of 600 types"),
    ];
    assert_finds(outbox(&db.url(), &json!(topic.arn()), "doctor"), &expected).await;
}

#[tokio::test]
async fn doctor_checks_a_subscribers_retry_and_dead_letter_settings() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let doctor = || {
        let mut doctor = outbox(&db.url(), &json!(endpoint.custom_bus_arn("shop")), "doctor");
        doctor.env("AWS_ENDPOINT_URL", endpoint.url());
        doctor
    };
    assert_finds(doctor(), &[("note", "CheckReceivers=true")]).await;

    enqueue(&db, "booked", json!({}), json!({})).await;
    let bus = endpoint.custom_bus_arn("shop");
    let arn = format!("{}:subscriber/billing/1", bus.rsplit_once(':').unwrap().0);
    let listed = json!({"Name": "billing", "SubscriberArn": arn, "State": "RUNNING"});
    endpoint.answer_lookup("ListSubscribers", json!({ "Subscribers": [listed] }));
    let unread = ("note", "can't tell whether subscriber billing drops events");
    assert_finds(doctor(), &[("note", "can't tell whether anybody"), COMPARED, unread]).await;

    let received = ("ok", "each has a receiver");
    let dead_letters = json!({"Arn": "arn:aws:sqs:us-east-1:000000000000:dead"});
    let longest = json!({"MaxRetryAttempts": 185, "MaxEventAgeInSeconds": 86_400});
    let function = json!({"TargetArn": "arn:aws:lambda:us-east-1:000000000000:function:bill"});
    for (settings, expected) in [
        (json!({}), vec![received, ("problem", "after 5 retries or 300 seconds")]),
        (json!({"RetryPolicy": longest}), vec![received, ("note", "Give it a dead-letter queue")]),
        (
            json!({"OnFailureConfiguration": dead_letters}),
            vec![received, ("note", "only the event's id")],
        ),
        (json!({"OnFailureConfiguration": dead_letters, "RetryPolicy": longest}), vec![received]),
        (
            json!({"OnFailureConfiguration": dead_letters, "RetryPolicy": longest, "InvokeConfiguration": function}),
            vec![received, ("note", "REQUEST_RESPONSE"), ("note", "MaxBatchSize")],
        ),
    ] {
        endpoint.answer_lookup("DescribeSubscriber", settings);
        assert_finds(doctor(), &expected).await;
    }
    assert_eq!(endpoint.received(), []);
}

#[tokio::test]
async fn show_prints_the_wire_form_and_hides_the_content_that_was_not_requested() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    let topic = filtered_topic(&queue, json!({"eventType": ["booked"]})).await;
    let bus = Bus::missing().create().await;
    bus.deliver_to(&queue, r#"{"detail-type": ["booked"]}"#).await;
    enqueue(&db, "booked", json!({"card": "in-payload"}), json!({"token": "in-header"})).await;
    let url = db.url_as("outbox_admin").await;
    for (to, expected) in [
        (
            json!({"target": topic.arn(), "subject_from": "header:token"}),
            ["receive it: nobody", "eventType is missing", "subject       in-header"],
        ),
        (json!(bus.arn()), ["receive it: somebody", "to-queue: matches", r#""data":{"card""#]),
        (
            json!({"target": queue.url(), "envelope": "cloudevents"}),
            ["message_type (String): booked", "token (String): in-header", "specversion"],
        ),
    ] {
        let text = expect_exit(outbox(&url, &to, "show 1 --payload --headers"), 0).await.stdout;
        assert!(expected.iter().all(|it| text.contains(it)), "{text}");
        for (flag, hidden) in [("--payload", "in-header"), ("--headers", "in-payload")] {
            let shown = json_of(outbox(&url, &to, &format!("show 1 {flag}")), 0).await;
            assert!(shown["wire"][0]["form"].is_object(), "{shown}");
            assert!(!shown.to_string().contains(hidden), "{shown}");
        }
    }
}
