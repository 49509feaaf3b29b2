//! Redrive makes dead messages pending again, resets their delivery state, and is audited.

use std::collections::BTreeSet;
use std::time::Duration;

use outbox::{NewMessage, RunPolicy};
use outbox_ops::{MessageSelection, Operation, Preview, Request, VerbError};
use outbox_store::{Store, TimeLimits};
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, destinations, queue_at, relay};
use serde::Deserialize;
use tokio_util::sync::CancellationToken;

use crate::operations::discard::discard;
use crate::operations::purge::TestPurge;
use crate::relay::claim::{claim, ids, quota};

/// What the tests read from the reply to a redrive or a discard.
#[derive(Debug, Deserialize)]
pub(crate) struct Changed {
    #[serde(rename = "redriven", alias = "discarded")]
    pub(crate) n_messages: u64,
    #[serde(rename = "skipped")]
    pub(crate) n_skipped: Option<u64>,
    #[serde(rename = "already_there", default)]
    pub(crate) n_already_there: u64,
    operation: uuid::Uuid,
}

pub(crate) fn operation(selection: MessageSelection) -> Operation {
    let all = selection.row_ids.is_none();
    Operation { selection, all, reason: "the queue is back".into(), ..Operation::default() }
}

pub(crate) fn redrive(selection: MessageSelection) -> Request {
    redrive_with(operation(selection))
}

pub(crate) fn redrive_with(operation: Operation) -> Request {
    Request::Redrive(Box::new(operation))
}

/// Runs a redrive or a discard to its end.
pub(crate) async fn apply(store: &Store, request: &Request) -> Result<Changed, VerbError> {
    Ok(request.run(store, "ops@example.com", TimeLimits::default()).await?.read().unwrap())
}

/// What a redrive would take.
pub(crate) async fn count(store: &Store, operation: Operation) -> Preview {
    let dry_run = redrive_with(Operation { dry_run: true, ..operation });
    dry_run.run(store, "ops@example.com", TimeLimits::default()).await.unwrap().read().unwrap()
}

pub(crate) fn of(destination: &str) -> MessageSelection {
    MessageSelection { destination: Some(destination.into()), ..MessageSelection::default() }
}

pub(crate) fn with_ids(ids: &[i64]) -> MessageSelection {
    MessageSelection { row_ids: Some(ids.to_vec()), ..MessageSelection::default() }
}

/// Inserts `n` dead messages. `message_group` is an SQL expression over `i`.
pub(crate) async fn dead_of(
    db: &Database,
    n: i64,
    destination: &str,
    message_group: &str,
    code: &str,
) -> Vec<i64> {
    let ids = db.insert(n, &format!("'{destination}'"), message_group).await;
    let sql = format!(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', attempts = 10, lost_claims = 2,
                last_error_code = '{code}', last_error = 'no', claimed_by = 'a relay', claim_token = gen_random_uuid(),
                locked_until = now() + interval '1 minute', first_failed_at = now(),
                available_at = now() + interval '1 hour'
         WHERE id BETWEEN {} AND {}",
        ids[0],
        ids[ids.len() - 1]
    );
    db.run(&sql).await;
    ids
}

pub(crate) async fn dead(db: &Database, n: i64, destination: &str, code: &str) -> Vec<i64> {
    dead_of(db, n, destination, "NULL", code).await
}

/// Inserts `n` messages that have expired.
pub(crate) async fn expired(db: &Database, n: i64, destination: &str) -> Vec<i64> {
    let ids = dead(db, n, destination, "expired").await;
    db.run("UPDATE outbox.message SET dead_reason = 'expired' WHERE last_error_code = 'expired'")
        .await;
    ids
}

/// The columns that a claim or a mark writes are reset, except `claimed_by`. The producer's columns
/// don't change, and the next run delivers the message.
#[tokio::test]
async fn a_redriven_message_is_reset_and_keeps_its_id_and_content() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let of = dead_of(&db, 1, "orders", "'customer-7'", "x").await;
    let kept = "SELECT to_jsonb(m) - ARRAY['available_at', 'first_failed_at', 'last_error_code', 'last_error', 'attempts',
                       'lost_claims', 'locked_until', 'claim_token', 'dead_at', 'dead_reason', 'holds_group']
                FROM outbox.message AS m";
    let before: serde_json::Value = db.value(kept).await;

    let store = db.store();
    assert_eq!(apply(&store, &redrive(with_ids(&of))).await.unwrap().n_messages, 1);
    let again = apply(&store, &redrive(with_ids(&of))).await.unwrap();
    assert_eq!((again.n_messages, again.n_skipped), (0, Some(0)), "it is no longer dead");

    let delivery_state = "SELECT format('%s|%s|%s|%s', attempts, lost_claims, available_at <= now(),
                              num_nonnulls(first_failed_at, last_error_code, last_error, locked_until, claim_token,
                                           dead_at, dead_reason)) FROM outbox.message";
    assert_eq!(db.value::<String>(delivery_state).await, "0|0|t|0");
    assert_eq!(db.value::<serde_json::Value>(kept).await, before);

    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
    assert_eq!(relay.run(None, &CancellationToken::new()).await.unwrap().dispatched, 1);
    assert_eq!(endpoint.accepted()[0].message_id(), before["message_id"].as_str().unwrap());
}

#[tokio::test]
async fn a_redrive_changes_only_dead_messages_that_match_every_filter() {
    let db = Database::fresh().await;
    let store = db.store();
    let orders = dead(&db, 2, "orders", "too_large").await;
    dead(&db, 1, "orders", "no_route").await;
    dead(&db, 1, "events", "too_large").await;
    let pending = db.pending(1).await;
    let selected = MessageSelection {
        code: Some("too_large".into()),
        row_ids: Some(vec![orders[0], orders[1], orders[1] + 1, pending[0]]),
        ..of("orders")
    };
    assert_eq!(apply(&store, &redrive(selected)).await.unwrap().n_messages, 2);
    let everything_else = apply(&store, &redrive(MessageSelection::default())).await.unwrap();
    assert_eq!(everything_else.n_messages, 2);
    assert_eq!(db.count("dead").await, 0);
}

#[tokio::test]
async fn a_redrive_selects_by_group_and_by_age() {
    let db = Database::fresh().await;
    let store = db.store();
    let ids = dead_of(&db, 6, "orders", "CASE WHEN i <= 3 THEN 'g' ELSE 'h' END", "x").await;
    db.run("UPDATE outbox.message SET dead_at = now() - id % 3 * interval '1 hour' - interval '30 minutes'").await;
    let age = |hours: u64| Some(format!("{hours}h").parse().unwrap());
    let group = |group: &str| Some(group.to_owned());
    for (selection, n_messages) in [
        (MessageSelection { dead_before: age(3), ..MessageSelection::default() }, 0_i64),
        (
            MessageSelection {
                dead_before: age(2),
                message_group: group("g"),
                ..MessageSelection::default()
            },
            1,
        ),
        (
            MessageSelection {
                dead_before: age(1),
                dead_after: age(2),
                ..MessageSelection::default()
            },
            2,
        ),
        (MessageSelection { dead_after: age(1), ..of("orders") }, 2),
        (MessageSelection { dead_after: age(9), message_group: group("g"), ..with_ids(&ids) }, 0),
        (MessageSelection { message_group: group("h"), ..MessageSelection::default() }, 1),
    ] {
        let matched = count(&store, operation(selection.clone())).await.dead_letters;
        assert_eq!(matched.iter().map(|count| count.messages).sum::<i64>(), n_messages);
        let done = apply(&store, &redrive(selection)).await.unwrap();
        assert_eq!(done.n_messages, n_messages.unsigned_abs());
    }
}

#[tokio::test]
async fn the_dead_summary_counts_by_destination_and_code_and_changes_nothing() {
    let db = Database::fresh().await;
    dead(&db, 3, "orders", "too_large").await;
    dead(&db, 2, "orders", "no_route").await;
    dead(&db, 1, "events", "no_route").await;
    db.run("UPDATE outbox.message SET dead_at = dead_at - interval '2 hours' WHERE id = 1").await;
    db.run("UPDATE outbox.message SET last_error_code = NULL WHERE destination = 'events'").await;
    let counts = count(&db.store(), operation(MessageSelection::default())).await.dead_letters;
    let shown: Vec<_> = counts
        .iter()
        .map(|count| (count.destination.as_str(), count.code.as_deref(), count.messages))
        .collect();
    let expected =
        [("events", None, 1), ("orders", Some("no_route"), 2), ("orders", Some("too_large"), 3)];
    assert_eq!(shown, expected);
    assert!((7_200.0..7_230.0).contains(&counts[2].oldest_dead_seconds), "{counts:?}");
    assert_eq!(db.count("dead").await, 6);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);
}

#[tokio::test]
async fn a_redrive_skips_a_locked_message_and_counts_it() {
    let db = Database::fresh().await;
    let ids = dead(&db, 3, "orders", "x").await;
    let mut other = db.connect().await;
    let lock = Database::hold(&mut other, ids[1]).await;
    let store = db.store();
    let done = apply(&store, &redrive(of("orders"))).await.unwrap();
    assert_eq!((done.n_messages, done.n_skipped), (2, Some(1)));
    assert_eq!(db.status(ids[1]).await, "dead");
    lock.rollback().await.unwrap();
    let done = apply(&store, &redrive(of("orders"))).await.unwrap();
    assert_eq!((done.n_messages, done.n_skipped), (1, Some(0)));
}

/// There are several batches, so that the two redrives overlap.
#[tokio::test]
async fn concurrent_redrives_redrive_each_message_once() {
    let db = Database::fresh().await;
    dead(&db, 12_000, "orders", "x").await;
    let (one, two) = (db.store(), db.store());
    let redrive = redrive(of("orders"));
    let (one, two) = tokio::join!(apply(&one, &redrive), apply(&two, &redrive));
    assert_eq!(one.unwrap().n_messages + two.unwrap().n_messages, 12_000);
    assert_eq!(db.count("pending").await, 12_000);
    let written = "SELECT sum(n_messages)::bigint FROM outbox.audit";
    assert_eq!(db.value::<i64>(written).await, 12_000);
}

#[tokio::test]
async fn a_concurrent_redrive_and_discard_handle_each_message_exactly_once() {
    let db = Database::fresh().await;
    dead(&db, 12_000, "orders", "x").await;
    let (one, two) = (db.store(), db.store());
    let redrive = redrive(of("orders"));
    let discard = discard(of("orders"));
    let (redriven, discarded) = tokio::join!(apply(&one, &redrive), apply(&two, &discard));
    let (redriven, discarded) = (redriven.unwrap().n_messages, discarded.unwrap().n_messages);
    assert_eq!(redriven + discarded, 12_000);
    assert_eq!(db.count("pending").await.unsigned_abs(), redriven);
    assert_eq!(db.count("dead").await, 0);
}

/// The relay marks each redriven message as dead again at once.
#[tokio::test]
async fn a_redrive_beside_a_running_relay_finishes_and_redrives_nothing_twice() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|request| Answer::fail(request.ids(), "InvalidMessageContents"));
    dead(&db, 6_000, "orders", "x").await;
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let policy = RunPolicy { linger: Duration::from_hours(1), ..RunPolicy::default() };
    let relay = relay(&db, &endpoint.sdk_config(), to, policy);
    let (store, redrive) = (db.store(), redrive(of("orders")));
    let stop = CancellationToken::new();
    let operator = async {
        let done = apply(&store, &redrive).await.unwrap();
        let died_again = async || (db.count("dead").await == 6_000).then_some(());
        outbox_tests::patiently("all messages to be dead again", died_again).await;
        stop.cancel();
        done
    };
    let (report, done) = tokio::join!(relay.run(None, &stop), operator);
    assert_eq!((done.n_messages, done.n_skipped), (6_000, Some(0)));
    assert_eq!(report.unwrap().dead, 6_000);
}

/// 50 messages a second for each destination, in id order and across a batch boundary.
#[tokio::test]
async fn a_rate_limited_redrive_spaces_messages_evenly_per_destination() {
    let db = Database::fresh().await;
    dead(&db, 5_010, "orders", "x").await;
    dead(&db, 3, "events", "x").await;
    let redrive =
        redrive_with(Operation { rate: Some(50), ..operation(MessageSelection::default()) });
    let done = apply(&db.store(), &redrive).await.unwrap();
    assert_eq!(done.n_messages, 5_013);
    let steps = "SELECT count(*) FROM (
            SELECT available_at - lag(available_at) OVER (PARTITION BY destination ORDER BY id) AS step
            FROM outbox.message
        ) AS each WHERE step <> interval '20 milliseconds'";
    assert_eq!(db.value::<i64>(steps).await, 0);
    let lasts = "SELECT string_agg(last::text, ' ') FROM (
            SELECT max(available_at) - min(available_at) AS last FROM outbox.message GROUP BY destination ORDER BY destination
        ) AS each";
    assert_eq!(db.value::<String>(lasts).await, "00:00:00.04 00:01:40.18");
    let first =
        "SELECT count(DISTINCT available_at) FROM outbox.message WHERE available_at <= now()
                 AND id IN (SELECT min(id) FROM outbox.message GROUP BY destination)";
    assert_eq!(db.value::<i64>(first).await, 1, "both destinations start immediately");
}

/// Each message has its own due time, but a group waits until its first message is due.
#[tokio::test]
async fn a_rate_limited_redrive_keeps_group_order_and_new_messages_wait_behind_it() {
    let db = Database::fresh().await;
    let store = db.store();
    let mut group = dead_of(&db, 3, "orders", "'g'", "x").await;
    let redrive =
        redrive_with(Operation { rate: Some(1), ..operation(MessageSelection::default()) });
    apply(&store, &redrive).await.unwrap();
    group.extend(db.insert(1, "'orders'", "'g'").await);
    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), group[..1]);
    assert!(claim(&store, &[quota("orders", 9)]).await.is_empty());
    db.expire_leases().await;
    db.everything_is_due().await;
    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), group);
}

/// A backlog of redriven messages must not starve new ones.
#[tokio::test]
async fn redriven_messages_take_turns_with_new_ones() {
    let db = Database::fresh().await;
    let store = db.store();
    let dead = dead(&db, 1_000, "orders", "x").await;
    apply(&store, &redrive(of("orders"))).await.unwrap();
    let new = db.pending(20).await;
    let claimed = ids(&claim(&store, &[quota("orders", 10)]).await);
    assert_eq!(claimed, [&dead[..5], &new[..5]].concat());
}

#[tokio::test]
async fn a_fresh_message_id_is_given_only_when_asked_for_and_the_audit_keeps_the_old_one() {
    let db = Database::fresh().await;
    let ids = dead(&db, 2, "orders", "x").await;
    let message_id = async |id: i64| -> String {
        db.value(&format!("SELECT message_id::text FROM outbox.message WHERE id = {id}")).await
    };
    let old = message_id(ids[0]).await;
    let as_admin = db.store_as(&db.url_as("outbox_admin").await);
    let fresh = redrive_with(Operation { new_dedup_id: true, ..operation(with_ids(&ids[..1])) });
    assert_eq!(apply(&as_admin, &fresh).await.unwrap().n_messages, 1);
    let new = message_id(ids[0]).await;
    assert_ne!(new, old);
    let details: serde_json::Value = db.value("SELECT details FROM outbox.audit").await;
    let key = ids[0].to_string();
    assert_eq!(details, serde_json::json!({ key: { "old": old, "new": new } }));

    let old = message_id(ids[1]).await;
    apply(&as_admin, &redrive(with_ids(&ids[1..]))).await.unwrap();
    assert_eq!(message_id(ids[1]).await, old);
}

/// Each batch writes its audit row in the same transaction, so the log is correct even if the
/// redrive is interrupted.
#[tokio::test]
async fn each_batch_of_a_redrive_is_audited_with_its_actor_and_reason() {
    let db = Database::fresh().await;
    dead(&db, 5_003, "orders", "x").await;
    let done = apply(&db.store(), &redrive(of("orders"))).await.unwrap();
    let audit = "SELECT string_agg(format('%s|%s|%s|%s|%s', actor, action, selection - 'operation', n_messages, reason),
                                   E'\\n' ORDER BY id) FROM outbox.audit";
    let expected = |next, n_messages| {
        format!(
            r#"ops@example.com|redrive|{{{next}"destination": "orders"}}|{n_messages}|the queue is back"#
        )
    };
    assert_eq!(
        db.value::<String>(audit).await,
        [expected(r#""next_id": 5001, "#, 5_000), expected("", 3)].join("\n")
    );
    let operation = "SELECT DISTINCT selection ->> 'operation' FROM outbox.audit";
    assert_eq!(db.value::<String>(operation).await, done.operation.to_string());

    apply(&db.store(), &redrive(of("orders"))).await.unwrap();
    assert_eq!(
        db.value::<i64>("SELECT count(*) FROM outbox.audit").await,
        2,
        "a no-op adds no row"
    );
}

/// The second batch fails. The first stays redriven and audited, and the error has its count.
#[tokio::test]
async fn an_interrupted_redrive_keeps_its_progress_and_can_be_repeated_for_the_rest() {
    let db = Database::fresh().await;
    let ids = dead(&db, 5_100, "orders", "x").await;
    db.refuse(&format!("NEW.id = {}", ids[5_050]), "53100").await;
    let store = db.store();
    let interrupted = apply(&store, &redrive(of("orders"))).await.unwrap_err();
    let VerbError::Interrupted { n_messages, error, .. } = interrupted else {
        panic!("{interrupted}")
    };
    assert_eq!((n_messages, error.code()), (5_000, "53100"));
    assert_eq!(db.count("pending").await, 5_000);
    let written = "SELECT sum(n_messages)::bigint FROM outbox.audit";
    assert_eq!(db.value::<i64>(written).await, 5_000);

    db.refuse_nothing().await;
    assert_eq!(apply(&store, &redrive(of("orders"))).await.unwrap().n_messages, 100);
    assert_eq!(db.value::<i64>(written).await, 5_100);
}

#[tokio::test]
async fn the_dead_letter_view_shows_the_message_and_its_error_and_omits_only_the_listed_columns() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let message = NewMessage::new("orders", "order.placed.v1", r#"{"id":42}"#)
        .with_message_id(uuid::Uuid::from_u128(42))
        .in_group("customer-7");
    db.enqueue([message]).await;
    endpoint.answer_always(|_| Answer::fail(["0"], "InvalidMessageContents"));
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
    assert_eq!(relay.run(None, &CancellationToken::new()).await.unwrap().dead, 1);

    let columns = "SELECT array_agg(attname::text) FROM pg_attribute
                   WHERE attrelid = 'outbox.dead_letter'::regclass AND attnum > 0";
    let columns: BTreeSet<String> = db.value::<Vec<String>>(columns).await.into_iter().collect();
    let all = "SELECT array_agg(attname::text) FROM pg_attribute
               WHERE attrelid = 'outbox.message'::regclass AND attnum > 0";
    let all: BTreeSet<String> = db.value::<Vec<String>>(all).await.into_iter().collect();
    let left_out = [
        "available_at",
        "broker_message_id",
        "claim_token",
        "claimed_by",
        "dispatched_at",
        "enqueued_by",
        "erased_at",
        "first_due_at",
        "locked_until",
        "lost_claims",
        "message_id_generated",
        "padding",
        "replay_id",
        "sent_as",
        "tracestate",
    ];
    assert_eq!(all.difference(&columns).collect::<Vec<_>>(), left_out, "the omitted columns");

    let shown = "SELECT format('%s|%s|%s|%s|%s|%s|%s|%s|%s', message_id, destination, message_type, message_group,
                               attempts, dead_reason, last_error_code, payload, dead_at = first_failed_at)
                 FROM outbox.dead_letter";
    assert_eq!(
        db.value::<String>(shown).await,
        r#"00000000-0000-0000-0000-00000000002a|orders|order.placed.v1|customer-7|1|refused|InvalidMessageContents|{"id":42}|t"#
    );
    let text: i32 = db.value("SELECT octet_length(last_error) FROM outbox.dead_letter").await;
    assert!((1..=4_096).contains(&text), "{text} bytes");
}

#[tokio::test]
async fn ids_beyond_32_bits_work_in_marks_redrives_discards_and_purges() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let store = db.store();
    db.run("ALTER TABLE outbox.message ALTER COLUMN id RESTART WITH 2147483640").await;
    let all = db.insert(20, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
    assert!(all[0] < i64::from(i32::MAX) && all[19] > i64::from(i32::MAX));
    endpoint.answer_next([
        Answer::fail(["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"], "InvalidMessageContents"),
        Answer::fail(["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"], "InvalidMessageContents"),
    ]);
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
    let run = async || relay.run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!(run().await.dead, 20);

    let discard = discard(with_ids(&all[18..]));
    assert_eq!(apply(&store, &discard).await.unwrap().n_messages, 2);
    let by_id = redrive_with(Operation { rate: Some(10_000), ..operation(with_ids(&all[..9])) });
    assert_eq!(apply(&store, &by_id).await.unwrap().n_messages, 9);
    assert_eq!(apply(&store, &redrive(of("orders"))).await.unwrap().n_messages, 9);
    db.everything_is_due().await;
    assert_eq!(run().await.dispatched, 18);
    let mut purge = TestPurge::of(&db.url());
    purge.settings.retention = Some(Duration::ZERO);
    assert_eq!(purge.run().await.unwrap().purged, 18);
}

#[tokio::test]
async fn the_backlog_counts_each_message_as_one_of_due_scheduled_claimed_or_dead() {
    let db = Database::fresh().await;
    let store = db.store();
    assert!(outbox_ops::read_backlog(&store).await.unwrap().is_empty());
    dead(&db, 2, "orders", "x").await;
    db.pending(6).await;
    claim(&store, &[quota("orders", 1)]).await;
    let ids = db.pending(3).await;
    db.run(&format!(
        "UPDATE outbox.message SET available_at = now() + interval '1 day' WHERE id = {}",
        ids[0]
    ))
    .await;
    db.run(&format!(
        "UPDATE outbox.message SET created_at = now() - interval '2 days', available_at = now() - interval '1 day' WHERE id = {}",
        ids[1]
    ))
    .await;
    let backlog = outbox_ops::read_backlog(&store).await.unwrap();
    let [orders] = &backlog[..] else { panic!("{backlog:?}") };
    assert_eq!((orders.due, orders.scheduled, orders.claimed, orders.dead), (7, 1, 1, 2));
    assert!(orders.oldest_due_seconds >= 86_400.0);
}

/// Another session locks the table right after the last batch, so the query for the count times
/// out.
#[tokio::test]
async fn a_redrive_succeeds_even_if_it_cannot_count_the_skipped_messages() {
    let db = Database::fresh().await;
    dead(&db, 3, "orders", "x").await;
    let (mut one, mut other) = (db.connect().await, db.connect().await);
    let audit = one.transaction().await.unwrap();
    audit.batch_execute("LOCK TABLE outbox.audit IN EXCLUSIVE MODE").await.unwrap();
    let table = other.transaction().await.unwrap();
    let store = db.store();
    let locks = async {
        db.lock_waits(1).await;
        let lock_table = table.batch_execute("LOCK TABLE outbox.message");
        let release = async {
            db.lock_waits(2).await;
            audit.rollback().await.unwrap();
        };
        let (locked, ()) = tokio::join!(lock_table, release);
        locked.unwrap();
    };
    let (done, ()) = tokio::join!(async { apply(&store, &redrive(of("orders"))).await }, locks);
    let done = done.unwrap();
    assert_eq!((done.n_messages, done.n_skipped), (3, None));
    table.rollback().await.unwrap();
    assert_eq!(db.count("pending").await, 3);
}
