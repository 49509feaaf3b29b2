//! A verb has the same output and exit code, whether it runs directly or through the admin
//! function.

use outbox_tests::LambdaAnswer::{Refuse, Run};
use outbox_tests::{Database, Ended, Process, ScriptedLambda, Secret, eventually};
use serde_json::json;
use url::Url;

use super::{MARK_ALL_DEAD, admin, laptop, via};
use crate::cli::outbox;
use crate::cli::tail::assert_events;
use crate::operations::failures::keep_failing;

/// JSON fields that differ between two runs.
const VARYING: [&str; 2] = ["seconds", "\"operation\""];

/// An outbox with dead, held, overdue and failing messages. They are days old, so their printed ages don't
/// change during a test.
async fn troubled() -> Database {
    let db = Database::fresh().await;
    db.insert(
        8,
        "CASE WHEN i < 7 THEN 'orders' ELSE 'ordres' END",
        "CASE WHEN i IN (5, 6) THEN 'g' END",
    )
    .await;
    db.run(
        r#"UPDATE outbox.message SET created_at = now() - interval '3 days', headers = '{"z": 1.10, "aa": "é"}';
           UPDATE outbox.message SET dead_at = created_at, dead_reason = 'defect', last_error_code = 'no_route',
                  last_error = 'a "text"', holds_group = id = 5 WHERE id <= 5"#,
    )
    .await;
    keep_failing(&db, &[("billing", "a", "KeyError"), ("billing", "b", "Timeout")]).await;
    db
}

/// The exit code, standard output and standard error. The two streams may arrive in any order.
fn comparable(ended: &Ended) -> (Option<i32>, String, String) {
    let mut stdout = ended.stdout.split_inclusive('\n').peekable();
    let lines = ended.output.split_inclusive('\n');
    let stderr: String = lines.filter(|line| stdout.next_if_eq(line).is_none()).collect();
    (ended.code, without_varying(&ended.stdout), without_varying(&stderr))
}

fn without_varying(text: &str) -> String {
    // A note about a pause says who made it, by which way, and when.
    if let Some((start, rest)) = text.split_once(", by bob ") {
        return without_varying(start) + &without_varying(rest.split_once("Z (").unwrap().1);
    }
    let parts = text.split_inclusive([',', '\n', '{']).map(|part| match part.split_once(':') {
        Some((name, _)) if VARYING.iter().any(|varying| name.contains(varying)) => name,
        _ => part,
    });
    parts.collect()
}

async fn directly(url: &str, args: &str) -> Ended {
    outbox(url, &args.split(' ').collect::<Vec<_>>()).await
}

async fn assert_same(url: &str, lambda: &ScriptedLambda, args: &str, code: i32) {
    let direct = directly(url, args).await;
    assert_eq!(direct.code, Some(code), "{args}: {}", direct.output);
    assert_eq!(comparable(&via(lambda, args).await), comparable(&direct), "{args}");
}

#[tokio::test]
async fn reading_verbs_print_the_same_in_every_format_and_only_invoke_the_function() {
    let db = troubled().await;
    let url = db.url_as("outbox_admin").await;
    let (function, lambda) = admin(&url, &[], &[Run]).await;
    for (args, code) in [
        ("list --status dead --since 1y --limit 2", 0),
        ("show 5 --payload --headers", 0),
        ("show 77", 1),
        ("show 0cc175b9-c0f1-b6a8-31c3-99e269772661", 0), // The failing message a.
        ("give-up --consumer billing --dry-run", 0),
        ("give-up --consumer mailer --dry-run", 1),
        ("redrive --all --dry-run", 0),
        ("redrive 1 2 77 --dry-run", 1),
        ("discard --pending --destination ordres --dry-run", 0),
    ] {
        for form in ["table", "json", "ndjson"] {
            assert_same(&url, &lambda, &format!("{args} --output {form}"), code).await;
        }
    }
    db.set_payloads("'s3cret'", "true").await;
    assert_same(&url, &lambda, "show 6 --payload-only", 0).await;
    assert!(!via(&lambda, "show 6 --output json").await.output.contains("s3cret"));
    assert!(!function.process.output().contains("s3cret"));
    for invoked in lambda.invoked() {
        assert_eq!(invoked.path, "/2015-03-31/functions/shop-admin/invocations");
    }
}

#[tokio::test]
async fn status_and_doctor_print_the_same_in_every_format() {
    let db = troubled().await;
    db.run(
        "INSERT INTO outbox.destination (name, paused_at, paused_by, breaker_opened_at, probe_at)
         SELECT 'orders', at, 'bob', at, at FROM (SELECT now() - interval '3 days') AS long_ago (at);
         SELECT outbox.record_run('relay', 'test', 1, NULL, '{\"dispatched\": 7}');
         UPDATE outbox.run SET started_at = started_at - interval '3 days', ended_at = ended_at - interval '3 days'",
    )
    .await;
    let url = db.url_as("outbox_admin").await;
    let (_function, lambda) = admin(&url, &[], &[Run]).await;
    for (args, code) in [("status", 1), ("doctor", 0), ("doctor --as consumer", 1)] {
        for form in ["table", "json", "ndjson"] {
            let args = format!("{args} --output {form}");
            // `status` and `doctor` print the server's statistics, which can change between two
            // runs.
            let same = || async {
                let direct = comparable(&directly(&url, &args).await);
                (comparable(&via(&lambda, &args).await) == direct).then_some(direct.0)
            };
            assert_eq!(eventually(&args, same).await, Some(code), "{args}");
        }
    }
}

/// The audit log names the person who ran the command.
#[tokio::test]
async fn write_commands_behave_the_same_directly_and_through_the_admin_function() {
    for form in ["table", "json", "ndjson"] {
        let (local, remote) = tokio::join!(troubled(), troubled());
        let (_function, lambda) = admin(&remote.url_as("outbox_admin").await, &[], &[Run]).await;
        for (args, code) in [
            ("redrive 1 77", 1),
            ("redrive --pending --tried --destination ordres --to new --yes", 0),
            ("resume orders --group g", 0),
            ("discard --code no_route --dead-before 1h --yes", 0),
            ("give-up --consumer billing --code KeyError --yes", 0),
            ("give-up --consumer billing --code KeyError --yes", 1),
            ("pause nowhere", 1),
            ("pause later --yes", 0),
            ("resume", 1),
            ("commit-order on nowhere", 0),
            ("commit-order off orders", 0),
        ] {
            let args = format!("{args} --reason r --operator bob --output {form}");
            assert_same(&local.url(), &lambda, &args, code).await;
        }
        let done = "SELECT string_agg(concat(action, selection - 'operation', n_messages), ' ' ORDER BY id) FROM outbox.audit";
        let by_bob =
            format!("{done} WHERE actor LIKE 'bob as ada@laptop via admin function, request %'");
        assert_eq!(remote.value::<String>(&by_bob).await, local.value::<String>(done).await);
    }
}

#[tokio::test]
async fn database_failures_have_the_same_message_and_exit_code() {
    let (db, empty) = tokio::join!(Database::fresh(), Database::empty());
    let mut wrong = Url::parse(&db.url()).unwrap();
    wrong.set_password(Some("wrong")).unwrap();
    for (url, code) in
        [(wrong.into(), 3), (empty.url(), 1), (db.url_as("outbox_producer").await, 1)]
    {
        let (_function, lambda) = admin(&url, &[], &[Run]).await;
        for args in ["tail", "redrive 7 --reason r"] {
            assert_same(&url, &lambda, args, code).await;
        }
    }
}

#[tokio::test]
async fn migrate_through_the_function_prints_the_same_output_and_reports_a_missing_login() {
    let (local, remote) = tokio::join!(Database::empty(), Database::empty());
    let owner = Url::parse(&remote.url()).unwrap();
    let login = json!({ "username": owner.username(), "password": owner.password() });
    let secret = Secret::holding(&login.to_string()).await;
    let secret = ("OUTBOX_MIGRATION_SECRET_ARN", secret.arn());
    let (_function, lambda) = admin(&remote.url(), &[secret], &[Run]).await;
    for (args, code) in
        [("migrate --check --output ndjson", 1), ("migrate", 0), ("migrate --output json", 0)]
    {
        assert_same(&local.url(), &lambda, args, code).await;
    }

    let settings = [secret, ("OUTBOX_MIGRATION_PRODUCERS", "nonesuch")];
    let (_function, lambda) = admin(&remote.url(), &settings, &[Run]).await;
    let ended = via(&lambda, "migrate").await;
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    assert!(ended.stdout.contains("the login nonesuch does not exist"), "{}", ended.output);
}

#[tokio::test]
async fn tail_polls_the_function_and_retries_when_throttled() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let answers = [Run, Run, Refuse(429, "TooManyRequestsException"), Run];
    let (_function, lambda) = admin(&db.url_as("outbox_admin").await, &[], &answers).await;
    let mut command = laptop(&lambda, "tail --via shop-admin --output ndjson");
    command.env("AWS_MAX_ATTEMPTS", "1");
    let tail = Process::start(command);
    eventually("the warning", || async { tail.output().find("retrying") }).await;
    db.run(MARK_ALL_DEAD).await;
    db.pending(1).await;
    assert_events(&tail, &[(1, "dead"), (2, "enqueued")]).await;
    tail.interrupt();
    assert_eq!(tail.ended().await.code, Some(0));
}
