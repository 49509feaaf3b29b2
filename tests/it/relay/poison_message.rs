//! A poison message crashes every relay that sends it, for example by exhausting its memory. The
//! tests kill a real process whenever it sends that message.

use std::collections::HashSet;

use outbox_tests::endpoint::{Answer, Endpoint, Received, Request};
use outbox_tests::{Database, Process, eventually};
use serde_json::json;

use crate::function::set_up;

const POISON: &str = r#"{"n": 4}"#;

/// Starts a relay with five attempts instead of ten, because each attempt takes a new process.
fn start(db: &Database, endpoint: &Endpoint) -> Process {
    let mut command = set_up("outbox", &db.url(), endpoint);
    command.arg("relay").env("OUTBOX_MAX_ATTEMPTS", "5");
    // The rest of the poison message's group must show that it is unharmed.
    let orders = json!({"target": endpoint.queue_url("orders.fifo"), "on_dead": "continue"});
    command.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
    Process::start(command)
}

fn has_poison(request: &Request) -> bool {
    request.entries.iter().any(|entry| entry.body == POISON)
}

/// Enqueues ten messages, the fourth of them poison. Kills relays until it is dead and the others
/// are sent. Returns the accepted messages without duplicates.
async fn until_it_is_dead(message_group: &str) -> Vec<Received> {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let ids = db.insert(10, "'orders'", message_group).await;
    endpoint
        .answer_always(|request| if has_poison(request) { Answer::Hang } else { Answer::Accept });
    let on_the_wire = || endpoint.requests().iter().filter(|request| has_poison(request)).count();
    let mut n_killed = 0;
    loop {
        let relay = start(&db, &endpoint);
        let is_dead = async || match () {
            () if on_the_wire() > n_killed => Some(false),
            () if db.status(ids[3]).await == "dead" => Some(true),
            () => None,
        };
        if eventually("the poison message to be sent, or dead", is_dead).await {
            let are_sent = async || (db.count("dispatched").await == 9).then_some(());
            eventually("the other nine", are_sent).await;
            break;
        }
        relay.kill().await;
        n_killed += 1;
        assert!(n_killed <= 6, "killed once too often");
        db.expire_leases().await;
    }
    let reason = "SELECT dead_reason || ' ' || last_error_code FROM outbox.dead_letter";
    assert_eq!(db.value::<String>(reason).await, "attempts_exhausted no_outcome");
    let mut seen = HashSet::new();
    let accepted = endpoint.accepted().into_iter();
    accepted.filter(|entry| seen.insert(entry.message_id().to_owned())).collect()
}

fn bodies_without_poison() -> Vec<String> {
    (1..=10).filter(|n| *n != 4).map(|n| format!("{{\"n\": {n}}}")).collect()
}

fn bodies(accepted: Vec<Received>) -> Vec<String> {
    accepted.into_iter().map(|entry| entry.body).collect()
}

#[tokio::test]
async fn a_poison_message_is_dead_after_max_attempts_and_the_others_are_sent() {
    let mut sent = bodies(until_it_is_dead("NULL").await);
    sent.sort_unstable();
    let mut all = bodies_without_poison();
    all.sort_unstable();
    assert_eq!(sent, all);
}

#[tokio::test]
async fn a_poison_message_in_the_middle_of_a_group_is_dead_after_max_attempts() {
    assert_eq!(bodies(until_it_is_dead("'g'").await), bodies_without_poison());
}

/// The fourth message is the first of its group.
#[tokio::test]
async fn a_poison_message_at_the_head_of_a_group_is_dead_after_max_attempts() {
    let sent = until_it_is_dead("CASE WHEN i < 4 THEN 'g' ELSE 'h' END").await;
    for group in ["g", "h"] {
        let of_group = sent.iter().filter(|entry| entry.group_id.as_deref() == Some(group));
        let of_group: Vec<_> = of_group.map(|entry| entry.body.clone()).collect();
        let range = if group == "g" { 0..3 } else { 3..9 };
        assert_eq!(of_group, bodies_without_poison()[range]);
    }
}
