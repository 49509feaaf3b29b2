//! Chaos test: relays are killed and restarted while the destination fails in random ways.
//!
//! Each run prints its seed, and `CHAOS_SEED` repeats it. Kills are triggered by the number of sent
//! messages, not by time. The test expires only the leases of killed relays.

use std::collections::{HashMap, HashSet};
use std::io::Write;
use std::sync::Mutex;
use std::time::Duration;

use fastrand::Rng;
use outbox_tests::endpoint::{Answer, Endpoint, Gate, Received, Request};
use outbox_tests::{Database, Process, patiently};

use crate::function::set_up;

const GROUPS: usize = 100;
const PER_GROUP: usize = 50;
const RELAYS: usize = 3;
const KILLS: usize = 10;

/// Messages that are dispatched between one kill and the next.
const SENT_PER_KILL: usize = GROUPS * PER_GROUP / (KILLS + 1);

/// Starts `outbox relay`, which runs until it is killed.
fn start(db: &Database, endpoint: &Endpoint) -> Process {
    let mut command = set_up("outbox", &db.url(), endpoint);
    command.arg("relay").envs([
        ("OUTBOX_BATCH_SIZE", "200"),
        ("OUTBOX_LEASE_SECONDS", "10"),
        ("OUTBOX_BACKOFF_BASE_MS", "5"),
        ("OUTBOX_BACKOFF_MAX_MS", "50"),
        ("OUTBOX_POLL_MS", "50"),
        // Lost claims count as attempts, and no message should run out of them here.
        ("OUTBOX_MAX_ATTEMPTS", "100"),
    ]);
    Process::start(command)
}

/// A destination that mostly works.
fn answers(seed: u64) -> impl Fn(&Request) -> Answer + Send + Sync {
    let random = Mutex::new((Rng::with_seed(seed), 0));
    move |request| {
        let (rng, n_unanswered) = &mut *random.lock().unwrap();
        let answer = match rng.u32(..100) {
            0..10 => {
                let failing = request.ids().into_iter().filter(|_| rng.bool());
                let failing: Vec<&str> = failing.collect();
                Answer::fail(failing, ["InternalError", "ServiceUnavailable"][rng.usize(..2)])
            }
            10..14 => Answer::Drop,
            14..16 => Answer::error(500, "InternalFailure", "for now"),
            16..18 => Answer::error(403, "RequestThrottled", "too fast"),
            18..20 => Answer::error(400, "QueueDoesNotExist", "for now"),
            20 => Answer::raw(502, "<html>bad gateway</html>"),
            // Accept without responding, so that the request times out.
            21 if *n_unanswered < 1 && request.number < 200 => {
                *n_unanswered += 1;
                Answer::Accept.behind(&Gate::closed())
            }
            _ => Answer::Accept,
        };
        answer.after(Duration::from_millis(rng.u64(..20)))
    }
}

/// Expires the leases of killed relays, and makes an open breaker's trial due.
async fn expire(db: &Database, killed: &[i32]) {
    let claimers = killed.iter().map(|id| format!("'%/{id}'")).collect::<Vec<_>>().join(", ");
    db.run(&format!(
        "UPDATE outbox.message SET locked_until = now() - interval '1 second'
         WHERE locked_until > now() AND dispatched_at IS NULL AND claimed_by LIKE ANY (ARRAY[{claimers}]::text[]);
         UPDATE outbox.destination SET probe_at = now() WHERE probe_at > now() AND probe_token IS NULL"
    ))
    .await;
}

/// Message id, group and body of all messages, in order of their ids.
async fn enqueued(db: &Database) -> Vec<(String, String, String)> {
    let sql = "SELECT message_id::text, message_group, payload FROM outbox.message ORDER BY id";
    let rows = db.client.query(sql, &[]).await.unwrap();
    rows.iter().map(|row| (row.get(0), row.get(1), row.get(2))).collect()
}

/// The first delivery of each message, in order and by group. Asserts that duplicates are
/// identical.
fn first_deliveries(accepted: &[Received]) -> HashMap<&str, Vec<(&str, &str)>> {
    let mut bodies = HashMap::new();
    let mut first: HashMap<&str, Vec<(&str, &str)>> = HashMap::new();
    for entry in accepted {
        let (id, group) = (entry.message_id(), entry.group_id.as_deref().unwrap());
        let content = (group, entry.body.as_str(), entry.deduplication_id.as_deref());
        match bodies.insert(id, content) {
            None => first.entry(group).or_default().push((id, &entry.body)),
            Some(before) => assert_eq!(before, content, "a duplicate differs"),
        }
    }
    first
}

#[tokio::test]
async fn killed_relays_and_a_failing_destination_lose_nothing_and_keep_every_groups_order() {
    let seed =
        std::env::var("CHAOS_SEED").map_or_else(|_| fastrand::u64(..), |s| s.parse().unwrap());
    let _ = writeln!(std::io::stdout(), "CHAOS_SEED={seed}");
    let mut rng = Rng::with_seed(seed);
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(answers(seed));
    let n_messages = i64::try_from(GROUPS * PER_GROUP).unwrap();
    db.insert(n_messages, "'orders'", &format!("'g' || i % {GROUPS}")).await;

    let mut relays: Vec<Process> = (0..RELAYS).map(|_| start(&db, &endpoint)).collect();
    let mut killed = Vec::new();
    for n_kills in 1..=KILLS {
        let dispatched = i64::try_from(n_kills * SENT_PER_KILL).unwrap();
        let reached = async || (db.count("dispatched").await >= dispatched).then_some(());
        patiently("the next kill", reached).await;
        let victim = &mut relays[rng.usize(..RELAYS)];
        victim.kill().await;
        killed.push(victim.id());
        *victim = start(&db, &endpoint);
        expire(&db, &killed).await;
    }
    // The server may still complete a killed relay's claim.
    let all = async || {
        expire(&db, &killed).await;
        (db.count("dispatched").await == n_messages).then_some(())
    };
    patiently("all to be dispatched", all).await;

    assert_eq!(db.count("dead").await, 0);
    let accepted = endpoint.accepted();
    let deliveries = first_deliveries(&accepted);
    let enqueued = enqueued(&db).await;
    assert_eq!(enqueued.len(), GROUPS * PER_GROUP);
    for group in enqueued.iter().map(|(_, group, _)| group.as_str()).collect::<HashSet<_>>() {
        let of_group = enqueued.iter().filter(|(_, of, _)| of == group);
        let in_order: Vec<_> = of_group.map(|(id, _, body)| (id.as_str(), body.as_str())).collect();
        assert_eq!(deliveries[group], in_order, "seed {seed}, group {group}");
    }
    assert!(accepted.len() > GROUPS * PER_GROUP, "the faults caused no duplicate");
}
