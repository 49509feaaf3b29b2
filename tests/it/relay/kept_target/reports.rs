//! What `status` says of a refused relay. The console shows the same problems and notes.

use std::time::{Duration, SystemTime};

use outbox_store::{Poller, Store};
use outbox_tests::Database;
use outbox_tests::endpoint::Endpoint;
use serde_json::{Value, json};

use super::{EMULATOR, ENQUEUE, OTHER_ACCOUNT, PRODUCTION, SAME_ACCOUNT, drain, refusals, relay};
use crate::cli::answer;

/// A relay that has run for an hour.
fn named(db: &Database, name: &str, target: &str) -> Store {
    let since = Some(SystemTime::now() - Duration::from_hours(1));
    relay(db, target, Poller { name: Some(name.to_owned()), since, ..Poller::default() })
}

async fn poll(relays: &[&Store]) {
    for relay in relays {
        relay.scan().await.unwrap();
    }
}

async fn pass(db: &Database, seconds: u32) {
    db.run(&format!(
        "UPDATE outbox.destination SET refused_at = refused_at - interval '{seconds} s', served_until = served_until - interval '{seconds} s'"
    ))
    .await;
}

/// The refusal's severity, which is `note` for a note and `none` if there is none, and all that
/// `status` says of it.
async fn reported(db: &Database) -> (String, String) {
    let (status, _) = answer(db, &["status"]).await;
    let all = ["problems", "notes"].into_iter().flat_map(|it| status[it].as_array().unwrap());
    let all: Vec<&Value> = all.collect();
    assert!(all.iter().all(|it| it["code"] != "unknown_destination"), "{status}");
    match all.into_iter().find(|it| it["code"] == "target_refused") {
        Some(found) => (found["severity"].as_str().unwrap_or("note").to_owned(), found.to_string()),
        None => ("none".to_owned(), String::new()),
    }
}

#[tokio::test]
async fn a_refusal_is_a_problem_until_another_relay_serves_the_destination() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    drain(&db, &endpoint, json!(PRODUCTION)).await;
    db.run(ENQUEUE).await;
    drain(&db, &endpoint, json!(OTHER_ACCOUNT)).await;
    let (status, code) = answer(&db, &["status"]).await;
    let [problem] = &status["problems"].as_array().unwrap()[..] else { panic!("{status}") };
    assert_eq!((&problem["code"], code), (&json!("target_refused"), Some(1)));
    let relay: String = db.value("SELECT run_by FROM outbox.run ORDER BY id DESC LIMIT 1").await;
    let command = format!("resume orders --target {OTHER_ACCOUNT}");
    for text in [PRODUCTION, &relay, "correct the refused relay's OUTBOX_DESTINATIONS", &command] {
        assert!(problem.to_string().contains(text), "{problem}");
    }
    assert!(!problem.to_string().contains("--yes"), "{problem}");

    drain(&db, &endpoint, json!(PRODUCTION)).await;
    assert_eq!(refusals(&db, OTHER_ACCOUNT).await, 1);
    let (status, code) = answer(&db, &["status"]).await;
    let notes = status["notes"].to_string();
    assert!(code == Some(0) && notes.contains(OTHER_ACCOUNT), "{status}");
    assert!(!notes.contains("--target"), "{notes}");
}

#[tokio::test]
async fn after_an_acceptance_the_refused_runs_raise_no_alarm() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    refusals(&db, PRODUCTION).await;
    db.run(ENQUEUE).await;
    drain(&db, &endpoint, json!(SAME_ACCOUNT)).await;
    let ended = super::resume(&db, &["orders", "--target", SAME_ACCOUNT, "--yes"]).await;
    assert_eq!((ended.code, reported(&db).await.0.as_str()), (Some(0), "none"));
}

#[tokio::test]
async fn the_end_of_a_rolling_deploy_is_reported_even_if_no_message_waits() {
    let db = Database::fresh().await;
    let (old, new) = (named(&db, "pod-a/1", PRODUCTION), named(&db, "pod-b/1", SAME_ACCOUNT));
    poll(&[&old, &new, &old, &new]).await;
    assert_eq!(reported(&db).await.0, "note");

    pass(&db, 16).await;
    poll(&[&new]).await;
    assert_eq!(reported(&db).await.0, "warning");

    pass(&db, 200).await;
    let (severity, text) = reported(&db).await;
    assert!(severity == "warning" && text.contains("may have stopped"), "{text}");
}

#[tokio::test]
async fn a_replaced_function_is_reported_before_its_next_run_once_messages_wait() {
    let db = Database::fresh().await;
    let hourly = Some(Duration::from_hours(1));
    let old = named(&db, "shop-relay/1f3a", PRODUCTION).with_run_interval(hourly);
    let new = named(&db, "green-relay/9c2e", SAME_ACCOUNT).with_run_interval(hourly);
    poll(&[&old, &new, &old]).await;
    pass(&db, 16).await;
    db.run(ENQUEUE).await;
    assert_eq!(reported(&db).await.0, "critical");
}

#[tokio::test]
async fn two_refused_relays_beside_a_function_that_runs_each_minute_give_one_steady_note() {
    let db = Database::fresh().await;
    let good = named(&db, "shop-relay/1f3a", PRODUCTION);
    let good = good.with_run_interval(Some(Duration::from_mins(1)));
    // Staging's stack has the same name.
    let first = named(&db, "shop-relay/9c2e", SAME_ACCOUNT);
    let second = named(&db, "bob/8", OTHER_ACCOUNT);
    poll(&[&good, &first]).await;
    assert_eq!(reported(&db).await.0, "warning", "so far it looks like a deploy");
    pass(&db, 20).await;
    db.run(ENQUEUE).await;
    for step in 0..12 {
        // Two runs can be almost two minutes apart.
        if [0, 3, 8, 9].contains(&step) {
            poll(&[&good]).await;
        }
        pass(&db, 20).await;
        poll(&if step % 2 == 0 { [&first, &second] } else { [&second, &first] }).await;
        let (severity, text) = reported(&db).await;
        assert!(severity == "note" && text.contains("9c2e"), "step {step}: {severity} {text}");
    }
}

#[tokio::test]
async fn a_relay_that_starts_later_replaces_the_record_and_corrected_settings_end_it() {
    let db = Database::fresh().await;
    poll(&[&named(&db, "pod/1", PRODUCTION), &named(&db, "pod/2", OTHER_ACCOUNT)]).await;
    pass(&db, 5).await;
    let restarted = |target| {
        let (name, since) = (Some("pod/3".to_owned()), Some(SystemTime::now()));
        relay(&db, target, Poller { name, since, ..Poller::default() })
    };
    poll(&[&restarted(SAME_ACCOUNT)]).await;
    let (_, text) = reported(&db).await;
    assert!(text.contains("pod/3") && !text.contains(OTHER_ACCOUNT), "{text}");

    poll(&[&restarted(PRODUCTION)]).await;
    assert_eq!(reported(&db).await.0, "none");
}

#[tokio::test]
async fn a_working_relay_stops_writing_ten_minutes_after_the_last_refusal() {
    let db = Database::fresh().await;
    let good = named(&db, "pod/1", PRODUCTION);
    poll(&[&good, &named(&db, "ada/7", SAME_ACCOUNT), &good]).await;
    pass(&db, 601).await;
    poll(&[&good]).await;
    pass(&db, 60).await;
    let version = async || db.value::<String>("SELECT xmin::text FROM outbox.destination").await;
    let before = version().await;
    poll(&[&good]).await;
    assert_eq!((version().await, reported(&db).await.0), (before, "none".to_owned()));
}

#[tokio::test]
async fn no_command_is_offered_for_an_emulator() {
    let endpoint = Endpoint::start();
    for target in [PRODUCTION, EMULATOR] {
        let db = Database::fresh().await;
        refusals(&db, PRODUCTION).await;
        drain(&db, &endpoint, json!(target)).await;
        let (severity, text) = reported(&db).await;
        assert_eq!(severity, "warning");
        assert!(text.contains("at an emulator") && !text.contains("--target"), "{text}");
    }
}
