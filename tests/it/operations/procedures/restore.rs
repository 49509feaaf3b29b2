//! `docs/operating/restore.md`, with the steps of `docs/operating/erasure.md` that it links to.

use outbox_tests::Database;

use crate::cli::via::runbook::reader::{Shell, blocks};
use crate::cli::via::runbook::untidy::{Fate, Untidy, usual};
use crate::relay::kept_target::refusals;
use crate::schema::upgrade::{dump, run_psql};

const PAGE: &str = "docs/operating/restore.md";

/// Two databases that were equal at the backup. The original then goes on with these commands.
async fn after_a_backup(commands: &str) -> (Database, Untidy, Shell) {
    let (original, copy) = tokio::join!(Database::empty(), Untidy::new("orders"));
    run_psql(&original.url(), &dump(&copy.db, &["--schema", "outbox"]).await, &[]).await.unwrap();
    original.expire_leases().await;
    let shell = Shell::new(&[
        ("DATABASE_URL", &original.url()),
        ("ORIGINAL_URL", &original.url()),
        ("COPY_URL", &copy.db.url_of("owner")),
    ]);
    shell.follow(commands).await;
    shell.follow("export OUTBOX_VIA=shop-admin").await;
    (original, copy, shell)
}

async fn assert_sends_nothing(copy: &Untidy) {
    copy.relay().await;
    assert_eq!(copy.endpoint.calls(), 0);
}

#[tokio::test]
async fn a_restored_copy_sends_nothing_that_was_discarded_erased_or_paused_since_the_backup() {
    let bad = "--destination orders --type order.placed.v2 --reason bad";
    let (_original, copy, shell) = after_a_backup(&format!(
        "outbox discard --pending --tried {bad} --save bad.ndjson && outbox discard {bad} &&
         outbox pause emails --reason theirs --yes"
    ))
    .await;
    let [pause, prepare, count, discard, resume] = blocks(PAGE, "Switching to a new database");
    shell.follow(&pause).await;
    assert!(shell.follow(&prepare).await.ends_with("the new database is paused\n"));
    assert_sends_nothing(&copy).await;

    // The backup has a claim, so the first discard leaves that message.
    for n_left in [13, 1] {
        assert!(shell.follow(&count).await.ends_with(&format!(": {n_left}\n")));
        assert_ne!(shell.paste(&resume).await.code, Some(0));
        shell.follow(&discard).await;
        copy.db.expire_leases().await;
    }
    for block in blocks::<2>("docs/operating/erasure.md", "After a restore") {
        shell.follow(&block.replace("customer-7", "v1-busy")).await;
    }
    assert_sends_nothing(&copy).await;

    shell.follow(&resume).await;
    let erased = ["v1 due 1", "v1 due 2", "v1 new"];
    copy.assert_fates(|name| match name {
        _ if name.starts_with("v2") || erased.contains(&name) => Fate::Deleted,
        _ if name.starts_with("emails") => Fate::Waits,
        _ => usual(name),
    })
    .await;
    let sent = "SELECT erased_at IS NOT NULL FROM outbox.message WHERE id = 1";
    assert!(copy.db.value::<bool>(sent).await);
}

#[tokio::test]
async fn a_pause_of_all_destinations_that_is_newer_than_the_backup_stays() {
    let (_original, copy, shell) = after_a_backup("outbox pause --reason theirs").await;
    for block in blocks::<5>(PAGE, "Switching to a new database") {
        shell.paste(&block).await;
    }
    assert_sends_nothing(&copy).await;
    let reason = "SELECT pause_reason FROM outbox.destination WHERE name = '*'";
    assert_eq!(copy.db.value::<String>(reason).await, "theirs");
}

#[tokio::test]
async fn without_the_original_a_copy_stays_paused_until_the_reader_leaves_out_the_check() {
    let (_original, copy, shell) = after_a_backup("unset ORIGINAL_URL DATABASE_URL").await;
    let steps = blocks::<5>(PAGE, "Switching to a new database");
    for block in &steps {
        shell.paste(block).await;
    }
    assert_sends_nothing(&copy).await;
    shell.follow(steps[4].split_once('\n').unwrap().1).await;
    copy.assert_fates(usual).await;
}

#[tokio::test]
async fn the_checks_fail_after_a_failed_repair_and_if_both_addresses_lead_to_the_copy() {
    let (_original, _copy, shell) = after_a_backup("true").await;
    let [pause, prepare, count, _, resume] = blocks(PAGE, "Switching to a new database");
    shell.follow(&pause).await;
    shell.follow(r#"outbox() { test "$1" != migrate && command outbox "$@"; }"#).await;
    assert!(!shell.paste(&prepare).await.output.contains("the new database is paused"));

    shell.follow("unset -f outbox; ORIGINAL_URL=$COPY_URL").await;
    shell.follow(&prepare).await;
    for block in [count, resume] {
        let ended = shell.paste(&block).await;
        assert_ne!(ended.code, Some(0), "{block}");
        assert!(ended.output.contains("two different databases"), "{}", ended.output);
    }
}

#[tokio::test]
async fn a_message_that_is_newer_than_the_backup_reaches_the_copy_once_unless_it_has_expired() {
    let (original, copy, shell) = after_a_backup("true").await;
    original.run("SELECT outbox.enqueue('orders', 't', 'newer', 'g')").await;
    original
        .run(
            "INSERT INTO outbox.message (destination, message_type, payload, dead_at, dead_reason)
             VALUES ('orders', 't', 'an old login code', now(), 'expired')",
        )
        .await;
    let [pause, prepare, _, _, _] = blocks(PAGE, "Switching to a new database");
    let [save, enqueue] = blocks(PAGE, "Messages that are newer");
    let highest_id = copy.db.value::<i64>("SELECT max(id) FROM outbox.message").await;
    for block in [&pause, &prepare, &save, &enqueue, &save, &enqueue] {
        shell.follow(block).await;
    }
    let added =
        format!("SELECT string_agg(payload, ', ') FROM outbox.message WHERE id > {highest_id}");
    assert_eq!(copy.db.value::<String>(&added).await, "newer");
}

const PRODUCTION: &str = "arn:aws:sqs:eu-west-1:111122223333:orders";
const STAGING: &str = "arn:aws:sqs:eu-west-1:111122223333:staging-orders";

/// An outbox that production's relay has used, and a shell for it that doesn't sleep.
async fn restarted_or_cloned() -> (Untidy, Shell) {
    let untidy = Untidy::new("orders").await;
    assert_eq!(refusals(&untidy.db, PRODUCTION).await, 0);
    let url = untidy.db.url_of("operator");
    let shell =
        Shell::new(&[("STAGING_URL", &url), ("destination", "orders"), ("target", STAGING)]);
    shell.follow("sleep() { :; }").await;
    (untidy, shell)
}

#[tokio::test]
async fn a_staging_copy_accepts_its_target_only_once_productions_messages_are_gone() {
    let (copy, shell) = restarted_or_cloned().await;
    let [step] = blocks(PAGE, "A clone for staging");
    assert_eq!(refusals(&copy.db, STAGING).await, 1);
    assert_ne!(shell.paste(&step).await.code, Some(0), "two messages are claimed");
    assert_eq!(refusals(&copy.db, STAGING).await, 1);

    copy.db.expire_leases().await;
    assert!(shell.follow(&step).await.contains("accepted the target"));
    assert_eq!(refusals(&copy.db, STAGING).await, 0);
    copy.assert_fates(|name| if name.starts_with("emails") { usual(name) } else { Fate::Deleted })
        .await;
}

#[tokio::test]
async fn the_step_for_a_staging_copy_deletes_nothing_in_a_restarted_production() {
    let (production, shell) = restarted_or_cloned().await;
    let [step] = blocks(PAGE, "A clone for staging");
    let count = async || production.db.value::<i64>("SELECT count(*) FROM outbox.message").await;
    let n_messages = count().await;
    assert_ne!(shell.paste(&step).await.code, Some(0));

    // Staging's relay has the same wrong address.
    for (target, n_refusals) in [(STAGING, 1), (PRODUCTION, 0)] {
        assert_eq!(refusals(&production.db, target).await, n_refusals);
    }
    assert_ne!(shell.paste(&step).await.code, Some(0));
    assert_eq!(count().await, n_messages);
}

#[tokio::test]
async fn the_step_for_a_staging_copy_deletes_nothing_between_two_polls_of_production() {
    let (production, shell) = restarted_or_cloned().await;
    let [step] = blocks(PAGE, "A clone for staging");
    let in_other_account = STAGING.replace("111122223333", "444455556666");
    for (target, n_refusals) in [(PRODUCTION, 0), (&in_other_account, 1)] {
        assert_eq!(refusals(&production.db, target).await, n_refusals);
    }
    let poll = format!("SELECT outbox.keep_targets('{{orders}}', '{{{PRODUCTION}}}')");
    shell.follow(&format!("sleep() {{ psql '{}' -Xc \"{poll}\"; }}", production.db.url())).await;
    let count = async || production.db.value::<i64>("SELECT count(*) FROM outbox.message").await;
    let n_messages = count().await;
    assert_ne!(shell.paste(&step).await.code, Some(0));
    assert_eq!(count().await, n_messages);
}
