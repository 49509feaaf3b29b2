//! `outbox status` reports each state correctly, and never says healthy while a message is overdue.
//!
//! Unit tests cover the rules that decide what is a problem. These tests use a real database.

use outbox_ops::{Backlog, COUNTED_ROWS};
use outbox_tests::{Database, Function, program};
use serde_json::{Value, json};

use crate::cli::{answer, outbox};

mod bookmark;
mod causes;
mod database;
mod differing_relays;
mod idle;
mod infinity;
mod locks;
mod outages;
mod pause;
mod producers;
mod purge;
mod runs;
mod unfinished;

/// Returns the JSON status and its problem codes. Asserts that `healthy` and the exit code match
/// them.
async fn status(db: &Database) -> (Value, Vec<String>) {
    let (status, code) = answer(db, &["status"]).await;
    let problems = codes(&status["problems"]);
    assert_eq!(status["healthy"], problems.is_empty(), "{status}");
    assert_eq!(code, Some(i32::from(!problems.is_empty())), "{status}");
    (status, problems)
}

fn codes(of: &Value) -> Vec<String> {
    let of = of.as_array().unwrap().iter();
    of.map(|problem| problem["code"].as_str().unwrap().to_owned()).collect()
}

/// The suggested next step of each problem, joined by newlines.
fn next(status: &Value) -> String {
    let problems = status["problems"].as_array().unwrap().iter();
    problems.map(|problem| problem["next"].as_str().unwrap()).collect::<Vec<_>>().join("\n")
}

/// Records a run of `function` that ended `seconds_ago`. `error_code` is SQL, such as `NULL`.
async fn record_run(db: &Database, function: &str, seconds_ago: u32, error_code: &str) {
    db.run(&format!(
        "SELECT outbox.record_run('{function}', 'test', 500, {error_code}, '{{\"dispatched\": 7}}');
         UPDATE outbox.run
         SET started_at = started_at - ago, ended_at = ended_at - ago
         FROM make_interval(secs => {seconds_ago}) AS ago
         WHERE id = (SELECT max(id) FROM outbox.run)"
    ))
    .await;
}

async fn age_messages(db: &Database, interval: &str) {
    db.run(&format!("UPDATE outbox.message SET created_at = now() - interval '{interval}'")).await;
}

#[tokio::test]
async fn an_empty_outbox_is_healthy_and_says_that_nothing_has_run_yet() {
    let db = Database::fresh().await;
    let (status, problems) = status(&db).await;
    assert!(problems.is_empty(), "{status}");
    assert_eq!(codes(&status["notes"]), ["relay_not_running"]);
    assert_eq!(status["last_runs"], json!({ "relay": null, "purge": null }));
    assert_eq!(status["database"]["schema_version"], outbox_store::SCHEMA_VERSION);
    assert_eq!(status["database"]["takes_writes"], true);

    record_run(&db, "relay", 20, "NULL").await;
    let ended = outbox(&db.url(), &["status"]).await;
    assert!(
        ended.stdout.starts_with("healthy\n\nnothing waits and nothing is dead\n"),
        "{ended:?}"
    );
    let mut lines = (20..50).map(|age| format!("relay     {age} s ago, took 0.5 s: dispatched 7"));
    assert!(lines.any(|line| ended.stdout.contains(&line)), "{ended:?}");
    assert!(!ended.stdout.contains('\u{1b}'), "colours in piped output: {}", ended.stdout);
}

#[tokio::test]
async fn a_destination_is_not_unknown_while_a_relay_with_other_settings_may_still_run() {
    let db = Database::fresh().await;
    db.pending(1).await;
    age_messages(&db, "20 seconds").await;
    db.run(
        r#"INSERT INTO outbox.destination (name, target, target_seen_at) VALUES ('orders', 'queue', now());
           INSERT INTO outbox.run (function, run_by, started_at, ended_at, report)
           SELECT 'relay', run_by, now() - ago, now() - ago, report::jsonb || '{"oldest_due_seconds": 1}'
           FROM (VALUES ('host/1', interval '30 s', '{"settings": "a", "unknown_destinations": []}'),
                        ('host/2', interval '1 s', '{"settings": "b", "unknown_destinations": ["orders"]}')
           ) AS runs (run_by, ago, report)"#,
    )
    .await;
    let (found, problems) = status(&db).await;
    assert!(problems.is_empty(), "{found}");

    db.run(
        "UPDATE outbox.run SET started_at = now() - interval '3 min', ended_at = now() - interval '3 min'
         WHERE run_by = 'host/1'",
    )
    .await;
    assert_eq!(status(&db).await.1, ["unknown_destination"]);
}

/// Several relays can share an outbox, each with its own destinations.
#[tokio::test]
async fn a_destination_is_unknown_only_if_no_relay_has_it() {
    let db = Database::fresh().await;
    db.insert(5, "CASE WHEN i < 3 THEN 'invoices' ELSE 'orders' END", "NULL").await;
    age_messages(&db, "95 seconds").await;
    let run = async |seconds_ago: u32, relay: &str, unknown: Value| {
        let report = json!({ "unknown_destinations": unknown, "oldest_due_seconds": 1 });
        db.run(&format!("SELECT outbox.record_run('relay', '{relay}', 0, NULL, '{report}')")).await;
        db.run(&format!(
            "UPDATE outbox.run SET started_at = ended_at - ago, ended_at = ended_at - ago
             FROM make_interval(secs => {seconds_ago}) AS ago WHERE id = (SELECT max(id) FROM outbox.run)"
        ))
        .await;
    };
    run(100, "relay/1", json!([])).await;
    run(90, "relay/2", json!(["invoices"])).await;
    run(80, "laptop/3", json!(["invoices", "orders"])).await;
    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["unknown_destination"]);
    let text = found["problems"][0]["text"].as_str().unwrap();
    assert!(text.starts_with("2 messages wait for invoices"), "{text}");
    let flags = [0, 1].map(|i| found["destinations"][i].get("is_unknown"));
    assert_eq!(flags, [Some(&json!(true)), None]);

    run(70, "relay/4", json!([])).await;
    assert!(status(&db).await.1.is_empty());
}

#[tokio::test]
async fn with_an_hourly_timer_an_unknown_destination_is_named_until_the_next_run_is_overdue() {
    let db = Database::fresh().await;
    db.insert(1, "'odrers'", "NULL").await;
    age_messages(&db, "2 hours").await;
    let report = json!({
        "unknown_destinations": ["odrers"], "oldest_due_seconds": 1, "interval_seconds": 3600,
    });
    db.run(&format!("SELECT outbox.record_run('relay', 'hourly', 0, NULL, '{report}')")).await;
    for (minutes_ago, is_named) in [(5, true), (55, true), (65, true), (75, false)] {
        db.run(&format!(
            "UPDATE outbox.run SET started_at = now() - ago, ended_at = now() - ago
             FROM make_interval(mins => {minutes_ago}) AS ago"
        ))
        .await;
        let (_, problems) = status(&db).await;
        let is_found = problems.iter().any(|code| code == "unknown_destination");
        assert_eq!(is_found, is_named, "{minutes_ago} minutes ago: {problems:?}");
    }
}

#[tokio::test]
async fn scheduled_messages_are_no_problem_however_long_they_wait() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.pending(3).await;
    age_messages(&db, "30 days").await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 hour'").await;
    let (status, problems) = status(&db).await;
    assert!(problems.is_empty(), "{status}");
    assert_eq!((&status["scheduled"], &status["due"]), (&json!(3), &json!(0)));
}

#[tokio::test]
async fn an_overdue_message_is_a_problem_and_the_age_limit_is_configurable() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.pending(1).await;
    assert!(status(&db).await.1.is_empty());
    age_messages(&db, "6 minutes").await;
    assert_eq!(status(&db).await.1, ["due_too_long"]);
    for (limit, code) in [("10m", 0), ("1s", 1), ("eternity", 2)] {
        let ended = outbox(&db.url(), &["status", "--oldest-due-limit", limit]).await;
        assert_eq!(ended.code, Some(code), "{}", ended.output);
    }
}

#[tokio::test]
async fn an_open_breaker_is_shown_with_its_age_its_code_and_its_next_trial() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.run(
        "INSERT INTO outbox.destination (name, failed_requests, last_error_code, breaker_opened_at, probe_at, failed_probes)
         VALUES ('orders', 5, 'AccessDenied', now() - interval '90 seconds', now() + interval '40 seconds', 2)",
    )
    .await;
    let (status, problems) = status(&db).await;
    assert_eq!(problems, ["breaker_open"], "even without messages");
    let open = &status["breakers"][0];
    assert_eq!(
        (&open["destination"], &open["error_code"]),
        (&json!("orders"), &json!("AccessDenied"))
    );
    assert!((90.0..120.0).contains(&open["seconds"].as_f64().unwrap()), "{open}");
    assert!((1.0..=40.0).contains(&open["probe_in_seconds"].as_f64().unwrap()), "{open}");
    assert!(next(&status).contains("outbox resume orders --mine --reason"), "{status}");
    let text = status["problems"][0]["text"].as_str().unwrap();
    assert!(text.contains("for 1 min 3") && text.contains("AccessDenied"), "{text}");
}

#[tokio::test]
async fn a_held_group_is_reported_with_its_dead_message_and_the_commands_to_run() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.insert(3, "'orders'", "'customer 7'").await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'too_large', holds_group = true
         WHERE id = 1",
    )
    .await;
    let (status, problems) = status(&db).await;
    assert_eq!(problems, ["groups_held"]);
    assert_eq!((&status["held_groups"], &status["held"]), (&json!(1), &json!(2)));
    let expected = "outbox resume orders --group 'customer 7' --reason";
    assert!(next(&status).contains(expected), "{status}");
    assert!(next(&status).contains("outbox show 1"), "{status}");
    assert_eq!(status["dead_letters"][0]["code"], "too_large");
    let text = status["problems"][0]["text"].as_str().unwrap();
    assert!(text.contains("orders") && text.contains("1 too_large"), "{text}");
}

/// `status` has its own query instead of reading the view, because it caps its counts.
#[tokio::test]
async fn the_counts_of_status_match_the_backlog_view() {
    let db = Database::fresh().await;
    let destination = "(ARRAY['orders', 'events', 'fax'])[1 + i % 3]";
    db.insert(900, destination, "CASE WHEN i % 2 = 0 THEN 'g' || i % 20 END").await;
    db.run(
        "UPDATE outbox.message SET dispatched_at = now() WHERE id % 11 = 0;
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'c' || id % 2,
                holds_group = message_group IS NOT NULL AND id < 50
         WHERE id % 13 = 0 AND dispatched_at IS NULL;
         UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id % 5 = 0;
         UPDATE outbox.message SET first_failed_at = now() - interval '1 hour' WHERE id % 10 = 0;
         UPDATE outbox.message SET locked_until = now() + interval '1 hour' WHERE id % 7 = 0;
         INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('fax', now(), 'test')",
    )
    .await;
    let store = db.store();
    let without_age = |mut of: Backlog| {
        assert!(of.oldest_due_seconds > 0.0, "{of:?}");
        of.oldest_due_seconds = 0.0;
        of
    };
    let view: Vec<_> =
        outbox_ops::read_backlog(&store).await.unwrap().into_iter().map(without_age).collect();
    let counted = crate::operations::status::counted(&store, COUNTED_ROWS).await;
    assert!(counted.iter().all(|of| !of.is_bounded));
    for of in &counted {
        let dead: i64 = of.dead_letters.iter().map(|code| code.messages).sum();
        assert_eq!((dead, of.dead_letters.len()), (of.backlog.dead, 2));
    }
    let counted: Vec<_> = counted.into_iter().map(|of| without_age(of.backlog)).collect();
    assert_eq!(counted, view);
    assert_eq!(counted.len(), 3);
    assert!(counted.iter().all(|of| of.retrying > 0 && of.scheduled > 0 && of.claimed > 0));
    assert!(counted.iter().any(|of| of.held > 0), "{counted:?}");
}

#[tokio::test]
async fn a_capped_count_is_flagged_and_the_oldest_age_is_still_correct() {
    let db = Database::fresh().await;
    db.insert(1_500, "'orders'", "NULL").await;
    db.insert(1_000, "'events'", "NULL").await;
    db.run("UPDATE outbox.message SET created_at = now() - interval '1 hour' WHERE id = 1").await;
    // The cap is never below 1,000 rows per destination.
    let counted = crate::operations::status::counted(&db.store(), 10).await;
    let [events, orders] = &counted[..] else { panic!("{counted:?}") };
    assert_eq!((events.backlog.due, events.is_bounded), (1_000, false));
    assert_eq!((orders.backlog.due, orders.is_bounded), (1_000, true));
    assert!(orders.backlog.oldest_due_seconds > 3_599.0, "{orders:?}");
}

#[tokio::test]
async fn the_admin_function_returns_the_same_status_with_the_admin_role() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.pending(1).await;
    age_messages(&db, "6 minutes").await;
    let mut command = program("admin");
    command.env("OUTBOX_DATABASE_URL", db.url_as("outbox_admin").await);
    let admin = Function::start(command).await;
    let invoke = async |command: Value| admin.invoke(&command, crate::function::MINUTE).await;
    let reply = invoke(json!({ "command": "status" })).await.unwrap();
    assert_eq!(
        (codes(&reply["problems"]), &reply["due"]),
        (vec!["due_too_long".into()], &json!(1))
    );
    assert_eq!(reply["last_runs"]["relay"]["report"]["dispatched"], 7);
    let later = json!({ "command": "status", "oldest_due_limit": "10m" });
    assert_eq!(invoke(later).await.unwrap()["healthy"], true);
    let wrong = json!({ "command": "status", "oldest_due_limit": "soon" });
    let error = invoke(wrong).await.unwrap_err();
    assert!(error["errorMessage"].as_str().unwrap().contains("for example 30m"), "{error}");
}

/// What `status` counts for each destination, up to that many rows.
pub(crate) async fn counted(
    store: &outbox_store::Store,
    most: u32,
) -> Vec<outbox_ops::DestinationStatus> {
    outbox_ops::count_destinations(store, most).await.unwrap()
}
