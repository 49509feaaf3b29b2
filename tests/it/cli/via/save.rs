//! `discard --save`, directly and through the admin function.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use outbox_tests::LambdaAnswer::{Return, Run};
use outbox_tests::{Database, Ended, ScriptedLambda};
use serde_json::{Value, json};
use tokio::process::Command;
use uuid::Uuid;

use super::{MARK_ALL_DEAD, admin, laptop, run};
use crate::cli::{command, sentence};

mod interrupted;
mod round_trip;

const WAITING: &str = "--pending --tried --destination orders";

/// The operator's working directory.
struct Folder(PathBuf);

impl Folder {
    fn new() -> Self {
        let path = std::env::temp_dir().join(format!("outbox-save-{}", Uuid::new_v4()));
        fs::create_dir(&path).unwrap();
        Self(path)
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.0).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).unwrap()
    }

    /// A discard that saves to that file, with a direct connection.
    fn discard(&self, url: &str, selection: &str, name: &str) -> Command {
        let args = format!("discard {selection} --save {name} --reason r --yes");
        let mut command = command(url, &args.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.0);
        command
    }

    async fn discard_via(&self, lambda: &ScriptedLambda, selection: &str, name: &str) -> Ended {
        let args = format!("--via shop-admin discard {selection} --save {name} --reason r --yes");
        let mut command = laptop(lambda, &args);
        command.current_dir(&self.0);
        run(command).await
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.0);
    }
}

/// What psql exports, with the present size of each payload.
async fn export(db: &Database, condition: &str) -> String {
    db.value(&format!(
        "SELECT string_agg(row_to_json(jsonb_populate_record(m, size))::text || E'\\n', '' ORDER BY id)
         FROM outbox.message AS m, jsonb_build_object('payload_bytes', octet_length(payload)) AS size
         WHERE {condition}"
    ))
    .await
}

async fn n_messages(db: &Database) -> i64 {
    db.value("SELECT count(*) FROM outbox.message").await
}

#[tokio::test]
async fn the_files_of_waiting_and_dead_messages_bring_them_back_in_order() {
    const AS_SENT: &str =
        "SELECT array_agg((coalesce(sent_as, message_id), created_at, message_group, headers, payload,
                           CASE WHEN available_at > now() THEN available_at END)::text ORDER BY id)
         FROM outbox.message WHERE destination = 'orders'";
    for is_via in [false, true] {
        let (db, folder) = (Database::fresh().await, Folder::new());
        let destination = "CASE WHEN i = 7 THEN 'mails' ELSE 'orders' END";
        db.insert(7, destination, "'g' || nullif(i % 3, 0)").await;
        db.run(
            r#"UPDATE outbox.message SET headers = '{"n": 12345678901234567890.10}', payload = E'"\\u0000 Grüße"\n' || id;
               UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id IN (2, 4);
               UPDATE outbox.message SET available_at = now() + interval '1 day' WHERE id = 3;
               UPDATE outbox.message SET attempts = 1, sent_as = gen_random_uuid() WHERE id = 5"#,
        )
        .await;
        let before: Vec<String> = db.value(AS_SENT).await;
        let url = db.url_as("outbox_admin").await;
        let (function, lambda) = admin(&url, &[], &[Run]).await;

        for (selection, name, condition, n) in [
            (WAITING, "waiting", "id IN (1, 3, 5, 6)", 4),
            ("--destination orders", "dead", "id IN (2, 4)", 2),
        ] {
            let exported = export(&db, condition).await;
            let ended = if is_via {
                folder.discard_via(&lambda, selection, name).await
            } else {
                run(folder.discard(&url, selection, name)).await
            };
            let expected = format!("saved {n} messages to {name}\ndiscarded {n} messages\n");
            assert_eq!((ended.stdout, ended.code), (expected, Some(0)), "{}", ended.output);
            assert_eq!(folder.read(name), exported);
            let mode = fs::metadata(folder.0.join(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
        assert_eq!((n_messages(&db).await, folder.names().len()), (1, 2));
        assert!(!function.process.output().contains("Grüße"));

        let mut sort = Command::new("sort");
        sort.args(["-t:", "-k2,2n", "waiting", "dead"]).current_dir(&folder.0);
        let merged = String::from_utf8(sort.output().await.unwrap().stdout).unwrap();
        let producer = db.url_as("outbox_producer").await;
        let (code, output) = crate::cli::enqueue::enqueue(&producer, &merged, &[]).await;
        assert_eq!(code, Some(0), "{output}");
        assert_eq!(db.value::<Vec<String>>(AS_SENT).await, before);
    }
}

#[tokio::test]
async fn without_tried_it_neither_saves_nor_deletes_an_attempted_message() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(2).await;
    db.run("UPDATE outbox.message SET attempts = 1 WHERE id = 1").await;
    let untried = export(&db, "id = 2").await;
    let selection = "--pending --destination orders --output json";
    let ended = run(folder.discard(&db.url(), selection, "f")).await;

    let reply: Value = serde_json::from_str(&ended.stdout).unwrap();
    let facts = json!([reply["saved"], reply["discarded"], reply["skipped"], reply["file"]]);
    assert_eq!((facts, ended.code), (json!([1, 1, 1, "f"]), Some(1)));
    assert_eq!((folder.read("f"), n_messages(&db).await), (untried, 1));
}

#[tokio::test]
async fn it_warns_of_erased_messages_that_cannot_be_enqueued_again() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(3).await;
    db.run(MARK_ALL_DEAD).await;
    let erased = run(command(&db.url(), &["erase", "2", "--reason", "r", "--yes"])).await;
    assert_eq!(erased.code, Some(0), "{}", erased.output);
    for (ids, name, is_warned) in [("1", "whole", false), ("2 3", "mixed", true)] {
        let ended = run(folder.discard(&db.url(), ids, name)).await;
        let has_warning = ended.output.contains("refuses erased messages");
        assert_eq!((ended.code, has_warning), (Some(0), is_warned), "{}", ended.output);
    }
}

#[tokio::test]
async fn a_name_that_is_taken_or_wrong_is_refused_even_in_a_dry_run() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(1).await;
    fs::write(folder.0.join("earlier"), "keep").unwrap();
    std::os::unix::fs::symlink("nowhere", folder.0.join("link")).unwrap();
    for (name, cause) in [
        ("earlier", "earlier exists"),
        ("link", "link exists"),
        ("missing/f", "cannot create missing/f"),
        ("-", "a new file"),
    ] {
        for selection in [WAITING.to_owned(), format!("{WAITING} --dry-run")] {
            let ended = run(folder.discard(&db.url(), &selection, name)).await;
            assert!(sentence(&ended).contains(cause), "{}", ended.output);
            assert_eq!(ended.code, Some(2));
        }
    }
    assert_eq!((folder.read("earlier").as_str(), folder.names().len()), ("keep", 2));
    assert_eq!(n_messages(&db).await, 1);
}

#[tokio::test]
async fn a_dry_run_an_empty_selection_and_a_login_that_cannot_delete_leave_no_file() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(1).await;
    let url = db.url_as("outbox_admin").await;
    db.run("REVOKE EXECUTE ON FUNCTION outbox.discard_pending FROM outbox_admin").await;
    for (selection, code, expected) in [
        (&*format!("{WAITING} --dry-run"), 0, "would affect 1 message"),
        ("--all", 1, "no dead message matches"),
        (WAITING, 1, "42501"),
    ] {
        let ended = run(folder.discard(&url, selection, "f")).await;
        assert!(ended.output.contains(expected), "{}", ended.output);
        assert_eq!((ended.code, folder.names(), n_messages(&db).await), (Some(code), vec![], 1));
    }
}

/// JSON writes each quote as two bytes.
#[tokio::test]
async fn large_payloads_come_in_pages_and_one_that_exceeds_lambdas_limit_stops_the_command() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(6).await;
    db.run(MARK_ALL_DEAD).await;
    db.set_payloads(
        "repeat('\"', CASE id WHEN 3 THEN 2500000 WHEN 6 THEN 3200000 ELSE 900000 END)",
        "true",
    )
    .await;
    let url = db.url_as("outbox_admin").await;
    let (_function, lambda) = admin(&url, &[], &[Run]).await;
    let (fitting, too_large) = (export(&db, "id < 6").await, export(&db, "id = 6").await);

    let ended = folder.discard_via(&lambda, "--all", "f").await;
    let cause = "message 6 is too large for the admin function";
    assert!(sentence(&ended).contains(cause), "{}", ended.output);
    assert_eq!((ended.code, folder.names(), n_messages(&db).await), (Some(1), vec![], 6));

    assert_eq!(folder.discard_via(&lambda, "1 2 3 4 5", "f").await.code, Some(0));
    assert_eq!(run(folder.discard(&url, "--all", "direct")).await.code, Some(0));
    assert!(folder.read("f") == fitting && folder.read("direct") == too_large);
}

#[tokio::test]
async fn an_option_that_the_function_refuses_is_never_dropped() {
    let refusal = r#"{"outbox_admin": "98.0.0", "result": {"Err":
        {"code": "usage", "message": "m", "is_transient": false, "is_unreadable": true}}}"#;
    let (lambda, folder) = (ScriptedLambda::start(Return(refusal)), Folder::new());
    for ended in [
        folder.discard_via(&lambda, "--all", "f").await,
        super::via(&lambda, "resume orders --mine --reason r").await,
    ] {
        assert!(sentence(&ended).contains("(version 98.0.0) does not match"), "{}", ended.output);
    }
    for event in lambda.invoked().into_iter().map(|invoked| invoked.event) {
        assert!(event["command"] == "save" || event["mine"] == true, "{event}");
    }
    assert!(folder.names().is_empty());
}
