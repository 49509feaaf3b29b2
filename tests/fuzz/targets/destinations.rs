//! Parsing the destinations setting. Any text either parses, or gives an error that says what is
//! allowed and leaks no secret.

use std::collections::BTreeSet;

use outbox::{Destinations, Target};
use outbox_fuzz::Dice;
use serde_json::Value;

const SECRET: &str = "S3cr3tC4n4ry";

const MAPS: [&str; 10] = [
    r#"{"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}"#,
    r#"{"orders": "https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo", "a": "arn:aws:sns:us-east-1:1:t"}"#,
    r#"{"events": {"target": "arn:aws:sns:eu-west-1:1:events.fifo", "max_bytes": 2048, "fair": true, "on_dead": "hold"}}"#,
    r#"{"e": {"target": "http://localhost:4566/000000000000/q", "envelope": "raw", "max_bytes": 1048576}}"#,
    r#"{"prices": {"target": "arn:aws:sqs:eu-west-1:1:prices.fifo", "batch_groups": true}}"#,
    r#"{"e": {"target": "https://eu-west-1.queue.amazonaws.com/1/q/", "on_dead": "continue", "fair": false}}"#,
    r#"{"e": {"target": "arn:aws:sqs:eu-west-1:1:q", "envelope": "cloudevents", "source": "https://shop.example/a%20b"}}"#,
    r#"{"e": {"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "s3://my-bucket/outbox", "claim_check_above": 262144}}"#,
    r#"{"q": "arn:aws-cn:sqs:cn-north-1:1:q", "q": "arn:aws:sqs:eu-west-1:1:q"}"#,
    "{}",
];

/// Invalid values into which a secret was pasted by mistake.
const MISPLACED_SECRETS: [&str; 22] = [
    r#""S3cr3tC4n4ry""#,
    r#""postgres://u:S3cr3tC4n4ry@db/shop""#,
    r#""https://u:S3cr3tC4n4ry@sqs.eu-west-1.amazonaws.com/1/q""#,
    r#""https://sqs.eu-west-1.amazonaws.com/1/q?X-Amz-Signature=S3cr3tC4n4ry""#,
    r#""https://sqs.eu-west-1.amazonaws.com/1/q#S3cr3tC4n4ry""#,
    r#"["S3cr3tC4n4ry"]"#,
    r#"{"target": "S3cr3tC4n4ry"}"#,
    r#"{"target": {"password": "S3cr3tC4n4ry"}}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "max_bytes": "S3cr3tC4n4ry"}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "fair": "S3cr3tC4n4ry, expected `x`"}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "envelope": "S3cr3tC4n4ry"}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "on_dead": "`S3cr3tC4n4ry\", expected "}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "on_dead": ["S3cr3tC4n4ry"]}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "max_bytes": [["S3cr3tC4n4ry"]]}"#,
    r#"{"target": "https://S3cr3tC4n4ry:x@h/1/q"}"#,
    r#"{"target": "https://h/1/q", "envelope": {"raw": "S3cr3tC4n4ry"}}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "envelope": "cloudevents", "source": "my S3cr3tC4n4ry"}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "source": "S3cr3tC4n4ry"}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "S3cr3tC4n4ry"}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "s3://u:S3cr3tC4n4ry@my-bucket/outbox"}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "s3://my-bucket/outbox?sig=S3cr3tC4n4ry"}"#,
    r#"{"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "s3://my-bucket", "claim_check_above": "S3cr3tC4n4ry"}"#,
];

#[test]
fn any_text_parses_as_destinations_or_the_error_says_what_is_allowed() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let text = Dice::new(bytes).mutated_text(&MAPS);
        match Destinations::from_json(&text) {
            Ok(destinations) => assert_matches_text(&destinations, &text),
            Err(error) => {
                let message = error.to_string();
                assert!(
                    message.contains("allowed: ") && message.contains("for example "),
                    "{message}"
                );
                assert_eq!(message.lines().count(), 1, "{message:?}");
            }
        }
    });
}

/// Parses the text independently. Names and targets must match, and each size must be in range.
fn assert_matches_text(destinations: &Destinations, text: &str) {
    let Ok(Value::Object(given)) = serde_json::from_str(text) else { panic!("{text} is a map") };
    let spellings = given.keys().flat_map(|name| [name.as_str(), name.trim()]);
    let names: BTreeSet<&str> = spellings.filter(|name| !["", "*"].contains(name)).collect();
    let read: BTreeSet<&str> = destinations.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, read, "{text}");
    assert!(!read.is_empty());
    for destination in destinations.iter() {
        let name = destination.name.as_str();
        assert!((1..=128).contains(&name.chars().count()) && name != "*", "{name:?}");
        assert!((1_024..=1_048_576).contains(&destination.max_bytes), "{text}");
        let Some(given) = given.get(name) else { continue };
        let target = given.as_str().or_else(|| given["target"].as_str()).unwrap();
        assert_target_matches(&destination.target, target.trim());
    }
}

/// A queue's URL and a topic's ARN stay unchanged. A queue's ARN becomes a URL with the same
/// region, account and name.
fn assert_target_matches(target: &Target, given: &str) {
    let is_fifo = given.trim_end_matches('/').strip_suffix(".fifo").is_some();
    assert_eq!(target.is_fifo(), is_fifo, "{given}");
    match target {
        Target::Topic { arn, region } => {
            assert_eq!(arn, given);
            assert!(given.contains(&format!(":sns:{region}:")));
        }
        Target::ClassicBus(bus) | Target::CustomBus(bus) => {
            assert_eq!(bus.arn, given);
            assert!(given.contains(&format!(":events:{}:", bus.region)));
        }
        Target::Queue { url, region } if given.starts_with("arn:") => {
            let parts: Vec<&str> = given.split(':').collect();
            assert_eq!(region.as_deref(), Some(parts[3]));
            assert!(url.ends_with(&format!("/{}/{}", parts[4], parts[5])), "{url}");
        }
        Target::Queue { url, region } => {
            assert_eq!(url, given);
            let host = given.to_ascii_lowercase();
            let is_named = |region: &String| {
                host.contains(region.as_str()) || host.contains("//queue.amazonaws.com")
            };
            assert!(region.as_ref().is_none_or(is_named), "{given}: {region:?}");
        }
    }
}

#[test]
fn a_destinations_error_never_leaks_a_misplaced_secret() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let mut dice = Dice::new(bytes);
        let name = serde_json::to_string(&dice.text(8)).unwrap();
        let misplaced = dice.one_of(&MISPLACED_SECRETS);
        let text = match dice.below(4) {
            0 => (*misplaced).to_owned(),
            1 => format!("{{{name}: {misplaced}"),
            2 => format!("{{\"orders\": \"arn:aws:sqs:eu-west-1:1:q\", {name}: {misplaced}}}"),
            _ => format!("{{{name}: {misplaced}}}"),
        };
        let error = Destinations::from_json(&text).expect_err(&text);
        assert!(!format!("{error} {error:?}").contains(SECRET), "{text}: {error}");
    });
}
