//! A destination keeps its target, and refuses the relays of other environments.

use outbox::Destinations;
use outbox_store::{SCHEMA_VERSION, Schema, upgrade_sql};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Ended, Process};
use serde_json::{Value, json};

use crate::cli::{answer, outbox};
use crate::function::set_up;
use crate::schema::upgrade::at_version;

const PRODUCTION: &str = "arn:aws:sns:eu-west-1:111122223333:orders";
const SAME_ACCOUNT: &str = "arn:aws:sns:eu-west-1:111122223333:orders-2";
const OTHER_ACCOUNT: &str = "arn:aws:sns:eu-west-1:444455556666:orders";
const EMULATOR: &str = "arn:aws:sns:eu-west-1:000000000000:orders";

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', '{}', 'g')";

/// Polls as a relay with that target for `orders`, and counts the destinations that refuse it.
pub(crate) async fn refusals(db: &Database, target: &str) -> usize {
    let destinations = Destinations::from_json(&json!({ "orders": target }).to_string()).unwrap();
    db.store().for_destinations(&destinations).scan().await.unwrap().refused.len()
}

async fn drain(db: &Database, endpoint: &Endpoint, orders: Value) -> Ended {
    let mut command = set_up("outbox", &db.url_as("outbox_relay").await, endpoint);
    command.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
    command.args(["relay", "--until-drained"]);
    Process::start(command).ended().await
}

async fn resume(db: &Database, args: &[&str]) -> Ended {
    let args = [&["resume", "--reason", "moved"], args].concat();
    outbox(&db.url_as("outbox_admin").await, &args).await
}

#[tokio::test]
async fn another_target_is_refused_in_another_account_and_in_a_copy() {
    let mut db = Database::fresh().await;
    for (target, n_refusals) in [
        (EMULATOR, 0),
        (PRODUCTION, 0),
        (EMULATOR, 1),
        (OTHER_ACCOUNT, 1),
        (SAME_ACCOUNT, 0),
        (PRODUCTION, 0),
    ] {
        assert_eq!(refusals(&db, target).await, n_refusals, "{target}");
    }

    // A restart changes the stamp just as a copy does.
    let copy = db.copy().await;
    for (target, n_refusals) in [
        (SAME_ACCOUNT, 1),
        (SAME_ACCOUNT, 1),
        (PRODUCTION, 0),
        (SAME_ACCOUNT, 0),
        (OTHER_ACCOUNT, 1),
    ] {
        assert_eq!(refusals(&copy, target).await, n_refusals, "{target} in the copy");
    }
}

#[tokio::test]
async fn after_a_minute_a_poll_corrects_the_target_that_another_relay_has_recorded_unless_it_is_refused()
 {
    let other_emulator = "arn:aws:sns:eu-west-1:000000000000:invoices";
    for (recorded, polled, expected) in [
        (SAME_ACCOUNT, PRODUCTION, PRODUCTION),
        (other_emulator, EMULATOR, EMULATOR),
        (PRODUCTION, OTHER_ACCOUNT, PRODUCTION),
    ] {
        let db = Database::fresh().await;
        refusals(&db, recorded).await;
        let other = Destinations::from_json(&json!({ "orders": recorded }).to_string()).unwrap();
        assert!(db.store().record_targets(&other).await.unwrap());

        let target = async || db.value::<String>("SELECT target FROM outbox.destination").await;
        refusals(&db, polled).await;
        assert_eq!(target().await, recorded);
        db.run("UPDATE outbox.destination SET target_seen_at = now() - interval '61 s'").await;
        refusals(&db, polled).await;
        assert_eq!(target().await, expected);
    }
}

#[tokio::test]
async fn a_queue_is_the_same_target_by_its_arn_and_by_any_of_its_urls() {
    let db = Database::fresh().await;
    for (other, is_same) in [
        ("https://sqs.eu-west-1.amazonaws.com/111122223333/orders", true),
        ("https://sqs-fips.eu-west-1.amazonaws.com/111122223333/orders/", true),
        ("https://vpce-1a2b-3c4d.sqs.eu-west-1.vpce.amazonaws.com/111122223333/orders", true),
        ("https://eu-west-1.queue.amazonaws.com/111122223333/orders", true),
        ("http://proxy:8080/111122223333/orders", true),
        ("https://sqs.us-gov-west-1.amazonaws.com/111122223333/orders", false),
        ("https://sqs.eu-west-1.amazonaws.com/111122223333/orders.fifo", false),
        ("https://sqs.eu-west-1.amazonaws.com/444455556666/orders", false),
        ("arn:aws:sqs:eu-west-2:111122223333:orders", false),
        ("arn:aws:sns:eu-west-1:111122223333:orders", false),
    ] {
        let sql = format!(
            "SELECT outbox.is_same_target('arn:aws:sqs:eu-west-1:111122223333:orders', '{other}')"
        );
        assert_eq!(db.value::<bool>(&sql).await, is_same, "{other}");
    }
}

#[tokio::test]
async fn of_two_relays_that_start_at_once_only_one_sets_the_target() {
    for has_row in [false, true] {
        let db = Database::fresh().await;
        if has_row {
            db.run("INSERT INTO outbox.destination (name) VALUES ('orders')").await;
        }
        let first = db.connect().await;
        let poll = format!("BEGIN; SELECT outbox.keep_targets('{{orders}}', '{{{PRODUCTION}}}')");
        first.batch_execute(&poll).await.unwrap();
        let commit = async {
            db.lock_waits(1).await;
            first.batch_execute("COMMIT").await.unwrap();
        };
        assert_eq!(tokio::join!(refusals(&db, OTHER_ACCOUNT), commit).0, 1);
    }
}

#[tokio::test]
async fn a_locked_destination_delays_no_poll_once_it_has_a_target() {
    let db = Database::fresh().await;
    refusals(&db, PRODUCTION).await;
    db.run("BEGIN; SELECT FROM outbox.destination FOR UPDATE").await;
    assert_eq!([refusals(&db, EMULATOR).await, refusals(&db, SAME_ACCOUNT).await], [1, 0]);
}

#[tokio::test]
async fn an_upgrade_keeps_the_recorded_target_and_an_older_relay_cannot_replace_it() {
    let mut original = at_version(24).await;
    let as_an_older_relay = format!(
        "SELECT outbox.record_identity(NULL, NULL, gen_random_uuid(), NULL, 's', live_database_oid, 'outbox', live_table_oid, 0, '[]', '{{}}', '{{}}', '{{}}')
         FROM outbox.identity_state;
         INSERT INTO outbox.destination (name, target, target_seen_at) VALUES ('orders', '{PRODUCTION}', now())"
    );
    original.run(&as_an_older_relay).await;
    let copy = original.copy().await;
    for (db, n_refusals) in [(&original, 0), (&copy, 1)] {
        db.run(&upgrade_sql(&Schema::default(), 24, SCHEMA_VERSION)).await;
        db.run(&format!("UPDATE outbox.destination SET target = '{OTHER_ACCOUNT}'")).await;
        assert_eq!(refusals(db, OTHER_ACCOUNT).await, 1);
        assert_eq!(refusals(db, SAME_ACCOUNT).await, n_refusals);
        assert_eq!(refusals(db, PRODUCTION).await, 0);
    }
}

#[tokio::test]
async fn a_refused_relay_changes_no_message_and_no_setting_of_the_destination() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    assert_eq!(
        drain(&db, &endpoint, json!({"target": PRODUCTION, "ordered_groups": true})).await.code,
        Some(0)
    );
    db.run(&format!(
        "{ENQUEUE}; UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true;
         INSERT INTO outbox.message (destination, message_type, payload, created_at) VALUES ('orders', 't', '{{}}', now() - interval '1 day')"
    ))
    .await;
    let state = "SELECT concat((SELECT array_agg(m ORDER BY id) FROM outbox.message AS m), (SELECT count(*) FROM outbox.place),
                               to_jsonb(d) - '{refused_target, refused_at, lacks_relay}'::text[])
                 FROM outbox.destination AS d";
    let before: String = db.value(state).await;

    let laptop = json!({"target": EMULATOR, "fair": true, "ordered_groups": false, "max_age": "1h", "claim_check": "s3://mine/a"});
    let ended = drain(&db, &endpoint, laptop).await;
    assert_eq!((ended.code, endpoint.calls()), (Some(1), 0), "{}", ended.output);
    for named in ["target_refused", PRODUCTION, EMULATOR] {
        assert!(ended.output.contains(named), "{}", ended.output);
    }
    assert_eq!(db.value::<String>(state).await, before);
}

#[tokio::test]
async fn status_reports_a_refusal_as_a_problem_until_another_relay_serves_the_destination() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    drain(&db, &endpoint, json!(PRODUCTION)).await;
    db.run(ENQUEUE).await;
    drain(&db, &endpoint, json!(OTHER_ACCOUNT)).await;
    let (status, code) = answer(&db, &["status"]).await;
    let [problem] = &status["problems"].as_array().unwrap()[..] else { panic!("{status}") };
    assert_eq!((&problem["code"], code), (&json!("target_refused"), Some(1)));
    let text = problem["text"].as_str().unwrap();
    assert!(text.contains(PRODUCTION) && text.contains(OTHER_ACCOUNT), "{text}");

    drain(&db, &endpoint, json!(PRODUCTION)).await;
    db.run("UPDATE outbox.destination SET refused_at = now() - interval '2 minutes'").await;
    assert_eq!(refusals(&db, OTHER_ACCOUNT).await, 1);
    let (status, code) = answer(&db, &["status"]).await;
    assert!(code == Some(0) && status["notes"].to_string().contains(OTHER_ACCOUNT), "{status}");
}

#[tokio::test]
async fn only_a_resume_that_names_the_target_accepts_it_and_that_ends_no_pause() {
    let db = Database::fresh().await;
    refusals(&db, PRODUCTION).await;
    assert_eq!(refusals(&db, OTHER_ACCOUNT).await, 1);
    for (args, code) in [
        (&["orders"][..], 1),
        (&["orders", "--yes"], 1),
        (&["ordres", "--target", OTHER_ACCOUNT], 1),
        (&["orders", "--target", PRODUCTION], 1),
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
    assert_eq!(resume(&db, &["orders", "--target", EMULATOR]).await.code, Some(0));
    assert_eq!([refusals(&db, EMULATOR).await, refusals(&db, PRODUCTION).await], [0, 0]);
}
