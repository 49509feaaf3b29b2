//! Static checks of `infra/template.yaml`, which need no AWS account.
//!
//! A *lingering* run keeps waiting for new messages instead of ending.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

mod access;
mod alarm_places;
mod alarms;
pub(crate) mod cloudformation;
mod dashboard;
mod environment;
mod options;
mod prometheus;
mod wake;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

pub(crate) fn template() -> Value {
    let path = root().join("infra/template.yaml");
    cloudformation::read(&std::fs::read_to_string(path).unwrap())
}

/// Logical id -> properties, of the resources of a type.
pub(crate) fn resources(template: &Value, kind: &str) -> BTreeMap<String, Value> {
    let resources = template["Resources"].as_object().unwrap().iter();
    let of_kind = resources.filter(|(_, resource)| resource["Type"] == kind);
    of_kind.map(|(id, resource)| (id.clone(), resource["Properties"].clone())).collect()
}

/// Logical id -> properties of each function, including those from `Globals`.
fn functions(template: &Value) -> BTreeMap<String, Value> {
    let mut functions = resources(template, "AWS::Serverless::Function");
    for properties in functions.values_mut() {
        *properties = merged(&template["Globals"]["Function"], properties);
    }
    assert!(!functions.is_empty());
    functions
}

/// Merges a function's own properties into the globals, as SAM does.
fn merged(globals: &Value, own: &Value) -> Value {
    let (Value::Object(globals), Value::Object(own)) = (globals, own) else { return own.clone() };
    let mut both: Map<String, Value> = globals.clone();
    for (name, value) in own {
        let value = both.get(name).map_or_else(|| value.clone(), |global| merged(global, value));
        both.insert(name.clone(), value);
    }
    Value::Object(both)
}

/// The events of a function, which are its timers.
fn timers(function: &Value) -> Vec<Value> {
    let events = function["Events"].as_object().into_iter().flatten();
    events
        .map(|(_, event)| {
            assert_eq!(event["Type"], "ScheduleV2");
            event["Properties"].clone()
        })
        .collect()
}

/// The template's expression for a resource name: the stack's prefix, then `suffix`.
fn named(suffix: &str) -> Value {
    let prefix = json!({ "Fn::If": ["HasNamePrefix", { "Ref": "NamePrefix" }, { "Ref": "AWS::StackName" }] });
    json!({ "Fn::Sub": [format!("${{Prefix}}-{suffix}"), { "Prefix": prefix }] })
}

fn attribute(resource: &str) -> Value {
    json!({ "Fn::GetAtt": format!("{resource}.Arn") })
}

/// The value that an `If` has when its condition is false. Any other value is returned as it is.
fn otherwise(value: &Value) -> &Value {
    value["Fn::If"].get(2).unwrap_or(value)
}

fn run_mapping(name: &str) -> Value {
    json!({ "Fn::FindInMap": ["Run", { "Ref": "Linger" }, name] })
}

#[test]
fn the_template_has_exactly_one_function_for_each_folder_in_functions() {
    let template = template();
    let folders = std::fs::read_dir(root().join("functions")).unwrap();
    let mut names: Vec<String> =
        folders.map(|folder| folder.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    let functions = functions(&template);
    let found = functions.iter().map(|(id, function)| {
        let name = function["CodeUri"].as_str().unwrap().strip_prefix("../functions/").unwrap();
        assert_eq!(id.to_lowercase(), format!("{name}function"));
        assert_eq!(function["FunctionName"], named(name));
        let build = &template["Resources"][id]["Metadata"]["BuildMethod"];
        assert_eq!(*build, "rust-cargolambda", "{id}");
        let runtime = ["Runtime", "Handler"].map(|property| function[property].clone());
        assert_eq!(runtime, ["provided.al2023", "bootstrap"], "{id}");
        name.to_owned()
    });
    assert_eq!(found.collect::<Vec<_>>(), names);
}

/// Lambda deletes the shared network interfaces with the role of the function that created them.
#[test]
fn the_admin_function_is_created_before_the_others_and_so_deleted_after_them() {
    let template = template();
    for id in functions(&template).keys().filter(|id| *id != "AdminFunction") {
        assert_eq!(template["Resources"][id]["DependsOn"], "AdminFunction", "{id}");
    }
}

/// Otherwise an upgrade with `MigrateInDeploy` would skip its migration.
#[test]
fn each_release_and_schema_version_changes_the_migration_resource() {
    let (release, schema) = (env!("CARGO_PKG_VERSION"), outbox_store::SCHEMA_VERSION);
    assert_eq!(
        template()["Resources"]["Migration"]["Properties"]["Code"],
        format!("release {release}, schema {schema}"),
        "update Migration in infra/template.yaml, then run make check-infra ONLY=cdk UPDATE=1"
    );
    assert_eq!(template()["Resources"]["Migration"]["Properties"]["SchemaVersion"], schema);
    let module = crate::repository::markdown::page("infra/terraform/migration.tf");
    assert!(module.contains(&format!("schema_version = {schema} ")), "update migration.tf");
}

/// `sam build` uses the release profile, where cargo-lambda makes panics abort unless the profile
/// says otherwise.
#[test]
fn a_panic_unwinds_in_release_builds() {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let profile = manifest.split("\n[profile.release]\n").nth(1).unwrap();
    let profile = profile.split("\n[").next().unwrap();
    assert!(profile.contains("\npanic = \"unwind\""), "{profile}");
}

/// Concurrent runs are safe as long as no lease expires before its run ends.
#[test]
fn the_lease_is_never_shorter_than_the_function_timeout() {
    let template = template();
    let relay = &functions(&template)["RelayFunction"];
    let variables = &relay["Environment"]["Variables"];
    assert_eq!(relay["Timeout"], run_mapping("TimeoutSeconds"));
    assert_eq!(variables["OUTBOX_FUNCTION_TIMEOUT_SECONDS"], run_mapping("TimeoutSeconds"));
    assert_eq!(variables["OUTBOX_LEASE_SECONDS"], run_mapping("LeaseSeconds"));
    let linger =
        json!(["RunsAlone", run_mapping("LingerAloneSeconds"), run_mapping("LingerSeconds")]);
    assert_eq!(variables["OUTBOX_LINGER_SECONDS"], json!({ "Fn::If": linger }));

    let runs = template["Mappings"]["Run"].as_object().unwrap();
    let choices = template["Parameters"]["Linger"]["AllowedValues"].as_array().unwrap();
    assert!(runs.keys().eq(choices.iter().map(|choice| choice.as_str().unwrap())));
    for (linger, run) in runs {
        let seconds = |name: &str| run[name].as_u64().unwrap();
        let [timeout, lease, linger_seconds, alarm] =
            ["TimeoutSeconds", "LeaseSeconds", "LingerSeconds", "AlarmSeconds"].map(seconds);
        assert!(lease >= timeout, "Linger {linger}: the lease ends before the run");
        // After lingering, a run still needs time to mark its messages and respond.
        assert!(linger_seconds + 20 <= timeout, "Linger {linger}: no time left");
        // A run stops sending three seconds before its timeout, so the duration alarm must lie in
        // that margin.
        assert!((timeout - 3..timeout).contains(&alarm), "Linger {linger}: {run}");
        assert!((10..=3_600).contains(&lease) && timeout <= 900, "Linger {linger}: {run}");
    }
    let reserved = &relay["ReservedConcurrentExecutions"]["Fn::If"];
    assert_eq!(
        *reserved,
        json!(["HasReservedConcurrency", { "Ref": "ReservedConcurrency" }, { "Ref": "AWS::NoValue" }])
    );
}

/// Otherwise a message that arrives between two runs would wait. With a concurrency of 1, a run
/// must end earlier so that the next one can start.
#[test]
fn a_lingering_relay_stays_until_the_next_one_has_started() {
    let template = template();
    let lingering = &template["Mappings"]["Run"]["on"];
    let seconds = |name: &str| lingering[name].as_u64().unwrap();
    assert_eq!(template["Parameters"]["Schedule"]["Default"], "rate(1 minute)");
    assert!((61..=65).contains(&seconds("LingerSeconds")), "{lingering}");
    assert!(seconds("LingerAloneSeconds") < 60, "{lingering}");
    let is_one = json!({ "Fn::Equals": [{ "Ref": "ReservedConcurrency" }, "1"] });
    assert_eq!(template["Conditions"]["RunsAlone"], is_one);
}

/// The next run replaces a late one, but a failed invocation must leave a record.
#[test]
fn a_failed_invocation_is_retried_at_most_once_and_goes_to_the_failure_queue() {
    for (id, function) in functions(&template()) {
        let invoke = &function["EventInvokeConfig"];
        assert!(invoke["MaximumRetryAttempts"].as_u64().unwrap() <= 1, "{id}");
        assert_eq!(invoke["MaximumEventAgeInSeconds"], 60, "{id}");
        let on_failure = &invoke["DestinationConfig"]["OnFailure"];
        assert_eq!(*on_failure, json!({ "Type": "SQS", "Destination": attribute("FailureQueue") }));
    }
}

#[test]
fn timers_have_few_retries_and_use_the_failure_queue_for_dead_letters() {
    let functions = functions(&template());
    for (id, n_attempts, age) in [("RelayFunction", 1, 60), ("PurgeFunction", 2, 900)] {
        let timers = timers(&functions[id]);
        let [timer] = timers.as_slice() else { panic!("{id} has {} timers", timers.len()) };
        let retry = &timer["RetryPolicy"];
        assert!(retry["MaximumRetryAttempts"].as_u64().unwrap() <= n_attempts, "{id}");
        assert!((60..=age).contains(&retry["MaximumEventAgeInSeconds"].as_u64().unwrap()), "{id}");
        assert_eq!(timer["DeadLetterConfig"], json!({ "Arn": attribute("FailureQueue") }));
        assert_eq!(timer["RoleArn"], attribute("SchedulerRole"));
        assert_eq!(timer["GroupName"], json!({ "Ref": "ScheduleGroup" }), "the role trusts it");
        assert_eq!(timer["State"], json!({ "Ref": "ScheduleState" }));
    }
    assert_eq!(
        functions["RelayFunction"]["Events"]["Timer"]["Properties"]["FlexibleTimeWindow"],
        json!({ "Mode": "OFF" })
    );
    assert!(timers(&functions["AdminFunction"]).is_empty(), "only an operator invokes it");
}

/// Otherwise Lambda creates a log group that keeps logs forever.
#[test]
fn each_function_logs_to_a_group_of_its_own_with_a_retention() {
    let template = template();
    let groups = resources(&template, "AWS::Logs::LogGroup");
    let functions = functions(&template);
    assert_eq!(groups.len(), functions.len());
    for (id, function) in functions {
        let name = id.strip_suffix("Function").unwrap();
        let group = &groups[&format!("{name}LogGroup")];
        assert_eq!(group["RetentionInDays"], json!({ "Ref": "LogRetentionDays" }), "{id}");
        let logging = json!({
            "LogFormat": "JSON",
            // A higher level would drop the metric lines.
            "ApplicationLogLevel": { "Fn::If": ["LogsDetails", "TRACE", "INFO"] },
            "LogGroup": { "Ref": format!("{name}LogGroup") },
        });
        assert_eq!(function["LoggingConfig"], logging, "{id}");
    }
}
