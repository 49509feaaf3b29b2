//! Impossible filters are refused, and a usual guess works or gets a hint.

use outbox_tests::{Database, Ended};

use super::outbox;

async fn run(db: &Database, args: &str) -> Ended {
    outbox(&db.url(), &args.split(' ').collect::<Vec<_>>()).await
}

async fn assert_ends(db: &Database, args: &str, code: i32, text: &str) {
    let ended = run(db, args).await;
    assert!(ended.code == Some(code) && ended.output.contains(text), "{args}: {}", ended.output);
}

#[tokio::test]
async fn every_command_refuses_an_empty_time_range_and_names_the_flag() {
    let db = Database::fresh().await;
    for (verb, from, to) in [
        ("list", "--since", "--until"),
        ("replay --dry-run", "--since", "--until"),
        ("list", "--dead-after", "--dead-before"),
        ("replay --dry-run", "--sent-since", "--sent-until"),
        ("discard --dry-run", "--since", "--until"),
        ("redrive --dry-run", "--dead-after", "--dead-before"),
        ("discard --yes --reason r", "--dead-after", "--dead-before"),
    ] {
        for (start, end) in [
            ("1h", "3h"),
            ("2020-02-01", "2020-01-01"),
            ("2020-01-01", "2020-01-01"),
            ("1h", "2020-01-01"),
            ("2999-01-01", "2999-02-01"),
        ] {
            assert_ends(&db, &format!("{verb} {from} {start} {to} {end}"), 2, from).await;
        }
    }
}

#[tokio::test]
async fn every_command_refuses_an_impossible_destination_and_names_the_flag() {
    let db = Database::fresh().await;
    for verb in
        ["list", "tail", "replay --dry-run", "redrive --dry-run", "erase --group g --dry-run"]
    {
        for name in ["", "*", &"x".repeat(129)] {
            assert_ends(&db, &format!("{verb} --destination={name}"), 2, "--destination").await;
        }
    }
}

#[tokio::test]
async fn timestamps_select_dead_messages_to_the_end_of_their_millisecond() {
    let db = Database::fresh().await;
    db.pending(4).await;
    db.run(
        "UPDATE outbox.message SET dead_reason = 'refused', dead_at = timestamptz '2020-01-01 12:00Z'
             + (ARRAY[-1, 0, 60000999, 60001000])[id] * interval '1 microsecond'",
    )
    .await;
    let discard = "discard --dead-after 2020-01-01T12:00Z --dead-before 2020-01-01T12:01Z";
    assert_ends(&db, &format!("{discard} --dry-run"), 0, "2 messages").await;
    assert_ends(&db, &format!("{discard} --yes --reason r"), 0, "2 messages").await;
    assert_eq!(
        db.value::<Vec<i64>>("SELECT array_agg(id ORDER BY id) FROM outbox.message").await,
        [1, 4]
    );
    assert!(db.value::<bool>("SELECT selection ? 'dead_after_ms' FROM outbox.audit").await);
}

#[tokio::test]
async fn commonly_guessed_commands_and_flags_either_work_or_print_a_hint() {
    let db = Database::fresh().await;
    db.pending(1).await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    for (args, code, text) in [
        ("ls --status sent", 0, "dispatched"),
        ("retry --all --dry-run", 1, "no dead message"),
        ("pause --destination orders --reason r", 0, "paused destination orders"),
        ("resume --destination orders --reason r", 0, "resumed destination orders"),
        ("pause a --destination b --reason r", 2, "cannot be used with"),
        ("replay --dry-run --group=\t", 1, "no dispatched message"),
        ("discard --dry-run --dead-before 2020-01-01", 1, "To include that day"),
        ("resend", 2, "'redrive' for dead"),
        ("list --status failed", 2, "'dead' if the relay gave up"),
        ("list orders", 2, "--destination"),
        ("list --group=", 2, "give --group"),
        ("redrive orders", 2, "use --destination"),
        ("discard --older-than 1d", 2, "use '--dead-before'"),
        ("replay 6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d", 2, "with --message-id"),
        ("list --payload-contains --oldest-first", 2, "a value is required"),
        ("list dead", 2, "use '--status dead'"),
        ("redrive --sent-since 1h --dry-run", 2, "--sent-since and --sent-until apply only"),
        ("discard --payload-contains x", 2, "use the ids"),
        ("replay 1 --dry-run", 0, "would replay 1 message"),
        ("replay 1 2 --dry-run", 1, "1 of the ids matched no"),
        ("list --message-id order-42", 2, "a message id is a UUID"),
        ("discard --message-id 7 --dry-run", 2, "Pass it without --message-id"),
        ("list --replay last", 2, "a number from `outbox replay --list`"),
        ("replay --continue last", 2, "a number from `outbox replay --list`"),
        ("list --after 2h", 2, "use --since"),
        ("pause --reason ...", 0, "paused all destinations"),
        ("status --json", 2, "--output json"),
    ] {
        assert_ends(&db, args, code, text).await;
    }
    assert!(!run(&db, "completions bash").await.stdout.contains("for-deploy"));
}

#[tokio::test]
async fn show_asks_for_the_destinations_only_if_a_filter_could_drop_the_message() {
    let db = Database::fresh().await;
    db.insert(2, "CASE i WHEN 1 THEN 'sqs' ELSE 'sns' END", "NULL").await;
    db.run(
        "INSERT INTO outbox.destination (name, target, target_seen_at)
         SELECT destination, format('arn:aws:%s:us-east-1:000000000000:t', destination), now() FROM outbox.message",
    )
    .await;
    for (args, asks) in [("show 1", false), ("show 2", true)] {
        assert_eq!(run(&db, args).await.stdout.contains("OUTBOX_DESTINATIONS"), asks, "{args}");
    }
}

#[tokio::test]
async fn an_id_that_finds_nothing_names_the_likely_mistake() {
    const OF_AWS: &str = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d";
    let db = Database::fresh().await;
    db.pending(1).await;
    let sent = format!("dispatched_at = now(), broker_message_id = '{OF_AWS}'");
    db.run(&format!("UPDATE outbox.message SET {sent}")).await;
    let ours: String = db.value("SELECT message_id::text FROM outbox.message").await;

    for (args, code) in [
        ("show", 1),
        ("show --payload-only", 1),
        ("show --output json", 1),
        ("list --message-id", 0),
        ("list --output json --message-id", 0),
        ("replay --dry-run --message-id", 1),
    ] {
        assert_ends(&db, &format!("{args} {OF_AWS}"), code, "may be AWS's own").await;
        let found = run(&db, &format!("{args} {ours}")).await.output;
        assert!(!found.contains("AWS's own"), "{args}: {found}");
    }
    assert_ends(&db, &format!("list --message-id {OF_AWS}"), 0, "may have been cancelled").await;
    for verb in ["redrive", "discard", "discard --pending"] {
        let args = format!("{verb} --dry-run --message-id {OF_AWS}");
        assert_ends(&db, &args, 1, "may be AWS's own").await;
    }
    for filter in ["--payload-contains", "--payload-matches", "--correlation-id"] {
        assert_ends(&db, &format!("list {filter} {ours}"), 0, "use --message-id").await;
        let of_text = run(&db, &format!("list {filter} order-4711")).await.output;
        assert!(!of_text.contains("--message-id"), "{of_text}");
    }
    assert_ends(&db, "show 4711", 1, "an id of your application").await;
    let of_other_state = run(&db, &format!("list --status dead --message-id {ours}")).await.output;
    assert!(!of_other_state.contains("AWS's own"), "{of_other_state}");
}

#[tokio::test]
async fn doctor_asks_for_the_relays_settings_only_if_it_needs_them() {
    let db = Database::fresh().await;
    let refused = db.url_as("outbox_admin").await.replacen("://", "://misspelt_", 1);
    for (url, code, named) in [
        (refused.as_str(), 3, "misspelt_"),
        ("postgres://nobody@127.0.0.1:1/nothing", 3, "127.0.0.1:1"),
        ("", 2, "OUTBOX_DATABASE_URL"),
    ] {
        let Ended { code: exit, output, .. } = outbox(url, &["doctor"]).await;
        assert!(exit == Some(code) && output.contains(named), "{output}");
        assert!(!output.contains("OUTBOX_DESTINATIONS"), "{output}");
    }

    assert_ends(&db, "doctor --as relay", 2, "OUTBOX_DESTINATIONS").await;
    assert_ends(&db, "doctor", 0, "not checked: whether each queue").await;
    for name in ["OUTBOX_DESTINATIONS", "OUTBOX_DESTINATIONS_FILE"] {
        let mut doctor = super::command(&db.url(), &["doctor"]);
        doctor.env(name, "{invalid");
        let Ended { code, output, .. } = outbox_tests::Process::start(doctor).ended().await;
        assert!(code == Some(2) && output.contains(name), "{output}");
    }
    assert_ends(&db, "doctor --as admin", 0, "0 problems").await;
}

#[tokio::test]
async fn a_pause_of_an_unused_name_exits_1_and_names_the_option_that_accepts_it() {
    let db = Database::fresh().await;
    db.insert(1, "'orders'", "NULL").await;
    for (args, code) in [("ordres", 1), ("invoices --yes", 0), ("orders", 0)] {
        let ended = run(&db, &format!("pause {args} --reason r")).await;
        assert!(ended.stdout.starts_with("paused destination "), "{}", ended.output);
        let outcome = (ended.code, ended.output.contains("--yes"));
        assert_eq!(outcome, (Some(code), code == 1), "{}", ended.output);
    }
}
