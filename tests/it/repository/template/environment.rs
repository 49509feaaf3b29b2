//! What the functions are told: every setting that they understand, and nothing else.

use std::collections::BTreeMap;

use outbox_runtime::settings::{Allowed, Setting, WhenUnset, all};
use serde_json::{Value, json};

use super::{functions, otherwise, root, template};

/// Settings that no parameter decides, and why.
const LEFT_OUT: [(&str, &str); 6] = [
    ("OUTBOX_DATABASE_URL", "the parts are told, which the grants are made of"),
    ("OUTBOX_DATABASE_PASSWORD", "no password passes through the template"),
    ("OUTBOX_DEADLINE_MARGIN_MS", "its default fits the timeouts, which are no parameters either"),
    ("OUTBOX_LOG_FORMAT", "Lambda and the dashboard read JSON"),
    ("OUTBOX_SOURCES_FILE", "a query serves a list that is too long for the environment"),
    ("OUTBOX_SWEEP_SECONDS", "the schedule starts the sweeps"),
];

/// A setting of AWS's SDK.
const OF_AWS: &str = "AWS_USE_DUALSTACK_ENDPOINT";

/// Heading of `.env.example` -> the settings below it, but for those that are for this machine.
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

/// The settings that mean something to a function.
fn understood(function: &str) -> Vec<String> {
    let is_for = |section: &str| match section {
        "Database" | "Sources" | "Logs" | "Metrics" => true,
        "Destinations" => function != "PurgeFunction",
        "Relay" => function == "RelayFunction",
        "Purge" => function == "PurgeFunction",
        "Admin function" => function == "AdminFunction",
        "Command line" | "Service" => false,
        other => panic!("which functions understand {other}?"),
    };
    let sections = sections().into_iter().filter(|(section, _)| is_for(section));
    let of_relay = match function {
        // It wakes the relay when a command makes messages due.
        "AdminFunction" => Some("OUTBOX_WAKE_QUEUE_URL"),
        "PurgeFunction" => Some("OUTBOX_STACK_CREATED_AT"),
        _ => None,
    };
    sections.flat_map(|(_, names)| names).chain(of_relay.map(str::to_owned)).collect()
}

fn setting(name: &str) -> &'static Setting {
    all().iter().find(|setting| setting.name == name).unwrap_or_else(|| panic!("{name} is none"))
}

/// Whether a variable comes from a parameter whose pattern refuses passwords. `infra/cdk/test` tries that pattern.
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

/// An existing stack may have no room for them in Lambda's 4 KB. A file's path is short.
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

/// Case L04: a misspelt one ends the function at its start.
#[test]
fn each_function_is_told_every_setting_that_it_understands_and_no_other() {
    for (id, function) in functions(&template()) {
        let variables = function["Environment"]["Variables"].as_object().unwrap();
        let mut told: Vec<_> = variables.keys().filter(|name| *name != OF_AWS).cloned().collect();
        let mut expected = understood(&id);
        expected.retain(|name| LEFT_OUT.iter().all(|(left_out, _)| left_out != name));
        told.sort();
        expected.sort();
        assert_eq!(told, expected, "{id}");
        for name in told {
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
    let args = ["-c", r#"seq 0 9999 | grep -E "$0""#, pattern];
    let output = std::process::Command::new("sh").args(args).output().unwrap();
    String::from_utf8(output.stdout).unwrap().lines().map(|it| it.parse().unwrap()).collect()
}

/// A parameter that is a setting allows what the setting does, or less, and leaves it at its default.
#[test]
fn what_a_parameter_allows_its_setting_allows_and_their_defaults_are_the_same() {
    let template = template();
    let mut n_compared = 0;
    for (id, function) in functions(&template) {
        for (name, value) in function["Environment"]["Variables"].as_object().unwrap() {
            let parameter = otherwise(value)["Ref"].as_str().filter(|id| *id != "AWS::NoValue");
            let Some(parameter) = parameter.filter(|_| name != OF_AWS) else {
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
            // A password is no way to sign in here.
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

/// TLS is never without verification: the choice is all of it, or none for an emulator.
#[test]
fn the_default_is_a_connection_that_is_verified_by_what_is_built_in() {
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
