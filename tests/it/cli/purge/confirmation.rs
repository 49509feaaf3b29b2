//! On a terminal, `outbox purge` shows what it would delete, and asks.

use outbox_tests::{Database, Ended, Process, eventually};
use tokio::process::Command;

use super::{ARCHIVE, HOURS, fill, left, run_cli, run_deployed_purge, set_up};
use crate::cli::sources::expect_exit;
use crate::cli::terminal::answering;
use crate::function::sources::{QUERY, add_tenant, tenants};

const WEEK: (&str, &str) = (HOURS, "168");
const QUESTION: &str = "Purge them?";

async fn purge(db: &Database, args: &[&str], settings: &[(&str, &str)]) -> Command {
    let mut command = set_up("outbox", db, settings).await;
    command.arg("purge").args(args);
    command
}

/// Confirms the command's question, but only after `meanwhile` has run.
async fn confirm_after(command: &Command, meanwhile: impl AsyncFnOnce()) -> Ended {
    let signal = std::env::temp_dir().join(format!("outbox-answer-{}", uuid::Uuid::new_v4()));
    let (asked, go) = (signal.with_extension("asked"), signal.with_extension("go"));
    let wait = format!(
        "touch '{}'; for i in $(seq 600); do [ -e '{}' ] && break; sleep 0.1; done",
        asked.display(),
        go.display()
    );
    let asking = Process::start(answering(command, "y", &wait));
    eventually("the question", async || asked.exists().then_some(())).await;
    meanwhile().await;
    std::fs::write(&go, "").unwrap();
    let ended = asking.ended().await;
    for file in [asked, go] {
        std::fs::remove_file(file).unwrap();
    }
    ended
}

#[tokio::test]
async fn a_terminal_shows_what_would_be_purged_and_only_a_yes_deletes_it() {
    let db = Database::fresh().await;
    fill(&db, "outbox").await;
    let command = purge(&db, &[], &[WEEK]).await;
    for (answer, code, result, kept) in [
        ("n", 1, "nothing was purged", "100 30 2"),
        ("", 1, "nothing was purged", "100 30 2"),
        ("Yes", 0, "purged 2 messages", "2"),
    ] {
        let output = expect_exit(answering(&command, answer, "true"), code).await.output;
        let (shown, after) = output.split_once(QUESTION).unwrap_or_else(|| panic!("{output}"));
        for text in ["orders", "would purge 2 messages dispatched over 168 h", "archive nothing"] {
            assert!(shown.contains(text), "{output}");
        }
        assert!(after.contains(result), "{output}");
        assert_eq!(left(&db, "outbox").await, kept);
    }
}

#[tokio::test]
async fn a_purge_does_not_ask_in_a_dry_run_with_yes_or_without_a_terminal() {
    let db = Database::fresh().await;
    fill(&db, "outbox").await;
    for (flag, kept) in [("--dry-run", "100 30 2"), ("--yes", "2")] {
        let command = purge(&db, &[flag], &[WEEK]).await;
        let output = expect_exit(answering(&command, "n", "true"), 0).await.output;
        assert!(!output.contains(QUESTION), "{output}");
        assert_eq!(left(&db, "outbox").await, kept);
    }
    for (args, kept) in [("purge", "2 2"), ("purge --yes", "2 2 2")] {
        fill(&db, "outbox").await;
        let output = run_cli(&db, args, &[WEEK], 0).await.output;
        assert!(output.starts_with("purged 2 messages"), "{output}");
        assert_eq!(left(&db, "outbox").await, kept);
    }
}

#[tokio::test]
async fn a_purge_needs_a_yes_exactly_if_its_standard_input_is_a_terminal() {
    let db = Database::fresh().await;
    let outbox = purge(&db, &[], &[WEEK]).await;
    let outbox = outbox.as_std();
    for (rest, code, text, kept) in [
        ("2>&1 | cat", 2, "pass --yes", "100 30 2"),
        ("2>/dev/null", 2, "", "100 30 2"),
        ("--yes 2>&1 | cat", 0, "purged 2 messages", "2"),
        ("</dev/null", 0, "purged 2 messages", "2"),
    ] {
        db.run("DELETE FROM outbox.message").await;
        fill(&db, "outbox").await;
        let mut shell = Command::new("bash");
        shell.args(["-o", "pipefail", "-c", &format!("\"$0\" purge {rest}")]);
        shell.arg(outbox.get_program());
        shell.envs(outbox.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let output = expect_exit(answering(&shell, "n", "true"), code).await.output;
        assert!(output.contains(text), "{rest}: {output}");
        assert_eq!(left(&db, "outbox").await, kept, "{rest}");
    }
}

#[tokio::test]
async fn a_confirmed_purge_keeps_a_message_whose_retention_ends_after_the_count() {
    let db = Database::fresh().await;
    fill(&db, "outbox").await;
    let send = "INSERT INTO outbox.message (destination, message_type, payload, dispatched_at)
                VALUES ('orders', 't', '0', now())";
    let command = purge(&db, &[], &[(HOURS, "0")]).await;
    let ended = confirm_after(&command, async || {
        // The cutoff reaches Postgres as an age, so a slow statement moves it a little.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        db.run(send).await;
    })
    .await;
    assert!(ended.output.contains("purged 3 messages"), "{}", ended.output);
    assert_eq!(left(&db, "outbox").await, "0");
}

#[tokio::test]
async fn a_yes_does_not_cover_a_retention_that_is_recorded_after_the_count() {
    let db = Database::fresh().await;
    run_deployed_purge(&db, &[(HOURS, "2160"), (ARCHIVE, "off")]).await;
    let ended = confirm_after(&purge(&db, &[], &[]).await, async || {
        run_deployed_purge(&db, &[(HOURS, "24"), (ARCHIVE, "off")]).await;
        fill(&db, "outbox").await;
    })
    .await;
    assert!(ended.output.contains("changed after the count"), "{}", ended.output);
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    assert_eq!(left(&db, "outbox").await, "100 30 2");
}

#[tokio::test]
async fn one_question_covers_all_sources_except_those_added_after_the_count() {
    let db = tenants(&["acme", "globex"]).await;
    for tenant in ["acme", "globex", "globex"] {
        fill(&db, tenant).await;
    }
    let mut command = purge(&db, &[], &[WEEK, ("OUTBOX_SOURCES", QUERY)]).await;
    command.env("OUTBOX_DATABASE_URL", db.url());
    let output = expect_exit(answering(&command, "n", "true"), 1).await.output;
    let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("globex 4 168 h no acme 2 168 h no would purge 6 messages"), "{output}");
    assert_eq!(left(&db, "acme").await, "100 30 2");

    let ended = confirm_after(&command, async || {
        add_tenant(&db, "initech").await;
        fill(&db, "initech").await;
    })
    .await;
    assert_eq!((ended.code, ended.output.matches(QUESTION).count()), (Some(1), 1));
    assert!(ended.output.contains("purged 6 messages"), "{}", ended.output);
    assert!(ended.output.contains("initech"), "{}", ended.output);
    for (tenant, kept) in [("acme", "2"), ("globex", "2 2"), ("initech", "100 30 2")] {
        assert_eq!(left(&db, tenant).await, kept);
    }
}

#[tokio::test]
async fn a_yes_does_not_cover_a_source_that_leads_to_another_outbox_after_the_count() {
    for args in [&[][..], &["--source", "acme"]] {
        let db = tenants(&["acme", "spare"]).await;
        db.run("DELETE FROM public.tenant WHERE name = 'spare'").await;
        fill(&db, "spare").await;
        let mut command = purge(&db, args, &[WEEK, ("OUTBOX_SOURCES", QUERY)]).await;
        command.env("OUTBOX_DATABASE_URL", db.url());
        let ended = confirm_after(&command, async || {
            db.run("UPDATE public.tenant SET schema = 'spare'").await;
        })
        .await;
        assert!(ended.output.contains("database or schema"), "{}", ended.output);
        assert_eq!(ended.code, Some(1), "{}", ended.output);
        assert_eq!(left(&db, "spare").await, "100 30 2");
    }
}
