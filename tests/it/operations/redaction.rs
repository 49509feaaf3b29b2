//! No program leaks a password, token, payload or header value, even when it fails at log level
//! `trace`. These tests search logs, metrics, responses, errors, panics, help texts, the process
//! list and the errors stored in rows.

use std::fmt::Write as _;
use std::time::Duration;

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Process, program};
use serde_json::{Value, json};
use tokio::process::Command;
use url::Url;

use canary::{ACCESS_KEY, HEADER, Outputs, PASSWORD, PAYLOAD, TOKEN};

mod broker;
mod canary;
mod database;
mod rows;
mod settings;

/// A deadline that no test comes near.
const MINUTE: Duration = Duration::from_mins(1);

/// A program with canaries as its AWS credentials, and the most verbose logging.
fn verbose_program(name: &str) -> Command {
    let mut command = program(name);
    command.envs([
        ("AWS_SECRET_ACCESS_KEY", ACCESS_KEY),
        ("AWS_SESSION_TOKEN", TOKEN),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("OUTBOX_LOG_LEVEL", "trace"),
        ("RUST_LOG", "trace"),
        ("RUST_BACKTRACE", "full"),
    ]);
    command
}

/// A [`verbose_program`] on that database, with the endpoint's queues and topic as destinations.
fn on(name: &str, database_url: &str, endpoint: &Endpoint) -> Command {
    let mut command = verbose_program(name);
    let destinations = json!({
        "orders": endpoint.queue_url("orders"), "events": endpoint.topic_arn("events"),
        "small": { "target": endpoint.queue_url("small"), "max_bytes": 1024 },
    });
    command
        .env("OUTBOX_DATABASE_URL", database_url)
        .env("OUTBOX_DESTINATIONS", destinations.to_string())
        .env("AWS_ENDPOINT_URL", endpoint.url());
    command
}

/// The URL with another password.
fn with_password(url: &str, password: &str) -> String {
    let mut url = Url::parse(url).unwrap();
    url.set_password(Some(password)).unwrap();
    url.into()
}

/// The event with which to invoke the named function.
fn event(name: &str) -> Value {
    match name {
        "admin" => json!({ "command": "redrive", "all": true, "reason": "r" }),
        _ => json!({ "payload": PAYLOAD, "password": PASSWORD }),
    }
}

/// The CLI commands whose output is checked.
const VERBS: [&[&str]; 12] = [
    &["migrate", "--check"],
    &["enqueue", "--file", "/dev/null"],
    &["relay", "--until-drained"],
    &["purge"],
    &["status"],
    &["status", "--output", "json"],
    &["doctor"],
    &["redrive", "--all", "--yes", "--reason", "r"],
    &["discard", "7", "--yes", "--reason", "r"],
    &["pause", "orders", "--reason", "r"],
    &["resume", "orders", "--reason", "r"],
    &["bench", "--messages", "100", "--rounds", "1", "--yes"],
];

/// Runs the three functions and all [`VERBS`], each built by `set_up`. Collects their output, and
/// the functions' entries in the process list.
async fn run_programs(outputs: &mut Outputs, set_up: impl Fn(&str) -> Command) {
    run_programs_with(outputs, &VERBS, set_up).await;
}

/// Like [`run_programs`], with only these verbs.
async fn run_programs_with(
    outputs: &mut Outputs,
    verbs: &[&[&str]],
    set_up: impl Fn(&str) -> Command,
) {
    for name in ["relay", "purge", "admin"] {
        let mut command = set_up(name);
        if name == "purge" {
            // It would retry an unreachable database for most of its minute.
            command.env("OUTBOX_DEADLINE_MARGIN_MS", "58000");
        }
        let function = Function::start(command).await;
        outputs.add(format!("the process list of {name}"), process_list(&function.process));
        let answer = function.invoke(&event(name), MINUTE).await;
        outputs.add(format!("{name} in its response"), answer.unwrap_or_else(|error| error));
        function.process.terminate();
        outputs.add(name, function.process.ended().await.output);
    }
    for verb in verbs {
        let mut command = set_up("outbox");
        let process = Process::start({
            command.args(*verb).env("OUTBOX_RETENTION_HOURS", "168");
            command
        });
        outputs.add(format!("outbox {verb:?}"), process.ended().await.output);
    }
}

/// What `ps` shows of a process. This excludes the environment, which only the same user can read.
fn process_list(process: &Process) -> String {
    let read = |file: &str| {
        let bytes = std::fs::read(format!("/proc/{}/{file}", process.id())).unwrap();
        String::from_utf8_lossy(&bytes).replace('\0', " ")
    };
    let shown = format!("{} {}", read("comm"), read("cmdline"));
    assert!(!shown.trim().is_empty());
    shown
}

/// Inserts messages with canaries in their payload and headers, bypassing `outbox.enqueue`.
async fn messages(db: &Database, n: i64, destination: &str) -> Vec<i64> {
    let sql = format!(
        r#"INSERT INTO outbox.message (destination, message_type, payload, headers)
           SELECT '{destination}', 't', '{{"card":"{PAYLOAD}","n":' || i || '}}', '{{"tenant":"{HEADER}","n":1}}'
           FROM generate_series(1, {n}) AS i RETURNING id"#
    );
    let rows = db.client.query(&sql, &[]).await.unwrap();
    rows.iter().map(|row| row.get(0)).collect()
}

/// Collects the text that operators can read in the database: stored errors, destinations, the
/// audit log and sessions.
async fn add_database_text(db: &Database, outputs: &mut Outputs) {
    for (what, sql) in [
        (
            "the rows",
            "SELECT concat_ws(' ', last_error_code, last_error, dead_reason) FROM outbox.message",
        ),
        ("the status", "SELECT message_status::text FROM outbox.message_status"),
        ("the destinations", "SELECT destination::text FROM outbox.destination"),
        ("the audit", "SELECT audit::text FROM outbox.audit"),
        (
            "the sessions",
            "SELECT concat_ws(' ', usename, application_name, query) FROM pg_stat_activity
             WHERE datname = current_database() AND application_name LIKE 'outbox-%'",
        ),
    ] {
        let mut text = String::new();
        for row in db.client.query(sql, &[]).await.unwrap() {
            writeln!(text, "{}", row.get::<_, &str>(0)).unwrap();
        }
        outputs.add(what, text);
    }
}

#[tokio::test]
async fn help_and_version_output_leak_no_secret_from_the_environment() {
    let endpoint = Endpoint::start();
    let url = format!("postgres://app:{PASSWORD}@127.0.0.1:9/shop");
    let mut outputs = Outputs::default();
    let help = async |args: &[&str]| {
        let mut command = on("outbox", &url, &endpoint);
        command.args(args).env("OUTBOX_DATABASE_PASSWORD", PASSWORD);
        Process::start(command).ended().await
    };
    let all = help(&["--help"]).await;
    let verbs = crate::cli::verbs_in(&all.stdout);
    assert!(verbs.contains(&"redrive") && verbs.len() >= 10, "{verbs:?}");
    for verb in verbs {
        for args in [[verb, "--help"], [verb, "-h"], [verb, "--no-such-option"]] {
            outputs.add(format!("outbox {args:?}"), help(&args).await.output);
        }
    }
    outputs.add("outbox --help", &all.output);
    outputs.add("outbox --version", help(&["--version"]).await.output);
    outputs.assert_clean();
}
