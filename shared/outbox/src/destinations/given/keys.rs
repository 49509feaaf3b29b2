//! Why an entry can't be read. Unlike serde's errors, these name the key. They show no value, which
//! may be a secret gone astray.

use std::collections::BTreeSet;

use serde_json::value::RawValue;

use super::Given;
use crate::destinations::Pairs;

const TEXT: &str = "a text in double quotes";
const BYTES: &str = "a whole number of bytes, without quotes";
const BOOLEAN: &str = "true or false, without quotes";
const TARGET: &str = r#""arn:aws:sqs:eu-west-1:123456789012:orders""#;

/// Each field of [`Given`], what it allows, and an example.
const KEYS: [(&str, &str, &str); 16] = [
    ("target", TEXT, TARGET),
    ("max_bytes", BYTES, "262144"),
    ("fair", BOOLEAN, "true"),
    ("envelope", r#""raw" or "cloudevents""#, r#""cloudevents""#),
    ("source", TEXT, r#""/shop/orders""#),
    ("detail_type", TEXT, r#""Order Changed""#),
    ("claim_check", TEXT, r#""s3://my-bucket/outbox""#),
    ("claim_check_above", BYTES, "262144"),
    ("batch_groups", BOOLEAN, "true"),
    ("max_age", TEXT, r#""10m""#),
    ("on_dead", r#""continue" or "hold""#, r#""hold""#),
    ("detail", r#""wrapped", "payload" or "payload_with_id""#, r#""payload""#),
    ("type_attribute", TEXT, r#""eventType""#),
    ("subject_from", TEXT, r#""type""#),
    ("ordered_groups", BOOLEAN, "false"),
    ("binary_headers", "a list of header names", r#"["_datadog"]"#),
];

/// The first fault of an entry that [`Given::read`] has refused.
pub(super) fn problem_in(entry: &RawValue) -> String {
    let example = format!(r#"for example {{"target": {TARGET}}}"#);
    let Ok(Pairs(pairs)) = serde_json::from_str(entry.get()) else {
        return format!(
            "neither a string nor an object; allowed: a target with or without options, {example}"
        );
    };
    let mut seen = BTreeSet::new();
    for (key, value) in &pairs {
        let Some((_, allowed, sample)) = KEYS.iter().find(|(known, ..)| known == key) else {
            let keys = KEYS.map(|(known, ..)| known).join(", ");
            return format!("unknown key {key:?}; allowed: {keys}; {example}");
        };
        if !seen.insert(key) {
            return format!("{key} is given twice; allowed: each key once, {example}");
        }
        if !accepts(key, value.get()) {
            return format!(
                r#"{key} has a wrong value; allowed: {allowed}, for example "{key}": {sample}"#
            );
        }
    }
    format!("target is missing; allowed: a queue, topic or event bus, {example}")
}

fn accepts(key: &str, value: &str) -> bool {
    let target = if key == "target" { "" } else { r#""target": "", "# };
    serde_json::from_str::<Given>(&format!(r#"{{{target}"{key}": {value}}}"#)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_listed_with_an_example_that_it_accepts() {
        let error = serde_json::from_str::<Given>(r#"{"nonesuch": 1}"#).err().unwrap().to_string();
        let fields = error.split('`').skip(3).step_by(2);
        assert_eq!(fields.collect::<Vec<_>>(), KEYS.map(|(key, ..)| key));
        for (key, _, sample) in KEYS {
            assert!(accepts(key, sample), "{key}");
        }
    }

    #[test]
    fn a_value_of_the_wrong_type_names_its_destination_and_key() {
        for (key, ..) in KEYS {
            let target =
                if key == "target" { String::new() } else { format!(r#""target": {TARGET},"#) };
            let text = format!(r#"{{"a": {TARGET}, "b": {{{target} "{key}": [["s3cret"]]}}}}"#);
            let error = crate::Destinations::from_json(&text).unwrap_err().to_string();
            let cause = error.split("for example").next().unwrap();
            assert!(cause.starts_with(r#"destination "b": "#) && cause.contains(key), "{error}");
            assert!(error.contains("allowed: ") && !error.contains("s3cret"), "{error}");
        }
    }
}
