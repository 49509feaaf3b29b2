//! `status`, `show` and `doctor` give the same cause for the same state, from the first failure on.

use outbox::{Destinations, NewMessage, RunPolicy};
use outbox_tests::{Bus, Database, Process, Queue, Topic, eventually, relay};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{answer, command, outbox};

/// One run of a relay, as the timer starts it.
async fn run_once(db: &Database, orders: &Value) {
    let to = Destinations::from_json(&json!({ "orders": orders }).to_string()).unwrap();
    let relay = relay(db, &Queue::sdk_config(), to, RunPolicy::default());
    relay.run(None, &CancellationToken::new()).await.unwrap();
}

/// Runs `outbox`, and returns its standard output as one line, and the exit code.
async fn output_of(url: &str, args: &[&str]) -> (String, Option<i32>) {
    let ended = outbox(url, args).await;
    (ended.stdout.split_whitespace().collect::<Vec<_>>().join(" "), ended.code)
}

#[tokio::test]
async fn status_doctor_and_show_report_a_missing_target_at_once_and_suggest_replay() {
    let (queue, topic) = (Queue::standard().await, Topic::standard().await);
    for (target, group, error) in [
        (format!("{}x", queue.url()), None, "NonExistentQueue"),
        (format!("{}x", topic.arn()), Some("customer-7"), "NotFound"),
        (Bus::missing().arn().clone(), None, "ResourceNotFound"),
    ] {
        let db = Database::fresh().await;
        let message_group = group.map(str::to_owned);
        db.enqueue([NewMessage { message_group, ..NewMessage::new("orders", "t", "{}") }]).await;
        run_once(&db, &json!(target)).await;

        let (status, _) = answer(&db, &["status"]).await;
        assert_eq!(
            (&status["problems"][0]["code"], &status["breakers"]),
            (&json!("retrying"), &json!([]))
        );
        let url = db.url_as("outbox_admin").await;
        for (args, exit) in [(&["status"][..], 1), (&["doctor"], 1), (&["show", "1"], 0)] {
            let (text, code) = output_of(&url, args).await;
            let has_all_parts =
                [error, "does not exist", "outbox replay"].iter().all(|it| text.contains(it));
            assert!(has_all_parts && code == Some(exit), "{args:?}: {text}");
        }
        let (text, _) = output_of(&url, &["status"]).await;
        assert!(text.starts_with("not healthy: 1 problem"), "{text}");
        assert!(text.replace(' ', "").contains(&target), "{text}");

        db.run("UPDATE outbox.destination SET breaker_opened_at = now(), probe_at = now()").await;
        let (text, code) = output_of(&url, &["doctor"]).await;
        assert!(
            text.contains("breaker open") && text.contains("outbox replay") && code == Some(1),
            "{text}"
        );

        db.run("UPDATE outbox.destination SET breaker_opened_at = NULL, probe_at = NULL").await;
        db.run("UPDATE outbox.message SET available_at = now()").await;
        assert_eq!(
            output_of(&url, &["status"]).await.1,
            Some(1),
            "its next attempt is due, but untried"
        );
        run_once(&db, &json!(queue.url())).await;
        let (text, code) = output_of(&url, &["status"]).await;
        assert!(text.starts_with("healthy") && code == Some(0), "{text}");
        assert!(
            output_of(&url, &["redrive", "1", "--reason", "lost"])
                .await
                .0
                .contains("outbox replay")
        );
    }
}

#[tokio::test]
async fn status_doctor_and_show_report_a_missing_relay_in_the_same_words() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let url = db.url_as("outbox_admin").await;
    assert!(
        output_of(&url, &["show", "1"]).await.0.contains("a working relay: no relay has run yet")
    );

    db.run("UPDATE outbox.message SET created_at = now() - interval '40 min'").await;
    for args in [&["status"][..], &["doctor"], &["show", "1"]] {
        let (text, _) = output_of(&url, args).await;
        assert!(text.contains("no relay has run yet, and a message was enqueued 40 min"), "{text}");
    }
}

#[tokio::test]
async fn status_and_show_report_a_destination_that_no_relay_has_in_its_settings() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    db.enqueue([NewMessage::new("ordres", "t", "{}")]).await;
    run_once(&db, &json!(queue.url())).await;
    for args in [&["status"][..], &["show", "1"]] {
        let (text, _) = output_of(&db.url(), args).await;
        assert!(text.contains("for ordres, which no relay has in its settings"), "{text}");
    }
}

/// A move keeps groups in order only if the right destination was paused before the producer's fix.
#[tokio::test]
async fn all_advice_for_an_unknown_destination_names_the_runbook_and_no_move() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    db.insert(2, "'ordres'", "NULL").await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'defect', last_error_code = 'no_route' WHERE id = 2")
        .await;
    for args in [&["relay", "--until-drained"][..], &["status"], &["doctor"], &["show", "2"]] {
        let mut outbox = command(&db.url(), args);
        outbox.env("OUTBOX_DESTINATIONS", json!({"orders": queue.url()}).to_string());
        let text = Process::start(outbox).ended().await.stdout;
        assert!(text.contains("docs/operations.md#no-relay-has-the-destination"), "{text}");
        assert!(!text.contains("--to") && !text.contains("re-route"), "{text}");
    }
}

#[tokio::test]
async fn no_advice_ends_a_colleagues_pause() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    db.pending(1).await;
    db.run(
        "UPDATE outbox.message SET created_at = now() - interval '1 hour';
         INSERT INTO outbox.destination (name, breaker_opened_at, probe_at) VALUES ('orders', now(), now() + interval '1 hour')",
    )
    .await;
    let (status, _) = answer(&db, &["status"]).await;
    let mut problems = status["problems"].as_array().unwrap().iter();
    let breaker = problems.find(|it| it["code"] == "breaker_open").unwrap();
    let (_, retry) = breaker["next"].as_str().unwrap().rsplit_once(": outbox ").unwrap();
    let retry = shlex::split(retry).unwrap();
    let retry: Vec<_> = retry.iter().map(String::as_str).collect();

    let url = db.url();
    outbox(&url, &["pause", "orders", "--operator", "dana", "--reason", "not ready"]).await;
    let (text, code) = output_of(&url, &retry).await;
    assert!(text.contains("dana") && code == Some(1), "{text}");
    for args in [&["relay", "--until-drained"][..], &["status"], &["show", "1"]] {
        let mut outbox = command(&url, args);
        outbox.env("OUTBOX_DESTINATIONS", json!({"orders": queue.url()}).to_string());
        let text = Process::start(outbox).ended().await.stdout;
        assert!(
            text.contains("ask the pause's owner") && !text.contains("outbox resume"),
            "{text}"
        );
    }

    db.run("UPDATE outbox.destination SET paused_at = NULL, paused_by = NULL, pause_reason = NULL")
        .await;
    assert_eq!(output_of(&url, &retry).await.1, Some(0));
    assert_eq!(answer(&db, &["status"]).await.0["breakers"], json!([]));
}

#[tokio::test]
async fn a_move_names_the_dead_message_that_stops_it_and_the_held_ones_that_it_releases() {
    let db = Database::fresh().await;
    db.insert(3, "'ordres'", "'customer-7'").await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = 1")
        .await;
    for (more, said) in [
        ("--pending --tried --yes --reason r", "behind a skipped, dead or unselected one"),
        ("--dry-run", "this releases 2 held messages: their groups go on without the moved ones"),
    ] {
        let args = format!("redrive --destination ordres --to orders {more}");
        let (text, _) = output_of(&db.url(), &args.split(' ').collect::<Vec<_>>()).await;
        assert!(text.contains(said), "{text}");
    }
}

#[tokio::test]
async fn a_cancelled_replay_gives_the_command_that_lists_its_dead_copies() {
    let db = Database::fresh().await;
    db.pending(1).await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    let url = db.url();
    outbox(&url, &["replay", "1", "--ids", "new", "--reason", "r", "--yes"]).await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'Odd' WHERE id > 1")
        .await;
    let (text, _) = output_of(&url, &["replay", "--cancel", "1", "--reason", "r"]).await;
    let list: Vec<_> = text.rsplit_once(": outbox ").unwrap().1.split(' ').collect();
    assert!(output_of(&url, &list).await.0.contains("Odd"), "{text}");
}

/// With a *claim check*, the relay stores a large body in S3 and sends a pointer to it.
#[tokio::test]
async fn a_claim_check_is_suggested_whether_sqs_or_the_relay_rejects_a_large_message() {
    let queue = Queue::of_at_most(1_024).await;
    for (to, error) in [
        (json!(queue.url()), "MessageTooLong"),
        (json!({"target": queue.url(), "max_bytes": 1_024}), "too_large"),
    ] {
        let db = Database::fresh().await;
        db.enqueue([NewMessage::new("orders", "t", "x".repeat(2_000))]).await;
        run_once(&db, &to).await;
        for args in [&["status"][..], &["show", "1"]] {
            let (text, _) = output_of(&db.url(), args).await;
            assert!(text.contains(error) && text.contains("S3 with a claim_check"), "{text}");
        }
    }
}

/// A destination that only one of two relays has is not reported.
#[tokio::test]
async fn status_reports_a_misspelt_destination_before_the_relay_run_ends() {
    let db = Database::fresh().await;
    let unknown = async || {
        let (status, _) = answer(&db, &["status"]).await;
        ["notes", "problems"].map(|kind| {
            let found = status[kind].as_array().unwrap().iter();
            let unknown = found.filter(|it| it["code"] == "unknown_destination");
            unknown.map(|it| it["destination"].as_str().unwrap()).collect::<String>()
        })
    };
    db.insert(2, "CASE i WHEN 1 THEN 'billing' ELSE 'ordres' END", "NULL").await;
    db.time_passes(10).await;
    assert_eq!(unknown().await, ["", ""], "no relay has recorded anything");

    let settings = |name: &str| json!({name: "arn:aws:sqs:us-east-1:000000000000:q"}).to_string();
    let of_other_relay = Destinations::from_json(&settings("billing")).unwrap();
    db.store().record_targets(&of_other_relay).await.unwrap();
    assert_eq!(unknown().await, ["ordres", ""], "the next relay may have new settings");

    let mut service = command(&db.url(), &["relay"]);
    service.env("OUTBOX_DESTINATIONS", settings("orders"));
    db.run("UPDATE outbox.message SET available_at = 'infinity'").await;
    let _service = Process::start(service);
    let has_started =
        async || db.value::<bool>("SELECT count(*) > 0 FROM outbox.run").await.then_some(());
    eventually("the service's start", has_started).await;
    db.run(
        "UPDATE outbox.run SET started_at = started_at - interval '1 h', ended_at = ended_at - interval '1 h';
         UPDATE outbox.message SET available_at = NULL",
    )
    .await;
    eventually("the problem", async || (unknown().await == ["", "ordres"]).then_some(())).await;
}
