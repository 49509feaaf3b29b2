//! `outbox status` reports one problem per cause, the worst first, and its suggested commands work.

use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Function, Process};
use serde_json::{Value, json};

use super::{age_messages, record_run, status};
use crate::cli::{answer, command, outbox};
use crate::function::{LATE_RETRIES, MINUTE, set_up};

/// An outbox with seven different problems, whose messages are ten minutes old.
async fn with_seven_problems() -> Database {
    let db = Database::fresh().await;
    db.run(
        r#"INSERT INTO outbox.message (destination, message_type, payload, message_group, available_at)
           VALUES ('reminders', 't', '{}', 'c7', now() + interval '1 day'), ('reminders', 't', '{}', 'c7', NULL),
                  ('orders', 't', '{}', 'a', NULL), ('orders', 't', '{}', '-o''hara $(x)', NULL),
                  ('orders', 't', '{}', '-o''hara $(x)', NULL), ('emails', 't', '{}', NULL, NULL),
                  ('codes', 't', '{}', NULL, NULL), ('billing', 't', '{}', NULL, NULL),
                  ('ordres', 't', '{}', NULL, NULL), ('warehouse', 't', '{}', NULL, NULL);
           UPDATE outbox.message
           SET dead_at = now(), dead_reason = 'defect', holds_group = message_group IS NOT NULL,
               last_error_code = CASE id WHEN 6 THEN 'payload_not_json' WHEN 7 THEN 'expired' ELSE 'too_large' END
           WHERE id IN (3, 4, 6, 7);
           INSERT INTO outbox.destination (name, failed_requests, last_error_code, breaker_opened_at, probe_at)
           VALUES ('warehouse', 5, 'NonExistentQueue', now(), now() + interval '1 minute');
           SELECT outbox.record_run('relay', 'test', 0, NULL, '{"unknown_destinations": ["ordres"], "oldest_due_seconds": 1}')"#,
    )
    .await;
    answer(&db, &["pause", "billing", "--reason", "outage", "--operator", "dana"]).await;
    age_messages(&db, "10 minutes").await;
    db
}

fn problem<'a>(status: &'a Value, code: &str) -> &'a Value {
    let mut problems = status["problems"].as_array().unwrap().iter();
    problems.find(|problem| problem["code"] == code).unwrap_or_else(|| panic!("{code}: {status}"))
}

/// The arguments of the command that ends a problem's advice, as a shell splits them.
fn suggested(problem: &Value) -> Vec<String> {
    let (_, arguments) = problem["next"].as_str().unwrap().rsplit_once("outbox ").unwrap();
    let script = format!("printf '%s\\n' {arguments}");
    let split = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
    String::from_utf8(split.stdout).unwrap().lines().map(str::to_owned).collect()
}

/// Runs the suggested command, and returns what it prints.
async fn follow(db: &Database, problem: &Value) -> String {
    let mut words = suggested(problem);
    if ["discard", "redrive"].contains(&words[0].as_str()) {
        words.push("--yes".to_owned());
    }
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    let ended = Process::start(command(&db.url(), &words)).ended().await;
    assert_eq!(ended.code, Some(0), "{words:?}: {}", ended.output);
    ended.stdout
}

fn assert_points_to_the_runbook(problem: &Value) {
    let advice = problem["next"].as_str().unwrap();
    assert!(advice.contains("docs/operations.md#aws-always-fails-a-message"), "{advice}");
    assert!(!advice.contains("discard"), "{advice}");
}

#[tokio::test]
async fn each_cause_is_one_problem_and_the_worst_comes_first() {
    let db = with_seven_problems().await;
    let (found, _) = status(&db).await;
    let problems = found["problems"].as_array().unwrap();
    let field = |of: &Value, name: &str| of[name].as_str().unwrap().to_owned();
    let line =
        |of| ["severity", "code", "destination", "title"].map(|name| field(of, name)).join(" ");
    assert_eq!(
        problems.iter().map(line).collect::<Vec<_>>(),
        [
            "critical breaker_open warehouse Queue does not exist",
            "critical unknown_destination ordres No relay has this destination",
            "critical groups_held orders Dead messages hold their groups",
            "warning dead emails Dead messages",
            "warning behind_scheduled reminders Scheduled message holds its group",
            "info expired codes Messages expired",
            "info paused billing Paused",
        ]
    );
    assert_eq!(problems[0]["symptoms"][0], "1 waiting");
    let points_at = |of: &Value| json!([of["message_id"], of["message_group"]]);
    assert_eq!(points_at(&problems[2]), json!([4, "-o'hara $(x)"]), "nothing waits in the group a");
    assert_eq!(points_at(&problems[4]), json!([1, "c7"]));

    let screen = outbox(&db.url(), &["status"]).await.stdout;
    let heading = |of| format!("\n{}: {}\n- ", field(of, "severity"), field(of, "title"));
    let positions: Vec<_> = problems.iter().map(|of| screen.find(&heading(of))).collect();
    assert!(positions[0].is_some() && positions.is_sorted(), "{screen}");
    assert!(screen.contains("\n  1 waiting, oldest 1"), "{screen}");
    assert!(screen.contains(" by dana on "), "{screen}");
}

#[tokio::test]
async fn following_each_suggestion_removes_its_problem() {
    let db = with_seven_problems().await;
    // These two need another step first, so they get the runbook's section and no command.
    for code in ["unknown_destination", "paused"] {
        let advice = problem(&status(&db).await.0, code)["next"].to_string();
        assert!(advice.contains("docs/operations.md#") && !advice.contains("outbox "), "{advice}");
    }
    for code in ["breaker_open", "dead", "behind_scheduled", "expired"] {
        follow(&db, problem(&status(&db).await.0, code)).await;
        let (found, problems) = status(&db).await;
        assert!(!problems.contains(&code.to_owned()), "{found}");
    }

    // A single held group gets a command of its own.
    db.run("UPDATE outbox.message SET holds_group = false WHERE id = 3").await;
    follow(&db, problem(&status(&db).await.0, "groups_held")).await;
    db.run("UPDATE outbox.message SET holds_group = true WHERE id = 3").await;
    let (found, _) = status(&db).await;
    assert_eq!(found["held"], 0);
    // The other group has nothing waiting, and a redrive would fail again.
    let held = problem(&found, "groups_held");
    assert_eq!(
        (suggested(held).join(" "), &held["severity"]),
        ("show 3".into(), &json!("warning"))
    );
    assert!(follow(&db, held).await.contains("max_bytes"));
}

#[tokio::test]
async fn one_suggested_command_releases_several_held_groups() {
    let db = with_seven_problems().await;
    follow(&db, problem(&status(&db).await.0, "groups_held")).await;
    let (found, _) = status(&db).await;
    assert_eq!((&found["held_groups"], &found["dead"]), (&json!(0), &json!(2)), "{found}");
    let reason = "SELECT reason FROM outbox.audit WHERE action = 'redrive'";
    assert_eq!(db.value::<String>(reason).await, "cause fixed");
}

#[tokio::test]
async fn status_names_the_retrying_message_that_blocks_a_group() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.insert(3, "'orders'", "'c7'").await;
    age_messages(&db, "10 minutes").await;
    db.run(
        "UPDATE outbox.message
         SET attempts = 1, first_failed_at = now(), available_at = now() + interval '1 hour', last_error_code = 'InternalError'
         WHERE id = 1",
    )
    .await;
    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["retrying"]);
    let retrying = &found["problems"][0];
    assert_eq!(
        (&retrying["message_id"], &retrying["symptoms"][0]),
        (&json!(1), &json!("3 waiting"))
    );
    assert!(follow(&db, retrying).await.contains("AWS failed temporarily"));
}

/// Nothing else can be sent there, so the relay can't distinguish this message from an outage.
#[tokio::test]
async fn status_names_the_failing_head_of_a_destinations_only_group_and_points_to_the_runbook() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.insert(3, "'orders'", "'c7'").await;
    db.set_payloads("'bad'", "id = 1").await;
    age_messages(&db, "10 minutes").await;
    endpoint.answer_always(|request| {
        let bad = request.entries.iter().filter(|entry| entry.body == "bad");
        Answer::fail(bad.map(|entry| entry.id.as_str()), "InternalError")
    });
    let mut relay = set_up("relay", &db.url(), &endpoint);
    relay.envs(LATE_RETRIES).env("OUTBOX_MAX_ATTEMPTS", "2");
    let relay = Function::start(relay).await;
    for _ in 0..4 {
        assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["retried"], 1);
        db.run("UPDATE outbox.message SET available_at = now() WHERE id = 1").await;
    }

    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["retrying"], "{found}");
    let retrying = &found["problems"][0];
    assert_eq!((&retrying["message_id"], &retrying["message_group"]), (&json!(1), &json!("c7")));

    assert_points_to_the_runbook(retrying);

    follow(&db, &json!({"next": "outbox discard --pending --tried 1 --reason saved"})).await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 2);
}

#[tokio::test]
async fn status_proposes_no_discard_if_failed_entries_have_opened_the_breaker() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    endpoint.answer_always(|request| Answer::fail(request.ids(), "InternalError"));
    let mut relay = set_up("relay", &db.url(), &endpoint);
    relay.envs(LATE_RETRIES);
    let relay = Function::start(relay).await;
    for _ in 0..3 {
        db.pending(1).await;
        assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["retried"], 1);
    }

    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["breaker_open"], "{found}");
    assert_points_to_the_runbook(&found["problems"][0]);
}

#[tokio::test]
async fn a_destination_that_ends_with_a_space_is_shown_in_quotes() {
    let db = Database::fresh().await;
    db.insert(1, "'orders '", "NULL").await;
    db.run(r#"SELECT outbox.record_run('relay', 'test', 0, NULL, '{"unknown_destinations": ["orders "], "oldest_due_seconds": 1}')"#).await;
    age_messages(&db, "10 minutes").await;
    let screen = outbox(&db.url(), &["status"]).await.stdout;
    assert!(
        screen.contains(r#"for "orders ", which"#) && screen.contains("\n\"orders \" "),
        "{screen}"
    );
}

/// `status` examines only a sample of the waiting messages, and the oldest group alone would fill
/// it. There is no bookmark.
#[tokio::test]
async fn a_group_with_many_blocked_messages_does_not_hide_other_problems() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.fill(
        10_100,
        "destination, message_group, created_at",
        "'orders', 'a', now() - interval '1 day'",
    )
    .await;
    db.run(
        "UPDATE outbox.message SET available_at = now() + interval '1 day' WHERE id = 1;
         INSERT INTO outbox.message (destination, message_type, payload, message_group, created_at, first_failed_at, available_at)
         VALUES ('orders', 't', '{}', 'z', now() - interval '1 hour', NULL, NULL),
                ('orders', 't', '{}', NULL, now() - interval '1 hour', now() - interval '1 hour', now() + interval '1 hour')",
    )
    .await;
    assert_eq!(status(&db).await.1, ["due_too_long", "retrying", "behind_scheduled"]);
    let counted = &crate::operations::status::counted(&db.store(), 1_000).await[0];
    assert_eq!((counted.backlog.retrying, counted.is_bounded), (1, true));
}

/// There are too many groups to list, and the stuck one is last by name.
#[tokio::test]
async fn a_scheduled_message_that_holds_its_group_is_found_among_many_groups() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.insert(2_502, "'orders'", "CASE WHEN i > 2500 THEN 'z' ELSE 'g' || i END").await;
    db.run(
        "UPDATE outbox.message SET available_at = 'infinity' WHERE id = 2501;
         UPDATE outbox.message SET created_at = now() - interval '1 day' WHERE id > 2500",
    )
    .await;
    let (found, code) = answer(&db, &["status", "--oldest-due-limit", "1h"]).await;
    assert_eq!(
        (super::codes(&found["problems"]), code),
        (vec!["behind_scheduled".into()], Some(1))
    );
    assert_eq!(found["problems"][0]["message_id"], 2_501);
}

#[tokio::test]
async fn running_the_suggested_relay_sends_what_is_overdue() {
    for (ended_seconds_ago, code) in
        [(20, "due_too_long"), (1_800, "waiting_for_run"), (7_200, "relay_not_running")]
    {
        let (db, endpoint) = (Database::fresh().await, Endpoint::start());
        db.pending(1).await;
        age_messages(&db, "10 minutes").await;
        record_run(&db, "relay", ended_seconds_ago, "NULL").await;
        db.run(r#"UPDATE outbox.run SET report = '{"interval_seconds": 3600}'"#).await;
        let (found, problems) = status(&db).await;
        assert_eq!(problems, [code]);
        let mut relay = set_up("outbox", &db.url_as("outbox_relay").await, &endpoint);
        relay.args(suggested(&found["problems"][0]));
        assert_eq!(Process::start(relay).ended().await.code, Some(0));
        assert!(status(&db).await.1.is_empty(), "{code}");
    }
}

#[tokio::test]
async fn a_run_that_ended_in_the_future_does_not_hide_the_latest_one() {
    for ended_at in ["now() + interval '1 day'", "'infinity'"] {
        let db = Database::fresh().await;
        for function in ["relay", "purge"] {
            record_run(&db, function, 0, "NULL").await;
        }
        db.run(&format!("UPDATE outbox.run SET ended_at = {ended_at}")).await;
        for function in ["relay", "purge"] {
            record_run(&db, function, 5, "'broken'").await;
        }
        assert_eq!(status(&db).await.1, ["relay_failed", "purge_failed"], "{ended_at}");
    }
}

#[tokio::test]
async fn after_a_small_step_back_of_the_clock_the_latest_run_still_counts() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 0, "'broken'").await;
    db.run("UPDATE outbox.run SET ended_at = now() + interval '10 minutes'").await;
    record_run(&db, "relay", 86_400, "NULL").await;
    assert_eq!(status(&db).await.1, ["relay_failed"]);
}

#[tokio::test]
async fn with_an_hourly_timer_an_unknown_destination_is_named_before_a_run_has_seen_it() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 1_800, "NULL").await;
    db.run(r#"UPDATE outbox.run SET report = '{"interval_seconds": 3600}'"#).await;
    db.insert(2, "CASE i WHEN 1 THEN 'orders' ELSE 'odrers' END", "NULL").await;
    age_messages(&db, "10 minutes").await;
    assert_eq!(status(&db).await.1, ["waiting_for_run"], "no destination is recorded yet");

    db.run("INSERT INTO outbox.destination (name, target, target_seen_at) VALUES ('orders', 'queue', now() - interval '30 min')").await;
    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["unknown_destination", "waiting_for_run"]);
    assert_eq!(found["problems"][0]["destination"], "odrers");

    age_messages(&db, "0 minutes").await;
    assert!(status(&db).await.1.is_empty(), "a relay may still send it");
}

/// Every line has message counts, even for a destination without messages. A problem of the whole
/// relay is on the line of `*`.
#[tokio::test]
async fn ndjson_status_lists_each_problem_on_the_line_of_its_destination() {
    let db = with_seven_problems().await;
    db.run(
        "UPDATE outbox.destination SET name = 'idle' WHERE name = 'warehouse';
         UPDATE outbox.run SET error_code = 'timeout'",
    )
    .await;
    let ended = outbox(&db.url(), &["status", "--output", "ndjson"]).await;
    let lines: Vec<Value> = ended.stdout.lines().map(|line| line.parse().unwrap()).collect();
    let (found, problems) = status(&db).await;
    let n_due: i64 = lines.iter().map(|line| line["due"].as_i64().unwrap()).sum();
    assert_eq!((json!(n_due), ended.code), (found["due"].clone(), Some(1)));
    let listed = lines.iter().filter_map(|line| line["problems"].as_array());
    assert_eq!(listed.flatten().count(), problems.len());
    for (name, code) in [("*", "relay_failed"), ("idle", "breaker_open"), ("emails", "dead")] {
        let line = lines.iter().find(|line| line["destination"] == name).unwrap();
        assert_eq!(line["problems"][0]["code"], code);
    }
}

/// Five rows fit a page, so the codes of only the newest dead messages are read.
#[tokio::test]
async fn the_latest_cause_of_death_comes_first_and_cut_figures_are_marked() {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (fillfactor = 10, autovacuum_enabled = off)").await;
    let columns = "destination, dead_at, dead_reason, last_error_code";
    let values = "'d' || i % 6, now() - (i <= 13980)::integer * interval '7 days', 'refused',
                  CASE WHEN i <= 13980 THEN 'InternalError' ELSE 'timeout' END";
    db.fill(14_000, columns, values).await;

    let (found, _) = status(&db).await;
    assert_eq!(found["dead_letters"][5]["code"], "timeout", "{found}");
    let dead = problem(&found, "dead");
    assert!(dead["text"].as_str().unwrap().contains("+ timeout, "), "{dead}");
    assert!(dead["next"].as_str().unwrap().contains("--code timeout"), "{dead}");
    let screen = outbox(&db.url(), &["status"]).await.stdout;
    let row = screen.lines().find(|line| line.starts_with("d0: InternalError")).unwrap();
    assert_eq!(row.matches('+').count(), 2, "{screen}");
}
