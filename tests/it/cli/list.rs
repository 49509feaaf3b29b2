//! `outbox list`, and the warnings of `show` and `tail` when their output is incomplete.

use outbox_tests::{Bucket, Database, Process, Queue, eventually};
use serde_json::{Value, json};

use super::{answer, command, outbox};

/// The ids that `outbox list` returns, in order.
async fn listed(db: &Database, args: &[&str]) -> Vec<i64> {
    let (page, code) = answer(db, &[&["list"], args].concat()).await;
    assert_eq!(code, Some(0), "{page}");
    ids(&page)
}

fn ids(page: &Value) -> Vec<i64> {
    page["messages"].as_array().unwrap().iter().map(|item| item["id"].as_i64().unwrap()).collect()
}

/// One message in each state: 1 dispatched, 2 dead, 3 due, 4 retrying, 5 scheduled, 6 claimed.
async fn one_of_each() -> Database {
    let db = Database::fresh().await;
    db.insert(
        6,
        "CASE i WHEN 2 THEN 'events' ELSE 'orders' END",
        "CASE i WHEN 3 THEN 'customer-7' END",
    )
    .await;
    db.run(
        "UPDATE outbox.message SET correlation_id = 'order-' || id, message_type = 'type-' || id;
         UPDATE outbox.message SET dispatched_at = now() WHERE id = 1;
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'defect', last_error_code = 'no_route' WHERE id = 2;
         UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id IN (4, 5);
         UPDATE outbox.message SET first_failed_at = now(), last_error_code = 'timeout' WHERE id = 4;
         UPDATE outbox.message SET locked_until = now() + interval '1 hour', claimed_by = 'me' WHERE id = 6",
    )
    .await;
    db
}

#[tokio::test]
async fn each_filter_returns_exactly_the_matching_messages() {
    let db = one_of_each().await;
    for (args, expected) in [
        (&[][..], &[6, 5, 4, 3, 2, 1][..]),
        (&["--status", "pending"], &[5, 4, 3]),
        (&["--status", "due"], &[3]),
        (&["--status", "retrying"], &[4]),
        (&["--status", "scheduled"], &[5]),
        (&["--status", "claimed"], &[6]),
        (&["--status", "dispatched"], &[1]),
        (&["--status", "dead"], &[2]),
        (&["--status", "dead", "--destination", "orders"], &[]),
        (&["--destination", "events"], &[2]),
        (&["--destination", "orders", "--status", "pending"], &[5, 4, 3]),
        (&["--type", "type-4"], &[4]),
        (&["--group", "customer-7"], &[3]),
        (&["--group", "customer-7", "--status", "due"], &[3]),
        (&["--correlation-id", "order-5"], &[5]),
        (&["--code", "timeout"], &[4]),
        (&["--code", "no_route", "--status", "dead"], &[2]),
        (&["--correlation-id", "order-5", "--code", "timeout"], &[]),
    ] {
        assert_eq!(listed(&db, args).await, expected, "{args:?}");
    }
    let message_id: String =
        db.value("SELECT message_id::text FROM outbox.message WHERE id = 4").await;
    assert_eq!(listed(&db, &["--message-id", &message_id]).await, [4]);
}

#[tokio::test]
async fn a_list_tells_waiting_messages_apart_says_when_they_are_due_and_marks_copies() {
    let db = one_of_each().await;
    db.run("UPDATE outbox.message SET replay_id = 9 WHERE id = 3").await;
    let shown = outbox(&db.url(), &["list", "--status", "pending"]).await.stdout;
    let expected = [["scheduled", " in "], ["retrying", " in "], ["replay 9", " ago"]];
    assert_eq!(shown.lines().count(), 5, "{shown}");
    for (line, texts) in shown.lines().skip(2).zip(expected) {
        assert!(texts.iter().all(|text| line.contains(text)), "{shown}");
    }

    let (page, _) = answer(&db, &["list", "--replay", "9"]).await;
    let copy = &page["messages"][0];
    assert_eq!(ids(&page), [3]);
    assert_eq!(
        json!([copy["status"], copy["pending_status"], copy["replay_id"]]),
        json!(["pending", "due", 9])
    );
}

#[tokio::test]
async fn an_excerpt_stays_one_line_of_text_and_is_in_json_only_on_request() {
    let db = Database::fresh().await;
    db.pending(1).await;
    db.set_payloads(r"E'\u001b]0;x\u0007\n\u202e\u2066 4711\r\u009b2J'", "true").await;
    let search = ["list", "--payload-matches", "4711"];
    let shown = outbox(&db.url(), &search).await.stdout;
    assert_eq!(shown.lines().last(), Some(r"    \u{1b}]0;x\u{7}\n\u{202e}\u{2066} 4711\r\u{9b}2J"));

    assert!(answer(&db, &search).await.0["messages"][0].get("excerpt").is_none());
    let (page, _) = answer(&db, &[&search[..], &["--excerpts"]].concat()).await;
    assert_eq!(page["messages"][0]["excerpt"]["found"], "4711");
}

#[tokio::test]
async fn an_empty_list_says_if_nothing_has_its_destination() {
    let db = one_of_each().await;
    for (name, is_unknown) in [("order.*", true), ("events", false)] {
        let ended = outbox(&db.url(), &["list", "--status", "due", "--destination", name]).await;
        assert_eq!(ended.output.contains("one exact name"), is_unknown, "{}", ended.output);
    }
}

#[tokio::test]
async fn show_names_the_unsent_copies_of_a_message_and_says_if_its_search_was_cut() {
    let db = Database::fresh().await;
    db.pending(5).await;
    db.run(
        "UPDATE outbox.message SET replay_id = 9, available_at = now(), sent_as = (SELECT message_id FROM outbox.message WHERE id = 1)
         WHERE id BETWEEN 2 AND 4;
         UPDATE outbox.message SET dispatched_at = now() WHERE id <= 2;
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'too_large' WHERE id = 4",
    )
    .await;
    let (shown, _) = answer(&db, &["show", "1"]).await;
    assert_eq!(ids(&json!({"messages": shown["copies"]})), [3, 4]);
    assert!(shown.get("copies_are_cut").is_none());
    let message_id = shown["messages"][0]["message_id"].as_str().unwrap();
    assert_eq!(listed(&db, &["--message-id", message_id]).await, [1]);

    db.fill(5_001, "destination, available_at", "'reminders', now() + interval '1 day'").await;
    let shown = outbox(&db.url(), &["show", message_id]).await.stdout;
    for text in ["message 4 to orders, by replay 9: dead (too_large)", "copies was cut"] {
        assert!(shown.contains(text), "{shown}");
    }
}

#[tokio::test]
async fn show_warns_of_missing_copies_only_if_a_replay_has_run() {
    let db = Database::fresh().await;
    db.fill(2, "destination, dispatched_at", "'orders', now() - interval '1 minute'").await;
    db.fill(5_001, "destination, available_at", "'reminders', now() + interval '1 day'").await;
    let warns = async || outbox(&db.url(), &["show", "1"]).await.stdout.contains("copies was cut");
    assert!(!warns().await);
    answer(&db, &["replay", "2", "--ids", "same", "--reason", "lost", "--yes"]).await;
    assert!(warns().await);
}

#[tokio::test]
async fn a_list_can_be_paged_in_both_directions() {
    let db = Database::fresh().await;
    db.pending(7).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id < 4").await;
    for (direction, status, expected) in [
        (&[][..], &[][..], [7, 6, 5, 4, 3, 2, 1].to_vec()),
        (&["--oldest-first"], &[], [1, 2, 3, 4, 5, 6, 7].to_vec()),
        (&[], &["--status", "pending"], [7, 6, 5, 4].to_vec()),
        (&["--oldest-first"], &["--status", "pending"], [4, 5, 6, 7].to_vec()),
    ] {
        let mut all = Vec::new();
        let mut after = None;
        loop {
            let after_id = after.map(|id: i64| id.to_string());
            let mut args = [&["list", "--limit", "3"], direction, status].concat();
            args.extend(after_id.iter().flat_map(|id| ["--after", id.as_str()]));
            let (page, _) = answer(&db, &args).await;
            all.extend(ids(&page));
            after = page["next"].as_i64();
            if after.is_none() {
                break;
            }
        }
        assert_eq!(all, expected, "{direction:?} {status:?}");
    }
}

#[tokio::test]
async fn since_and_until_accept_an_age_or_a_timestamp() {
    let db = Database::fresh().await;
    db.pending(3).await;
    db.run(
        "UPDATE outbox.message SET created_at = now() - interval '3 hours' WHERE id = 1;
         UPDATE outbox.message SET created_at = '2026-01-02T03:04:05Z' WHERE id = 2",
    )
    .await;
    for (args, expected) in [
        (&["--since", "1h"][..], &[3][..]),
        (&["--since", "4h", "--until", "2h"], &[1]),
        (&["--since", "2026-01-02T03:04:05Z", "--until", "2026-01-02T03:04:06Z"], &[2]),
        (&["--until", "1h", "--status", "due"], &[2, 1]),
    ] {
        assert_eq!(listed(&db, args).await, expected, "{args:?}");
    }
}

/// The scan must cross several windows of ids to reach the second match.
#[tokio::test]
async fn a_filter_without_an_index_finds_matches_at_both_ends_of_a_large_table() {
    let db = Database::fresh().await;
    db.insert(15_000, "'orders'", "NULL").await;
    db.run("UPDATE outbox.message SET correlation_id = 'order-42' WHERE id IN (3, 14999)").await;
    assert_eq!(listed(&db, &["--correlation-id", "order-42"]).await, [14_999, 3]);
    let oldest = ["--correlation-id", "order-42", "--oldest-first", "--limit", "1"];
    assert_eq!(listed(&db, &oldest).await, [3]);
}

/// Row security makes four late rows take six seconds each, and refuses to read an early one.
#[tokio::test]
async fn a_search_reaches_its_hour_in_a_table_that_is_too_large_to_read_in_time() {
    let db = Database::fresh().await;
    let at = "timestamptz '2020-01-01 00:00Z' + i * interval '1 minute'";
    let values = format!("'orders', 'relay', {at}, {at}");
    db.fill(26_000, "destination, claimed_by, created_at, dispatched_at", &values).await;
    db.set_payloads("'order 4711'", "id IN (2950, 6000, 25990)").await;
    db.run(
        "UPDATE outbox.message SET created_at = '2020-01-03 01:30Z' WHERE id IN (6000, 25990);
         ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY slow ON outbox.message USING (CASE
             WHEN id IN (7000, 12000, 17000, 22000) THEN pg_sleep(6)::text = '' ELSE 1 / (id - 500) < 2 END)",
    )
    .await;
    let url = db.url_as("outbox_admin").await;
    let list = async |more: &str| {
        let args = format!(
            "list --since 2020-01-03T01:00Z --until 2020-01-03T02:00Z --payload-contains {more}"
        );
        outbox(&url, &args.split(' ').collect::<Vec<_>>()).await
    };

    let (found, missing) = tokio::join!(list("4711 --output json"), list("4712"));
    let page: Value = serde_json::from_str(&found.stdout).expect(&found.output);
    assert_eq!((ids(&page), &page["ended_early"]), (vec![25_990, 2_950], &json!(true)));
    let go_on = format!("--after {}", page["next"]);
    assert!(found.output.contains(&go_on), "{}", found.output);
    assert!(
        missing.stdout.contains("unread") && !missing.stdout.contains("no message matches"),
        "{}",
        missing.output
    );

    // With enough time, it skips nothing.
    db.run("ALTER POLICY slow ON outbox.message USING (1 / (id - 500) < 2)").await;
    for (more, expected) in
        [(go_on.as_str(), &[6_000, 2_950][..]), ("--oldest-first", &[2_950, 6_000, 25_990])]
    {
        let ended = list(&format!("4711 --output json {more}")).await;
        let page: Value = serde_json::from_str(&ended.stdout).expect(&ended.output);
        assert_eq!((ids(&page).as_slice(), &page["next"]), (expected, &Value::Null));
    }
}

#[tokio::test]
async fn piped_output_has_no_payloads_headers_or_escape_codes() {
    let db = one_of_each().await;
    db.run("UPDATE outbox.message SET payload = 's3cret', headers = '{\"k\": \"s3cret\"}', message_type = E'a\\u001b[31m\\nb'")
        .await;
    for form in ["table", "json", "ndjson"] {
        let ended = outbox(&db.url(), &["list", "--output", form]).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        assert!(
            !ended.output.contains("s3cret") && !ended.output.contains('\u{1b}'),
            "{}",
            ended.output
        );
    }
    let ended = outbox(&db.url(), &["list", "--status", "dead"]).await;
    let expected = "2   dead    events       a\\u{1b}[31m\\nb  -      0";
    assert!(ended.stdout.contains(expected), "{}", ended.output);
    assert!(ended.stdout.contains("outbox show ID"), "{}", ended.output);
    let ended = outbox(&db.url(), &["list", "--output", "ndjson", "--limit", "2"]).await;
    let lines: Vec<Value> =
        ended.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((&lines[0]["id"], &lines[1]["id"], lines.len()), (&json!(6), &json!(5), 2));
}

#[tokio::test]
async fn a_list_suggests_the_next_page_in_every_format_only_if_it_is_truncated() {
    let db = Database::fresh().await;
    db.pending(3).await;
    for form in ["table", "json", "ndjson"] {
        for (limit, n_notes) in [("2", 1), ("4", 0)] {
            let ended = outbox(&db.url(), &["list", "--limit", limit, "--output", form]).await;
            assert_eq!(ended.output.matches("--after 2").count(), n_notes, "{}", ended.output);
            assert!(form == "table" || !ended.stdout.contains("--after"), "{}", ended.stdout);
        }
    }
}

#[tokio::test]
async fn show_says_in_every_format_if_it_omits_older_audit_entries() {
    let db = Database::fresh().await;
    db.pending(1).await;
    for (n_more, is_cut) in [(19, false), (2, true)] {
        db.run(&format!(
            "INSERT INTO outbox.audit (actor, action, n_messages, reason)
             SELECT 'ada', 'postpone', 1, 'test' FROM generate_series(1, {n_more})"
        ))
        .await;
        for form in ["table", "json", "ndjson"] {
            let ended = outbox(&db.url(), &["show", "1", "--output", form]).await;
            assert_eq!(ended.output.contains("may be incomplete"), is_cut, "{}", ended.output);
            assert_eq!(ended.stdout.contains("audit_is_cut"), is_cut && form != "table");
        }
    }
}

#[tokio::test]
async fn tail_warns_if_it_cannot_follow_every_message() {
    let db = Database::fresh().await;
    db.pending(501).await;
    let tail = Process::start(command(&db.url(), &["tail", "--output", "ndjson"]));
    eventually("the note", async || tail.output().contains("may be missing").then_some(())).await;
}

#[tokio::test]
async fn a_range_that_begins_before_the_table_says_where_purged_messages_are() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, created_at, dispatched_at)
         SELECT 'orders', 't', '{}', at, at FROM unnest(ARRAY[30, 3]) AS days, LATERAL (SELECT now() - days * interval '1 day') AS old (at)",
    )
    .await;
    let note = async |filter: &str| {
        let page = super::replay::reply(&db, &format!("list {filter}"), 0).await;
        page["purged"].as_str().unwrap_or_default().to_owned()
    };
    assert_eq!(note("--since 40d").await, "");

    let mut purge = command(&db.url(), &["purge"]);
    purge.env("OUTBOX_RETENTION_HOURS", "168").env("OUTBOX_ARCHIVE", bucket.archive_url());
    purge.env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let purged = Process::start(purge).ended().await;
    assert_eq!(purged.code, Some(0), "{}", purged.output);
    for range in ["--since 40d", "--until 20d"] {
        assert!(note(range).await.contains(bucket.name()), "{range}");
    }
    assert_eq!(note("--since 2d").await, "");
}
