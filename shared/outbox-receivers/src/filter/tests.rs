//! Whether a message matches an SNS filter policy or an `EventBridge` event pattern. The result is
//! *unknown* ("can't tell") where AWS's documentation leaves a case open.
//!
//! These are the cases that the AWS emulator gets wrong or can't show.
//! `tests/it/targets/receivers/generated.rs` compares the others with the emulator.

use serde_json::json;

use super::*;
use crate::parts::parse_body;

fn parts(body: &str) -> Parts {
    let content = parse_body(body);
    Parts { attributes: json!({}), content, is_partial: false, system_metadata: json!({}) }
}

fn judge(place: Place, filter: &str, body: &str) -> String {
    ReceiverFilter::new(place, filter).judge(&parts(body)).to_string()
}

/// Whether the value satisfies the condition. `None` is "can't tell".
fn satisfies(place: Place, condition: &str, value: &str) -> Option<bool> {
    let verdict =
        judge(place, &format!(r#"{{"a":[{condition}]}}"#), &format!(r#"{{"a":{value}}}"#));
    (!verdict.starts_with("can't tell")).then_some(verdict == "matches")
}

#[test]
fn filter_operators_match_values_as_aws_documents() {
    for (condition, value, expected) in [
        (r#""5""#, "5", Some(false)),
        ("1", "true", Some(false)),
        ("null", "null", Some(true)),
        (r#"{"numeric":["=",301.5]}"#, "3.015e2", Some(true)),
        (r#"{"numeric":["=",5]}"#, r#""5""#, Some(false)),
        (r#"{"numeric":[">",0]}"#, "6e9", None),
        (r#"{"numeric":[">",0]}"#, "1e-7", None),
        (r#"{"numeric":["!=",0]}"#, "1", None),
        (r#"{"prefix":""}"#, r#""x""#, Some(true)),
        (r#"{"prefix":""}"#, "5", Some(false)),
        (r#"{"wildcard":"a*b"}"#, r#""ab""#, Some(true)),
        (r#"{"wildcard":"a?"}"#, r#""ab""#, Some(false)),
        (r#"{"wildcard":"a\\*"}"#, r#""ab""#, Some(false)),
        (r#"{"wildcard":"a\\*"}"#, r#""a*""#, Some(true)),
        (r#"{"cidr":"2001:db8::/32"}"#, r#""2001:db8::1""#, Some(true)),
        (r#"{"anything-but":[100,500]}"#, "[100,50]", Some(true)),
        (r#"{"anything-but":"x"}"#, "[]", Some(false)),
        (r#"{"exists":true}"#, r#"{"b":1}"#, Some(false)),
    ] {
        for place in [Place::Body, Place::Event] {
            assert_eq!(satisfies(place, condition, value), expected, "{condition} on {value}");
        }
    }
}

#[test]
fn some_conditions_match_on_a_bus_but_have_an_unknown_result_on_a_topic() {
    for (condition, value) in [
        ("300", "300.0"),
        (r#"{"anything-but":{"prefix":""}}"#, "5"),
        (r#"{"anything-but":{"suffix":["x","y"]}}"#, "null"),
        (r#"{"anything-but":{"wildcard":"*"}}"#, "true"),
    ] {
        assert_eq!(satisfies(Place::Event, condition, value), Some(true), "{condition}");
        assert_eq!(satisfies(Place::Body, condition, value), None, "{condition}");
    }
    assert_eq!(satisfies(Place::Event, "9007199254740993", "9007199254740992.0"), None);
}

#[test]
fn an_attribute_that_sns_cannot_read_fails_every_filter_on_attributes() {
    let judge = |place, filter, other: &str| {
        let parts =
            Parts { attributes: json!({"kind": "a", "other": other}), ..parts(r#"{"kind":"a"}"#) };
        ReceiverFilter::new(place, filter).judge(&parts)
    };
    let unreadable = Verdict::Misses(vec![Miss::Unreadable(vec!["other".into()])]);
    let wants_a = r#"{"kind":["a"]}"#;
    for other in [r#"{"a":1}"#, "5\"", "a\tb", "a\nb", r"App\Events\Paid", "a\\"] {
        assert_eq!(judge(Place::Attribute, wants_a, other), unreadable, "{other}");
        assert_eq!(judge(Place::Attribute, r#"{"kind":[{"new":1}]}"#, other), unreadable);
        assert_eq!(
            judge(Place::Attribute, r#"{"kind":["b"]}"#, other).to_string(),
            "attribute kind has another value"
        );
        assert_eq!(judge(Place::Attribute, "{}", other), Verdict::Matches);
        assert_eq!(judge(Place::Body, wants_a, other), Verdict::Matches);
    }
    for other in [r#"a\"b"#, r"C:\temp", "a\u{7f}"] {
        assert!(matches!(judge(Place::Attribute, wants_a, other), Verdict::CantTell(_)), "{other}");
    }
    assert_eq!(judge(Place::Attribute, wants_a, "Zoë's {a: [1]}"), Verdict::Matches);
}

#[test]
fn null_and_an_empty_string_satisfy_exists_only_on_a_bus() {
    for value in ["null", r#""""#] {
        assert_eq!(satisfies(Place::Event, r#"{"exists":true}"#, value), Some(true));
        assert_eq!(satisfies(Place::Body, r#"{"exists":true}"#, value), Some(false));
        assert_eq!(satisfies(Place::Body, r#"{"exists":false}"#, value), None);
    }
}

#[test]
fn a_filter_mismatch_lists_the_fields_without_their_values() {
    let filter = r#"{"a":{"b":["x"]},"c":["x"],"d":[{"exists":false}]}"#;
    assert_eq!(
        judge(Place::Event, filter, r#"{"c":"secret","d":"secret"}"#),
        "field a.b is missing, field c has another value, field d must be absent"
    );
}

#[test]
fn an_unknown_operator_matters_only_if_the_other_conditions_do_not_decide() {
    let filter = r#"{"a":[{"sounds-like":"x"},"y"],"b":[1]}"#;
    for open in [r#"{"a":"x","b":1}"#, r#"{"a":5,"b":1}"#, r#"{"b":1}"#] {
        let verdict = judge(Place::Event, filter, open);
        assert!(verdict.starts_with("can't tell") && verdict.contains("sounds-like"), "{verdict}");
    }
    assert_eq!(judge(Place::Event, filter, r#"{"a":"y","b":1}"#), "matches");
    assert_eq!(judge(Place::Event, filter, r#"{"a":"x"}"#), "field b is missing");
}

#[test]
fn the_result_is_unknown_if_input_is_invalid_or_too_complex_or_aws_documents_no_result() {
    let many_choices: Value =
        (0..40).map(|n| (n.to_string(), json!({"$or": [{"a": [1]}, {"b": [1]}]}))).collect();
    let deep = format!(r#"{{"a":1,"b":{}{}}}"#, "[".repeat(200), "]".repeat(200));
    for (filter, body) in [
        ("not JSON", "{}"),
        (&many_choices.to_string(), "{}"),
        (r#"{"a":[1]}"#, &deep),
        (r#"{"account":["1"]}"#, "{}"),
        (r#"{"a":[{"exists":false}]}"#, "{}"),
        (r#"{"a.b":[1],"a":{"b":[2]}}"#, r#"{"a":{"b":2}}"#),
        (r#"{"a":{"b":[1],"c":[1]}}"#, r#"{"a":[{"b":1},{"c":1}]}"#),
        (r#"{"a":{"b":[{"exists":false}]}}"#, r#"{"a":[{"b":1},{"c":1}]}"#),
    ] {
        let verdict = judge(Place::Event, filter, body);
        assert!(verdict.starts_with("can't tell"), "{filter}: {verdict}");
    }
}

#[test]
fn fields_are_found_under_dotted_keys_and_in_arrays() {
    for body in [r#"{"a.b":1,"a":{"c":[2,1]}}"#, r#"{"a":[{"b":1},{"b":1,"c":1}]}"#] {
        assert_eq!(judge(Place::Body, r#"{"a":{"b":[1]},"a.c":[1]}"#, body), "matches");
    }
}

#[test]
fn only_an_empty_policy_matches_a_body_that_is_not_a_json_object() {
    for body in ["text", "[]"] {
        assert_eq!(judge(Place::Body, r#"{"a":[1]}"#, body), "the body is not a JSON object");
        assert_eq!(judge(Place::Body, "{}", body), "matches");
    }
}

#[test]
fn the_test_event_pattern_api_gets_only_the_fields_that_the_pattern_names() {
    let parts = parts(r#"{"detail":{"a":[{"b":1,"c":"secret"},"secret"],"d":{"secret":1},"e":2}}"#);
    let event = |pattern| ReceiverFilter::new(Place::Event, pattern).test_event(&parts);
    let sent: Value = event(r#"{"detail":{"a.b":[1],"d":[1]}}"#).unwrap().parse().unwrap();
    assert_eq!(sent["detail"], json!({"a": [{"b": 1}], "d": {}}));
    assert_eq!(event(r#"{"account":["000000000000"]}"#), None);
}
