//! Database logins that may only read.

use outbox_tests::Database;
use serde_json::{Value, json};
use url::Url;

use super::ui::Console;
use super::{command, outbox, outbox_with_retention, sentence};
use crate::operations::failures::keep_failing;
use crate::repository::markdown::page;

/// The GRANT statements from the manual, for that login.
fn recipe(login: &str) -> Vec<String> {
    let page = page("docs/operating/console.md");
    let block = page.split("\n\n").find(|block| block.starts_with("    GRANT ")).unwrap();
    block.replace("support", login).split_terminator(';').map(str::to_owned).collect()
}

/// Returns the URL and the name of a new member of that role.
async fn login(db: &Database, role: &str) -> (String, String) {
    let url = db.url_as(role).await;
    let name = Url::parse(&url).unwrap().username().to_owned();
    (url, name)
}

/// A dead message that holds its group, messages that wait in and outside that group, one that was
/// sent, and one that fails in a consumer.
async fn troubled() -> Database {
    let db = Database::fresh().await;
    db.insert(4, "'orders'", "CASE WHEN i < 3 THEN 'g' END").await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = 1;
         UPDATE outbox.message SET dispatched_at = now() WHERE id = 4;
         SELECT outbox.record_run('relay', 'test', 1, NULL, '{}')",
    )
    .await;
    keep_failing(&db, &[("billing", "a", "KeyError")]).await;
    db
}

/// The codes of the problems that `status` finds.
async fn problems(url: &str) -> Vec<Value> {
    let ended = outbox(url, &["status", "--output", "json"]).await;
    let status: Value = serde_json::from_str(&ended.stdout).expect(&ended.output);
    status["problems"].as_array().unwrap().iter().map(|problem| problem["code"].clone()).collect()
}

async fn assert_only_reads(db: &Database, url: &str) {
    assert_eq!(problems(url).await, problems(&db.url()).await);
    for args in [
        "list --status pending",
        "show 2 --payload --headers",
        "redrive --all --dry-run",
        "discard --pending --destination orders --dry-run",
        "replay --destination orders --to other --dry-run",
        "replay --list",
        "show 0cc175b9-c0f1-b6a8-31c3-99e269772661",
        "give-up --consumer billing --dry-run",
        "erase --group other --dry-run",
        "purge --dry-run",
        "migrate --check",
    ] {
        let ended = outbox_with_retention(url, &args.split(' ').collect::<Vec<_>>()).await;
        assert_eq!(ended.code, Some(0), "{args}: {}", ended.output);
    }

    let held = outbox(url, &["erase", "--group", "g", "--dry-run"]).await;
    assert!(held.code == Some(1) && held.stdout.contains("still waiting"), "{}", held.output);

    let console = Console::start(command(url, &["ui"])).await;
    assert_eq!(console.session["read_only"], true);
    for verb in [
        "status",
        "activity",
        "destinations",
        "replays",
        "dead",
        "search",
        "audit",
        "tail_start",
        "doctor",
    ] {
        let (status, reply) = console.send(&json!({ "command": verb })).await;
        assert_eq!(status, 200, "{verb}: {reply}");
    }
    let poll = json!({"command": "tail_poll", "after": 0, "followed": []});
    assert_eq!(console.send(&poll).await.0, 200);
    let pause = json!({"command": "pause", "reason": "r"});
    console.assert_refuses(&pause, 403, "this database login only reads").await;

    let ended = outbox(url, &["redrive", "1", "--reason", "r"]).await;
    assert_ne!(ended.code, Some(0), "{}", ended.output);
    assert_eq!(db.status(1).await, "dead");
}

#[tokio::test]
async fn a_login_with_the_manuals_grants_only_reads() {
    let db = troubled().await;
    let (url, name) = login(&db, "pg_read_all_data").await;
    db.run(&format!("REVOKE pg_read_all_data FROM {name}; {}", recipe(&name).join(";"))).await;
    assert_only_reads(&db, &url).await;
}

#[tokio::test]
async fn doctor_suggests_no_role_for_a_login_without_one_and_fails_only_if_it_cannot_read() {
    let db = Database::fresh().await;
    let (url, name) = login(&db, "pg_monitor").await;
    for (grants, exit) in [(String::new(), 1), (recipe(&name).join(";"), 0)] {
        db.run(&grants).await;
        let ended = outbox(&url, &["doctor"]).await;
        assert_eq!(ended.code, Some(exit), "{}", ended.output);
        assert!(ended.stdout.contains("has no outbox role"), "{}", ended.output);
        for wrong in ["GRANT outbox_", "OUTBOX_DESTINATIONS"] {
            assert!(!ended.output.contains(wrong), "{}", ended.output);
        }
    }
}

#[tokio::test]
async fn a_member_of_pg_read_all_data_is_pointed_to_the_one_grant_that_it_needs() {
    let db = troubled().await;
    let (url, name) = login(&db, "pg_read_all_data").await;
    let refused = outbox(&url, &["status"]).await;
    assert!(
        sentence(&refused).contains("docs/operating/console.md#a-database-login"),
        "{}",
        refused.output
    );
    db.run(recipe(&name).last().unwrap()).await;
    assert_only_reads(&db, &url).await;
}

/// The login has `default_transaction_read_only` set. `status` must not report that as a problem of
/// the database.
#[tokio::test]
async fn an_admin_login_that_is_set_to_read_only_can_run_the_reading_commands_but_not_write() {
    let db = troubled().await;
    let (url, name) = login(&db, "outbox_admin").await;
    db.run(&format!("ALTER ROLE {name} SET default_transaction_read_only = on")).await;
    assert_only_reads(&db, &url).await;
}

#[tokio::test]
async fn the_console_allows_changes_with_an_admin_login() {
    let db = Database::fresh().await;
    let console = Console::start(command(&db.url_as("outbox_admin").await, &["ui"])).await;
    assert_eq!(console.session["read_only"], false);
    assert_eq!(console.send(&json!({"command": "pause", "reason": "r"})).await.0, 200);
}
