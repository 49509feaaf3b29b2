#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use tracing::level_filters::LevelFilter;

use super::*;

mod auth;
mod database;
mod database_url;
mod env_example;
mod input_formats;
mod relay;

/// The settings that a relay can't start without.
const REQUIRED: [(&str, &str); 2] = [
    ("OUTBOX_DATABASE_URL", "postgres://relay:s3cret@db.example.com/shop"),
    ("OUTBOX_DESTINATIONS", r#"{"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}"#),
];

/// Reads a relay's settings from the required variables and these.
fn read(vars: &[(&str, &str)]) -> Result<Settings, SettingsError> {
    Settings::from_vars(Program::Relay, REQUIRED.iter().chain(vars).copied())
}

/// The problems that `read` reports for these variables.
fn refused(vars: &[(&str, &str)]) -> Vec<String> {
    read(vars).unwrap_err().problems().to_vec()
}

#[test]
fn an_unset_setting_has_its_documented_default() {
    let settings = read(&[]).unwrap();
    assert_eq!(settings.schema, "outbox");
    assert_eq!(settings.relay.policy, outbox::RunPolicy::default());
    assert!(settings.relay.enabled);
    let unset = PurgeSettings {
        retention: None,
        batch_size: 2_000,
        archive: None,
        is_archive_given: false,
        large_bodies: Vec::new(),
    };
    assert_eq!(settings.purge, unset);
    assert_eq!(settings.logs, Logs { level: LevelFilter::INFO, format: LogFormat::Json });
}

#[test]
fn every_default_and_example_is_allowed() {
    for setting in all() {
        let default = match setting.default {
            WhenUnset::Value(value) => value,
            WhenUnset::Described(_) => setting.example,
        };
        for value in [default, setting.example] {
            match &setting.allowed {
                Allowed::Whole(range) => assert!(range.contains(&value.parse().unwrap())),
                Allowed::OneOf(words) => assert!(words.contains(&value)),
                Allowed::Text(_) => assert!(!value.is_empty()),
            }
        }
    }
}

#[test]
fn a_number_outside_its_range_is_refused_with_name_value_range_and_example() {
    for setting in all() {
        let Allowed::Whole(range) = &setting.allowed else { continue };
        let name = setting.name;
        let example = setting.example;
        let above = (u64::from(*range.end()) + 1).to_string();
        for bad in ["-1", "1.5", "many", "4294967296", &above] {
            let problems = refused(&[(name, bad)]);
            let line = problems.iter().find(|line| line.starts_with(&format!("{name}: "))).unwrap();
            assert!(line.contains(&format!("{bad:?}")), "{line}");
            assert!(line.contains(&setting.range()), "{line}");
            assert!(line.contains(&format!("for example {name}={example}")), "{line}");
        }
    }
}

#[test]
fn an_unknown_choice_is_refused_with_the_allowed_values() {
    assert_refused(
        &[("OUTBOX_LOG_LEVEL", "outbox=trace")],
        &[
            "OUTBOX_LOG_LEVEL: \"outbox=trace\"",
            "error, warn, info, debug, trace",
            "OUTBOX_LOG_LEVEL=info",
        ],
    );
    assert_eq!(refused(&[("OUTBOX_ENABLED", "yes")]).len(), 1);
}

#[test]
fn all_problems_are_reported_together_one_line_each() {
    let vars = [
        ("OUTBOX_BATCH_SIZE", "0"),
        ("OUTBOX_LOG_FORMAT", "xml"),
        ("OUTBOX_LINGER_SECONDS", "forever\nand a day"),
        ("OUTBOX_BACHT_SIZE", "10"),
    ];
    let error = Settings::from_vars(Program::Relay, vars).unwrap_err();
    let names = [
        "BACHT_SIZE",
        "DATABASE_URL",
        "DESTINATIONS",
        "BATCH_SIZE",
        "LINGER_SECONDS",
        "LOG_FORMAT",
    ];
    let text = error.to_string();
    let found: Vec<&str> = text.lines().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(found, names.map(|name| format!("OUTBOX_{name}")));
}

#[test]
fn a_misspelt_setting_is_refused_with_the_nearest_name_and_without_its_value() {
    assert_refused(
        &[("OUTBOX_DATABASE_PASWORD", "s3cret")],
        &["OUTBOX_DATABASE_PASWORD", "OUTBOX_DATABASE_PASSWORD"],
    );
    assert_refused(
        &[("OUTBOX_SOMETHING_ELSE_ALTOGETHER", "1")],
        &["OUTBOX_SOMETHING_ELSE_ALTOGETHER", "docs/reference/settings.md"],
    );
    assert_refused(&[("OUTBOX_BATCH\nSIZE", "1")], &["OUTBOX_BATCH\\nSIZE", "OUTBOX_BATCH_SIZE"]);
    assert!(read(&[("OUTBOXES", "1"), ("PATH", "/bin")]).is_ok());
}

/// Templates cannot leave a variable out; they can leave it empty.
#[test]
fn an_empty_setting_counts_as_unset() {
    let settings = read(&[("OUTBOX_BATCH_SIZE", ""), ("OUTBOX_DATABASE_HOST", "")]).unwrap();
    assert_eq!(settings.relay.policy.batch_size, 500);
}

#[test]
fn the_later_of_two_values_wins() {
    let settings = read(&[("OUTBOX_SCHEMA", "one"), ("OUTBOX_SCHEMA", "two")]).unwrap();
    assert_eq!(settings.schema, "two");
}

#[test]
fn a_value_that_is_not_utf_8_is_refused_and_not_shown() {
    let vars = [("OUTBOX_SCHEMA", OsString::from_vec(vec![b'a', 0xff]))];
    let error = Settings::from_vars(Program::Purge, vars).unwrap_err();
    assert!(error.to_string().starts_with("OUTBOX_SCHEMA: the value (not shown) is not UTF-8"));
}

#[test]
fn an_invalid_archive_is_refused_with_the_allowed_form_and_without_its_value() {
    let settings = read(&[("OUTBOX_ARCHIVE", "s3://my-archive/outbox/")]).unwrap();
    assert_eq!(settings.purge.archive.unwrap().to_string(), "s3://my-archive/outbox");
    assert_refused(
        &[("OUTBOX_ARCHIVE", "my-archive/outbox")],
        &["OUTBOX_ARCHIVE", "not shown", "s3://BUCKET/PREFIX", "s3://my-bucket/outbox"],
    );
    for secret in ["host=db password=s3cret", "postgres://relay:s3cret", "s3://key:s3cret@b/c"] {
        assert_refused(
            &[("OUTBOX_ARCHIVE", secret)],
            &["OUTBOX_ARCHIVE", "not shown", "s3://BUCKET/PREFIX"],
        );
    }
}

#[test]
fn a_schema_name_longer_than_63_bytes_is_refused() {
    assert!(read(&[("OUTBOX_SCHEMA", &"s".repeat(63))]).is_ok());
    assert!(refused(&[("OUTBOX_SCHEMA", &"ä".repeat(32))])[0].contains("allowed: 1 to 63 bytes"));
}

#[test]
fn the_metrics_namespace_must_be_off_or_valid_for_cloudwatch() {
    let namespace = |value| read(&[("OUTBOX_METRICS_NAMESPACE", value)]).unwrap().metrics_namespace;
    assert_eq!(namespace("").as_deref(), Some("Outbox"));
    assert_eq!(namespace("Shop/Outbox").as_deref(), Some("Shop/Outbox"));
    assert_eq!(namespace("off"), None);
    for bad in ["AWS/Lambda", ":outbox", "the outbox", "out\nbox", &"o".repeat(256)] {
        let problem = &refused(&[("OUTBOX_METRICS_NAMESPACE", bad)])[0];
        assert!(problem.contains("allowed: off, or 1 to 255"), "{problem}");
    }
}

#[test]
fn the_wake_and_probe_queues_must_be_urls_of_standard_queues() {
    for setting in [&table::WAKE_QUEUE, &table::PROBE_QUEUE] {
        let (name, url) = (setting.name, setting.example);
        assert!(read(&[(name, url)]).is_ok());
        assert_refused(&[(name, &format!("{url}.fifo"))], &[name, "is FIFO"]);
        for bad in ["wake", "arn:aws:sqs:eu-west-1:123456789012:wake", REQUIRED[0].1] {
            assert_refused(&[(name, bad)], &[name, "is not a queue URL"]);
        }
    }
}

#[test]
fn the_default_connect_timeout_is_longer_for_a_database_that_pauses() {
    let seconds = |vars: &[(&str, &str)]| read(vars).unwrap().database.connect_timeout.as_secs();
    let idle = (table::DATABASE_IDLE.name, "60");
    let limit = (table::CONNECT_TIMEOUT.name, "7");
    assert_eq!([seconds(&[]), seconds(&[idle]), seconds(&[idle, limit])], [5, 40, 7]);
}

#[test]
fn a_ca_file_replaces_the_public_authorities() {
    let security = |vars: &[(&str, &str)]| read(vars).unwrap().database.security;
    let public = ("OUTBOX_DATABASE_TRUST", "public");
    let file = ("OUTBOX_DATABASE_CA_FILE", "/ca");
    assert_eq!(security(&[]), Security::Verified { ca_file: None });
    assert_eq!(security(&[public]), Security::Public);
    assert_eq!(security(&[public, file]), Security::Verified { ca_file: Some("/ca".into()) });
}

/// Asserts that there is exactly one problem, which names all the facts and no secret.
#[track_caller]
fn assert_refused(vars: &[(&str, &str)], facts: &[&str]) {
    let lines = refused(vars);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(facts.iter().all(|fact| lines[0].contains(fact)), "{lines:?}");
    assert!(!lines[0].contains("s3cret"), "{lines:?}");
}
