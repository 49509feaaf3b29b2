//! The functions' environment variables, and the parameters that set them.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::collections::BTreeMap;

use outbox_runtime::settings::{Allowed, Setting, WhenUnset, all};
use serde_json::{Value, json};

use super::{functions, otherwise, root, template};

/// The settings that the template doesn't set, and why.
const LEFT_OUT: [(&str, &str); 6] = [
    ("OUTBOX_DATABASE_URL", "its parts are set separately, because the policies need them"),
    ("OUTBOX_DATABASE_PASSWORD", "no password passes through the template"),
    ("OUTBOX_DEADLINE_MARGIN_MS", "its default fits the timeouts, which aren't parameters either"),
    ("OUTBOX_LOG_FORMAT", "Lambda and the dashboard read JSON"),
    ("OUTBOX_SOURCES_FILE", "a query serves a list that is too long for the environment"),
    ("OUTBOX_SWEEP_SECONDS", "the schedule starts the sweeps"),
];

/// A setting of AWS's SDK.
const SDK_SETTING: &str = "AWS_USE_DUALSTACK_ENDPOINT";

/// Heading of `.env.example` -> the settings below it, except those for local use.
fn sections() -> BTreeMap<String, Vec<String>> {
    let text = std::fs::read_to_string(root().join(".env.example")).unwrap();
    let mut sections = BTreeMap::<String, Vec<String>>::new();
    let mut section = String::new();
    for line in text.lines() {
        if let Some(heading) = line.strip_prefix("# --- ") {
            heading.trim_end_matches('-').trim_end().clone_into(&mut section);
        } else if let Some((name, _)) = line.trim_start_matches('#').split_once('=')
            && name.starts_with("OUTBOX_")
            && section != "Local use"
        {
            sections.entry(section.clone()).or_default().push(name.to_owned());
        }
    }
    assert_eq!(sections.values().flatten().count(), all().len());
    sections
}

/// The settings that a function reads.
fn settings_read_by(function: &str) -> Vec<String> {
    let is_for = |section: &str| match section {
        "Database" | "Sources" | "Logs" | "Metrics" => true,
        "Destinations" => function != "PurgeFunction",
        "Relay" => function == "RelayFunction",
        "Purge" => function == "PurgeFunction",
        "Admin function" => function == "AdminFunction",
        "Command line" | "Service" => false,
        other => panic!("which functions read {other}?"),
    };
    let sections = sections().into_iter().filter(|(section, _)| is_for(section));
    let of_relay = match function {
        // The admin function wakes the relay when a command makes messages due. Its `doctor`
        // reports the doorbell setting.
        "AdminFunction" => vec!["OUTBOX_WAKE_QUEUE_URL", "OUTBOX_DOORBELL"],
        "PurgeFunction" => vec!["OUTBOX_STACK_CREATED_AT"],
        _ => Vec::new(),
    };
    sections.flat_map(|(_, names)| names).chain(of_relay.into_iter().map(str::to_owned)).collect()
}

fn setting(name: &str) -> &'static Setting {
    all().iter().find(|setting| setting.name == name).unwrap_or_else(|| panic!("no setting {name}"))
}

/// Whether a variable comes from a parameter whose pattern refuses passwords. `infra/cdk/test`
/// tries that pattern.
fn refuses_passwords(value: &Value) -> bool {
    let Some(parameter) = value["Fn::If"][1]["Ref"].as_str() else { return false };
    let pattern = &template()["Parameters"][parameter]["AllowedPattern"];
    pattern.as_str().is_some_and(|it| it.starts_with(r"^(?![\s\S]*((relay|admin|owner)_password|"))
}

#[test]
fn a_stack_with_one_outbox_has_no_setting_for_sources() {
    for (id, function) in functions(&template()) {
        for name in ["OUTBOX_SOURCES", "OUTBOX_SOURCE_CONNECTIONS"] {
            let choice = &function["Environment"]["Variables"][name]["Fn::If"];
            assert_eq!(choice[0], "HasSources", "{id}: {name}");
            assert_eq!(choice[2], json!({ "Ref": "AWS::NoValue" }), "{id}: {name}");
        }
    }
}

/// In an existing stack, the destinations may not fit into Lambda's 4 KB of environment variables.
/// The path of a destinations file is short.
#[test]
fn the_admin_function_gets_the_destinations_only_if_it_checks_them() {
    let variables = &functions(&template())["AdminFunction"]["Environment"]["Variables"];
    for (name, condition, parameter) in [
        ("OUTBOX_DESTINATIONS", "ChecksReceivers", "Destinations"),
        ("OUTBOX_DESTINATIONS_FILE", "AdminReadsDestinationsFile", "DestinationsFile"),
    ] {
        let choice = json!([condition, { "Ref": parameter }, { "Ref": "AWS::NoValue" }]);
        assert_eq!(variables[name]["Fn::If"], choice);
    }
}

/// A misspelt setting would make the function fail at startup.
#[test]
fn each_function_gets_exactly_the_settings_that_it_reads() {
    for (id, function) in functions(&template()) {
        let variables = function["Environment"]["Variables"].as_object().unwrap();
        let mut names: Vec<_> =
            variables.keys().filter(|name| *name != SDK_SETTING).cloned().collect();
        let mut expected = settings_read_by(&id);
        expected.retain(|name| LEFT_OUT.iter().all(|(left_out, _)| left_out != name));
        names.sort();
        expected.sort();
        assert_eq!(names, expected, "{id}");
        for name in names {
            let is_exposed = setting(&name).is_secret && !refuses_passwords(&variables[&name]);
            assert!(!is_exposed, "{id}: {name} would show in the console");
        }
    }
    for (name, _) in LEFT_OUT {
        setting(name);
    }
}

/// The numbers below 10,000 that a parameter's pattern allows.
fn numbers_matching(pattern: &str) -> Vec<u32> {
    let args = ["-c", r#"seq 0 99999 | grep -E "$0""#, pattern];
    let output = std::process::Command::new("sh").args(args).output().unwrap();
    String::from_utf8(output.stdout).unwrap().lines().map(|it| it.parse().unwrap()).collect()
}

#[test]
fn each_parameter_allows_only_valid_values_and_has_its_settings_default() {
    let template = template();
    let mut n_compared = 0;
    for (id, function) in functions(&template) {
        for (name, value) in function["Environment"]["Variables"].as_object().unwrap() {
            let parameter = otherwise(value)["Ref"].as_str().filter(|id| *id != "AWS::NoValue");
            let Some(parameter) = parameter.filter(|_| name != SDK_SETTING) else {
                continue;
            };
            let (setting, parameter) = (setting(name), &template["Parameters"][parameter]);
            match &setting.allowed {
                Allowed::Whole(range) if parameter["Type"] == "String" => {
                    let pattern = parameter["AllowedPattern"].as_str().unwrap();
                    assert_eq!(
                        numbers_matching(pattern),
                        range.clone().collect::<Vec<_>>(),
                        "{id}: {name}"
                    );
                }
                Allowed::Whole(range) => {
                    assert_eq!(parameter["MinValue"], *range.start(), "{id}: {name}");
                    assert_eq!(parameter["MaxValue"], *range.end(), "{id}: {name}");
                }
                Allowed::OneOf(words) => {
                    let choices = parameter["AllowedValues"].as_array().unwrap();
                    let is_allowed = |choice: &Value| words.contains(&choice.as_str().unwrap());
                    assert!(choices.iter().all(is_allowed), "{id}: {name}");
                }
                Allowed::Text(_) => {}
            }
            // The template doesn't support password authentication, so that default differs.
            if let WhenUnset::Value(default) = setting.default
                && name != "OUTBOX_DATABASE_AUTH"
            {
                let given = &parameter["Default"];
                let given = given.as_str().map_or_else(|| given.to_string(), str::to_owned);
                assert_eq!(given, default, "{id}: {name}");
                n_compared += 1;
            }
        }
    }
    assert!(n_compared > 20, "{n_compared} defaults compared");
}

/// TLS without verification is not offered. `disable` is for emulators.
#[test]
fn the_database_connection_defaults_to_verify_full_with_the_built_in_certificates() {
    let parameters = template()["Parameters"].clone();
    let mode = &parameters["DatabaseSslMode"];
    assert_eq!(mode["Default"], "verify-full");
    assert_eq!(mode["AllowedValues"], json!(["verify-full", "disable"]));
    assert_eq!(parameters["DatabaseCaFile"]["Default"], "");
}

#[test]
fn every_parameter_is_described_in_a_sentence() {
    for (name, parameter) in template()["Parameters"].as_object().unwrap() {
        let sentence = parameter["Description"].as_str().unwrap_or_default();
        assert!(sentence.ends_with('.') && sentence.len() > 10, "{name}: {sentence}");
    }
}
