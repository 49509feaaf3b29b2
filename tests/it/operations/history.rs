//! A message's history has every operation that changed or copied it, and states no other.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use outbox_ops::{PastAction, Request, Shown};
use outbox_store::{Store, TimeLimits};
use outbox_tests::Database;
use serde_json::{Value, json};

use super::console::query;

const N_SEEDS: u64 = 3;
const N_OPERATIONS: usize = 30;
const N_MESSAGES: i64 = 30;

/// A message's payload is its id, so a copy names its original. Each message id has two destinations.
const FILL: &str = "
    TRUNCATE outbox.message, outbox.audit, outbox.replay RESTART IDENTITY;
    INSERT INTO outbox.message (payload, message_id, destination, message_type, message_group, available_at)
    SELECT i, md5(((i + 1) / 2)::text)::uuid, 'v' || i % 2, 'v' || i % 3, 'v' || nullif(i % 7, 0),
           CASE WHEN i % 5 = 0 THEN now() + interval '1 day' END
    FROM generate_series(1, 30) AS i";

/// Does what a relay would. The copies are all sent, and a few originals are sent or die.
fn relay(rng: &mut Rng) -> String {
    let (sent, dead) = (rng.i64(1..=N_MESSAGES), rng.i64(0..6));
    format!(
        "UPDATE outbox.message SET dispatched_at = now()
         WHERE coalesce(dispatched_at, dead_at) IS NULL AND (replay_id IS NOT NULL OR id = {sent});
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = message_group IS NOT NULL
         WHERE coalesce(dispatched_at, dead_at) IS NULL AND id % 18 = {dead} * 3"
    )
}

fn draw(rng: &mut Rng) -> Value {
    let name = |rng: &mut Rng, n: u8| format!("v{}", rng.u8(..n));
    let (to, destination, group) = (name(rng, 3), name(rng, 2), name(rng, 7));
    let mut request = match rng.u8(..11) {
        0 => return json!({"command": "erase", "message_group": group, "destination": destination}),
        1 => {
            return json!({"command": "resume", "yes": true, "group": group, "destination": destination});
        }
        2 => json!({"command": "redrive", "new_dedup_id": rng.bool()}),
        3 => json!({"command": "redrive", "to": to}),
        4 | 5 => json!({"command": "redrive", "pending": true, "to": to}),
        6 => json!({"command": "redrive", "status": "scheduled"}),
        7 => json!({"command": "discard", "pending": rng.bool(), "message_group": group}),
        _ => {
            json!({"command": "replay", "ids": "same", "again": true, "rate": rng.choice([1, 10_000])})
        }
    };
    if rng.bool() {
        request["row_ids"] = (1..=N_MESSAGES).filter(|_| rng.bool()).collect();
    } else {
        request["destination"] = destination.into();
    }
    if rng.bool() {
        request["message_type"] = json!([name(rng, 3), name(rng, 3)]);
    }
    request
}

/// A replay gets one step, and is then finished, cancelled or left as it is.
async fn run(store: &Store, request: Value, is_cancelled: bool) {
    let is_replay = request["command"] == "replay";
    let request: Request = serde_json::from_value(request).unwrap();
    let reply: Value = match Box::pin(request.run(store, "ada", TimeLimits::default())).await {
        Ok(reply) => reply.read().unwrap(),
        Err(error) => return assert!(error.to_string().contains("destination"), "{error}"),
    };
    if is_replay && reply["is_earlier"] != true {
        query(store, json!({"command": "continue_replay", "id": reply["id"]})).await;
        if is_cancelled {
            query(store, json!({"command": "cancel_replay", "id": reply["id"], "reason": "stop"}))
                .await;
        }
    }
}

/// What an operation can change in each original.
async fn versions(db: &Database) -> BTreeMap<i64, String> {
    let sql = "
        SELECT jsonb_object_agg(id, concat_ws(' ', destination, message_id, available_at, dead_at, holds_group, erased_at))
        FROM outbox.message WHERE replay_id IS NULL";
    serde_json::from_value(db.value(sql).await).unwrap()
}

async fn history(store: &Store, id: i64) -> (Vec<PastAction>, bool) {
    let shown = query(store, json!({"command": "show", "id": id})).await;
    let shown: Shown = serde_json::from_str(&shown.to_string()).unwrap();
    (shown.audit, shown.audit_is_cut)
}

#[tokio::test]
async fn after_random_operations_each_history_has_what_changed_or_copied_its_message() {
    let db = Database::fresh().await;
    let store = db.store();
    let mut actions = BTreeSet::new();
    for seed in 0..N_SEEDS {
        let mut rng = Rng::with_seed(seed);
        db.run(FILL).await;
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id % 4 = 1").await;
        let mut happened: BTreeSet<(i64, String)> = BTreeSet::new();
        for n in 0..N_OPERATIONS {
            db.run(&relay(&mut rng)).await;
            let (reason, mut request) = (format!("step {n}"), draw(&mut rng));
            request["reason"] = reason.as_str().into();
            let before = versions(&db).await;
            let last_id: i64 = db.value("SELECT max(id) FROM outbox.message").await;
            run(&store, request, rng.bool()).await;

            let after = versions(&db).await;
            let changed = before.iter().filter(|(id, row)| after.get(*id) != Some(*row));
            let copied = format!(
                "SELECT ARRAY(SELECT payload::bigint FROM outbox.message WHERE id > {last_id} AND replay_id IS NOT NULL)"
            );
            happened.extend(changed.map(|(id, _)| (*id, reason.clone())));
            let copied: Vec<i64> = db.value(&copied).await;
            happened.extend(copied.into_iter().map(|id| (id, reason.clone())));
        }

        let unrecorded = "SELECT count(*) FROM outbox.audit WHERE n_messages > 0 AND action <> 'replay' AND changed_ids IS NULL";
        assert_eq!(db.value::<i64>(unrecorded).await, 0, "seed {seed}");
        for is_recorded in [true, false] {
            for id in 1..=N_MESSAGES {
                let (entries, is_cut) = history(&store, id).await;
                let reasons = |is_stated: bool| -> BTreeSet<String> {
                    let chosen = entries.iter().filter(|it| it.names_it || !is_stated);
                    chosen.map(|it| it.reason.clone()).collect()
                };
                let real = happened.iter().filter(|it| it.0 == id).map(|it| it.1.clone());
                let real: BTreeSet<String> = real.collect();
                let context = format!("seed {seed}, message {id}: {real:?}, {entries:#?}");
                assert!(reasons(true).is_subset(&real), "{context}");
                if is_recorded {
                    assert_eq!(reasons(false), real, "{context}");
                    assert_eq!(reasons(true), real, "{context}");
                } else if entries.iter().all(|it| it.action != "discard") {
                    assert!(is_cut || real.is_subset(&reasons(false)), "{context}");
                }
                actions.extend(entries.into_iter().map(|it| it.action));
            }
            // As an earlier release leaves the audit, and an operator who tidies up the replays.
            db.run("UPDATE outbox.audit SET changed_ids = NULL; DELETE FROM outbox.replay").await;
        }
    }
    assert!(actions.len() >= 5, "{actions:?}");
}

#[tokio::test]
async fn a_message_inherits_no_history_from_an_earlier_one_with_its_id() {
    let db = Database::fresh().await;
    let store = db.store();
    db.pending(1).await;
    let moved =
        json!({"command": "redrive", "ids": [1], "pending": true, "to": "b", "reason": "r"});
    query(&store, moved).await;
    let (entries, _) = history(&store, 1).await;
    assert_eq!(entries[0].moved_from.as_deref(), Some("orders"));

    db.run("TRUNCATE outbox.message RESTART IDENTITY").await;
    db.pending(1).await;
    assert!(history(&store, 1).await.0.is_empty());
}

#[tokio::test]
async fn a_move_leaves_out_the_messages_at_its_destination_and_is_refused_if_all_are() {
    let db = Database::fresh().await;
    let store = db.store();
    db.insert(2, "CASE i WHEN 1 THEN 'a' ELSE 'b' END", "NULL").await;
    let request = |dry_run: bool| json!({"command": "redrive", "ids": [1, 2], "pending": true, "to": "b", "reason": "r", "dry_run": dry_run});
    let count = query(&store, request(true)).await;
    assert_eq!((&count["matched"], &count["already_there"]), (&json!(1), &json!(1)));
    let done = query(&store, request(false)).await;
    assert_eq!([&done["redriven"], &done["already_there"], &done["skipped"]], [1, 1, 0]);

    for dry_run in [true, false] {
        let request: Request = serde_json::from_value(request(dry_run)).unwrap();
        let error = Box::pin(request.run(&store, "ada", TimeLimits::default())).await.unwrap_err();
        assert!(error.to_string().contains("already have that destination"), "{error}");
    }
}

#[tokio::test]
async fn a_cancelled_message_is_not_said_to_be_sent_or_never_committed() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let message_id: String = db.value("SELECT message_id::text FROM outbox.message").await;
    assert_eq!(db.value::<String>("SELECT outbox.cancel(1)").await, "cancelled");
    for (field, id) in [("id", json!(1)), ("message_id", json!(message_id))] {
        let shown = query(&db.store(), json!({"command": "show", field: id})).await;
        let advice = shown["advice"].as_str().unwrap();
        assert!(advice.contains("was cancelled by the application"), "{advice}");
    }
}

#[tokio::test]
async fn a_search_for_a_discarded_message_says_who_discarded_it() {
    let db = Database::fresh().await;
    let store = db.store();
    db.pending(1).await;
    let message_id: String = db.value("SELECT message_id::text FROM outbox.message").await;
    query(&store, json!({"command": "discard", "ids": [1], "pending": true, "reason": "void"}))
        .await;
    for command in ["list", "search"] {
        let page = query(&store, json!({"command": command, "message_id": message_id})).await;
        let note = page["discarded"].as_str().unwrap();
        assert!(note.contains("was discarded by ada") && note.ends_with(": void"), "{note}");
        let other = query(&store, json!({"command": command, "ids": [2]})).await;
        assert_eq!(other.get("discarded"), None);
    }
}

#[tokio::test]
async fn a_resume_of_a_hold_that_was_seen_leaves_a_newer_hold() {
    let db = Database::fresh().await;
    let store = db.store();
    db.insert(2, "'orders'", "'ada'").await;
    db.run(
        "UPDATE outbox.message
         SET dead_at = now() - (3 - id) * interval '1 minute', dead_reason = 'refused', holds_group = id = 2",
    )
    .await;
    for (id, n_held) in [(1, 1), (2, 0)] {
        let shown = query(&store, json!({"command": "show", "id": id})).await;
        let resume = json!({"command": "resume", "destination": "orders", "group": "ada",
                            "held_since": shown["messages"][0]["dead_at"], "reason": "void"});
        assert_eq!(query(&store, resume).await["resumed"], n_held == 0);
        let held = "SELECT count(*) FROM outbox.message WHERE holds_group";
        assert_eq!(db.value::<i64>(held).await, n_held);
    }
}

#[tokio::test]
async fn a_resume_says_if_several_dead_messages_held_the_group() {
    let db = Database::fresh().await;
    db.insert(2, "'orders'", "'ada'").await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true",
    )
    .await;
    let resume =
        json!({"command": "resume", "destination": "orders", "group": "ada", "reason": "void"});
    let reply = query(&db.store(), resume).await;
    assert!(reply["note"].as_str().unwrap().starts_with("2 dead messages held"), "{reply}");
}
