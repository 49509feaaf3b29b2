//! Every procedure leaves a pause as it found it.

use super::untidy::{Untidy, usual};
use super::{RUNBOOK, steps};
use crate::repository::markdown::page;

const PAUSED_BY: &str = "SELECT paused_by FROM outbox.destination WHERE name = 'orders'";

#[tokio::test]
async fn no_command_of_the_runbook_ends_a_colleagues_pause() {
    let [pause, _] = steps("Pause sending");
    let untidy = Untidy::new("orders").await;
    let shell = &untidy.shell;
    // This shell has left an earlier procedure unfinished.
    shell.follow(&pause).await;
    shell.follow("outbox resume orders --reason 'by hand'").await;
    shell.follow("outbox pause orders --operator billing --reason 'restoring the ledger'").await;

    let page = page(RUNBOOK);
    let code = page.lines().filter(|it| it.starts_with("    "));
    let lines: Vec<_> =
        code.filter(|it| it.contains("outbox pause") || it.contains("outbox resume")).collect();
    assert!(lines.len() > 10, "{lines:#?}");
    for line in lines {
        let ended = shell.paste(line).await;
        let paused_by: Option<String> = untidy.db.value(PAUSED_BY).await;
        assert!(paused_by.is_some_and(|it| it.contains("billing")), "{line}: {}", ended.output);
        if line.contains("outbox pause") {
            assert!(ended.output.contains("restoring the ledger"), "{line}: {}", ended.output);
        }
    }
}

#[tokio::test]
async fn every_resume_says_so_if_the_shell_has_forgotten_its_pause() {
    let [pause, _] = steps("Pause sending");
    let untidy = Untidy::new("orders").await;
    untidy.shell.follow(&pause).await;
    untidy.shell.follow(&pause).await;

    let page = page(RUNBOOK);
    let lines: Vec<_> = page.lines().filter(|it| it.contains("$my_pause")).collect();
    assert!(lines.len() > 5, "{lines:#?}");
    for line in lines {
        assert!(untidy.shell.paste(line).await.output.starts_with("NOT RESUMED"), "{line}");
    }
}

#[tokio::test]
async fn the_readers_own_pause_ends_once_and_closing_a_breaker_leaves_none() {
    let ([pause, resume], [close_breaker]) = (steps("Pause sending"), steps("breaker-open"));
    let untidy = Untidy::new("orders").await;
    let (db, shell) = (&untidy.db, &untidy.shell);
    assert!(shell.follow(&pause).await.contains("paused destination orders"));
    assert!(shell.follow(&resume).await.contains("resumed destination orders"));
    assert!(shell.paste(&resume).await.output.starts_with("NOT RESUMED"));

    db.run("UPDATE outbox.destination SET breaker_opened_at = now(), probe_at = now() + interval '1 hour'").await;
    shell.follow(&close_breaker).await;
    assert!(!db.value::<bool>("SELECT bool_or(paused OR breaker_open) FROM outbox.backlog").await);
    untidy.assert_fates(usual).await;
}
