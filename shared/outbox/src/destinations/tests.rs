use super::*;
use crate::destination::OnDead;
use crate::envelope::Envelope;

#[test]
fn a_destination_is_written_as_a_target_string_or_as_an_object_with_options() {
    let destinations = Destinations::from_json(
        r#"{"orders": "arn:aws:sqs:eu-west-1:1:orders",
            "events": {"target": "arn:aws:sns:eu-west-1:1:events", "max_bytes": 2048, "fair": true,
                       "on_dead": "hold"}}"#,
    )
    .unwrap();
    assert_eq!(destinations.get("orders").unwrap().max_bytes, 1_048_576);
    assert_eq!(destinations.get("events").unwrap().max_bytes, 2_048);
    assert!(destinations.get("events").unwrap().fair);
    assert_eq!(destinations.get("events").unwrap().on_dead, OnDead::Hold);
    assert_eq!(destinations.get("orders").unwrap().on_dead, OnDead::Continue);
    assert!(destinations.get("unknown").is_none());
}

#[test]
fn parsed_and_collected_destinations_are_sorted_by_name() {
    let text = r#"{"b": "arn:aws:sqs:eu-west-1:1:b", "a": "arn:aws:sns:eu-west-1:1:a"}"#;
    let read = Destinations::from_json(text).unwrap();
    let collected: Destinations = read.iter().map(|destination| (**destination).clone()).collect();
    for destinations in [read, collected] {
        let names: Vec<_> = destinations.iter().map(|d| d.name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
    }
}

#[test]
fn a_name_may_have_128_characters_and_no_more() {
    let of_chars = |n| format!(r#"{{"{}": "arn:aws:sqs:eu-west-1:1:q"}}"#, "é".repeat(n));
    assert!(Destinations::from_json(&of_chars(128)).is_ok());
    for n in [129, 300] {
        let error = Destinations::from_json(&of_chars(n)).unwrap_err();
        assert!(matches!(error, DestinationError::Name { .. }), "{error}");
    }
}

#[test]
fn an_envelopes_source_defaults_to_one_made_from_the_destinations_name() {
    let destinations = Destinations::from_json(
        r#"{"orders": {"target": "arn:aws:sqs:eu-west-1:1:q", "envelope": "cloudevents"},
            "events": {"target": "arn:aws:sns:eu-west-1:1:t", "envelope": "cloudevents", "source": "/shop"},
            "plain": {"target": "arn:aws:sqs:eu-west-1:1:q", "envelope": "raw"}}"#,
    )
    .unwrap();
    let source = |name: &str| match &destinations.get(name).unwrap().envelope {
        Envelope::CloudEvents { source } => Some(source.as_str()),
        Envelope::Raw => None,
    };
    assert_eq!(source("orders"), Some("/outbox/orders"));
    assert_eq!(source("events"), Some("/shop"));
    assert_eq!(source("plain"), None);
    assert!(destinations.any_needs_time());
    let plain = (**destinations.get("plain").unwrap()).clone();
    assert!(!Destinations::from_iter([plain]).any_needs_time());
}

#[test]
fn the_claim_check_threshold_defaults_to_max_bytes() {
    let destinations = Destinations::from_json(
        r#"{"orders": {"target": "arn:aws:sqs:eu-west-1:1:q", "max_bytes": 262144,
                       "claim_check": "s3://my-bucket/outbox"},
            "events": {"target": "arn:aws:sns:eu-west-1:1:t", "claim_check": "s3://my-bucket",
                       "claim_check_above": 0}}"#,
    )
    .unwrap();
    let claim_check = |name: &str| destinations.get(name).unwrap().claim_check.clone().unwrap();
    assert_eq!(claim_check("orders").above, 262_144);
    assert_eq!(claim_check("orders").location.key("a"), "outbox/a");
    assert_eq!(
        (claim_check("events").above, claim_check("events").location.bucket()),
        (0, "my-bucket")
    );
}

#[test]
fn by_default_only_a_fifo_target_orders_its_groups_and_holds_them_at_a_dead_message() {
    use OnDead::{Continue, Hold};
    let parsed = |target: &str, options: &str| {
        let text = format!(r#"{{"a": {{"target": "arn:aws:{target}"{options}}}}}"#);
        let destinations = Destinations::from_json(&text).ok()?;
        destinations.get("a").map(|it| (it.ordered_groups, it.on_dead))
    };
    let custom_bus = "events:r:111122223333:event-busv2/b/0123456789abcdefghijklmno";
    for (options, of_fifo, of_others) in [
        ("", Some((true, Hold)), Some((false, Continue))),
        (r#", "on_dead": "hold""#, Some((true, Hold)), Some((true, Hold))),
        (r#", "on_dead": "continue""#, Some((true, Continue)), Some((false, Continue))),
        (r#", "batch_groups": true"#, Some((true, Continue)), Some((false, Continue))),
        (r#", "batch_groups": false"#, Some((true, Hold)), None),
        (r#", "batch_groups": false, "on_dead": "continue""#, Some((true, Continue)), None),
        (r#", "ordered_groups": true"#, Some((true, Hold)), Some((true, Continue))),
        (r#", "ordered_groups": false"#, None, Some((false, Continue))),
        (r#", "ordered_groups": false, "on_dead": "hold""#, None, None),
    ] {
        for target in ["sqs:r:1:q.fifo", "sns:r:1:t.fifo", custom_bus] {
            assert_eq!(parsed(target, options), of_fifo, "{target}{options}");
        }
        for target in ["sqs:r:1:q", "sns:r:1:t", "events:r:1:event-bus/b.fifo"] {
            assert_eq!(parsed(target, options), of_others, "{target}{options}");
        }
    }
}

#[test]
fn groups_are_batched_if_the_destination_is_unordered_or_sets_batch_groups() {
    let queue = "arn:aws:sqs:eu-west-1:1:q";
    let fifo = "arn:aws:sqs:eu-west-1:1:q.fifo";
    for (target, options, is_batched) in [
        (queue, "", true),
        (queue, r#", "fair": true"#, true),
        (queue, r#", "batch_groups": true"#, true),
        ("arn:aws:sns:eu-west-1:1:t", "", true),
        ("arn:aws:events:eu-west-1:1:event-bus/b.fifo", "", true),
        (queue, r#", "on_dead": "hold""#, false),
        (queue, r#", "on_dead": "hold", "batch_groups": false"#, false),
        (fifo, "", false),
        (fifo, r#", "batch_groups": false"#, false),
        (fifo, r#", "batch_groups": true"#, true),
        ("arn:aws:sns:eu-west-1:1:t.fifo", r#", "batch_groups": true"#, true),
    ] {
        let text = format!(r#"{{" a ": {{"target": "{target}"{options}}}}}"#);
        let destinations = Destinations::from_json(&text).unwrap();
        let found = [" a ", "a", "unknown"]
            .map(|name| destinations.get(name).map(|it| it.batches_groups()));
        assert_eq!(found, [Some(is_batched), Some(is_batched), None], "{text}");
    }
}

#[test]
fn invalid_destinations_are_refused_in_one_line_with_the_cause_and_an_example() {
    for (text, named) in [
        ("{", "line 1"),
        ("[]", "expected a map"),
        ("{}", "no destination"),
        (r#"{"a": 7}"#, "\"a\""),
        (r#"{"a": "nowhere"}"#, "neither a URL nor an ARN"),
        (r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "max_bytes": 7}}"#, "1024 to 1048576"),
        (r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "max_byte": 7}}"#, "max_byte"),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "fa\nir": true}}"#,
            r#"unknown key "fa\nir""#,
        ),
        (r#"{"a": ["arn:aws:sqs:eu-west-1:1:q", null, true]}"#, "neither"),
        (
            r#"{"a": {"target": "x", "target": "arn:aws:sqs:eu-west-1:1:q"}}"#,
            "target is given twice",
        ),
        (r#"{"a": {"fair": true}}"#, "target is missing"),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "on_dead": "stop"}}"#,
            r#"on_dead has a wrong value; allowed: "continue" or "hold""#,
        ),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "envelope": "xml"}}"#,
            r#"envelope has a wrong value; allowed: "raw" or "cloudevents""#,
        ),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "envelope": "cloudevents", "source": "a b"}}"#,
            "source has a character",
        ),
        (r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "source": "/shop"}}"#, "cloudevents"),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "my-bucket"}}"#,
            "s3:// address",
        ),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "s3://my-bucket/a=b"}}"#,
            "claim_check prefix",
        ),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check_above": 5}}"#,
            "claim_check_above 5",
        ),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "max_bytes": 2048, "claim_check": "s3://my-bucket",
                      "claim_check_above": 2049}}"#,
            "0 to max_bytes (2048)",
        ),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q.fifo", "batch_groups": true, "on_dead": "hold"}}"#,
            "batch_groups would let later messages pass",
        ),
        (r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "batch_groups": false}}"#, "not FIFO"),
        (r#"{"*": "arn:aws:sqs:eu-west-1:1:q"}"#, "not \"*\""),
        (
            r#"{"a": "arn:aws:sqs:eu-west-1:1:q", "a": "arn:aws:sqs:eu-west-1:1:r"}"#,
            "\"a\" is given twice",
        ),
        (r#"{"": "arn:aws:sqs:eu-west-1:1:q"}"#, "1 to 128"),
    ] {
        let message = Destinations::from_json(text).unwrap_err().to_string();
        assert!(message.contains(named), "{text}: {message}");
        assert!(message.contains("for example"), "{text}: {message}");
        assert_eq!(message.lines().count(), 1, "{text}: {message}");
    }
}

#[test]
fn errors_for_invalid_destinations_do_not_show_the_value() {
    for (text, expected) in [
        (
            r#"{"a": {"target": "x", "max_bytes": "s3cret, expected u64"}}"#,
            "max_bytes has a wrong value; allowed: a whole number of bytes, without quotes",
        ),
        (
            r#"{"a": {"target": "x", "fair": "s3cret"}}"#,
            "fair has a wrong value; allowed: true or false",
        ),
        (
            r#"{"a": {"target": "x", "max_bytes": -531337}}"#,
            "max_bytes has a wrong value; allowed: a whole number",
        ),
        (r#"{"a": {"target": "x", "on_dead": "s3`cret"}}"#, "on_dead has a wrong value; allowed:"),
        (r#"{"a": {"target": 531337}}"#, "target has a wrong value; allowed: a text"),
        (r#""s3cret""#, "invalid type: string, expected a map"),
        (r#"{"password": "s3cret"}"#, "target (not shown) is neither a URL nor an ARN"),
        (
            r#"{"a": {"target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "s3cret"}}"#,
            "claim_check: the value (not shown)",
        ),
    ] {
        let message = Destinations::from_json(text).unwrap_err().to_string();
        assert!(message.contains(expected), "{text}: {message}");
        assert!(!message.contains("cret") && !message.contains("531337"), "{text}: {message}");
    }
}

/// Whitespace around a target is ignored.
#[test]
fn a_destination_name_with_outer_spaces_also_matches_without_them() {
    let text = r#"{" a ": " arn:aws:sns:r-1:1:t\n", "b ": "arn:aws:sns:r-2:1:t", "b": "arn:aws:sns:r-3:1:t"}"#;
    let read = Destinations::from_json(text).unwrap();
    let regions: Vec<_> = read.iter().map(|d| (&*d.name, d.target.region().unwrap())).collect();
    assert_eq!(regions, [(" a ", "r-1"), ("a", "r-1"), ("b", "r-3"), ("b ", "r-2")]);
}

#[test]
fn max_age_is_a_duration_of_whole_seconds() {
    let read = |max_age: &str| {
        let text = format!(r#"{{"a": {{"target": "arn:aws:sqs:r:1:q", "max_age": {max_age}}}}}"#);
        Destinations::from_json(&text)
            .map(|all| all.get("a").unwrap().max_age.map(|age| age.as_secs()))
    };
    for (given, seconds) in [(r#""10m""#, Some(600)), (r#""1h 30m""#, Some(5_400)), ("null", None)]
    {
        assert_eq!(read(given).unwrap(), seconds);
    }
    for wrong in
        ["600", r#""600""#, r#""10M""#, r#""0s""#, r#""-1m""#, r#""1500ms""#, r#""3651d""#, r#""""#]
    {
        let error = read(wrong).unwrap_err().to_string();
        assert!(error.contains("invalid max_age"), "{wrong}: {error}");
    }
    let error = read(r#""10M""#).unwrap_err().to_string();
    assert!(error.contains("10 minutes") && error.contains("10 months"), "{error}");
}
