//! Every procedure leaves a pause as it found it.

use super::untidy::{Untidy, usual};
use super::{PROCEDURES, RUNBOOK, Shell, blocks, steps};
use crate::repository::markdown::page;

const PAUSED_BY: &str = "SELECT paused_by FROM outbox.destination WHERE name = 'orders'";

/// Every line of code on both pages that runs this verb.
fn commands(verb: &str) -> Vec<String> {
    let pages = page(RUNBOOK) + &page(PROCEDURES);
    let code = pages.lines().filter(|it| it.starts_with("    "));
    let lines = code.filter(|it| it.contains(&format!("outbox {verb}")));
    let lines: Vec<_> =
        lines.map(|it| it.replace("ARN", "arn:aws:sqs:us-east-1:000000000000:orders")).collect();
    assert!(lines.len() >= 5, "{lines:#?}");
    lines
}

#[tokio::test]
async fn no_command_ends_the_pause_of_a_colleague_who_follows_the_same_page() {
    let [pause, _] = steps("Pause sending");
    let untidy = Untidy::new("orders").await;
    untidy.shell.follow(&format!("{pause} --operator billing")).await;

    for line in [commands("pause"), commands("resume")].concat() {
        let ended = untidy.shell.paste(&line).await;
        let paused_by: Option<String> = untidy.db.value(PAUSED_BY).await;
        assert!(paused_by.is_some_and(|it| it.contains("billing")), "{line}: {}", ended.output);
        assert!(ended.output.contains("billing"), "{line}: {}", ended.output);
    }
}

#[tokio::test]
async fn a_pause_outlasts_the_readers_other_procedures_and_ends_in_a_new_shell() {
    let [pause, resume] = steps("Pause sending");
    let untidy = Untidy::new("orders").await;
    untidy.shell.follow(&pause).await;
    untidy.shell.paste(&pause).await;

    for line in commands("resume").iter().filter(|it| it.trim() != resume) {
        assert_eq!(untidy.shell.paste(line).await.code, Some(1), "{line}");
    }
    let direct = Shell::new(&[("OUTBOX_DATABASE_URL", &untidy.db.url_of("operator"))]);
    assert!(direct.follow(&resume).await.contains("resumed destination orders"));
}

#[tokio::test]
async fn the_readers_own_pause_ends_once_and_closing_a_breaker_leaves_none() {
    let [pause, resume] = steps("Pause sending");
    let [close_breaker] = blocks(RUNBOOK, "breaker-open");
    let untidy = Untidy::new("orders").await;
    let (db, shell) = (&untidy.db, &untidy.shell);
    assert!(shell.follow(&pause).await.contains("paused destination orders"));
    assert!(shell.follow(&resume).await.contains("resumed destination orders"));
    assert_eq!(shell.paste(&resume).await.code, Some(1));

    db.run("UPDATE outbox.destination SET breaker_opened_at = now(), probe_at = now() + interval '1 hour'").await;
    shell.follow(&close_breaker).await;
    assert!(!db.value::<bool>("SELECT bool_or(paused OR breaker_open) FROM outbox.backlog").await);
    untidy.assert_fates(usual).await;
}
