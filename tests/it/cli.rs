//! The CLI, tested by running the real program and checking its output and exit codes.

use std::process::Stdio;

use outbox_tests::{Database, Ended, Process, program};
use serde_json::{Value, json};
use tokio::process::Command;
use url::Url;

mod advice;
mod archive;
mod bench;
mod columns;
mod commit_order;
mod doctor;
mod enqueue;
mod erase;
mod expired;
mod give_up;
mod health;
mod help;
mod list;
mod manual;
mod operate;
mod overtaken;
mod paused_redrive;
mod print_sql;
mod purge;
mod read_only_login;
mod receivers;
mod recipes;
mod relay;
pub(crate) mod replay;
pub(crate) mod service;
mod show;
mod sources;
mod tail;
pub(crate) mod terminal;
mod ui;
mod usage;
mod verify;
pub(crate) mod via;
pub(crate) mod wake;

/// A password that must not appear in any output.
const PASSWORD: &str = "kEeP-tHiS-tO-yOuRsElF";

/// `outbox` with these arguments on that database.
pub(crate) fn command(database_url: &str, args: &[&str]) -> Command {
    let mut command = program("outbox");
    command.args(args).env("OUTBOX_DATABASE_URL", database_url);
    command
}

/// The verbs that `outbox --help` lists, in its order.
pub(crate) fn verbs_in(help: &str) -> Vec<&str> {
    let lines = help.lines().take_while(|line| *line != "Options:");
    lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect()
}

/// Runs `outbox` until it exits.
pub(crate) async fn outbox(database_url: &str, args: &[&str]) -> Ended {
    Process::start(command(database_url, args)).ended().await
}

/// Runs `outbox` with a retention of seven days. A manual purge needs this setting if no purge is
/// deployed.
pub(crate) async fn outbox_with_retention(database_url: &str, args: &[&str]) -> Ended {
    let mut command = command(database_url, args);
    command.env("OUTBOX_RETENTION_HOURS", "168");
    Process::start(command).ended().await
}

/// Runs `outbox` with `--output json`, and returns the JSON and the exit code.
pub(crate) async fn answer(db: &Database, args: &[&str]) -> (Value, Option<i32>) {
    let ended = outbox(&db.url(), &[args, &["--output", "json"]].concat()).await;
    let answer = serde_json::from_str(&ended.stdout);
    (answer.unwrap_or_else(|_| panic!("{}", ended.output)), ended.code)
}

/// Returns the error message, and asserts that this one line is the only output.
pub(crate) fn sentence(ended: &Ended) -> &str {
    assert_eq!(ended.stdout, "", "{}", ended.output);
    let text = ended.output.strip_prefix("outbox: ").and_then(|text| text.strip_suffix('\n'));
    text.filter(|text| !text.contains('\n')).unwrap_or_else(|| panic!("{}", ended.output))
}

#[tokio::test]
async fn every_verb_exits_with_3_and_hides_the_password_if_it_cannot_connect() {
    let db = Database::fresh().await;
    let mut wrong = Url::parse(&db.url()).unwrap();
    wrong.set_password(Some(PASSWORD)).unwrap();
    let mut closed = wrong.clone();
    closed.set_port(Some(1)).unwrap();
    for (url, named) in [(&wrong, "28P01"), (&closed, ":1/")] {
        for args in [
            &["migrate"][..],
            &["enqueue", "--file", "/dev/null"],
            &["purge"],
            &["status"],
            &["list"],
            &["show", "7"],
            &["tail"],
            &["redrive", "7", "--reason", "repaired"],
            &["bench", "--yes"],
        ] {
            let ended = outbox(url.as_str(), args).await;
            assert_eq!(ended.code, Some(3), "{}", ended.output);
            assert!(sentence(&ended).contains(named), "{}", ended.output);
            assert!(!ended.output.contains(PASSWORD), "{}", ended.output);
        }
    }
}

#[tokio::test]
async fn without_an_outbox_every_verb_suggests_migrate() {
    let db = Database::empty().await;
    for args in [
        &["enqueue", "--file", "/dev/null"][..],
        &["purge"],
        &["status"],
        &["list"],
        &["show", "7"],
        &["tail"],
        &["redrive", "7", "--reason", "repaired"],
        &["commit-order", "on", "orders", "--reason", "ledger"],
        &["give-up", "--consumer", "billing", "--dry-run"],
        &["relay", "--until-drained"],
    ] {
        let mut command = command(&db.url(), args);
        command.env("OUTBOX_DESTINATIONS", r#"{"orders": "arn:aws:sqs:us-east-1:000000000000:o"}"#);
        let ended = Process::start(command).ended().await;
        assert_eq!(ended.code, Some(1), "{}", ended.output);
        assert!(sentence(&ended).contains("run `outbox migrate`"), "{}", ended.output);
    }
}

#[tokio::test]
async fn wrong_usage_and_bad_settings_exit_with_2_before_connecting() {
    let nowhere = "postgres://nobody@127.0.0.1:1/nothing";
    for args in [
        &["stats"][..],
        &[],
        &["enqueue"],
        &["status", "--output", "xml"],
        &["relay"],
        &["list", "--status", "lost"],
        &["list", "--limit", "1001"],
        &["list", "--since", "yesterday"],
        &["show"],
        &["show", "order-42"],
        &["tail", "--output", "json"],
        &["pause", "--reason", "r", "--operator", " "],
    ] {
        assert_eq!(outbox(nowhere, args).await.code, Some(2), "{args:?}");
    }
    let mut command = command(nowhere, &["status"]);
    command.env("OUTBOX_BATCH_SIZE", "0");
    let ended = Process::start(command).ended().await;
    assert_eq!(ended.code, Some(2));
    assert!(sentence(&ended).contains("OUTBOX_BATCH_SIZE"), "{}", ended.output);
}

#[tokio::test]
async fn settings_for_deploy_reports_problems_without_connecting() {
    let args = ["settings", "--for-deploy", "--output", "json"];
    for (options, n_problems) in [("", 0), ("?sslmode=disable&sslrootcert=/opt/ca.pem", 1)] {
        let ended = outbox(&format!("postgres://relay@127.0.0.1:1/shop{options}"), &args).await;
        let report: Value = serde_json::from_str(&ended.stdout).expect(&ended.output);
        assert_eq!(report["problems"].as_array().unwrap().len(), n_problems, "{report}");
        assert_eq!(report["missing"], json!([]));
    }
}

#[tokio::test]
async fn settings_for_deploy_lists_a_missing_value_apart_from_a_wrong_one() {
    let mut command = command("", &["settings", "--for-deploy", "--output", "json"]);
    command
        .env("OUTBOX_DATABASE_URL", "")
        .env("DATABASE_URL", "")
        .env("OUTBOX_BATCH_SIZE", "is not set");
    let ended = Process::start(command).ended().await;

    let report: Value = serde_json::from_str(&ended.stdout).expect(&ended.output);
    let count = |list: &str| report[list].as_array().unwrap().len();
    assert_eq!((count("problems"), count("missing")), (2, 1), "{report}");
    assert!(report["missing"][0].as_str().unwrap().starts_with("OUTBOX_DATABASE_URL"), "{report}");
}

#[tokio::test]
async fn migrate_lists_pending_migrations_applies_them_and_is_then_up_to_date() {
    let db = Database::empty().await;
    let all = outbox_store::migrations(&outbox_store::Schema::default());
    let all = json!(all.iter().map(|migration| migration.name).collect::<Vec<_>>());
    let (missing, code) = answer(&db, &["migrate", "--check"]).await;
    assert_eq!((&missing["pending"], code), (&all, Some(1)));

    let (applied, code) = answer(&db, &["migrate"]).await;
    assert_eq!((&applied["applied"], code), (&all, Some(0)));
    for args in [&["migrate"][..], &["migrate", "--check"]] {
        let ended = outbox(&db.url(), args).await;
        assert_eq!((ended.stdout.as_str(), ended.code), ("up to date\n", Some(0)));
    }
}

#[tokio::test]
async fn a_missing_privilege_error_names_the_role_to_grant() {
    let db = Database::fresh().await;
    db.pending(1).await;
    for (role, args, needed) in [
        ("outbox_producer", &["list"][..], "outbox_admin"),
        ("outbox_producer", &["show", "1"], "outbox_admin"),
        ("outbox_relay", &["pause", "--reason", "r"], "outbox_admin"),
        ("outbox_admin", &["enqueue", "--file", "-"], "outbox_producer"),
    ] {
        let line = r#"{"destination":"orders","message_type":"t","payload":"p"}"#;
        let (code, output) = if args[0] == "enqueue" {
            enqueue::enqueue(&db.url_as(role).await, line, &[]).await
        } else {
            let ended = outbox(&db.url_as(role).await, args).await;
            (ended.code, ended.output)
        };
        assert_eq!(code, Some(1), "{output}");
        let hint = format!("GRANT {needed} TO");
        assert!(output.contains("42501") && output.contains(&hint), "{output}");
    }
}

/// As `outbox status | head -0` does.
#[tokio::test]
async fn a_closed_stdout_is_not_an_error() {
    let db = Database::fresh().await;
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = command(&db.url(), &["status"]);
    let output = command.stdout(writer).stderr(Stdio::piped()).output().await.unwrap();
    assert_eq!((output.status.code(), output.stderr.as_slice()), (Some(0), &b""[..]));
}
