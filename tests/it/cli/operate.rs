//! `outbox status`, `redrive`, `discard`, `pause`, `resume` and `purge`

use outbox_tests::Database;
use serde_json::{Value, json};

use super::{answer, outbox, sentence};
use crate::relay::claim::{claim_of, quota};

/// Inserts a dead message with this destination and error code, and returns its id.
async fn dead(db: &Database, destination: &str, code: &str) -> i64 {
    let id = db.insert(1, &format!("'{destination}'"), "NULL").await[0];
    db.run(&format!(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = '{code}', attempts = 10
         WHERE id = {id}"
    ))
    .await;
    id
}

#[tokio::test]
async fn status_counts_messages_and_exits_with_1_if_one_is_overdue_or_dead() {
    let db = Database::fresh().await;
    let (status, code) = answer(&db, &["status"]).await;
    assert_eq!(
        (&status["healthy"], &status["destinations"], code),
        (&json!(true), &json!([]), Some(0))
    );

    db.insert(3, "'orders'", "NULL").await;
    db.insert(2, "'events'", "NULL").await;
    let (status, code) = answer(&db, &["status"]).await;
    assert_eq!((&status["healthy"], &status["due"], code), (&json!(true), &json!(5), Some(0)));

    db.run(
        "UPDATE outbox.message SET created_at = now() - interval '2 hours 5 minutes' WHERE id = 1",
    )
    .await;
    let ended = outbox(&db.url(), &["status"]).await;
    assert_eq!(ended.code, Some(1));
    assert!(ended.stdout.contains("due for 2 h 5 min"), "{}", ended.output);
    let widest = ended.stdout.lines().map(|line| line.chars().count()).max();
    assert!(widest <= Some(80), "{}", ended.output);

    db.run("UPDATE outbox.message SET created_at = now()").await;
    dead(&db, "orders", "no_route").await;
    let (status, code) = answer(&db, &["status"]).await;
    assert_eq!((&status["healthy"], &status["dead"], code), (&json!(false), &json!(1), Some(1)));
}

#[tokio::test]
async fn status_separates_retrying_from_scheduled_messages_and_marks_paused_destinations() {
    let db = Database::fresh().await;
    db.insert(4, "CASE i WHEN 1 THEN 'events' ELSE 'orders' END", "NULL").await;
    db.run(
        "UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id > 2;
         UPDATE outbox.message SET first_failed_at = now() WHERE id = 4;
         INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('orders', now(), 'me')",
    )
    .await;
    let (status, _) = answer(&db, &["status"]).await;
    let expected = json!({
        "destination": "orders", "due": 1, "retrying": 1, "scheduled": 1, "claimed": 0, "dead": 0,
        "oldest_due_seconds": status["destinations"][1]["oldest_due_seconds"], "paused": true,
        "breaker_open": false, "held_groups": 0, "held": 0,
    });
    assert_eq!(status["destinations"][1], expected);
    assert_eq!(status["destinations"][0]["paused"], false);
    assert_eq!((&status["retrying"], &status["scheduled"]), (&json!(1), &json!(1)));

    let ended = outbox(&db.url(), &["status"]).await;
    assert_eq!(ended.stdout.matches("(paused)").count(), 1, "{}", ended.output);
    let held = "\nheld by a pause: 2 messages for orders\n";
    assert!(ended.stdout.contains(held), "{}", ended.output);
    let widest = ended.stdout.lines().map(|line| line.chars().count()).max();
    assert!(widest <= Some(80), "{}", ended.output);

    db.run("UPDATE outbox.destination SET name = '*'").await;
    let (status, _) = answer(&db, &["status"]).await;
    let paused = status["destinations"].as_array().unwrap().iter().map(|of| &of["paused"]);
    assert_eq!(paused.collect::<Vec<_>>(), [&json!(true), &json!(true)]);
}

#[tokio::test]
async fn status_names_only_the_first_destinations_that_a_pause_holds() {
    let db = Database::fresh().await;
    db.insert(10, "'d' || i", "NULL").await;
    answer(&db, &["pause", "--reason", "upgrade"]).await;
    let screen = outbox(&db.url(), &["status"]).await.stdout;
    let words = screen.split_whitespace().collect::<Vec<_>>().join(" ");
    let held = words.split_once("held by a pause: 10 messages for ").expect(&screen).1;
    assert_eq!(held.split_once(" and 2 more").expect(&screen).0.split(", ").count(), 8);
}

#[tokio::test]
async fn a_name_or_a_reason_can_neither_control_the_terminal_nor_start_a_line() {
    const TEXT: &str = "x\u{1b}[2J\nforged\u{202e}";
    let db = Database::fresh().await;
    let name = format!("'{TEXT}'");
    db.insert(2, &name, &name).await;
    for args in [
        "pause TEXT --reason TEXT",
        "status",
        "list",
        "show 1",
        "discard --pending 1 --reason TEXT --yes",
        "show 1",
        "show 1 --payload-only",
        "resume TEXT --reason TEXT",
    ] {
        let words: Vec<_> =
            args.split(' ').map(|word| if word == "TEXT" { TEXT } else { word }).collect();
        let text = outbox(&db.url(), &words).await.output;
        assert!(!text.contains(['\u{1b}', '\u{202e}']), "{args}: {text:?}");
        assert!(!text.contains("\nforged"), "{args}: {text:?}");
    }
}

#[tokio::test]
async fn status_gives_the_same_advice_once_however_many_destinations_need_it() {
    let db = Database::fresh().await;
    for (destination, code) in [("orders", "x"), ("events", "x"), ("ordres", "no_route")] {
        dead(&db, destination, code).await;
    }
    let ended = outbox(&db.url(), &["status"]).await;
    for (advice, n_times) in [
        ("outbox redrive --destination DESTINATION --code x --reason", 1),
        ("outbox redrive --destination ordres --code no_route --reason", 1),
        ("1 message dead for", 3),
        ("outbox redrive", 2),
    ] {
        assert_eq!(ended.stdout.matches(advice).count(), n_times, "{advice}: {}", ended.output);
    }
    let (status, _) = answer(&db, &["status"]).await;
    let next = status["problems"][0]["next"].as_str().unwrap();
    assert!(next.contains("--destination events --code x --reason"), "{next}");
}

#[tokio::test]
async fn as_ndjson_the_status_has_a_line_for_each_destination() {
    let db = Database::fresh().await;
    db.insert(2, "CASE i WHEN 1 THEN 'orders' ELSE 'events' END", "NULL").await;
    let ended = outbox(&db.url(), &["status", "--output", "ndjson"]).await;
    let lines = ended.stdout.lines().map(|line| serde_json::from_str(line).unwrap());
    let names: Vec<Value> = lines.map(|line: Value| line["destination"].clone()).collect();
    assert_eq!(names, ["events", "orders"]);
}

#[tokio::test]
async fn a_redrive_by_id_or_filter_changes_only_matching_messages_and_is_audited() {
    let db = Database::fresh().await;
    let orders = [dead(&db, "orders", "no_route").await, dead(&db, "orders", "too_large").await];
    let event = dead(&db, "events", "no_route").await;
    let redrive = async |args: &[&str]| {
        let (answer, code) =
            answer(&db, &[&["redrive", "--reason", "repaired"], args].concat()).await;
        (answer["redriven"].as_i64().unwrap(), code)
    };
    assert_eq!(redrive(&[&orders[0].to_string()]).await, (1, Some(0)));
    assert_eq!(db.status(orders[0]).await, "pending");
    assert_eq!(redrive(&[&orders[0].to_string(), &orders[1].to_string()]).await, (1, Some(1)));
    assert_eq!(redrive(&["--destination", "orders", "--yes"]).await, (0, Some(1)));
    assert_eq!(redrive(&["--code", "too_large", "--yes"]).await, (0, Some(1)));
    assert_eq!(db.status(event).await, "dead");
    assert_eq!(redrive(&["--all", "--yes"]).await, (1, Some(0)));
    assert_eq!(redrive(&["--destination", "nowhere", "--yes"]).await, (0, Some(1)));
    assert_eq!(db.status(event).await, "pending");

    let written = "SELECT count(*) FROM outbox.audit
                   WHERE actor LIKE '%@%' AND reason = 'repaired' AND action = 'redrive'";
    assert_eq!(db.value::<i64>(written).await, 3, "one entry per redrive that changed a message");
}

#[tokio::test]
async fn a_dry_run_counts_the_matching_messages_and_changes_nothing() {
    let db = Database::fresh().await;
    for code in ["no_route", "too_large", "no_route"] {
        dead(&db, "orders", code).await;
    }
    dead(&db, "events", "no_route").await;
    for verb in ["redrive", "discard"] {
        let (preview, code) =
            answer(&db, &[verb, "--code", "no_route", "--dead-after", "1h", "--dry-run"]).await;
        assert_eq!((&preview["matched"], code), (&json!(3), Some(0)));
        let counts = preview["dead_letters"].as_array().unwrap().iter();
        let counts: Vec<_> =
            counts.map(|of| (of["destination"].clone(), of["messages"].clone())).collect();
        assert_eq!(counts, [(json!("events"), json!(1)), (json!("orders"), json!(2))]);

        let ended = outbox(&db.url(), &[verb, "--all", "--dry-run"]).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        assert!(ended.stdout.contains("orders: too_large"), "{}", ended.output);
        assert!(ended.stdout.ends_with(" 4 messages\n"), "{}", ended.output);
        let ended = outbox(&db.url(), &[verb, "--dead-before", "1h", "--dry-run"]).await;
        assert_eq!(ended.code, Some(1), "{}", ended.output);
        assert!(ended.stdout.contains("--status dead"), "{}", ended.output);
    }
    assert_eq!(db.count("dead").await, 4);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);
}

#[tokio::test]
async fn messages_of_a_misspelt_destination_go_to_the_right_one_or_are_discarded() {
    let db = Database::fresh().await;
    dead(&db, "ordres", "no_route").await;
    db.insert(3, "CASE WHEN i < 3 THEN 'ordres' ELSE 'events' END", "NULL").await;
    let to_orders = ["redrive", "--destination", "ordres", "--to", "orders"];
    let pending = [&to_orders[..], &["--pending"]].concat();

    let ended = outbox(&db.url(), &[&pending[..], &["--dry-run"]].concat()).await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    assert!(
        ended.stdout.contains(" 2 messages") && ended.stdout.contains("check its name"),
        "{}",
        ended.output
    );
    let (preview, _) = answer(&db, &[&pending[..], &["--dry-run"]].concat()).await;
    let of = &preview["pending"][0];
    assert_eq!((&of["destination"], &of["messages"]), (&json!("ordres"), &json!(2)));

    let confirmed = ["--reason", "misspelt", "--yes"];
    for (args, n_messages) in [(&to_orders[..], 1), (&pending, 2)] {
        let (done, code) = answer(&db, &[args, &confirmed].concat()).await;
        assert_eq!((&done["redriven"], code), (&json!(n_messages), Some(0)), "{done}");
    }
    let ended = outbox(&db.url(), &[&pending[..], &confirmed].concat()).await;
    assert_eq!(ended.code, Some(1));
    assert!(ended.stdout.contains("--status pending"), "{}", ended.output);

    let discard = ["discard", "--pending", "--destination", "events"];
    let (gone, code) = answer(&db, &[&discard[..], &confirmed].concat()).await;
    assert_eq!((&gone["discarded"], code), (&json!(1), Some(0)));
    let left = "SELECT string_agg(destination, ' ') FROM outbox.message";
    assert_eq!(db.value::<String>(left).await, "orders orders orders");
}

#[tokio::test]
async fn a_redrive_at_a_rate_spreads_messages_and_can_give_them_fresh_ids() {
    let db = Database::fresh().await;
    for _ in 0..3 {
        dead(&db, "orders", "no_route").await;
    }
    let ids = "SELECT string_agg(message_id::text, ' ' ORDER BY id) FROM outbox.message";
    let before: String = db.value(ids).await;
    let args = ["redrive", "--all", "--yes", "--reason", "repaired", "--rate", "2"];
    let (_, code) = answer(&db, &[&args[..], &["--new-dedup-id"]].concat()).await;
    assert_eq!(code, Some(0));
    assert_ne!(db.value::<String>(ids).await, before);
    let last = "SELECT (max(available_at) - min(available_at))::text FROM outbox.message";
    assert_eq!(db.value::<String>(last).await, "00:00:01");
}

#[tokio::test]
async fn a_discard_deletes_only_dead_messages_and_requires_yes_even_with_ids() {
    let db = Database::fresh().await;
    let ids = [dead(&db, "orders", "no_route").await, dead(&db, "orders", "too_large").await];
    let pending = db.pending(1).await[0];
    let id = ids[0].to_string();
    let ended = outbox(&db.url(), &["discard", &id, "--reason", "void"]).await;
    assert_eq!(ended.code, Some(2));
    assert!(sentence(&ended).contains("--yes"), "{}", ended.output);
    assert_eq!(db.count("dead").await, 2);

    let (gone, code) = answer(&db, &["discard", &id, &id, "--reason", "void", "--yes"]).await;
    assert_eq!((&gone["discarded"], code), (&json!(1), Some(0)));
    let others = [&id, &pending.to_string()];
    let ended =
        outbox(&db.url(), &["discard", others[0], others[1], "--reason", "void", "--yes"]).await;
    assert_eq!(ended.code, Some(1));
    for fact in ["discarded 0 ", "2 of the ids", "--pending"] {
        assert!(ended.stdout.contains(fact), "{}", ended.output);
    }
    let args =
        ["redrive", "--destination", "ordres", "--to", "orders", "--reason", "typo", "--yes"];
    let ended = outbox(&db.url(), &args).await;
    assert!(ended.stdout.contains("--pending"), "{}", ended.output);
    let (gone, code) = answer(&db, &["discard", "--all", "--reason", "void", "--yes"]).await;
    assert_eq!((&gone["discarded"], code), (&json!(1), Some(0)));
    let left = "SELECT array_agg(id) FROM outbox.message";
    assert_eq!(db.value::<Vec<i64>>(left).await, [pending]);
}

#[tokio::test]
async fn a_redrive_reports_a_locked_message_as_skipped_and_exits_with_1() {
    let db = Database::fresh().await;
    let ids = [dead(&db, "orders", "x").await, dead(&db, "orders", "x").await];
    let mut other = db.connect().await;
    let _held = Database::hold(&mut other, ids[0]).await;
    let ended = outbox(&db.url(), &["redrive", "--all", "--reason", "repaired", "--yes"]).await;
    assert_eq!(ended.code, Some(1));
    for fact in ["redrove 1 ", "skipped 1 "] {
        assert!(ended.stdout.contains(fact), "{}", ended.output);
    }
}

#[tokio::test]
async fn the_advice_for_a_claimed_message_suggests_the_tried_flag_only_if_it_is_missing() {
    let db = Database::fresh().await;
    db.pending(1).await;
    claim_of(&db.store(), &[quota("orders", 1)]).await;
    let discard = ["discard", "--pending", "--destination", "orders", "--reason", "void", "--yes"];
    for (flags, advice) in [(&[][..], "then pass --tried"), (&["--tried"], "then try again")] {
        let ended = outbox(&db.url(), &[&discard[..], flags].concat()).await;
        assert_eq!(ended.code, Some(1));
        assert!(ended.stdout.contains(advice), "{}", ended.output);
    }
}

#[tokio::test]
async fn a_count_names_the_claimed_messages_for_every_waiting_status() {
    let db = Database::fresh().await;
    // A claimed message never comes back as scheduled, so that discard skips none.
    for (status, is_skipped) in
        [("pending", true), ("due", true), ("retrying", true), ("scheduled", false)]
    {
        db.run("TRUNCATE outbox.message").await;
        db.pending(2).await;
        claim_of(&db.store(), &[quota("orders", 2)]).await;
        let discard = ["discard", "--tried", "--destination", "orders", "--status", status];
        let counted = outbox(&db.url(), &[&discard[..], &["--dry-run"]].concat()).await.stdout;
        assert!(counted.contains("leaves out 2 messages that a relay has claimed"), "{counted}");
        assert!(!counted.contains("matches"), "{counted}");

        let confirmed = [&discard[..], &["--reason", "late", "--yes"]].concat();
        let (done, code) = answer(&db, &confirmed).await;
        assert_eq!((done["skipped"] == 2, code), (is_skipped, Some(1)), "{status}: {done}");
        assert_eq!(db.count("claimed").await, 2);
    }
}

#[tokio::test]
async fn a_count_says_when_its_last_scheduled_message_is_due() {
    let db = Database::fresh().await;
    let values = "'d' || i, timestamptz '2100-01-04 12:00+00' - i * interval '1 day'";
    db.fill(3, "destination, available_at", values).await;
    let count =
        async || outbox(&db.url(), &["redrive", "--status", "scheduled", "--dry-run"]).await.stdout;
    let text = count().await;
    assert!(text.contains("the last is due at 2100-01-03T12:00:00.000Z"), "{text}");

    db.run("UPDATE outbox.message SET available_at = 'infinity' WHERE id = 2").await;
    let text = count().await;
    assert!(text.contains("the last is due at 9999-12-31"), "{text}");
}

/// The messages that wait may be next week's reminders.
#[tokio::test]
async fn a_command_that_finds_no_dead_message_proposes_no_wider_selection() {
    let db = Database::fresh().await;
    for args in ["redrive --all --rate 200 --dry-run", "discard --all --dry-run"] {
        let text = outbox(&db.url(), &args.split(' ').collect::<Vec<_>>()).await.stdout;
        assert!(text.contains("outbox list --status pending"), "{text}");
        assert!(!text.contains("add --") && !text.contains("scheduled"), "{text}");
    }
}

#[tokio::test]
async fn a_redrive_that_fails_midway_reports_its_progress_and_how_to_continue() {
    let db = Database::fresh().await;
    let ids = db.pending(5_010).await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'").await;
    db.refuse(&format!("NEW.id = {}", ids[5_005]), "XX001").await;
    let ended = outbox(&db.url(), &["redrive", "--all", "--reason", "repaired", "--yes"]).await;
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    let text = sentence(&ended);
    assert!(text.contains("redriven") && text.contains("5000 (operation"), "{text}");
    assert!(text.contains("XX001") && text.contains("same command"), "{text}");
}

#[tokio::test]
async fn a_redrive_with_missing_or_invalid_arguments_is_a_usage_error() {
    let db = Database::fresh().await;
    let id = dead(&db, "orders", "no_route").await;
    for (args, named) in [
        (&["--reason", "repaired"][..], "nothing is selected"),
        (&["7", "--reason", " "], "needs a reason"),
        (&["7", "--all", "--reason", "repaired"], "not both"),
        (&["0", "--reason", "repaired"], "from 1"),
        (&["--all", "--reason", "repaired"], "--yes"),
        (&["--destination", "orders", "--reason", "repaired"], "--yes"),
        (&["--all", "--yes", "--rate", "0", "--reason", "repaired"], "the rate 0 is not allowed"),
        (&["--all", "--yes", "--rate", "-5", "--reason", "repaired"], "1 to 10000 messages"),
        (&["--dead-before", "2h", "--dead-after", "1h", "--dry-run"], "--dead-after"),
    ] {
        let ended = outbox(&db.url(), &[&["redrive"], args].concat()).await;
        assert_eq!(ended.code, Some(2), "{}", ended.output);
        assert!(sentence(&ended).contains(named), "{}", ended.output);
    }
    for args in [&["7"][..], &["--dead-before", "eternity", "--dry-run"]] {
        assert_eq!(outbox(&db.url(), &[&["redrive"], args].concat()).await.code, Some(2));
    }
    assert_eq!(db.status(id).await, "dead");
}

#[tokio::test]
async fn purge_deletes_messages_past_retention_in_several_batches() {
    let db = Database::fresh().await;
    db.pending(25).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '8 days' WHERE id <= 23")
        .await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '6 days' WHERE id = 24")
        .await;
    let mut command =
        super::command(&db.url_as("outbox_admin").await, &["purge", "--output", "json"]);
    command.env("OUTBOX_PURGE_BATCH_SIZE", "10").env("OUTBOX_RETENTION_HOURS", "168");
    let ended = outbox_tests::Process::start(command).ended().await;
    let report: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!((&report["purged"], &report["drained"]), (&json!(23), &json!(true)));
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.message").await, 2);
}

#[tokio::test]
async fn a_pause_takes_effect_at_the_next_claim_and_is_audited() {
    let db = Database::fresh().await;
    let pending = db.pending(1).await;
    let claim = async || {
        let quotas = [crate::relay::claim::quota("orders", 9)];
        crate::relay::claim::ids(&crate::relay::claim::claim(&db.store(), &quotas).await)
    };
    for name in [&["orders"][..], &[]] {
        let (paused, code) =
            answer(&db, &[&["pause"], name, &["--reason", "repair"]].concat()).await;
        assert_eq!((paused, code), (json!({"paused": true}), Some(0)));
        assert!(claim().await.is_empty(), "{name:?}");
        let (again, code) = answer(&db, &[&["pause"], name, &["--reason", "other"]].concat()).await;
        assert_eq!((&again["paused"], code), (&json!(false), Some(1)));
        assert_eq!(again["pause"]["reason"], "repair");
        let (resumed, code) =
            answer(&db, &[&["resume"], name, &["--reason", "done"]].concat()).await;
        assert_eq!((&resumed["resumed"], code), (&json!(true), Some(0)));
        assert_eq!(resumed["pause"]["reason"], "repair");
    }
    assert_eq!(claim().await, pending);
    let (resumed, code) = answer(&db, &["resume", "events", "--reason", "done"]).await;
    assert_eq!((resumed, code), (json!({"resumed": false}), Some(1)));

    let audit = "SELECT string_agg(format('%s %s %s', action, selection ->> 'destination', reason), ', ' ORDER BY id)
                 FROM outbox.audit";
    assert_eq!(
        db.value::<String>(audit).await,
        "pause orders repair, resume orders done, pause * repair, resume * done"
    );
}

#[tokio::test]
async fn status_shows_a_held_group_and_an_open_breaker_and_resume_clears_both() {
    let db = Database::fresh().await;
    db.insert(3, "'orders'", "'customer-7'").await;
    db.pending(1).await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = 1;
         INSERT INTO outbox.destination (name, failed_requests, breaker_opened_at, probe_at)
         VALUES ('orders', 3, now(), now())",
    )
    .await;
    let (status, code) = answer(&db, &["status"]).await;
    let of = |status: &Value| {
        ["healthy", "held_groups", "held", "dead"].map(|name| status[name].clone())
    };
    assert_eq!((of(&status), code), ([json!(false), json!(1), json!(2), json!(1)], Some(1)));
    assert_eq!(status["destinations"][0]["breaker_open"], true);
    assert_eq!(status["dead_letters"][0]["messages"], 1);
    let ended = outbox(&db.url(), &["status"]).await;
    for expected in [
        "orders (breaker)",
        "orders: no code",
        "1 group with 2 messages",
        "breaker open for orders",
    ] {
        assert!(ended.stdout.contains(expected), "{}", ended.output);
    }
    let widest = ended.stdout.lines().map(|line| line.chars().count()).max();
    assert!(widest <= Some(80), "{}", ended.output);

    let resume = async |args: &[&str]| {
        let (answer, code) =
            answer(&db, &[&["resume"], args, &["--reason", "order 42 is void"]].concat()).await;
        (answer["resumed"].as_bool(), code)
    };
    let held = ["orders", "--group", "customer-7"];
    assert_eq!(resume(&held).await, (Some(true), Some(0)));
    assert_eq!(resume(&held).await, (Some(false), Some(1)));
    assert_eq!(resume(&["orders"]).await, (Some(true), Some(0)));
    let (status, _) = answer(&db, &["status"]).await;
    assert_eq!(of(&status), [json!(false), json!(0), json!(0), json!(1)], "still dead");
    assert_eq!(status["destinations"][0]["breaker_open"], false);
    let ended = outbox(&db.url(), &["resume", "--group", "g", "--reason", "void"]).await;
    assert_eq!(ended.code, Some(2));
    assert!(sentence(&ended).contains("needs its destination"), "{}", ended.output);
}
