use super::*;

const QUEUE: &str = "arn:aws:sqs:eu-west-1:111122223333:orders";
const FIFO: &str = "arn:aws:sqs:eu-west-1:111122223333:orders.fifo";
const TOPIC: &str = "arn:aws:sns:eu-west-1:111122223333:orders";
const BUS: &str = "arn:aws:events:eu-west-1:111122223333:event-bus/shop";
const CUSTOM_BUS: &str =
    "arn:aws:events:eu-west-1:111122223333:event-busv2/shop/0123456789abcdefghijklmno";

fn orders(target: &str, mut options: Value) -> Destinations {
    options["target"] = json!(target);
    Destinations::from_json(&json!({ "orders": options }).to_string()).unwrap()
}

fn digest(destinations: &Destinations) -> String {
    destinations.digest("probe", Some("eu-west-1"), &|_| None)
}

/// With other values, `status` would report relays that differ only in their release.
#[test]
fn a_relay_that_sends_like_one_of_the_last_release_has_its_digest() {
    let fifo_topic = format!("{TOPIC}.fifo");
    for (target, options, expected) in [
        (QUEUE, json!({"ordered_groups": true}), "c748d54e"),
        (QUEUE, json!({"on_dead": "hold"}), "d63e2396"),
        (QUEUE, json!({"fair": true}), "4b558577"),
        (QUEUE, json!({"fair": true, "ordered_groups": false, "batch_groups": true}), "4b558577"),
        (FIFO, json!({"on_dead": "continue"}), "54776d0d"),
        (FIFO, json!({}), "052f07bf"),
        (FIFO, json!({"batch_groups": true}), "49587f6c"),
        (FIFO, json!({"on_dead": "hold", "max_age": "1h", "type_attribute": "kind"}), "37e8e8a5"),
        (TOPIC, json!({"ordered_groups": true, "binary_headers": []}), "90ad6c90"),
        (
            TOPIC,
            json!({"ordered_groups": true, "binary_headers": [], "subject_from": "type"}),
            "418e957a",
        ),
        (&*fifo_topic, json!({"binary_headers": []}), "8ff99944"),
        (BUS, json!({"ordered_groups": true}), "f987b943"),
        (
            BUS,
            json!({"ordered_groups": true, "source": "shop", "detail_type": "A B", "detail": "payload"}),
            "1bf1e3ea",
        ),
        (CUSTOM_BUS, json!({"on_dead": "continue"}), "d645a673"),
        (CUSTOM_BUS, json!({}), "670f1262"),
        (CUSTOM_BUS, json!({"batch_groups": true}), "69c462a6"),
    ] {
        assert_eq!(digest(&orders(target, options.clone())), expected, "{target} {options}");
    }
}

#[test]
fn the_digest_of_a_topic_with_binary_headers_never_changes() {
    assert_eq!(digest(&orders(TOPIC, json!({"binary_headers": ["a"]}))), "0ef272c6");
}

#[test]
fn a_queues_arn_and_all_its_urls_have_one_digest() {
    for url in [
        "https://sqs.eu-west-1.amazonaws.com/111122223333/orders",
        "https://sqs.eu-west-1.api.aws/111122223333/orders/",
        "https://eu-west-1.queue.amazonaws.com/111122223333/orders",
        "https://vpce-0a1b-2c3d.sqs.eu-west-1.vpce.amazonaws.com/111122223333/orders",
        "http://127.0.0.1:4566/111122223333/orders",
    ] {
        assert_eq!(digest(&orders(url, json!({}))), digest(&orders(QUEUE, json!({}))), "{url}");
    }
}

#[test]
fn a_default_that_is_written_out_changes_nothing() {
    let events = json!({"envelope": "cloudevents"});
    let bodies = json!({"claim_check": "s3://bodies"});
    for (target, plain, written_out) in [
        (QUEUE, json!({}), json!({"fair": false, "envelope": "raw", "on_dead": "continue"})),
        (QUEUE, json!({}), json!({"max_bytes": 1_048_576, "binary_headers": []})),
        (QUEUE, json!({}), json!({"ordered_groups": false})),
        (
            FIFO,
            json!({}),
            json!({"batch_groups": false, "on_dead": "hold", "ordered_groups": true}),
        ),
        (BUS, json!({}), json!({"source": "orders", "detail": "wrapped"})),
        (QUEUE, events, json!({"envelope": "cloudevents", "source": "/outbox/orders"})),
        (QUEUE, bodies, json!({"claim_check": "s3://bodies/", "claim_check_above": 1_048_576})),
        (QUEUE, json!({"max_age": "1h"}), json!({"max_age": "60m"})),
        (QUEUE, json!({"binary_headers": ["a", "b"]}), json!({"binary_headers": ["b", "a"]})),
    ] {
        let expected = digest(&orders(target, plain));
        assert_eq!(digest(&orders(target, written_out.clone())), expected, "{written_out}");
    }
}

#[test]
fn every_target_and_option_changes_the_digest() {
    let all = [
        orders(QUEUE, json!({})),
        orders(&QUEUE.replace("eu-west-1", "eu-west-2"), json!({})),
        orders(&QUEUE.replace("1111", "9999"), json!({})),
        orders(QUEUE, json!({"max_bytes": 262_144})),
        orders(QUEUE, json!({"fair": true})),
        orders(QUEUE, json!({"ordered_groups": true})),
        orders(QUEUE, json!({"envelope": "cloudevents"})),
        orders(QUEUE, json!({"envelope": "cloudevents", "source": "/shop"})),
        orders(QUEUE, json!({"claim_check": "s3://bodies"})),
        orders(QUEUE, json!({"claim_check": "s3://bodies", "claim_check_above": 5_000})),
        orders(QUEUE, json!({"on_dead": "hold"})),
        orders(QUEUE, json!({"max_age": "1h"})),
        orders(QUEUE, json!({"type_attribute": "kind"})),
        orders(QUEUE, json!({"binary_headers": ["a"]})),
        orders(FIFO, json!({})),
        orders(FIFO, json!({"batch_groups": true})),
        orders(FIFO, json!({"on_dead": "continue"})),
        orders(TOPIC, json!({})),
        orders(TOPIC, json!({"binary_headers": []})),
        orders(TOPIC, json!({"subject_from": "type"})),
        orders(TOPIC, json!({"subject_from": "header:type"})),
        orders(BUS, json!({})),
        orders(BUS, json!({"source": "shop"})),
        orders(BUS, json!({"detail_type": "shop"})),
        orders(BUS, json!({"detail": "payload"})),
        orders(BUS, json!({"detail": "payload_with_id"})),
        Destinations::from_json(&json!({ "ordres": QUEUE }).to_string()).unwrap(),
        Destinations::from_json(&json!({"orders": QUEUE, "more": QUEUE}).to_string()).unwrap(),
    ];
    assert_eq!(all.iter().map(digest).collect::<BTreeSet<_>>().len(), all.len());
}

#[test]
fn only_the_endpoints_that_a_destination_uses_count() {
    for (destinations, used) in [
        (orders(QUEUE, json!({})), &["SQS"][..]),
        (orders(TOPIC, json!({"claim_check": "s3://bodies"})), &["SNS", "S3"]),
        (orders(BUS, json!({})), &["EventBridge"]),
    ] {
        for service in ["SQS", "SNS", "S3", "EventBridge", "EventBridgeV2"] {
            let endpoint = |it: &str| (it == service).then(|| "http://127.0.0.1:4566".to_owned());
            let overridden = destinations.digest("probe", Some("eu-west-1"), &endpoint);
            assert_eq!(overridden != digest(&destinations), used.contains(&service), "{service}");
        }
    }
}

#[test]
fn the_destination_that_is_left_out_changes_nothing() {
    let with_probe = Destinations::from_json(&json!({"orders": QUEUE, "probe": FIFO}).to_string());
    assert_eq!(digest(&with_probe.unwrap()), digest(&orders(QUEUE, json!({}))));
}

#[test]
fn a_relay_for_one_source_has_the_digest_of_a_relay_for_all() {
    let options = json!({"target": format!("{QUEUE}-{{source}}"), "claim_check": "s3://bodies"});
    let shared = Destinations::shared_from_json(&json!({ "orders": options }).to_string()).unwrap();
    assert_eq!(digest(&shared.for_source("acme").unwrap()), digest(&shared));
}
