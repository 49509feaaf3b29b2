//! `resume --target` accepts a target, and `doctor` foresees a refusal.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Process};
use serde_json::json;

use super::{EMULATOR, ENQUEUE, OTHER_ACCOUNT, PRODUCTION, SAME_ACCOUNT, drain, refusals, resume};
use crate::cli::command;
use crate::cli::terminal::on_a_terminal;
use crate::function::sources::{for_sources, tenants};
use crate::function::{MINUTE, set_up};

#[tokio::test]
async fn only_a_resume_that_names_the_target_accepts_it_and_that_ends_no_pause() {
    let db = Database::fresh().await;
    refusals(&db, PRODUCTION).await;
    assert_eq!(refusals(&db, OTHER_ACCOUNT).await, 1);
    for (args, code) in [
        (&["orders"][..], 1),
        (&["orders", "--yes"], 1),
        (&["ordres", "--target", OTHER_ACCOUNT], 1),
        (&["--target", OTHER_ACCOUNT], 2),
        (&["orders", "--target", "orders"], 2),
        (&["orders", "--target", "arn:aws:sqs:eu-west-1:44445555666:orders"], 2),
        (&["orders", "--target", "arn:aws:sns:eu-west-1:444455556666:{source}"], 2),
    ] {
        assert_eq!(resume(&db, args).await.code, Some(code), "{args:?}");
        assert_eq!(refusals(&db, OTHER_ACCOUNT).await, 1, "{args:?}");
    }

    crate::operations::pause(&db.store(), "orders", "ada", "incident").await;
    let ended = resume(&db, &["orders", "--target", OTHER_ACCOUNT]).await;
    assert!(ended.code == Some(0) && ended.stdout.contains("still paused"), "{}", ended.output);
    assert_eq!([refusals(&db, OTHER_ACCOUNT).await, refusals(&db, PRODUCTION).await], [0, 1]);
    assert_eq!(db.value::<i64>("SELECT count(paused_at) FROM outbox.destination").await, 1);
    let audited =
        "SELECT selection ->> 'former_target' FROM outbox.audit WHERE action = 'accept_target'";
    assert_eq!(db.value::<String>(audited).await, PRODUCTION);

    // An emulator's target is accepted, but not remembered.
    let ended = resume(&db, &["orders", "--target", EMULATOR]).await;
    assert!(ended.code == Some(0) && ended.stdout.contains("keeps no target"), "{}", ended.output);
    assert_eq!(refusals(&db, EMULATOR).await, 0);
    assert_eq!(resume(&db, &["orders", "--target", PRODUCTION]).await.code, Some(0));
    assert_eq!([refusals(&db, EMULATOR).await, refusals(&db, PRODUCTION).await], [1, 0]);
}

#[tokio::test]
async fn unsent_messages_get_a_new_target_only_with_a_yes() {
    let db = Database::fresh().await;
    refusals(&db, PRODUCTION).await;
    db.run(&format!(
        "{ENQUEUE}; UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused';
         {ENQUEUE}; UPDATE outbox.message SET dispatched_at = now() WHERE dead_at IS NULL;
         {ENQUEUE}; SELECT outbox.enqueue('orders', 't', '{{}}'), outbox.enqueue('mail', 't', '{{}}');
         INSERT INTO outbox.message (destination, message_type, payload, available_at) VALUES ('orders', 't', '{{}}', now() + interval '1 day')"
    ))
    .await;

    let ended = resume(&db, &["orders", "--target", SAME_ACCOUNT]).await;
    assert_eq!(ended.code, Some(1));
    for text in ["nothing was accepted", PRODUCTION, "4 unsent messages", "--yes"] {
        assert!(ended.stdout.contains(text), "{}", ended.output);
    }
    assert_eq!(refusals(&db, SAME_ACCOUNT).await, 1);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);

    assert_eq!(resume(&db, &["orders", "--target", SAME_ACCOUNT, "--yes"]).await.code, Some(0));
    assert_eq!(refusals(&db, SAME_ACCOUNT).await, 0);

    let accept =
        command(&db.url(), &["resume", "orders", "--target", PRODUCTION, "--reason", "back"]);
    let ended = Process::start(on_a_terminal(&accept)).ended().await;
    let question = format!("Send them to {PRODUCTION}?");
    assert!(ended.output.contains(&question) && ended.code == Some(0), "{}", ended.output);
    assert_eq!(refusals(&db, PRODUCTION).await, 0);
}

#[tokio::test]
async fn for_all_sources_it_lists_each_former_target_and_leaves_the_others_alone() {
    let (db, endpoint) = (tenants(&["acme", "globex"]).await, Endpoint::start());
    db.run(&format!(
        "SELECT acme.keep_targets('{{orders}}', '{{{PRODUCTION}-acme}}', '{{f}}'),
                globex.keep_targets('{{orders}}', '{{{PRODUCTION}-acme}}', '{{f}}'),
                globex.enqueue('orders', 't', '{{}}')"
    ))
    .await;
    let state = "SELECT concat_ws(' ', a.reaches_aws, g.kept_target) FROM acme.destination AS a, globex.destination AS g";
    let target = format!("{PRODUCTION}-{{source}}");
    for (flag, kept_by_globex) in [("--dry-run", "acme"), ("--yes", "globex")] {
        let mut accept = for_sources("outbox", &db.url(), &endpoint, None);
        accept.args([
            "resume",
            "orders",
            "--all-sources",
            "--target",
            &target,
            "--reason",
            "r",
            flag,
        ]);
        let ended = Process::start(accept).ended().await;
        let line = format!("globex: in place of {PRODUCTION}-acme, for 1 unsent message");
        assert!(
            ended.stdout.contains(&line) && !ended.stdout.contains("acme: in"),
            "{}",
            ended.output
        );
        assert_eq!(db.value::<String>(state).await, format!("t {PRODUCTION}-{kept_by_globex}"));
    }
}

#[tokio::test]
async fn a_relays_doctor_foresees_a_refusal_and_records_none() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    drain(&db, &endpoint, json!(PRODUCTION)).await;
    let url = db.url_as("outbox_relay").await;
    // What the program and the function find.
    let doctors = async |target: &str| {
        let [mut program, function] = ["outbox", "relay"].map(|name| {
            let mut command = set_up(name, &url, &endpoint);
            command.env("OUTBOX_DESTINATIONS", json!({ "orders": target }).to_string());
            command
        });
        program.args(["doctor", "--as", "relay", "--output", "json"]);
        let (function, event) = (Function::start(function).await, json!({ "command": "doctor" }));
        let of_function = function.invoke(&event, MINUTE).await.unwrap();
        [Process::start(program).ended().await.stdout, of_function.to_string()]
    };

    for found in doctors(PRODUCTION).await {
        assert!(!found.contains("refuses this relay"), "{found}");
    }
    for found in doctors(SAME_ACCOUNT).await {
        let command = format!("resume orders --target {SAME_ACCOUNT}");
        assert!(found.contains("refuses this relay") && found.contains(&command), "{found}");
    }
    refusals(&db, PRODUCTION).await;
    for found in doctors(PRODUCTION).await {
        assert!(found.contains("at an emulator") && !found.contains("--target"), "{found}");
    }
    assert_eq!(db.value::<i64>("SELECT count(refused_target) FROM outbox.destination").await, 0);
}
