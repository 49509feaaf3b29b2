//! Query plans and write costs: a claim updates no index, and stale statistics cause no bad plan.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use outbox_store::Store;
use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::Database;

use crate::database::statement;
use crate::relay::claim::{claim, claim_of_both, quota};

mod aged;
mod backlog;
mod blocked;
mod failing;
mod held;
mod history;
mod million_rows;
mod open_snapshot;
mod prepared;
mod scheduled;

/// A message is written three times: inserted, claimed, marked. The second is a HOT update.
#[tokio::test]
async fn a_claim_is_a_hot_update_that_touches_no_index() {
    let db = Database::fresh().await;
    db.insert(2_000, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
    // A session publishes its statistics with a delay, or when it ends. So the store is dropped
    // below.
    let store = db.store();
    for _ in 0..4 {
        assert_eq!(claim_of_both(&store, 250).await.len(), 500);
    }
    drop(store);
    let hot_of_all = "SELECT n_tup_hot_upd || ' of ' || n_tup_upd FROM pg_stat_all_tables
                      WHERE relid = 'outbox.message'::regclass";
    let seen = outbox_tests::eventually("the statistics of 2000 updates", async || {
        let seen: String = db.value(hot_of_all).await;
        seen.ends_with("of 2000").then_some(seen)
    });
    assert_eq!(seen.await, "2000 of 2000");
}

/// The statistics of a drained outbox say that the table is empty. This covers a table that was
/// analysed while empty, and one that lost its rows but still has its pages.
#[tokio::test]
async fn stale_statistics_do_not_slow_a_claim_after_a_burst() {
    let db = Database::fresh().await;
    let store = db.store();
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    db.run("VACUUM ANALYZE outbox.message").await;
    db.insert(10_000, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i % 4000 END").await;
    let on_empty_statistics = quickest_claim(&store).await;

    db.run("ANALYZE outbox.message").await;
    let on_fresh_statistics = quickest_claim(&store).await;

    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    db.run("VACUUM ANALYZE outbox.message").await;
    db.run("DELETE FROM outbox.message WHERE id % 100 <> 0").await;
    db.run("VACUUM ANALYZE outbox.message").await;
    db.insert(10_000, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i % 4000 END").await;
    let on_drained_statistics = quickest_claim(&store).await;

    let allowed = on_fresh_statistics * 20;
    assert!(
        on_empty_statistics < allowed,
        "{on_empty_statistics:?}, fresh {on_fresh_statistics:?}"
    );
    assert!(
        on_drained_statistics < allowed,
        "{on_drained_statistics:?}, fresh {on_fresh_statistics:?}"
    );
}

/// The best of three, to reduce the noise of a busy machine.
async fn quickest_claim(store: &Store) -> Duration {
    let mut quickest = Duration::MAX;
    for _ in 0..3 {
        let started = Instant::now();
        assert_eq!(claim_of_both(store, 250).await.len(), 500);
        quickest = quickest.min(started.elapsed());
    }
    quickest
}

const TOKEN: &str = "'6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d'";

/// In microseconds since 1970, in the year 2100.
const NOW: &str = "4102444800000000";

/// Statements that the store runs with its own planner settings, with arguments for each use.
fn guarded() -> Vec<(&'static str, Vec<String>)> {
    [guarded_for_the_relay(), guarded_for_operators()].concat()
}

fn guarded_for_the_relay() -> Vec<(&'static str, Vec<String>)> {
    let ids = "ARRAY[1, 2]";
    vec![
        (
            "claim",
            vec![format!(
                "{TOKEN}, 'test', 1000, 0, 1, ARRAY['orders'], ARRAY[5], ARRAY[0], 1000, false"
            )],
        ),
        (
            "claim_groups",
            vec![format!(
                "{TOKEN}, 'test', 1000, 0, 1, ARRAY['orders'], ARRAY['g2'], ARRAY[5], 1000, false"
            )],
        ),
        (
            "claim_unordered",
            vec![format!(
                "{TOKEN}, 'test', 1000, 0, 1, ARRAY['orders'], ARRAY[5], ARRAY[0], 1000, false"
            )],
        ),
        ("claimable_unordered", vec!["ARRAY['orders'], 100".to_owned()]),
        ("next_wake_unordered", vec!["ARRAY['orders'], 0, 0".to_owned()]),
        ("next_wake_hold_ends", vec!["ARRAY['orders'], 0, 0, ARRAY[600]".to_owned()]),
        ("end_holds", vec!["ARRAY['orders'], ARRAY[600], '', 100".to_owned()]),
        ("newest_groups", vec!["ARRAY['orders']".to_owned()]),
        ("groups", vec!["ARRAY['orders'], ARRAY[''], 100, false".to_owned()]),
        ("mark_dispatched", vec![format!("{TOKEN}, {ids}, ARRAY['a', 'b']")]),
        (
            "mark_retry",
            vec![format!(
                "{TOKEN}, {ids}, ARRAY[1, 2], ARRAY[true, false], ARRAY['a', 'b'], ARRAY['a', 'b']"
            )],
        ),
        (
            "mark_dead",
            vec![format!(
                "{TOKEN}, {ids}, ARRAY['refused', 'defect'], ARRAY['a', 'b'], ARRAY['a', 'b'], \
                 ARRAY[true, false]"
            )],
        ),
        ("release", vec![format!("{TOKEN}, {ids}")]),
        (
            "expire",
            vec![
                "ARRAY['orders'], ARRAY[600], 100, NULL, '{}'".to_owned(),
                format!("ARRAY['orders'], ARRAY[600], 0, {TOKEN}, {ids}"),
            ],
        ),
        ("unlocked", vec![ids.to_owned()]),
        ("isolate", vec![format!("{TOKEN}, 1")]),
        ("claimable", vec!["ARRAY['orders'], 100, 50".to_owned()]),
        ("unfinished", vec![String::new()]),
        ("unfinished_destinations", vec![String::new()]),
        ("dead_waiting", vec!["1000".to_owned()]),
        ("slow_claim", vec!["120000".to_owned()]),
        ("not_sent", vec!["ARRAY['orders'], 10000, 1000".to_owned()]),
        ("next_wake", vec!["ARRAY['orders'], 0, 0".to_owned()]),
        ("due", vec![String::new()]),
        ("missed", vec!["NULL, 1000".to_owned(), "7, 1000".to_owned()]),
    ]
}

fn guarded_for_operators() -> Vec<(&'static str, Vec<String>)> {
    let ids = "ARRAY[1, 2]";
    vec![
        ("walk", vec![format!("NULL, {FILTERS}, 0, 100, 20000, 10, 'g2', NULL, 1, NULL, NULL")]),
        ("erasure_rows", vec![ids.to_owned()]),
        ("named_rows", vec![format!("{ids}, ARRAY[gen_random_uuid()]")]),
        ("unlinked_copies", vec![format!("{ids}, {ids}, 0, 100")]),
        ("sample", vec!["'orders', 10000, 5, 500".to_owned()]),
        ("hex_payloads", vec!["1000, 100, 4000000".to_owned()]),
        ("as_claimed", vec![ids.to_owned()]),
        ("id_range", vec!["0".to_owned()]),
        ("is_past", vec!["100, 0".to_owned()]),
        ("cutoff", vec![String::new()]),
        ("has_messages", vec![String::new()]),
        ("current_ids", vec![ids.to_owned()]),
        ("excerpts", vec![format!("{ids}, 'a', 'a|b', 400")]),
        ("copies", vec![format!("ARRAY[{TOKEN}::uuid], 5000, 20")]),
        ("send_now", vec![format!("{ids}, 'test', '{{}}', 'test'")]),
        ("id_at_time", vec!["0".to_owned()]),
        ("unsent_copies", vec!["1".to_owned()]),
        ("purge", vec!["1000, 0, 10, '{[3,7)}'".to_owned()]),
        ("purge_window", vec!["1000, 0, 10, '{[3,7)}'".to_owned()]),
        ("purge_preview", vec!["1000, 0, 10, '{[3,7)}'".to_owned()]),
        ("purgeable", vec!["1000, 0, 100, 10, 1000000, '{[3,7)}'".to_owned()]),
        ("destination_status", vec!["300000, 2000".to_owned()]),
        ("waits", vec!["ARRAY['orders'], 10000".to_owned()]),
        ("stopped_operations", vec![String::new()]),
        ("has_unsent", vec![String::new()]),
        ("knows_destination", vec!["'orders'".to_owned()]),
        ("purge_archived", vec![format!("1000, {ids}, ARRAY['7', '8'], '{{[3,7)}}'")]),
        ("next_dead", vec![format!("NULL, {FILTERS}, 'orders', 7, 100")]),
        ("dead_among", vec![format!("{ids}, {FILTERS}")]),
        (
            "dead_summary",
            vec![
                format!("NULL, {FILTERS}, true, true, 'expired'"),
                format!("{ids}, NULL, false, false, NULL"),
            ],
        ),
        (
            "next_pending",
            vec![
                format!("NULL, {FILTERS}, 'orders', 'g7', 7, 100"),
                format!("{ids}, NULL, '', '', 0, 100"),
            ],
        ),
        (
            "pending_summary",
            vec![format!("NULL, {FILTERS}, false, true"), format!("{ids}, NULL, true, false")],
        ),
        ("releases_held", vec![format!("NULL, {FILTERS}, NULL"), format!("{ids}, NULL, 'other'")]),
        ("redrive", vec![format!("{ids}, {NOW}, 10, 0, true, 'test', '{{}}', 'test', 'orders'")]),
        ("discard", vec![format!("{ids}, {NOW}, 'test', '{{}}', 'test'")]),
        (
            "ids_to_save",
            vec![
                format!("NULL, {FILTERS}, true, 7, 100"),
                format!("NULL, {FILTERS}, false, 7, 100"),
                format!("{ids}, NULL, false, 0, 100"),
            ],
        ),
        ("rows_to_save", vec![format!("{ids}, {FILTERS}, true, false, 1000")]),
        ("discard_saved_dead", vec![format!("{ids}, {ids}, 'test', '{{}}', 'test'")]),
        ("discard_saved_pending", vec![format!("{ids}, {ids}, 'test', '{{}}', 'test', true")]),
        ("accept_target", vec!["'orders', 'arn', 'test', 'test', 'never', 1000".to_owned()]),
        (
            "resume_group",
            vec!["'orders', 'g', 'test', 'test', '2026-11-30T18:00:00.000Z'".to_owned()],
        ),
        (
            "list",
            vec![
                format!("NULL, {FILTERS}, true, 0, 9000000, 50, 2000"),
                format!("NULL, {FILTERS}, false, 7, 9000000, 50, 2000"),
                format!("{ids}, {FILTERS}, true, 0, 9000000, 50, 2000"),
            ],
        ),
        ("dead_groups", vec!["NULL, 100000, 6000".to_owned(), "'orders', 100000, 6000".to_owned()]),
        (
            "too_many_to_list",
            ["true, NULL", "true, 'orders'", "false, NULL", "false, 'orders'"]
                .map(|which| format!("{which}, 100000"))
                .into(),
        ),
        ("list_dead", list_arguments("null")),
        ("list_unfinished", list_arguments(r#""pending""#)),
        ("show", vec!["7, NULL, false, false".to_owned(), format!("NULL, {TOKEN}, true, true")]),
        ("audit_of", vec![format!("{ids}, {ids}, true, 21")]),
        ("recent_copies", vec![format!("{TOKEN}, 25000, 5")]),
        ("others_copies", vec![format!("{ids}, {ids}")]),
        ("replays_in_table", vec!["0, 100".to_owned()]),
        ("possible_copies", vec!["'[]', '[]', NULL".to_owned()]),
        ("replays_of", vec![format!("{ids}, {TOKEN}, 21")]),
        ("tail", vec![format!("7, {ids}, ARRAY['', 'dead'], 1000")]),
    ]
}

/// The filters of `selection.sql`.
const FILTERS: &str = r#"'{"destination": "orders", "correlation_id": "order-42", "since": 0, "until": 4102444800000000,
                           "at": 4102444800000000, "last_id": 100, "next_xid": 7}'"#;

/// Arguments for two lists: newest first without filters, and oldest first from an id with filters.
fn list_arguments(state: &str) -> Vec<String> {
    vec![
        format!(r#"NULL, '{{"status": {state}}}', true, 0, 9223372036854775807, 50"#),
        format!(r#"NULL, {FILTERS}::jsonb || '{{"status": {state}}}', false, 50100, 9000000, 50"#),
    ]
}

/// Operators' statements that run with the default planner settings.
fn unguarded() -> Vec<(&'static str, Vec<String>)> {
    vec![
        ("backlog", vec![String::new()]),
        ("list_copies", vec![TOKEN.to_owned()]),
        ("enqueued_before", vec![format!("ARRAY[{TOKEN}::uuid], ARRAY['orders']")]),
    ]
}

/// No statement may scan the whole table. Those with planner settings must also pass without
/// statistics.
#[tokio::test]
async fn each_statement_uses_the_indexes_that_its_file_names() {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    db.fill(50_000, "destination", "'orders'").await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    db.run("UPDATE outbox.message SET dispatched_at = NULL, dead_at = now(), dead_reason = 'refused' WHERE id % 50 = 0")
        .await;
    db.insert(200, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
    db.run("UPDATE outbox.message SET available_at = now() WHERE id > 50000 AND id % 10 = 0").await;

    for (name, ways) in guarded() {
        uses_the_indexes_that_its_file_names(&db, name, &ways, true).await;
    }
    db.run("ANALYZE outbox.message").await;
    for (name, ways) in guarded() {
        uses_the_indexes_that_its_file_names(&db, name, &ways, true).await;
    }
    for (name, ways) in unguarded() {
        uses_the_indexes_that_its_file_names(&db, name, &ways, false).await;
    }
}

#[test]
fn the_plan_test_covers_every_sql_file_that_lists_indexes() {
    let explained: Vec<_> =
        guarded().into_iter().chain(unguarded()).map(|(name, _)| name).collect();
    for query in statement::all() {
        let names_any = !named_indexes(&query.sql).is_empty();
        assert_eq!(names_any, explained.contains(&query.name.as_str()), "{}", query.name);
    }
}

async fn uses_the_indexes_that_its_file_names(
    db: &Database,
    name: &str,
    ways: &[String],
    is_guarded: bool,
) {
    let session = db.connect().await;
    statement::prepare(&session, name).await;
    let query = statement::named(name);
    let mut used = BTreeSet::new();
    for arguments in ways {
        let begin = if is_guarded { BEGIN_GUARDED } else { "BEGIN" };
        session.batch_execute(begin).await.unwrap();
        let plan = statement::explain(&session, "COSTS OFF", name, arguments).await;
        session.batch_execute("COMMIT").await.unwrap();
        assert!(!plan.contains("Seq Scan on message"), "{name}:\n{plan}");
        assert!(!plan.contains("Seq Scan on payload"), "{name}:\n{plan}");
        // A deliberate range scan is declared in the file's header, and must be bounded.
        let may_walk = query.sql.contains("Walks it on purpose");
        let walks = if may_walk { walks_without_end(&plan) } else { walks_the_primary_key(&plan) };
        assert!(!walks, "{name}:\n{plan}");
        let indexes = indexes_in(&plan);
        assert!(!indexes.is_empty(), "{name} uses no index:\n{plan}");
        used.extend(indexes);
    }
    let named = named_indexes(&query.sql);
    // A header may name alternatives, because PostgreSQL 18 uses a skip scan where older versions
    // use another index.
    let is_as_named =
        if names_alternatives(&query.sql) { used.is_subset(&named) } else { used == named };
    assert!(is_as_named, "{name} uses {used:?} and names {named:?}");
}

/// Whether the plan scans the primary key instead of looking up ids.
fn walks_the_primary_key(plan: &str) -> bool {
    let scans = plan.lines().filter(|line| line.contains("message_pkey")).count();
    let lookups = plan.lines().filter(|line| line.contains("Index Cond: (id = ")).count();
    scans + plan.matches("payload_pkey").count() > lookups
}

/// Whether the plan scans the primary key without a given id, an upper bound or a `Limit` right
/// above.
fn walks_without_end(plan: &str) -> bool {
    let lines: Vec<&str> = plan.lines().collect();
    let scans = (0..lines.len()).filter(|&n| lines[n].contains("message_pkey"));
    let mut walks = scans.filter(|&n| {
        let condition = lines.get(n + 1).copied().unwrap_or_default();
        let is_bounded = condition.contains("Index Cond: (id = ") || condition.contains("(id <= ");
        // A generic plan has a node with a one-time filter between the limit and the scan.
        let mut parent = parent_of(&lines, n);
        while let Some(result) = parent.filter(|&above| lines[above].contains("Result")) {
            parent = parent_of(&lines, result);
        }
        let is_limited = parent.is_some_and(|above| lines[above].contains("Limit"));
        !is_bounded && !is_limited
    });
    walks.next().is_some()
}

/// The nearest line above that is indented less.
fn parent_of(lines: &[&str], n: usize) -> Option<usize> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    lines[..n].iter().rposition(|line| indent(line) < indent(lines[n]))
}

/// The indexes that a file's header names.
fn named_indexes(sql: &str) -> BTreeSet<String> {
    indexes_in(&uses(sql))
}

fn names_alternatives(sql: &str) -> bool {
    uses(sql).contains(" or ")
}

/// The sentence of a file's header that begins with "Uses".
fn uses(sql: &str) -> String {
    let header: Vec<_> = sql.lines().map_while(|line| line.strip_prefix("--")).collect();
    let header = header.join("");
    let sentence = header.split(" Uses ").nth(1).and_then(|uses| uses.split('.').next());
    sentence.unwrap_or_default().to_owned()
}

/// The indexes of the message table that `text` mentions.
fn indexes_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let indexes = words.filter(|word| word.ends_with("_idx") || word.ends_with("_pkey"));
    indexes.filter(|word| word.starts_with("message_")).map(str::to_owned).collect()
}

/// After a burst into a small table, the statistics are missing or stale. A table scan per message
/// would be quadratic: 20 s for 10,000 messages, which exceeds the timeout.
#[tokio::test]
async fn marks_look_up_messages_by_id_after_a_burst() {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    db.insert(1_000, "'orders'", "NULL").await;
    assert_eq!(claim(&db.store(), &[quota("orders", 1_000)]).await.len(), 1_000);
    let ids = "SELECT quote_literal(array_agg(id ORDER BY id)) FROM outbox.message";
    let ids: String = db.value(ids).await;
    let each = |value: &str| format!("array_fill({value}, ARRAY[1000])");
    let text = each("'x'::text");
    let session = db.connect().await;
    for (name, columns) in [
        ("mark_dispatched", vec![text.clone()]),
        ("mark_retry", vec![each("1::bigint"), each("true"), text.clone(), text.clone()]),
        ("mark_dead", vec![text.clone(), text.clone(), text, each("false")]),
        ("release", vec![]),
    ] {
        let arguments = [vec![TOKEN.to_owned(), ids.clone()], columns].concat().join(", ");
        statement::prepare(&session, name).await;
        session.batch_execute(BEGIN_GUARDED).await.unwrap();
        let plan = statement::explain(&session, "COSTS OFF", name, &arguments).await;
        session.batch_execute("COMMIT").await.unwrap();
        assert!(!walks_the_primary_key(&plan), "{name}:\n{plan}");
    }
}

/// The budget is the measured size plus 10%.
#[tokio::test]
async fn a_message_stays_within_its_wal_budget() {
    let db = Database::fresh().await;
    // Take the best of five. Another session's snapshot can prevent page pruning, which adds WAL.
    let mut cheapest = [u64::MAX; 3];
    for _ in 0..5 {
        for (cheapest, bytes) in cheapest.iter_mut().zip(wal_of_a_message(&db).await) {
            *cheapest = bytes.min(*cheapest);
        }
    }
    let allowed = [814, 182, 350].map(|bytes| bytes + bytes / 10);
    assert!(cheapest.iter().zip(allowed).all(|(&bytes, most)| bytes <= most), "{cheapest:?}");
}

/// The WAL bytes of a message's insert, claim and mark, averaged over 500 messages.
async fn wal_of_a_message(db: &Database) -> [u64; 3] {
    db.run("TRUNCATE outbox.message").await;
    let insert = "EXPLAIN (ANALYZE, WAL)
        INSERT INTO outbox.message (destination, message_type, payload)
        SELECT 'orders', 'order.placed.v1', repeat('x', 288) FROM generate_series(1, 500)";
    let rows = db.client.query(insert, &[]).await.unwrap();
    let plan: Vec<String> = rows.iter().map(|row| row.get(0)).collect();
    let inserted = wal_bytes(&plan.join("\n"));

    let arguments = format!(
        "{TOKEN}, 'relay/1f3a9c2e', 120000, 0, 1, ARRAY['orders'], ARRAY[500], ARRAY[0], 16777216, false"
    );
    let claimed = wal_of(db, "claim", &arguments).await;
    assert_eq!(db.count("claimed").await, 500);

    let literals = "SELECT quote_literal(array_agg(id ORDER BY id)) || ', ' ||
                           quote_literal(array_agg(gen_random_uuid())) FROM outbox.message";
    let arguments = format!("{TOKEN}, {}", db.value::<String>(literals).await);
    let marked = wal_of(db, "mark_dispatched", &arguments).await;
    assert_eq!(db.count("dispatched").await, 500);
    [inserted, claimed, marked].map(|bytes| bytes / 500)
}

/// The WAL bytes of a statement, run with the store's settings.
async fn wal_of(db: &Database, name: &str, arguments: &str) -> u64 {
    let session = db.connect().await;
    statement::prepare(&session, name).await;
    session.batch_execute(BEGIN_GUARDED).await.unwrap();
    let plan = statement::explain(&session, "ANALYZE, WAL", name, arguments).await;
    session.batch_execute("COMMIT").await.unwrap();
    wal_bytes(&plan)
}

/// The bytes of the top node, which include those below it.
fn wal_bytes(plan: &str) -> u64 {
    let bytes = plan.lines().filter_map(|line| line.split("bytes=").nth(1));
    bytes.map(|bytes| bytes.trim().parse().unwrap()).max().unwrap()
}
