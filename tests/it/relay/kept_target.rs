//! A destination keeps its target, and refuses the relays of other environments.

mod commands;
mod reports;

use std::sync::Arc;

use outbox::{Destinations, Target};
use outbox_store::{Poller, SCHEMA_VERSION, Schema, Store, upgrade_sql};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Ended, Process};
use serde_json::{Value, json};

use crate::cli::outbox;
use crate::function::set_up;
use crate::schema::upgrade::at_version;

const PRODUCTION: &str = "arn:aws:sns:eu-west-1:111122223333:orders";
const SAME_ACCOUNT: &str = "arn:aws:sns:eu-west-1:111122223333:orders-2";
const OTHER_ACCOUNT: &str = "arn:aws:sns:eu-west-1:444455556666:orders";
const EMULATOR: &str = "arn:aws:sns:eu-west-1:000000000000:orders";

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', '{}', 'g')";

/// The store of a relay with that target for `orders`.
fn relay(db: &Database, target: &str, poller: Poller) -> Store {
    let destinations = Destinations::from_json(&json!({ "orders": target }).to_string()).unwrap();
    db.store().for_destinations(&destinations).with_poller(Arc::new(poller))
}

/// Polls as a relay at AWS with that target for `orders`, and counts the destinations that refuse
/// it.
pub(crate) async fn refusals(db: &Database, target: &str) -> usize {
    relay(db, target, Poller::default()).scan().await.unwrap().refused.len()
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

/// What happens to an outbox.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A relay at AWS with this target is served, or refused.
    Sends(&'static str),
    Refused(&'static str),
    /// The same for a relay with an emulator's endpoint.
    SendsToEmulator(&'static str),
    RefusedAtEmulator(&'static str),
    Accept(&'static str),
    /// The relays go on in a copy of the database. A restart looks the same.
    Copy,
}

#[tokio::test]
async fn a_destination_keeps_its_first_target_until_an_operator_accepts_another() {
    use Step::{Accept, Copy, Refused, RefusedAtEmulator, Sends, SendsToEmulator};
    const QUEUE: &str = "arn:aws:sqs:eu-west-1:111122223333:orders";
    const VPC: &str = "https://vpce-1a2b.sqs.eu-west-1.vpce.amazonaws.com/111122223333/orders";
    const FIPS: &str = "https://sqs-fips.eu-west-1.amazonaws.com/111122223333/orders";
    const DUAL_STACK: &str = "https://sqs.eu-west-1.api.aws/111122223333/orders";
    const OTHER_REGION: &str = "arn:aws:sns:us-east-1:111122223333:orders";
    const ACME: &str = "arn:aws:sns:eu-west-1:111122223333:orders-acme";
    const APEX: &str = "arn:aws:sns:eu-west-1:111122223333:orders-apex";
    const MONDAY: &str = "http://localhost:5000/123456789012/orders-monday";
    const TUESDAY: &str = "http://localhost:5000/123456789012/orders-tuesday";
    let (old, new) = (PRODUCTION, SAME_ACCOUNT);

    let cases: [(&str, &[Step]); 15] = [
        ("staging on production", &[Sends(old), Refused(new), Refused(OTHER_ACCOUNT), Sends(old)]),
        (
            "production's ARN at an emulator",
            &[Sends(old), RefusedAtEmulator(old), RefusedAtEmulator(EMULATOR), Sends(old)],
        ),
        ("a deploy changes a queue", &[Sends(old), Refused(new), Accept(new), Copy, Sends(new)]),
        (
            "a rolling deploy",
            &[Sends(old), Refused(new), Sends(old), Accept(new), Refused(old), Sends(new)],
        ),
        (
            "a rollback",
            &[Sends(old), Accept(new), Sends(new), Refused(old), Accept(old), Sends(old)],
        ),
        ("a tenant's clone", &[Sends(ACME), Copy, Refused(APEX), Refused(APEX)]),
        ("a renamed tenant", &[Sends(ACME), Refused(APEX), Accept(APEX), Sends(APEX)]),
        ("a replaced function, or a restart", &[Sends(old), Sends(old), Copy, Sends(old)]),
        (
            "green changes the queue",
            &[Sends(old), Copy, Sends(old), Refused(new), Accept(new), Sends(new)],
        ),
        (
            "a restore in another region",
            &[Sends(old), Copy, Refused(OTHER_REGION), Accept(OTHER_REGION), Sends(OTHER_REGION)],
        ),
        ("a clone for staging", &[Sends(old), Copy, Refused(new), Refused(OTHER_ACCOUNT)]),
        (
            "a new queue each day on moto",
            &[
                SendsToEmulator(MONDAY),
                Copy,
                SendsToEmulator(TUESDAY),
                SendsToEmulator(EMULATOR),
                Sends(old),
            ],
        ),
        (
            "a local database with production's ARN",
            &[SendsToEmulator(old), Copy, SendsToEmulator(old), Sends(old), RefusedAtEmulator(old)],
        ),
        (
            "other ways to a queue",
            &[Sends(QUEUE), Sends(VPC), Sends(FIPS), Sends(DUAL_STACK), Sends(QUEUE)],
        ),
        (
            "an emulator is let in again",
            &[
                Sends(old),
                Accept(old),
                SendsToEmulator(old),
                Accept(EMULATOR),
                SendsToEmulator(EMULATOR),
            ],
        ),
    ];
    for (case, steps) in cases {
        let mut db = Database::fresh().await;
        for &step in steps {
            let (target, is_emulated, is_refused) = match step {
                Sends(target) => (target, false, false),
                Refused(target) => (target, false, true),
                SendsToEmulator(target) => (target, true, false),
                RefusedAtEmulator(target) => (target, true, true),
                Accept(target) => {
                    let ended = resume(&db, &["orders", "--target", target]).await;
                    assert_eq!(ended.code, Some(0), "{case}: {}", ended.output);
                    continue;
                }
                Copy => {
                    db = db.copy().await;
                    continue;
                }
            };
            let emulated = is_emulated.then(|| "orders".to_owned()).into_iter().collect();
            let store = relay(&db, target, Poller { emulated, ..Poller::default() });
            let foreseen = store.foresee_refusals().await.unwrap();
            assert_eq!(!foreseen.is_empty(), is_refused, "{case}: {step:?}");
            // The second poll finds what the first has recorded.
            assert_eq!(store.scan().await.unwrap().refused, foreseen, "{case}: {step:?}");
            assert_eq!(store.outlook().await.unwrap().1, foreseen, "{case}: {step:?}");
        }
    }
}

#[tokio::test]
async fn the_relay_and_the_database_agree_on_which_accounts_are_real() {
    let db = Database::fresh().await;
    for (given, is_real) in [
        (PRODUCTION, true),
        ("arn:aws:events:eu-west-1:111122223333:event-bus/orders", true),
        ("https://sqs.eu-west-1.amazonaws.com/111122223333/orders/", true),
        (EMULATOR, false),
        ("http://localhost:5000/123456789012/orders", false),
        ("http://localhost:9324/queue/orders", false),
        ("http://localhost:9324/queue/111122223333", false),
    ] {
        let target = Target::parse(given).unwrap();
        let sql = format!("SELECT outbox.target_account('{}') IS NOT NULL", target.address());
        assert_eq!(
            [target.has_real_account(), db.value::<bool>(&sql).await],
            [is_real; 2],
            "{given}"
        );
    }
}

#[tokio::test]
async fn each_destination_of_a_relay_is_judged_by_its_own_services_endpoint() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let both = json!({"orders": PRODUCTION, "mail": "arn:aws:sqs:eu-west-1:111122223333:mail"});
    let destinations = Destinations::from_json(&both.to_string()).unwrap();
    db.store().for_destinations(&destinations).scan().await.unwrap();

    // No message waits, so nothing connects to the endpoint with TLS.
    let mut command = set_up("outbox", &db.url_as("outbox_relay").await, &endpoint);
    command.env("OUTBOX_DESTINATIONS", both.to_string()).args(["relay", "--until-drained"]);
    command.env("AWS_ENDPOINT_URL_SQS", endpoint.url().replace("http:", "https:"));
    Process::start(command).ended().await;
    let refused = "SELECT ARRAY(SELECT name FROM outbox.destination WHERE lacks_relay)";
    assert_eq!(db.value::<Vec<String>>(refused).await, ["orders"]);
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
async fn a_destination_takes_over_another_spelling_of_its_queue_if_that_has_the_region() {
    let public = "https://sqs.eu-west-1.amazonaws.com/111122223333/orders";
    let private = "https://vpce-1a2b.sqs.eu-west-1.vpce.amazonaws.com/111122223333/orders";
    for (url, kept) in [(private, private), ("https://proxy/111122223333/orders", public)] {
        let db = Database::fresh().await;
        refusals(&db, public).await;
        db.run(&format!("UPDATE outbox.destination SET target = '{url}'")).await;
        assert_eq!(refusals(&db, url).await, 0);
        assert_eq!(db.value::<String>("SELECT kept_target FROM outbox.destination").await, kept);
    }
}

#[tokio::test]
async fn of_two_relays_that_start_at_once_only_one_sets_the_target() {
    for has_row in [false, true] {
        let db = Database::fresh().await;
        if has_row {
            db.run("INSERT INTO outbox.destination (name) VALUES ('orders')").await;
        }
        db.store().adopt().await.unwrap();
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
    assert_eq!([refusals(&db, EMULATOR).await, refusals(&db, PRODUCTION).await], [1, 0]);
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
    for db in [&original, &copy] {
        db.run(&upgrade_sql(&Schema::default(), 24, SCHEMA_VERSION)).await;
        db.run(&format!("UPDATE outbox.destination SET target = '{OTHER_ACCOUNT}'")).await;
        assert_eq!(refusals(db, OTHER_ACCOUNT).await, 1);
        assert_eq!(refusals(db, SAME_ACCOUNT).await, 1);
        assert_eq!(refusals(db, PRODUCTION).await, 0);
    }
}

#[tokio::test]
async fn a_relay_of_version_25_polls_through_the_upgrade_and_obeys_the_new_rule() {
    let db = at_version(25).await;
    let old_relay = db.connect().await;
    let poll =
        "SELECT destination, target, kept_target FROM outbox.keep_targets($1::text[], $2::text[])";
    let poll = old_relay.prepare(poll).await.unwrap();
    let n_refusals = async |name: &str, target: &str| {
        old_relay.query(&poll, &[&vec![name], &vec![target]]).await.unwrap().len()
    };
    let on_moto = "arn:aws:sns:eu-west-1:123456789012:monday";
    assert_eq!(
        [n_refusals("orders", PRODUCTION).await, n_refusals("tests", on_moto).await],
        [0, 0]
    );

    db.run(&upgrade_sql(&Schema::default(), 25, SCHEMA_VERSION)).await;
    assert_eq!(n_refusals("orders", PRODUCTION).await, 0);
    assert_eq!(n_refusals("orders", SAME_ACCOUNT).await, 1);
    assert_eq!(n_refusals("tests", &on_moto.replace("monday", "tuesday")).await, 0);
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
                               to_jsonb(d) - '{refused_target, refused_emulator, refused_by, refused_at, lacks_relay}'::text[])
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
