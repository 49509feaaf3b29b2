//! On random tables and selections, each verb counts and touches what a complete list finds.

use fastrand::Rng;
use outbox_ops::Moment;
use outbox_store::Store;
use outbox_tests::Database;
use serde_json::{Value, json};

use super::{listed, query, with};

const N_SEEDS: u64 = 120;

/// Sixty messages in all states, from the last ten hours. Their ids are far apart, so that a search
/// by time leaves some unread. A message's payload is its id.
const FILL: &str = "
    DELETE FROM outbox.replay;
    TRUNCATE outbox.message RESTART IDENTITY;
    INSERT INTO outbox.message (payload, message_id, destination, message_type, message_group, correlation_id, last_error_code,
                                created_at, dispatched_at, dead_at, dead_reason, attempts, locked_until, available_at, replay_id, erased_at,
                                claimed_by)
    SELECT i * 100, lpad(((i + 1) / 2)::text, 32, '0')::uuid, 'v' || i % 2, 'v' || round(random()),
           'v' || nullif(floor(random() * 3), 2), 'v' || nullif(floor(random() * 3), 2), 'v' || nullif(floor(random() * 3), 2),
           inserted_at - (random() < 0.2)::int * interval '3 hours',
           CASE WHEN state = 0 THEN least(inserted_at + (random() < 0.2)::int * interval '3 hours', now() - interval '1 s') END,
           CASE WHEN state = 1 THEN least(inserted_at + (random() < 0.2)::int * interval '3 hours', now() - interval '1 s') END,
           CASE WHEN state = 1 THEN 'refused' END,
           (tried < 0.3)::int,
           CASE WHEN tried < 0.1 THEN now() + interval '1 hour' END,
           CASE WHEN random() < 0.3 THEN now() + interval '1 hour' END,
           CASE WHEN random() < 0.1 THEN 0 END,
           CASE WHEN state < 2 AND random() < 0.1 THEN now() END,
           CASE WHEN state = 0 THEN 'relay' END
    FROM (SELECT i, floor(random() * 3) AS state, random() AS tried FROM generate_series(1, 60) AS i) AS drawn,
         LATERAL (SELECT now() - (60.5 - i) * interval '10 minutes') AS t (inserted_at);
    DELETE FROM original;
    INSERT INTO original SELECT id, dead_at, destination FROM outbox.message";

/// A move leaves out a message behind another of its group, or with the message id of another.
const MAKE_MOVABLE: &str = "
    UPDATE outbox.message SET message_id = gen_random_uuid() WHERE destination = 'v0';
    UPDATE outbox.message SET message_group = NULL
    WHERE id NOT IN (SELECT min(id) FROM outbox.message WHERE coalesce(dispatched_at, dead_at) IS NULL GROUP BY destination, message_group)";

struct Verb {
    request: Value,
    status: &'static str,
    /// Which of the listed messages its dry run counts, and which of those it changes, in SQL.
    counts: &'static str,
    changes: &'static str,
}

fn verbs() -> [Verb; 6] {
    let verb = |request, status, counts, changes| Verb { request, status, counts, changes };
    let replay = json!({"command": "replay", "ids": "new", "rate": 10_000});
    [
        verb(json!({"command": "redrive"}), "dead", "true", "erased_at IS NULL"),
        verb(json!({"command": "discard"}), "dead", "true", "true"),
        verb(json!({"command": "discard", "pending": true}), "pending", "attempts = 0", "true"),
        verb(
            json!({"command": "discard", "pending": true, "tried": true}),
            "pending",
            "true",
            "true",
        ),
        verb(
            json!({"command": "redrive", "pending": true, "to": "other"}),
            "pending",
            "attempts = 0",
            "true",
        ),
        verb(replay, "dispatched", "replay_id IS NULL AND erased_at IS NULL", "true"),
    ]
}

/// A selection for messages of that status, and the same as an SQL condition.
fn selection(rng: &mut Rng, status: &str, now_ms: i64) -> (Value, String) {
    let ids: Vec<i64> = (100..=7_000).step_by(100).filter(|_| rng.bool()).collect();
    let uuid = format!("{:032}", rng.u8(1..=30));
    let mut filters = vec![
        ("row_ids", json!(ids), format!("id = ANY (ARRAY{ids:?})")),
        ("message_id", json!(uuid), format!("message_id = '{uuid}'")),
    ];
    for name in ["destination", "message_type", "message_group", "correlation_id", "code"] {
        let column = if name == "code" { "last_error_code" } else { name };
        let value = format!("v{}", rng.u8(..2));
        filters.push((name, json!(value), format!("{column} = '{value}'")));
    }
    let own_times = match status {
        "dead" => Some(("dead_at", "dead_after", "dead_before")),
        "dispatched" => Some(("dispatched_at", "sent_since", "sent_until")),
        _ => None,
    };
    for (column, start, end) in own_times.into_iter().chain([("created_at", "since", "until")]) {
        for (name, operator, hours) in [(start, ">=", rng.u64(4..9)), (end, "<=", rng.u64(1..4))] {
            let at = Moment::At(now_ms - hours.cast_signed() * 3_600_000);
            let time = if rng.bool() { json!(at) } else { json!(format!("{hours}h")) };
            filters.push((name, time, format!("{column} {operator} '{at}'")));
        }
    }

    // The safeguards need one of the first three.
    let needed =
        rng.choice(["row_ids", "row_ids", "destination", "destination", "message_id"]).unwrap();
    filters.retain(|(name, ..)| *name == needed || (*name != "message_id" && rng.u8(..5) == 0));
    let conditions: Vec<_> = filters.iter().map(|(.., sql)| sql.as_str()).collect();
    let condition = conditions.join(" AND ");
    (filters.into_iter().map(|(name, value, _)| (name, value)).collect(), condition)
}

async fn ids_where(db: &Database, condition: &str) -> Vec<i64> {
    db.value(&format!("SELECT ARRAY(SELECT id FROM outbox.message WHERE {condition} ORDER BY id)"))
        .await
}

async fn dry_run(store: &Store, request: &Value) -> Value {
    let mut request = with(request, json!({"dry_run": true}));
    loop {
        let preview = query(store, request.clone()).await;
        if preview["rest"].is_null() {
            return preview["matched"].clone();
        }
        request["counted"] = preview;
    }
}

/// Runs the request to its end, and returns the messages that it changed, deleted or copied.
async fn touched(db: &Database, store: &Store, request: &Value) -> Vec<i64> {
    let mut reply = query(store, with(request, json!({"reason": "test"}))).await;
    while request["command"] == "replay" && reply["state"] != "finished" {
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE replay_id > 0").await;
        reply = query(store, json!({"command": "continue_replay", "id": reply["id"]})).await;
    }
    db.value(
        "SELECT ARRAY(SELECT id FROM (TABLE original EXCEPT SELECT id, dead_at, destination FROM outbox.message) AS changed
                      UNION ALL SELECT payload::bigint FROM outbox.message WHERE replay_id > 0 ORDER BY 1)",
    )
    .await
}

#[tokio::test]
async fn every_verb_counts_and_touches_what_a_complete_list_finds() {
    let db = Database::fresh().await;
    let store = db.store();
    db.run("CREATE TABLE original (id bigint, dead_at timestamptz, destination text)").await;
    db.run("ALTER TABLE outbox.message ALTER id SET INCREMENT 100 SET START 100").await;
    let mut n_with_matches = 0;
    for (seed, verb) in (0..N_SEEDS).zip(verbs().iter().cycle()) {
        let mut rng = Rng::with_seed(seed);
        db.run(&format!("SELECT setseed({}); {FILL}", rng.f64())).await;
        let (filters, condition) = selection(&mut rng, verb.status, store.now_ms().await.unwrap());
        let request = with(&filters, verb.request.clone());
        if request["to"].is_string() {
            db.run(MAKE_MOVABLE).await;
        }
        let case = format!("seed {seed}: {request}");

        let list = with(&filters, json!({"oldest_first": rng.bool()}));
        assert_eq!(listed(&store, &list).await, ids_where(&db, &condition).await, "{case}");
        let found = listed(&store, &with(&list, json!({"status": verb.status}))).await;
        let counted = format!("id = ANY (ARRAY{found:?}::bigint[]) AND {}", verb.counts);
        assert_eq!(dry_run(&store, &request).await, ids_where(&db, &counted).await.len(), "{case}");

        let expected = ids_where(&db, &format!("{counted} AND {}", verb.changes)).await;
        assert_eq!(touched(&db, &store, &request).await, expected, "{case}");
        n_with_matches += u64::from(!expected.is_empty());
    }
    assert!(n_with_matches > N_SEEDS / 2, "only {n_with_matches} selections matched anything");
}
