//! What `status`, `pause` and `resume` report about pauses.

use outbox_tests::{Database, Process};
use serde_json::json;

use super::{age_messages, next, record_run, status};
use crate::cli::{answer, command, outbox};

#[tokio::test]
async fn a_pause_is_a_problem_once_its_messages_are_overdue() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.pending(2).await;
    answer(&db, &["pause", "orders", "--reason", "the consumer is being repaired"]).await;
    let (young, problems) = status(&db).await;
    assert!(problems.is_empty(), "{young}");
    assert_eq!(young["pauses"][0]["reason"], "the consumer is being repaired");

    age_messages(&db, "10 minutes").await;
    let (old, problems) = status(&db).await;
    assert_eq!(problems, ["paused"], "one problem for one cause");
    assert!(next(&old).starts_with("ask the pause's owner"), "{old}");
    let text = old["problems"][0]["text"].as_str().unwrap();
    assert!(text.contains("the consumer is being repaired") && text.contains("10 min"), "{text}");
}

#[tokio::test]
async fn a_pause_of_all_destinations_is_one_problem_that_lists_them() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.insert(4, "CASE WHEN i > 2 THEN 'orders' ELSE 'events' END", "NULL").await;
    age_messages(&db, "10 minutes").await;
    answer(&db, &["pause", "--reason", "maintenance"]).await;
    let (status, problems) = status(&db).await;
    assert_eq!(problems, ["paused"]);
    assert_eq!(status["pauses"][0]["destination"], "*");
    assert!(next(&status).starts_with("ask the pause's owner"), "{status}");
    let text = status["problems"][0]["text"].as_str().unwrap();
    assert!(text.contains("events, orders"), "{text}");
}

#[tokio::test]
async fn a_pause_of_a_destination_without_messages_is_shown_but_is_not_a_problem() {
    let db = Database::fresh().await;
    answer(&db, &["pause", "orders", "--reason", "not yet"]).await;
    let (status, problems) = status(&db).await;
    assert!(problems.is_empty(), "{status}");
    assert_eq!(status["destinations"], json!([]));
    assert_eq!(status["pauses"][0]["destination"], "orders");
    let ended = outbox(&db.url(), &["status"]).await;
    assert!(ended.stdout.contains("paused    orders, for"), "{}", ended.stdout);
    assert!(ended.stdout.contains("not yet"), "{}", ended.stdout);
}

#[tokio::test]
async fn a_pause_says_how_many_claimed_messages_still_go_out() {
    let db = Database::fresh().await;
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, attempts, claimed_by, locked_until)
         SELECT name, 't', '{}', 1, 'relay', now() + interval '1 hour'
         FROM unnest('{orders,orders,emails}'::text[]) AS name",
    )
    .await;
    let orders = answer(&db, &["pause", "orders", "--reason", "repair"]).await;
    assert_eq!(orders, (json!({ "paused": true, "claimed": 2 }), Some(0)));

    let all = outbox(&db.url(), &["pause", "--reason", "repair"]).await;
    let expected =
        "paused all destinations\n3 claimed messages still go out; the pause has settled";
    assert!(all.stdout.starts_with(expected), "{}", all.output);
}

#[tokio::test]
async fn an_unknown_destination_is_paused_but_the_command_exits_1_without_yes() {
    let db = Database::fresh().await;
    let ids = db.insert(2, "CASE WHEN i = 1 THEN 'sent' ELSE 'orders' END", "NULL").await;
    db.run(&format!("UPDATE outbox.message SET dispatched_at = now() WHERE id = {}", ids[0])).await;
    let (paused, code) = answer(&db, &["pause", "ordres", "--reason", "repair"]).await;
    assert_eq!(
        (&paused["paused"], &paused["is_unknown"], code),
        (&json!(true), &json!(true), Some(1))
    );
    assert_eq!(status(&db).await.0["pauses"][0]["destination"], "ordres");
    assert_eq!(answer(&db, &["pause", "later", "--reason", "repair", "--yes"]).await.1, Some(0));
    let note = paused["note"].as_str().unwrap();
    assert!(note.contains("ordres") && note.contains("outbox resume ordres"), "{note}");
    for known in ["orders", "sent"] {
        let paused = answer(&db, &["pause", known, "--reason", "repair"]).await;
        assert_eq!(paused, (json!({ "paused": true }), Some(0)), "{known}");
    }

    let mut command = command(&db.url(), &["pause", "fax", "--reason", "repair"]);
    command.env("OUTBOX_DESTINATIONS", r#"{"fax": "arn:aws:sqs:us-east-1:000000000000:fax"}"#);
    let ended = Process::start(command).ended().await;
    assert_eq!(ended.stdout, "paused destination fax\n", "no warning for a configured name");
    assert_eq!(ended.code, Some(0));
}

#[tokio::test]
async fn a_resume_names_the_pause_that_still_applies() {
    let db = Database::fresh().await;
    for name in [&["orders"][..], &["events"], &[]] {
        answer(&db, &[&["pause"], name, &["--reason", "repair"]].concat()).await;
    }
    let resume = async |name: &[&str]| {
        let (resumed, code) =
            answer(&db, &[&["resume"], name, &["--reason", "repaired"]].concat()).await;
        assert_eq!((&resumed["resumed"], code), (&json!(true), Some(0)));
        resumed["note"].as_str().map(str::to_owned)
    };
    let all = resume(&["orders"]).await.unwrap();
    assert!(all.contains("all destinations, by ") && !all.contains("events"), "{all}");
    let events = resume(&[]).await.unwrap();
    assert!(events.contains("ask the pause's owner"), "{events}");
    assert!(events.contains("events, by ") && events.contains("(\"repair\")"), "{events}");
    assert_eq!(events.matches(", by ").count(), 1, "{events}");
    assert_eq!(resume(&["events"]).await, None);
}

#[tokio::test]
async fn a_second_pause_and_a_resume_say_whose_pause_it_is_as_plain_text() {
    const WHOSE: &str = r#"by ada\u{1b}[2J since 2026-01-02T03:04:05Z ("ledger\nresumed")"#;
    let db = Database::fresh().await;
    db.pending(1).await;
    let pause_by_ada = "UPDATE outbox.destination
        SET paused_at = '2026-01-02 03:04:05.678Z', paused_by = E'ada\\x1b[2J', pause_reason = E'ledger\\nresumed'";
    for (name, what) in [(&["orders"][..], "destination orders"), (&[], "all destinations")] {
        let args = |verb| [&[verb], name, &["--reason", "mine", "--yes"]].concat();
        db.run("DELETE FROM outbox.destination").await;
        answer(&db, &args("pause")).await;
        db.run(pause_by_ada).await;

        let again = outbox(&db.url(), &args("pause")).await;
        assert_eq!(
            (again.stdout, again.code),
            (format!("{what}: already paused {WHOSE}\n"), Some(1))
        );
        let resumed = outbox(&db.url(), &args("resume")).await;
        let expected = format!("resumed {what}\nthis ended the pause {WHOSE}\n");
        assert_eq!((resumed.stdout, resumed.code), (expected, Some(0)));

        db.run(pause_by_ada).await;
        for verb in ["pause", "resume"] {
            let pause = &answer(&db, &args(verb)).await.0["pause"];
            let facts = json!([pause["by"], pause["since"], pause["reason"]]);
            assert_eq!(
                facts,
                json!(["ada\u{1b}[2J", "2026-01-02T03:04:05.678Z", "ledger\nresumed"])
            );
        }
    }
}

#[tokio::test]
async fn a_resume_of_a_group_or_a_breaker_does_not_claim_to_have_ended_a_pause() {
    let db = Database::fresh().await;
    db.insert(1, "'orders'", "'g'").await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true;
         INSERT INTO outbox.destination (name, breaker_opened_at, probe_at) VALUES ('events', now(), now())",
    )
    .await;
    answer(&db, &["pause", "orders", "--reason", "ledger"]).await;

    let (of_breaker, _) = answer(&db, &["resume", "events", "--reason", "r"]).await;
    assert_eq!(of_breaker, json!({ "resumed": true }));
    let (of_group, _) = answer(&db, &["resume", "orders", "--group", "g", "--reason", "r"]).await;
    assert_eq!((&of_group["resumed"], of_group.get("pause")), (&json!(true), None));
    assert!(of_group["note"].as_str().unwrap().contains("ledger"), "{of_group}");
}
