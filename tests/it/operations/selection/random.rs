//! On random tables and selections, each verb counts and touches what a complete list finds. It
//! touches nothing else, whatever happens to other messages between the count and the change.

use fastrand::Rng;
use outbox_ops::Moment;
use outbox_store::Store;
use outbox_tests::Database;
use serde_json::{Value, json};

use super::{listed, query, with};

const N_SEEDS: u64 = 132;

/// Sixty messages in all states, from the last ten hours. Their ids are far apart, so that a search
/// by time leaves some unread. A message's payload is its id.
const FILL: &str = "
    DELETE FROM outbox.replay;
    TRUNCATE outbox.message RESTART IDENTITY;
    INSERT INTO outbox.message (payload, message_id, destination, message_type, message_group, correlation_id, last_error_code,
                                created_at, dispatched_at, dead_at, dead_reason, attempts, locked_until, available_at, replay_id, erased_at,
                                claimed_by, first_failed_at)
    SELECT i * 100, lpad(((i + 1) / 2)::text, 32, '0')::uuid, 'v' || i % 2, 'v' || round(random()),
           'v' || nullif(floor(random() * 3), 2), 'v' || nullif(floor(random() * 3), 2), 'v' || nullif(floor(random() * 3), 2),
           inserted_at - (random() < 0.2)::int * interval '3 hours',
           CASE WHEN state = 0 THEN least(inserted_at + (random() < 0.2)::int * interval '3 hours', now() - interval '1 s') END,
           CASE WHEN state = 1 THEN least(inserted_at + (random() < 0.2)::int * interval '3 hours', now() - interval '1 s') END,
           CASE WHEN state = 1 THEN 'refused' END,
           (tried < 0.5)::int,
           CASE WHEN tried < 0.1 THEN now() + interval '1 hour' END,
           CASE WHEN random() < 0.6 THEN now() + interval '1 hour' END,
           CASE WHEN random() < 0.3 THEN -round(random()) END,
           CASE WHEN state < 2 AND random() < 0.1 THEN now() END,
           CASE WHEN state = 0 THEN 'relay' END,
           CASE WHEN tried < 0.5 THEN inserted_at END
    FROM (SELECT i, floor(random() * 3) AS state, random() AS tried FROM generate_series(1, 60) AS i) AS drawn,
         LATERAL (SELECT now() - (60.5 - i) * interval '10 minutes') AS t (inserted_at)";

/// Some messages fall due about the time of the count. The test holds for either side of it.
const DUE_SOON: &str = "
    UPDATE outbox.message SET available_at = clock_timestamp() + random() * interval '50 ms'
    WHERE available_at IS NOT NULL AND random() < 0.3";

/// What happens while the question is open. The messages that were not counted die, are sent, are
/// redriven, move or are put off. Each message gets a twin, and time passes.
const MEANWHILE: &str = "
    UPDATE outbox.message
    SET dead_at = CASE WHEN dead_at IS NULL AND id % 400 = 0 THEN now() END,
        dead_reason = CASE WHEN dead_at IS NULL AND id % 400 = 0 THEN 'refused' END,
        dispatched_at = CASE WHEN dead_at IS NULL AND id % 400 = 100 THEN clock_timestamp() + interval '1 ms' END,
        available_at = CASE WHEN dead_at IS NULL THEN now() + interval '1 day' ELSE now() END,
        destination = 'v' || round(random()), message_id = gen_random_uuid(), attempts = 0, first_failed_at = NULL
    WHERE id <> ALL (COUNTED) AND dispatched_at IS NULL AND erased_at IS NULL AND locked_until IS NULL AND random() < 0.7;
    INSERT INTO outbox.message (payload, destination, message_type, message_group, correlation_id, last_error_code, created_at,
                                dispatched_at, dead_at, dead_reason, available_at, replay_id)
    SELECT 0, destination, message_type, message_group, correlation_id, last_error_code, created_at,
           dispatched_at, dead_at, dead_reason, available_at, replay_id
    FROM outbox.message;
    SELECT pg_sleep_until(max(available_at)) FROM outbox.message WHERE available_at < now() + interval '1 minute';
    DELETE FROM original;
    INSERT INTO original SELECT id, dead_at, destination, available_at FROM outbox.message";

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

fn verbs() -> [Verb; 11] {
    let verb = |request, status, counts, changes| Verb { request, status, counts, changes };
    let replay = json!({"command": "replay", "ids": "new", "rate": 10_000});
    [
        verb(json!({"command": "redrive"}), "dead", "erased_at IS NULL", "true"),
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
        verb(json!({"command": "discard", "status": "due"}), "due", "attempts = 0", "true"),
        verb(json!({"command": "discard", "status": "scheduled"}), "scheduled", "true", "true"),
        verb(
            json!({"command": "discard", "status": "retrying", "tried": true}),
            "retrying",
            "true",
            "true",
        ),
        verb(
            json!({"command": "redrive", "status": "scheduled"}),
            "scheduled",
            "true",
            "available_at > now()",
        ),
        verb(
            json!({"command": "redrive", "status": "retrying"}),
            "retrying",
            "true",
            "available_at > now()",
        ),
        verb(replay, "dispatched", "replay_id IS NULL AND erased_at IS NULL", "true"),
    ]
}

/// The condition for a status at a time, which is an SQL expression.
fn has_status(status: &str, at: &str) -> String {
    let pending = "coalesce(dispatched_at, dead_at, locked_until) IS NULL";
    match status {
        "dead" => "dead_at IS NOT NULL".to_owned(),
        "dispatched" => "dispatched_at IS NOT NULL".to_owned(),
        "due" => format!("{pending} AND (available_at > {at}) IS NOT TRUE"),
        "scheduled" => format!("{pending} AND available_at > {at} AND attempts = 0"),
        "retrying" => format!("{pending} AND available_at > {at} AND attempts > 0"),
        _ => pending.to_owned(),
    }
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
    if status != "dispatched" {
        filters.push(("replay_id", json!(0), "replay_id = 0".to_owned()));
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
            return preview;
        }
        request["counted"] = preview;
    }
}

/// The request as the program sends it after that count, and the count's time in SQL.
fn as_counted(request: &Value, preview: &Value) -> (Value, String) {
    let Some(cutoff) = preview["counted"].as_str() else {
        return (with(request, json!({"counted": preview})), "now()".to_owned());
    };
    let (at_us, _) = cutoff.split_once(':').unwrap();
    let at = format!("timestamptz 'epoch' + {at_us} * interval '1 microsecond'");
    (with(request, json!({"counted": cutoff})), at)
}

/// Runs the request to its end, and returns the messages that it changed, deleted or copied.
async fn touched(db: &Database, store: &Store, request: &Value) -> Vec<i64> {
    let mut reply = query(store, with(request, json!({"reason": "test"}))).await;
    while request["command"] == "replay" && reply["state"] != "finished" {
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE replay_id > 0").await;
        reply = query(store, json!({"command": "continue_replay", "id": reply["id"]})).await;
    }
    db.value(
        "SELECT ARRAY(SELECT id FROM (TABLE original EXCEPT SELECT id, dead_at, destination, available_at FROM outbox.message) AS changed
                      UNION ALL SELECT payload::bigint FROM outbox.message WHERE replay_id > 0 ORDER BY 1)",
    )
    .await
}

#[tokio::test]
async fn every_verb_counts_and_touches_what_a_complete_list_finds() {
    let db = Database::fresh().await;
    let store = db.store();
    db.run("CREATE TABLE original (id bigint, dead_at timestamptz, destination text, available_at timestamptz)").await;
    db.run("ALTER TABLE outbox.message ALTER id SET INCREMENT 100 SET START 100").await;
    let verbs = verbs();
    let mut n_with_matches = vec![0; verbs.len()];
    for (seed, (kind, verb)) in (0..N_SEEDS).zip(verbs.iter().enumerate().cycle()) {
        let mut rng = Rng::with_seed(seed);
        db.run(&format!("SELECT setseed({}); {FILL}", rng.f64())).await;
        let (filters, condition) =
            selection(&mut rng, verb.status, outbox_ops::clock_ms(&store).await.unwrap());
        let request = with(&filters, verb.request.clone());
        if request["to"].is_string() {
            db.run(MAKE_MOVABLE).await;
        }
        let case = format!("seed {seed}: {request}");

        let list = with(&filters, json!({"oldest_first": rng.bool()}));
        assert_eq!(listed(&store, &list).await, ids_where(&db, &condition).await, "{case}");
        let found = listed(&store, &with(&list, json!({"status": verb.status}))).await;
        let is_found = |at| format!("{condition} AND {}", has_status(verb.status, at));
        assert_eq!(found, ids_where(&db, &is_found("now()")).await, "{case}");

        db.run(DUE_SOON).await;
        let preview = dry_run(&store, &request).await;
        let (request, at) = as_counted(&request, &preview);
        let counted = ids_where(&db, &format!("{} AND {}", is_found(&at), verb.counts)).await;
        assert_eq!(preview["matched"], counted.len(), "{case}");
        let counted = format!("ARRAY{counted:?}::bigint[]");
        let later = format!("id = ANY ({counted}) AND {}", has_status("scheduled", &at));
        let n_scheduled = preview["scheduled"].as_u64().unwrap_or(0);
        assert_eq!(n_scheduled, ids_where(&db, &later).await.len() as u64, "{case}");

        db.run(&MEANWHILE.replace("COUNTED", &counted)).await;
        let expected = ids_where(&db, &format!("id = ANY ({counted}) AND {}", verb.changes)).await;
        assert_eq!(touched(&db, &store, &request).await, expected, "{case}");
        n_with_matches[kind] += u64::from(!expected.is_empty());
    }
    let n_all: u64 = n_with_matches.iter().sum();
    assert!(
        n_all > N_SEEDS / 2 && !n_with_matches.contains(&0),
        "too few matches: {n_with_matches:?}"
    );
}
