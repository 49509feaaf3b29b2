//! `outbox erase`, with an operator's login.

mod copies;
mod database;
mod denying;
mod downloads;
mod in_s3;
mod new_ids;
mod read_ahead;
mod selections;

use outbox_tests::{Bucket, Database, Process, Queue};
use serde_json::json;

use super::command;
use super::replay::archive::purge;
use super::replay::{reply, run};

const SECRET: &str = "ada@example.com";

/// A sent, a dead and a pending message of the group `ada`, and a sent one of another group.
async fn customers(db: &Database) {
    db.run(&format!(
        "INSERT INTO outbox.message (destination, message_type, message_group, correlation_id, payload, headers)
         SELECT 'orders', 't', name, 'of-' || name, repeat(text, 200), jsonb_build_object('to', text)
         FROM (VALUES ('ada', '{SECRET}'), ('ada', '{SECRET}'), ('ada', '{SECRET}'), ('bob', 'bob')) AS given (name, text);
         UPDATE outbox.message SET dispatched_at = now() WHERE id IN (1, 4);
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error = 'bad value {SECRET}' WHERE id = 2"
    ))
    .await;
}

/// The tables of the outbox that have this text in any row.
async fn tables_with(db: &Database, text: &str) -> Vec<String> {
    db.value(&format!(
        "SELECT ARRAY(SELECT tablename::text FROM pg_tables WHERE schemaname = 'outbox'
                      AND query_to_xml(format('SELECT t::text FROM outbox.%I AS t', tablename), true, true, '')::text LIKE '%{text}%')"
    ))
    .await
}

#[tokio::test]
async fn erased_text_is_in_no_table_or_output_and_pending_messages_are_listed() {
    for selection in ["--group ada", "--correlation-id of-ada"] {
        let db = Database::fresh().await;
        customers(&db).await;
        let preview = reply(&db, &format!("erase --dry-run {selection}"), 1).await;
        assert_eq!((&preview["erased"], &preview["waiting_ids"]), (&json!(2), &json!([3])));
        assert_eq!(db.value::<i64>("SELECT count(erased_at) FROM outbox.message").await, 0);

        let args = format!("erase --yes --reason request {selection}");
        let ended = run(&db, &args).await;
        assert_eq!(ended.code, Some(1), "{}", ended.output);
        assert!(!ended.output.contains(SECRET), "{}", ended.output);
        let suggested = ended.stdout.lines().find_map(|line| line.strip_prefix("  outbox "));
        reply(&db, &format!("{} --yes", suggested.unwrap()), 0).await;

        assert_eq!(tables_with(&db, SECRET).await, [""; 0]);
        assert_eq!(tables_with(&db, "bobbob").await, ["message"]);
        let again = reply(&db, &args, 0).await;
        assert_eq!((&again["erased"], &again["erased_before"]), (&json!(0), &json!(2)));
        let audit = "SELECT array_agg(n_messages ORDER BY id) FROM outbox.audit
                     WHERE action = 'erase' AND selection::text !~ '(\"|of-)ada\"' AND selection::text LIKE '%_sha256%'";
        assert_eq!(db.value::<Vec<i64>>(audit).await, [0, 2, 0]);
    }
}

#[tokio::test]
async fn an_erased_dead_message_can_only_be_discarded() {
    let db = Database::fresh().await;
    customers(&db).await;
    reply(&db, "erase --yes --reason request --group ada", 1).await;
    assert_eq!(reply(&db, "redrive 2 --reason r", 1).await["redriven"], 0);
    let by_hand = "UPDATE outbox.message SET dead_at = NULL, dead_reason = NULL WHERE id = 2";
    let refusal = db.client.batch_execute(by_hand).await.unwrap_err();
    assert!(refusal.as_db_error().unwrap().message().contains("was erased"), "{refusal:?}");
    assert_eq!(reply(&db, "discard --code erased --reason r --yes", 0).await["discarded"], 1);
}

#[tokio::test]
async fn a_discard_finds_an_erased_message_by_its_name_and_keeps_that_name_out_of_the_audit() {
    for selection in ["--group ada", "--correlation-id of-ada"] {
        let db = Database::fresh().await;
        customers(&db).await;
        db.run("DELETE FROM outbox.message WHERE id = 3").await;
        reply(&db, &format!("erase --yes --reason request {selection}"), 0).await;
        let discard = reply(&db, &format!("discard --yes --reason r {selection}"), 0).await;
        assert_eq!(discard["discarded"], 1);
        let audit: String =
            db.value("SELECT selection::text FROM outbox.audit WHERE action = 'discard'").await;
        assert!(audit.contains("erased:"), "{audit}");
    }
}

#[tokio::test]
async fn the_dry_run_of_a_redrive_counts_erased_messages_apart() {
    for filter in ["--all", "--group ada", "2 3", "--destination orders --to other"] {
        let db = Database::fresh().await;
        customers(&db).await;
        reply(&db, "erase --yes --reason request --group ada", 1).await;
        let only_erased = run(&db, &format!("redrive --dry-run {filter}")).await;
        let text = &only_erased.output;
        assert!(text.contains("leaves out 1 message: an erased"), "{text}");
        assert!(only_erased.code == Some(1) && !text.contains("no dead message matches"), "{text}");

        db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = 3")
            .await;
        let code = i32::from(filter == "2 3");
        let count = reply(&db, &format!("redrive --dry-run {filter}"), code).await;
        assert_eq!([&count["matched"], &count["erased"]], [1, 1], "{filter}");
        let done = reply(&db, &format!("redrive --yes --reason r {filter}"), 1).await;
        assert_eq!([&done["redriven"], &done["skipped"]], [1, 1], "{filter}");
    }
}

#[tokio::test]
async fn a_list_by_either_name_mentions_an_erasure_by_both() {
    let db = Database::fresh().await;
    customers(&db).await;
    run(&db, "erase --yes --reason request --group ada --correlation-id of-ada").await;
    for (filter, named) in [("--group ada", "group"), ("--correlation-id of-ada", "correlation id")]
    {
        let page = reply(&db, &format!("list {filter}"), 0).await;
        let clue = page["clues"][0]["text"].as_str().unwrap_or_default();
        assert!(clue.ends_with(&format!("named this {named}: request")), "{page}");
    }
}

#[tokio::test]
async fn a_large_group_with_sparse_ids_is_fully_erased_but_only_in_the_given_destination() {
    let db = Database::fresh().await;
    db.run(
        "INSERT INTO outbox.message (id, destination, message_type, message_group, payload, dispatched_at)
         SELECT i * 97 - 5000, CASE WHEN i % 4 = 0 THEN 'other' ELSE 'orders' END, 't', 'ada', 'text', now()
         FROM generate_series(1, 2000) AS i",
    )
    .await;
    let erased =
        reply(&db, "erase --yes --reason request --group ada --destination orders", 0).await;
    assert_eq!([&erased["erased"], &erased["elsewhere"]], [1_500, 500]);
    let left =
        "SELECT string_agg(DISTINCT destination, ' ') FROM outbox.message WHERE payload <> ''";
    assert_eq!(db.value::<String>(left).await, "other");
    let audit: outbox_ops::AuditPage =
        crate::operations::run_as(&db.store(), "ada", serde_json::json!({"command": "audit"}))
            .await;
    assert_eq!(audit.entries[0].n_messages, 1_500);
}

/// How many versions in the bucket have this text.
async fn n_versions_with(bucket: &Bucket, text: &str) -> usize {
    bucket.versions().await.iter().filter(|version| version.text.contains(text)).count()
}

fn s3() -> aws_sdk_s3::Client {
    let config = aws_sdk_s3::config::Builder::from(&Queue::sdk_config()).force_path_style(true);
    aws_sdk_s3::Client::from_conf(config.build())
}

/// Where the large bodies go. It is beside the archive, which a purge would refuse among them.
fn place_in(bucket: &Bucket) -> String {
    format!("s3://{}/bodies", bucket.name())
}

/// Sends a large message of `ada` and one of `bob`, whose bodies go to that bucket.
async fn send_large(db: &Database, bodies: &Bucket, queue: &Queue) {
    db.run(&format!(
        "SELECT outbox.enqueue('orders', 't', repeat(text, 999), name) FROM (VALUES ('ada', '{SECRET}'), ('bob', 'bob')) AS given (name, text)"
    ))
    .await;
    send(db, bodies, queue).await;
}

async fn send(db: &Database, bodies: &Bucket, queue: &Queue) {
    let orders =
        json!({"target": queue.url(), "claim_check": place_in(bodies), "claim_check_above": 2048});
    let mut relay = command(&db.url_as("outbox_relay").await, &["relay", "--until-drained"]);
    relay.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
    relay.env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let ended = Process::start(relay).ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
}

#[tokio::test]
async fn the_copies_in_s3_are_found_without_a_setting_and_erased() {
    let (db, archive, bodies, queue) =
        tokio::join!(Database::fresh(), Bucket::create(), Bucket::create(), Queue::standard());
    send_large(&db, &bodies, &queue).await;
    purge(&db, &archive).await;
    send_large(&db, &bodies, &queue).await;
    let n_bodies = async || {
        s3().list_objects_v2().bucket(bodies.name()).send().await.unwrap().contents().len()
    };

    let named = run(&db, "erase --yes --reason request --group ada --skip-s3").await;
    for place in [archive.archive_url(), place_in(&bodies)] {
        assert!(named.stdout.contains(&place), "{}", named.output);
    }
    assert_eq!((named.code, n_bodies().await), (Some(1), 4));

    let erased = reply(&db, "erase --yes --reason request --group ada", 0).await;
    let expected = json!({"archived_messages": 1, "bodies": 2, "left": [], "n_left": 0});
    assert_eq!((&erased["in_s3"], n_bodies().await), (&expected, 2));

    purge(&db, &archive).await;
    let lines: Vec<_> = archive.objects().await.into_values().flatten().collect();
    assert_eq!(lines.iter().map(|line| line.contains("bobbob")).collect::<Vec<_>>(), [true; 2]);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.message").await, 0);

    reply(&db, "erase --yes --reason request --group bob", 0).await;
    assert_eq!((archive.objects().await.len(), n_bodies().await), (0, 0));
}

#[tokio::test]
async fn a_later_erasure_deletes_a_body_left_by_skip_s3_even_after_its_row_is_purged() {
    let (db, archive, bodies, queue) =
        tokio::join!(Database::fresh(), Bucket::create(), Bucket::create(), Queue::standard());
    send_large(&db, &bodies, &queue).await;
    reply(&db, "erase --yes --reason request --group ada --skip-s3", 1).await;
    purge(&db, &archive).await;
    let erased = reply(&db, "erase --yes --reason request --group ada", 0).await;
    assert_eq!(erased["in_s3"]["bodies"], 1);
}

#[tokio::test]
async fn a_body_from_before_a_redrive_with_a_new_id_is_deleted_too() {
    let (db, archive, bodies, queue) =
        tokio::join!(Database::fresh(), Bucket::create(), Bucket::create(), Queue::standard());
    send_large(&db, &bodies, &queue).await;
    db.run(
        "UPDATE outbox.message SET dispatched_at = NULL, dead_at = now(), dead_reason = 'refused'",
    )
    .await;
    reply(&db, "redrive 1 2 --new-dedup-id --reason r --yes", 0).await;
    send(&db, &bodies, &queue).await;

    let in_table = reply(&db, "erase --yes --reason request --group ada", 0).await;
    purge(&db, &archive).await;
    let in_archive = reply(&db, "erase --yes --reason request --group bob", 0).await;
    assert_eq!([&in_table["in_s3"]["bodies"], &in_archive["in_s3"]["bodies"]], [2, 2]);
}

#[tokio::test]
async fn a_replay_skips_erased_messages_even_if_a_copy_remains() {
    for selection in ["--group ada", "--correlation-id of-ada", "--group ada --destination orders"]
    {
        let (db, archive) = tokio::join!(Database::fresh(), Bucket::create());
        customers(&db).await;
        purge(&db, &archive).await;
        reply(&db, &format!("erase --yes --reason request --skip-s3 {selection}"), 1).await;
        // These match nothing: `bob` is not a correlation id, and has no message for `other`.
        for other in ["--correlation-id bob", "--group bob --destination other"] {
            reply(&db, &format!("erase --yes --reason request --skip-s3 {other}"), 1).await;
        }
        db.run(
            "SELECT outbox.enqueue('orders', 't', 'later', 'ada', correlation_id => 'of-ada');
             UPDATE outbox.message SET dispatched_at = now() WHERE dead_at IS NULL",
        )
        .await;

        let replay = "replay --yes --reason bug --ids new --type t";
        reply(&db, &format!("{replay} --archive {}", archive.archive_url()), 0).await;
        reply(&db, replay, 0).await;
        let copies = "SELECT array_agg(left(payload, 5) ORDER BY id) FROM outbox.message WHERE replay_id IS NOT NULL";
        assert_eq!(db.value::<Vec<String>>(copies).await, ["bobbo", "later"]);
    }
}

#[tokio::test]
async fn s3_failures_are_reported_and_the_table_is_still_erased() {
    let (db, archive) = tokio::join!(Database::fresh(), Bucket::versioned());
    customers(&db).await;
    db.run("DELETE FROM outbox.message WHERE id = 3").await;
    purge(&db, &archive).await;

    let wrong_places =
        format!("--bodies s3://no-such-bucket-here --archive {}-typo", archive.archive_url());
    let ended = run(&db, &format!("erase --yes --reason request --group ada {wrong_places}")).await;
    for named in
        ["s3://no-such-bucket-here/", "NoSuchBucket", "keeps its lines", "there is no archive at"]
    {
        assert!(ended.stdout.contains(named), "{}", ended.output);
    }
    assert_eq!(ended.code, Some(1));
    assert_eq!(tables_with(&db, SECRET).await, [""; 0]);

    reply(&db, "erase --yes --reason request --group ada", 0).await;
    assert_eq!(
        (n_versions_with(&archive, SECRET).await, n_versions_with(&archive, "bobbob").await),
        (0, 1)
    );
}

#[tokio::test]
async fn a_mistyped_archive_stops_no_erasure_but_a_used_one_that_is_missing_does() {
    const MISSING: &str = "s3://no-such-bucket-here/outbox";
    const ERASE: &str = "erase --yes --reason request --group bob";
    let (db, archive) = tokio::join!(Database::fresh(), Bucket::create());
    customers(&db).await;
    let mut mistyped = super::replay::operator(&db, "purge").await;
    mistyped.env("OUTBOX_ARCHIVE", MISSING).env("OUTBOX_RETENTION_HOURS", "0");
    assert_eq!(Process::start(mistyped).ended().await.code, Some(1));
    purge(&db, &archive).await;

    let ended = run(&db, ERASE).await;
    let headline =
        "erased the payloads and headers of 0 messages in the table and 1 in the archive";
    assert!(ended.code == Some(0) && ended.stdout.starts_with(headline), "{}", ended.output);
    reply(&db, &format!("{ERASE} --archive {MISSING}"), 1).await;
    drop(archive);
    assert!(reply(&db, ERASE, 1).await["in_s3"]["left"].to_string().contains("NoSuchBucket"));
}

#[tokio::test]
async fn an_archived_object_that_another_erasure_has_rewritten_is_not_overwritten() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    customers(&db).await;
    purge(&db, &bucket).await;
    let archive = bucket.archive();
    let object = archive.list().await.unwrap().remove(0);
    let read = archive.read(&object).await.unwrap();
    assert!(archive.keep_only(&object, &read, &["first"]).await.unwrap());
    assert_eq!(archive.keep_only(&object, &read, &["second"]).await, Ok(false));
    assert_eq!(archive.read(&object).await.unwrap().text, "first\n");
}
