//! `pause`, `resume` and `redrive` with `--all-sources`.
//!
//! A *wake* is a small SQS message that starts a relay run. A *source* is one of many outboxes that
//! a relay serves.

use outbox_tests::{Database, Queue};
use serde_json::json;

use super::{add_dead_message, expect_exit, json_of, names, next_wake, operator};
use crate::function::sources::{enqueue, tenants};

/// Runs the command for all sources, and checks its exit code and parts of its output.
async fn run_for_all(db: &Database, args: &str, code: i32, parts: &[&str]) {
    let text = expect_exit(operator(db, &format!("{args} --all-sources")), code).await.output;
    for part in parts {
        assert!(text.contains(part), "{args}: {part:?} is not in {text}");
    }
}

/// Counts the rows of `acme` and `globex`.
async fn count(db: &Database, rows: &str) -> i64 {
    db.value(&format!(
        "SELECT (SELECT count(*) FROM acme.{rows}) + (SELECT count(*) FROM globex.{rows})"
    ))
    .await
}

#[tokio::test]
async fn a_contradictory_or_unconfirmed_command_changes_nothing() {
    let db = tenants(&["acme"]).await;
    add_dead_message(&db, "acme").await;
    for (args, expected) in [
        ("--source acme pause", "conflicts with the chosen source"),
        ("redrive 1", "cannot be used with"),
        ("redrive --yes", "nothing is selected"),
        ("redrive --all", "pass --yes"),
        ("resume", "pass --yes"),
        ("resume orders --group g --yes", "cannot be used with"),
        ("discard --all --yes", "unexpected argument"),
    ] {
        run_for_all(&db, &format!("{args} --reason r"), 2, &[expected]).await;
    }
    for dry_run in ["resume --dry-run", "resume orders --group g --dry-run"] {
        expect_exit(operator(&db, &format!("{dry_run} --source acme --reason r")), 2).await;
    }
    let [mut chosen, mut single] =
        ["pause --all-sources --reason r"; 2].map(|it| operator(&db, it));
    chosen.env("OUTBOX_SOURCE", "acme");
    assert!(expect_exit(chosen, 2).await.output.contains("unset OUTBOX_SOURCE"));
    single.env_remove("OUTBOX_SOURCES");
    assert!(expect_exit(single, 2).await.output.contains("--all-sources"));
    let audited = "SELECT count(*) FROM (TABLE acme.audit UNION ALL TABLE outbox.audit) AS rows";
    assert_eq!(db.value::<i64>(audited).await, 0);
}

/// Also checks that `resume` lists the pauses that it ends, with their reasons.
#[tokio::test]
async fn pausing_all_sources_can_be_repeated_after_one_source_fails() {
    const PAUSES: &str = "destination WHERE paused_at IS NOT NULL";
    let db = tenants(&["acme", "globex"]).await;
    expect_exit(operator(&db, "pause --source globex --reason unpaid"), 0).await;
    db.run("INSERT INTO public.tenant VALUES ('new', 'new')").await;
    let expected = ["failed: new", "in 1 source: acme", "already paused in 1 source: globex"];
    run_for_all(&db, "pause --reason move", 1, &expected).await;
    db.run("DELETE FROM public.tenant WHERE name = 'new'").await;
    let expected =
        ["already paused in 2 sources", " since 20", r#"("unpaid") in 1 source: globex"#];
    run_for_all(&db, "pause --reason move", 0, &expected).await;

    let expected = ["another pause still applies in 2", "no source has anything to resume"];
    run_for_all(&db, "resume orders --reason r --yes", 1, &expected).await;
    let reasons = [r#"("move") in 1 source: acme"#, r#"("unpaid") in 1 source: globex"#];
    run_for_all(&db, "resume --dry-run", 0, &reasons).await;
    assert_eq!(count(&db, PAUSES).await, 2);
    run_for_all(&db, "resume --reason r --yes", 0, &reasons).await;
    assert_eq!(count(&db, PAUSES).await, 0);
    let expected = ["paused destination ordres in 2 sources", "check its spelling", "with --yes"];
    run_for_all(&db, "pause ordres --reason r", 1, &expected).await;
    run_for_all(&db, "pause ordres --reason r --yes", 0, &["check its spelling"]).await;
    db.run("SELECT acme.enqueue('orders', 't', '{}')").await;
    run_for_all(&db, "pause orders --reason r", 0, &["paused destination orders in 2"]).await;
}

#[tokio::test]
async fn a_resume_closes_a_breaker_and_wakes_its_source() {
    let (db, queue) = (tenants(&["acme", "globex"]).await, Queue::standard().await);
    db.run(
        "INSERT INTO globex.destination (name, breaker_opened_at, probe_at) VALUES ('orders', now(), now())",
    )
    .await;
    let mut resume = operator(&db, "resume orders --all-sources --reason r --yes");
    resume.env("OUTBOX_WAKE_QUEUE_URL", queue.url());
    assert!(expect_exit(resume, 0).await.stdout.contains("breaker open in 1 source: globex"));
    assert_eq!(next_wake(&queue).await, json!({"source": "globex"}));
}

#[tokio::test]
async fn a_redrive_splits_its_rate_among_sources_and_continues_if_one_fails() {
    const DEAD: &str = "message WHERE dead_at IS NOT NULL";
    let db = tenants(&["acme", "globex"]).await;
    for (tenant, n_dead) in [("acme", 10), ("globex", 30)] {
        enqueue(&db, tenant, n_dead - 1).await;
        add_dead_message(&db, tenant).await;
    }
    run_for_all(&db, "redrive --all --dry-run", 0, &["40 messages in 2 sources: globex, acme"])
        .await;
    run_for_all(&db, "redrive --destination orders --to ordres --dry-run", 0, &["check its name"])
        .await;
    run_for_all(&db, "redrive --code other --reason r --yes", 1, &["no message matches"]).await;
    run_for_all(&db, "redrive --all --rate 1 --reason r --yes", 2, &["at least 2"]).await;
    assert_eq!(count(&db, DEAD).await, 40);

    db.run("INSERT INTO public.tenant VALUES ('new', 'new')").await;
    let redrive = operator(&db, "redrive --all-sources --all --rate 6 --reason r --yes");
    let all = json_of(redrive, 1).await;
    assert_eq!(names(&all), ["new", "acme", "globex"]);
    assert_eq!(all["sources"][2]["result"]["redriven"], 30);
    assert_eq!(count(&db, DEAD).await, 0);
    for (tenant, share) in [("acme", 2), ("globex", 4)] {
        let in_first_second = format!(
            "SELECT count(*) FROM {tenant}.message
             WHERE available_at < (SELECT min(available_at) + interval '1 s' FROM {tenant}.message)"
        );
        assert_eq!(db.value::<i64>(&in_first_second).await, share);
    }
}

#[tokio::test]
async fn a_redrive_names_the_source_where_it_skipped_a_message() {
    let db = tenants(&["acme", "globex"]).await;
    enqueue(&db, "acme", 1).await;
    enqueue(&db, "globex", 1).await;
    db.run("UPDATE globex.message SET attempts = 1").await;
    let expected = ["problem: globex\n  skipped 1 message", "1 message to bills in 1 source: acme"];
    run_for_all(
        &db,
        "redrive --pending --destination orders --to bills --reason r --yes",
        1,
        &expected,
    )
    .await;
}

#[tokio::test]
async fn a_redrive_of_all_sources_skips_and_counts_expired_messages() {
    let db = tenants(&["acme", "globex"]).await;
    for tenant in ["acme", "globex"] {
        add_dead_message(&db, tenant).await;
    }
    db.run("UPDATE globex.message SET dead_reason = 'expired', last_error_code = 'expired'").await;
    let left_out = "leaves out 1 message that expired";
    run_for_all(&db, "redrive --all --dry-run", 0, &["would redrive 1 message", left_out]).await;
    let redrive = "redrive --all --reason r --yes";
    run_for_all(&db, redrive, 1, &["redrove 1 message", "skipped 1 message that expired"]).await;
    run_for_all(&db, "redrive --all --dry-run", 1, &[left_out]).await;
    assert_eq!(count(&db, "dead_letter").await, 1);
}
