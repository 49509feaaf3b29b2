//! `outbox replay`, with an operator's login.

use outbox_tests::endpoint::{Endpoint, Received};
use outbox_tests::{Database, Ended, Process, Queue, eventually};
use serde_json::{Value, json};
use tokio::process::Command;

use super::{command, sentence};
use crate::database::statement;

pub(super) mod archive;
mod merged;
mod order;
mod refusals;

/// Inserts `n` messages for `orders`, enqueued a minute apart and sent an hour ago. They cycle
/// through the groups g0 to g2.
pub(super) async fn sent(db: &Database, n: i64) {
    db.run(&format!(
        "INSERT INTO outbox.message (destination, message_type, payload, message_group, correlation_id, created_at, dispatched_at)
         SELECT 'orders', 't' || i % 2, i::text, 'g' || i % 3, 'c' || i % 5,
                now() - interval '1 hour' - ({n} - i) * interval '1 minute', now() - interval '1 hour'
         FROM generate_series(1, {n}) AS i"
    ))
    .await;
}

/// `outbox` with a login of the role `outbox_admin`.
pub(super) async fn operator(db: &Database, args: &str) -> Command {
    let args: Vec<_> = args.split(' ').collect();
    let mut command = command(&db.url_as("outbox_admin").await, &args);
    command.env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    command
}

pub(super) async fn run(db: &Database, args: &str) -> Ended {
    Process::start(operator(db, args).await).ended().await
}

/// Runs a command, checks its exit code and returns its JSON output.
pub(crate) async fn reply(db: &Database, args: &str, code: i32) -> Value {
    let ended = run(db, &format!("{args} --output json")).await;
    assert_eq!(ended.code, Some(code), "{args}: {}", ended.output);
    serde_json::from_str(&ended.stdout).unwrap()
}

async fn replay(db: &Database, args: &str) -> Value {
    reply(db, &format!("replay --yes --reason bug --rate 10000 {args}"), 0).await
}

/// The payloads of the copies, in the order in which they will be sent.
async fn copies(db: &Database) -> String {
    db.value("SELECT coalesce(string_agg(payload, ' ' ORDER BY id), '') FROM outbox.message WHERE replay_id IS NOT NULL")
        .await
}

async fn n_copies(db: &Database) -> i64 {
    db.value("SELECT count(*) FROM outbox.message WHERE replay_id IS NOT NULL").await
}

/// Sends the pending messages to FIFO queues in envelopes, and returns what arrived.
async fn relay(db: &Database) -> Vec<Received> {
    let endpoint = Endpoint::start();
    let queue = |name| json!({"target": endpoint.queue_url(name), "envelope": "cloudevents"});
    let destinations = json!({"orders": queue("orders.fifo"), "audit": queue("audit.fifo")});
    let mut relay = command(&db.url_as("outbox_relay").await, &["relay", "--until-drained"]);
    relay
        .env("OUTBOX_DESTINATIONS", destinations.to_string())
        .env("AWS_ENDPOINT_URL", endpoint.url());
    let ended = Process::start(relay).ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    endpoint.accepted()
}

#[tokio::test]
async fn a_replay_with_the_same_ids_delivers_messages_identical_to_the_originals() {
    let db = Database::fresh().await;
    db.run(
        r#"INSERT INTO outbox.message (destination, message_type, payload, message_group, headers, correlation_id, created_at)
           SELECT 'orders', 't', format('{"n": %s.10}', i), 'g', '{"price": 1.50}', 'c', now() - interval '9 days'
           FROM generate_series(1, 25) AS i"#,
    )
    .await;
    let seen = |received: Vec<Received>| -> Vec<_> {
        received.into_iter().map(|it| (it.body, it.attributes, it.group_id)).collect()
    };
    let first = seen(relay(&db).await);
    let originals = "SELECT array_agg(m::text ORDER BY id) FROM outbox.message AS m WHERE id <= 25";
    let before: Vec<String> = db.value(originals).await;

    assert_eq!(replay(&db, "--destination orders --ids same").await["replayed"], 25);
    assert!(db.value::<f64>("SELECT oldest_due_seconds FROM outbox.backlog").await < 3_600.0);
    let copies = relay(&db).await;
    let own_ids =
        "SELECT array_agg(message_id::text ORDER BY id) FROM outbox.message WHERE id > 25";
    let ids: Vec<_> = copies.iter().filter_map(|it| it.deduplication_id.clone()).collect();
    assert_eq!(
        ids,
        db.value::<Vec<String>>(own_ids).await,
        "a FIFO queue must not drop the copies"
    );
    assert_eq!(seen(copies), first);
    assert_eq!(db.value::<Vec<String>>(originals).await, before);
}

#[tokio::test]
async fn with_new_ids_and_another_destination_an_event_keeps_its_time() {
    let db = Database::fresh().await;
    db.run("INSERT INTO outbox.message (destination, message_type, payload, created_at) VALUES ('orders', 't', '7', '2026-01-02Z')")
        .await;
    let event = |received: &[Received]| serde_json::from_str::<Value>(&received[0].body).unwrap();
    let first = event(&relay(&db).await);
    replay(&db, "--destination orders --to audit --ids new").await;
    let received = relay(&db).await;
    let again = event(&received);
    assert!(received[0].target.ends_with("audit.fifo"), "{received:?}");
    assert_eq!((&again["time"], &again["data"]), (&first["time"], &json!(7)));
    assert_ne!(again["id"], first["id"]);
}

#[tokio::test]
async fn a_replay_selects_only_dispatched_originals_that_match_every_filter() {
    for (filters, expected) in [
        ("--group g1", "1 7 10"),
        ("--type t0 --correlation-id c0", "10"),
        ("--since 3750s", "10 11 12"),
        ("--destination orders --until 4050s", "1"),
    ] {
        let db = Database::fresh().await;
        sent(&db, 12).await;
        db.run(
            "UPDATE outbox.message SET dispatched_at = NULL, available_at = now() + interval '1 day' WHERE id = 2;
             UPDATE outbox.message SET dispatched_at = NULL, dead_at = now(), dead_reason = 'refused' WHERE id = 3;
             SELECT outbox.erase('{4}', 'ada', '{}', 'request');
             UPDATE outbox.message SET created_at = created_at - interval '10 minutes' WHERE id <= 4;
             UPDATE outbox.message SET created_at = now() - interval '3900 seconds' WHERE id BETWEEN 5 AND 9",
        )
        .await;
        let preview = reply(&db, &format!("replay --dry-run {filters}"), 0).await;
        assert_eq!(preview["matched"], expected.split(' ').count(), "{filters}");
        assert_eq!(copies(&db).await, "");

        replay(&db, &format!("--ids new {filters}")).await;
        assert_eq!(copies(&db).await, expected, "{filters}");
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE replay_id IS NOT NULL").await;
        replay(&db, &format!("--ids same {filters}")).await;
        assert_eq!(copies(&db).await, format!("{expected} {expected}"), "{filters}");
    }
}

#[tokio::test]
async fn a_replay_by_the_time_of_sending_says_that_it_leaves_out_recent_copies() {
    let db = Database::fresh().await;
    sent(&db, 1).await;
    replay(&db, "1 --to audit --ids same").await;
    for (name, has_note) in [("audit", true), ("orders", false)] {
        let ended =
            run(&db, &format!("replay --destination {name} --sent-since 30m --dry-run")).await;
        assert_eq!(ended.output.contains("leaves out the copies"), has_note, "{}", ended.output);
    }
}

#[tokio::test]
async fn the_search_by_time_skips_old_ids_and_misses_no_message() {
    let db = Database::fresh().await;
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, created_at, dispatched_at, claimed_by)
         SELECT 'orders', 't', i::text, at, at, 'relay'
         FROM generate_series(1, 9000) AS i CROSS JOIN LATERAL (SELECT now() - (9000 - i) * interval '1 minute') AS t (at);
         -- Imported rows, which are old although their ids are high.
         INSERT INTO outbox.message (destination, message_type, payload, created_at, dispatched_at)
         SELECT 'orders', 't', 'old', '2001-01-01', '2001-01-01' FROM generate_series(1, 2000)",
    )
    .await;
    let now_ms = outbox_ops::clock_ms(&db.store()).await.unwrap();
    for minutes in [1, 100, 4_000, 8_999, 20_000] {
        let since_ms = (now_ms - minutes * 60_000).to_string();
        let range = statement::run(&db, "id_range", &since_ms).await.remove(0);
        let after_id: i64 = range.get("after_id");
        let first_wanted = (9_000 - minutes).max(1);
        assert!((first_wanted - 1_100..first_wanted).contains(&after_id), "{after_id}");
        assert_eq!(range.get::<_, i64>("last_id"), 11_000);
    }
}

#[tokio::test]
async fn an_id_is_past_a_time_only_if_twenty_messages_up_to_it_were_enqueued_later() {
    let db = Database::fresh().await;
    // The rename was a day ago. The second run of rows is an import with dates in the future.
    for age in ["2 days", "-1 day", "23 hours 58 minutes", "1 hour"] {
        db.run(&format!(
            "INSERT INTO outbox.message (destination, message_type, payload, created_at)
             SELECT 'orders', 't', 'p', now() - interval '{age}' FROM generate_series(1, 20)"
        ))
        .await;
    }
    let renamed_ms = outbox_ops::clock_ms(&db.store()).await.unwrap() - 86_400_000;
    for (id, is_past) in
        [(5, false), (20, false), (40, false), (60, false), (79, false), (80, true)]
    {
        let answer = statement::run(&db, "is_past", &format!("{id}, {renamed_ms}")).await;
        assert_eq!(answer[0].get::<_, bool>("is_past"), is_past, "{id}");
    }
}

#[tokio::test]
async fn a_killed_replay_resumed_by_two_operators_copies_each_message_once_and_in_order() {
    let db = Database::fresh().await;
    sent(&db, 600).await;
    db.run("UPDATE outbox.message SET message_group = 'g' || id % 100").await;
    let args = "replay --yes --reason bug --ids same --since 1day";
    let first = Process::start(operator(&db, &format!("{args} --rate 2")).await);
    eventually("some copies", async || (n_copies(&db).await > 0).then_some(())).await;
    first.kill().await;
    let left = reply(&db, "replay --dry-run --ids same --since 1day", 0).await;
    let n_done = left["earlier"]["replayed"].as_u64().unwrap();
    assert_eq!(left["matched"], 600 - n_done);

    let again = format!("{args} --rate 500");
    let (one, other) = tokio::join!(run(&db, &again), run(&db, &again));
    assert_eq!([one.code, other.code], [Some(0); 2], "{}{}", one.output, other.output);
    let all: Vec<_> = (1..=600).map(|n| n.to_string()).collect();
    assert_eq!(copies(&db).await, all.join(" "));
    let audit =
        "SELECT string_agg(format('%s %s %s', action, n_messages, reason), ',') FROM outbox.audit";
    assert_eq!(db.value::<String>(audit).await, "replay 600 bug");
}

#[tokio::test]
async fn a_finished_replay_is_repeated_only_with_the_again_flag_or_a_day_later() {
    let db = Database::fresh().await;
    sent(&db, 2).await;
    replay(&db, "--destination orders --ids new").await;
    let repeat = run(&db, "replay --yes --reason other --destination orders --ids new").await;
    assert!(repeat.stdout.contains("add --again"), "{}", repeat.output);
    assert_eq!((repeat.code, n_copies(&db).await), (Some(0), 2));

    replay(&db, "--destination orders --ids new --again").await;
    assert_eq!(n_copies(&db).await, 4);
    db.run("UPDATE outbox.replay SET ended_at = ended_at - interval '25 hours'").await;
    replay(&db, "--destination orders --ids new").await;
    assert_eq!(n_copies(&db).await, 6);
}

#[tokio::test]
async fn a_replay_schedules_its_copies_at_the_given_rate_using_the_database_clock() {
    let db = Database::fresh().await;
    sent(&db, 21).await;
    reply(&db, "replay --yes --reason bug --ids new --since 1day --rate 20", 0).await;
    let too_early = "SELECT count(*)
        FROM (SELECT available_at, row_number() OVER (ORDER BY id) - 1 AS n FROM outbox.message WHERE replay_id IS NOT NULL) AS copy
        WHERE available_at < (SELECT acted_at FROM outbox.audit) + n * interval '50 milliseconds'";
    assert_eq!((n_copies(&db).await, db.value::<i64>(too_early).await), (21, 0));
}

/// The slow pace keeps a new message of the group from waiting behind the whole replay.
#[tokio::test]
async fn a_replay_adds_only_ten_copies_every_two_seconds_to_a_stalled_group_and_can_be_cancelled() {
    let db = Database::fresh().await;
    sent(&db, 1_000).await;
    db.run("UPDATE outbox.message SET message_group = 'g'").await;
    let args = "replay --yes --reason bug --ids new --group g --rate 10000";
    let replaying = Process::start(operator(&db, args).await);
    eventually("some copies", async || (n_copies(&db).await > 0).then_some(())).await;
    db.insert(1, "'orders'", "'g'").await;
    let id: i64 = db.value("SELECT id FROM outbox.replay").await;
    let cancelled = reply(&db, &format!("replay --cancel {id} --reason enough"), 0).await;
    let ended = replaying.ended().await;
    assert!(ended.stdout.contains("was cancelled after"), "{}", ended.output);
    assert_eq!(ended.code, Some(1));

    // No relay runs, so the replay adds only ten copies every two seconds.
    let crowded = "SELECT count(*) FROM (
        SELECT available_at - lag(available_at, 10) OVER (ORDER BY id) AS gap FROM outbox.message WHERE replay_id IS NOT NULL
    ) AS copy WHERE gap < interval '2 seconds'";
    assert_eq!(db.value::<i64>(crowded).await, 0);
    assert_eq!(cancelled["replayed"], n_copies(&db).await);
    assert_eq!(reply(&db, "replay --list", 0).await["replays"][0]["state"], "cancelled");
    reply(&db, &format!("replay --continue {id}"), 1).await;
    assert_eq!(cancelled["replayed"], n_copies(&db).await);
}

#[tokio::test]
async fn a_replay_does_not_wait_for_a_producers_commit_order_lock() {
    let db = Database::fresh().await;
    sent(&db, 6).await;
    db.run("INSERT INTO outbox.destination (name, commit_order) VALUES ('orders', true)").await;
    let producer = db.connect().await;
    producer.batch_execute("BEGIN; SELECT outbox.lock_destination('orders')").await.unwrap();
    assert_eq!(replay(&db, "--destination orders --ids new").await["replayed"], 6);
}

#[tokio::test]
async fn a_dead_copy_is_redriven_under_the_original_id_unless_a_new_one_is_asked_for() {
    let db = Database::fresh().await;
    sent(&db, 2).await;
    replay(&db, "--destination orders --ids same").await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id > 2").await;
    reply(&db, "redrive 3 --reason r", 0).await;
    reply(&db, "redrive 4 --reason r --new-dedup-id", 0).await;
    let originals: Vec<String> =
        db.value("SELECT array_agg(message_id::text) FROM outbox.message WHERE id <= 2").await;
    let mut received = relay(&db).await;
    received.sort_by_key(|it| it.group_id.clone());
    let is_original = |it: &Received| originals.contains(&it.attributes["message_id"].1);
    assert_eq!(received.iter().map(is_original).collect::<Vec<_>>(), [true, false]);
    let own_ids = "SELECT array_agg(message_id::text) FROM outbox.message WHERE id > 2";
    let mut own_ids: Vec<String> = db.value(own_ids).await;
    for entry in received {
        own_ids.retain(|id| Some(id) != entry.deduplication_id.as_ref());
    }
    assert!(own_ids.is_empty(), "each row's own id is its deduplication id");
}

#[tokio::test]
async fn invalid_arguments_are_refused_with_the_cause_and_start_no_replay() {
    let db = Database::fresh().await;
    sent(&db, 2).await;
    for (args, code, cause) in [
        ("--yes --ids new", 2, "select the messages"),
        ("--yes --group g1", 2, "choose the message ids"),
        ("--ids new --group g1", 2, "pass --yes"),
        ("--yes --ids new --group g1 --rate 0", 2, "1 to 10000"),
        ("--yes --ids new --group g1 --to *", 2, "one name"),
        ("--yes --ids new --since 1h --until 3h", 2, "after the end time"),
        ("--cancel 9", 2, "there is no replay 9"),
    ] {
        let ended = run(&db, &format!("replay --reason bug {args}")).await;
        assert!(sentence(&ended).contains(cause), "{args}: {}", ended.output);
        assert_eq!(ended.code, Some(code), "{args}");
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);
    assert_eq!(
        reply(&db, "replay --yes --reason bug --ids new --group typo", 1).await["replayed"],
        0
    );
}
