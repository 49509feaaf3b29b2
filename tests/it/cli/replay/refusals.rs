//! A replay that would leave out archived messages, or repeat a renamed source's work, is refused.

use outbox_tests::{Bucket, Database, Ended, Process};
use serde_json::json;

use super::archive::purge_after;
use super::{copies, n_copies, operator, replay, run, sent};

#[tokio::test]
async fn a_range_that_starts_among_archived_messages_is_refused_and_both_ways_on_work() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 4).await;
    db.run(
        "UPDATE outbox.message SET created_at = now() - (11 - id * 2) * interval '1 day';
         UPDATE outbox.message SET dispatched_at = created_at + interval '1 hour'",
    )
    .await;
    purge_after(&db, &bucket, 6 * 24).await;
    // A longer retention brings nothing back.
    purge_after(&db, &bucket, 90 * 24).await;

    let mut advice = String::new();
    for args in ["--yes --since 14days", "--yes --sent-since 7days", "--dry-run --since 14days"] {
        let ended = run(&db, &format!("replay --reason bug --ids new {args}")).await;
        assert_eq!(ended.code, Some(2), "{}", ended.output);
        advice = ended.output;
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.replay").await, 0);

    let value_of =
        |option| advice.split_whitespace().skip_while(|it| *it != option).nth(1).unwrap();
    replay(&db, &format!("--ids new --sent-since {}", value_of("--sent-since"))).await;
    replay(&db, &format!("--ids new --since 14days --archive {}", value_of("--archive"))).await;
    assert_eq!(copies(&db).await, "3 4 1 2 3 4");
}

#[tokio::test]
async fn a_replay_whose_messages_are_archived_while_it_starts_is_cancelled() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 2).await;
    let holder = db.connect().await;
    holder.batch_execute("BEGIN; LOCK outbox.replay IN SHARE MODE").await.unwrap();
    let (ended, ()) = tokio::join!(
        run(&db, "replay --yes --reason bug --ids new --since 1day"),
        async {
            db.lock_waits(1).await;
            db.run(&format!(
            "SELECT outbox.record_place('archive', '{0}'); SELECT outbox.record_archived('{0}', now())",
            bucket.archive_url()
        ))
        .await;
            holder.batch_execute("COMMIT").await.unwrap();
        }
    );
    assert!(ended.code == Some(2) && ended.output.contains("--archive"), "{}", ended.output);
    assert!(db.value::<bool>("SELECT is_cancelled FROM outbox.replay").await);
}

#[tokio::test]
async fn what_an_earlier_releases_purge_archives_is_known_from_its_run() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 1).await;
    purge_after(&db, &bucket, 0).await;
    send_now(&db, "orders").await;
    let code =
        async |age: &str| run(&db, &format!("replay --dry-run --sent-since {age}")).await.code;
    assert_eq!(code("40m").await, Some(0));

    let report =
        json!({"archive": bucket.archive_url(), "archived": 1, "retention_seconds": 1_800});
    db.run(&format!("SELECT outbox.record_run('purge', 'old', 1, NULL, '{report}')")).await;
    assert_eq!([code("40m").await, code("20m").await], [Some(2), Some(0)]);
}

async fn assert_lacks(db: &Database, args: &str) {
    for how in ["--dry-run", "--yes"] {
        let ended = run(db, &format!("replay {how} --reason bug --ids new {args}")).await;
        let is_refused = ended.code == Some(1) && ended.output.contains("would lack");
        assert!(is_refused, "{how} {args}: {}", ended.output);
    }
    assert_eq!(n_copies(db).await, 0);
}

#[tokio::test]
async fn a_merged_replay_is_refused_if_a_recorded_archive_is_empty_missing_or_left_out() {
    let (db, bucket, empty) = tokio::join!(Database::fresh(), Bucket::create(), Bucket::create());
    sent(&db, 2).await;
    purge_after(&db, &bucket, 0).await;
    send_now(&db, "orders").await;
    let (used, empty) = (bucket.archive_url(), empty.archive_url());
    db.run(&format!("UPDATE outbox.place SET address = '{empty}' WHERE kind = 'archive'")).await;
    for filter in ["--since 1day", "--destination orders"] {
        for named in [&empty, &used] {
            assert_lacks(&db, &format!("{filter} --archive {named}")).await;
        }
    }

    db.run(&format!(
        "UPDATE outbox.place SET address = 's3://no-such-bucket-here/outbox' WHERE kind = 'archive';
         SELECT outbox.record_place('archive', '{used}')"
    ))
    .await;
    assert_lacks(&db, &format!("--since 1day --archive {used}")).await;
    replay(&db, &format!("--ids new --sent-since 30m --archive {used}")).await;
    assert_eq!(copies(&db).await, "orders");
}

#[tokio::test]
async fn a_restored_copy_does_not_take_its_table_for_the_whole_history() {
    let (mut db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 2).await;
    purge_after(&db, &bucket, 0).await;
    send_now(&db, "orders").await;
    let copy = db.copy().await;
    let args = format!("--destination orders --archive {}", bucket.archive_url());
    assert_lacks(&copy, &args).await;
    replay(&copy, &format!("--ids new {args} --other-outboxes")).await;
    replay(&copy, "--ids new --destination orders").await;
    assert_eq!(copies(&copy).await, "1 2 orders");
}

fn sources(name: &str) -> String {
    json!([{"name": name, "schema": "outbox"}]).to_string()
}

async fn as_source(db: &Database, name: &str, args: &str, code: i32) -> Ended {
    let mut command = operator(db, &format!("--source {name} {args}")).await;
    command.env("OUTBOX_SOURCES", sources(name));
    let ended = Process::start(command).ended().await;
    assert_eq!(ended.code, Some(code), "{name} {args}: {}", ended.output);
    ended
}

async fn send_now(db: &Database, destination: &str) {
    db.run(&format!(
        "INSERT INTO outbox.message (destination, message_type, payload, dispatched_at) VALUES ('{destination}', 't', '{destination}', now())"
    ))
    .await;
}

#[tokio::test]
async fn a_copy_that_takes_over_its_originals_name_does_not_leave_out_the_originals_archive() {
    let (mut db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    let archive = bucket.archive_url();
    let send_and_purge = async |db: &Database, name: &str| {
        send_now(db, "orders").await;
        let mut purge = operator(db, &format!("--source {name} purge")).await;
        purge.env("OUTBOX_SOURCES", sources(name)).env("OUTBOX_ARCHIVE", &archive);
        purge.env("OUTBOX_RETENTION_HOURS", "0");
        assert_eq!(Process::start(purge).ended().await.code, Some(0));
    };
    send_and_purge(&db, "acme").await;
    let restored = db.copy().await;
    let args = format!("{REPLAY} --ids new --destination orders --archive {archive}");

    // Under another name, it has a folder and a history of its own.
    send_and_purge(&restored, "spare").await;
    as_source(&restored, "spare", &args, 0).await;
    assert_eq!(n_copies(&restored).await, 1);

    send_and_purge(&restored, "acme").await;
    let refusal = as_source(&restored, "acme", &args, 1).await.output;
    assert!(refusal.contains("would lack") && n_copies(&restored).await == 1, "{refusal}");
}

const REPLAY: &str = "replay --yes --again --reason bug";

#[tokio::test]
async fn the_same_ids_are_refused_only_for_messages_that_were_sent_under_another_name() {
    for is_archived in [false, true] {
        let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
        let (archive, same) = (bucket.archive_url(), format!("{REPLAY} --ids same"));
        for (name, destination) in [("acme", "first"), ("apex", "second"), ("acme", "third")] {
            // It matches nothing, and only records the name.
            as_source(&db, name, &format!("{REPLAY} --ids new --type none"), 1).await;
            send_now(&db, destination).await;
        }
        let mut rest = String::new();
        if is_archived {
            let mut purge = operator(&db, "--source acme purge").await;
            purge.env("OUTBOX_SOURCES", sources("acme")).env("OUTBOX_ARCHIVE", &archive);
            purge.env("OUTBOX_RETENTION_HOURS", "0");
            assert_eq!(Process::start(purge).ended().await.code, Some(0));
            rest = format!(" --archive {archive}");
        }

        let preview = as_source(&db, "acme", &format!("replay --dry-run --type t{rest}"), 0).await;
        assert!(preview.stdout.contains("as the source apex"), "{}", preview.output);
        as_source(&db, "acme", &format!("replay --dry-run --ids same --type t{rest}"), 2).await;
        let refusal = as_source(&db, "acme", &format!("{same} --type t{rest}"), 2).await.output;
        assert_eq!(n_copies(&db).await, 0);

        let renamed_at = refusal.split(" renamed at ").nth(1).unwrap().split(". ").next().unwrap();
        as_source(&db, "acme", &format!("{same} --sent-since {renamed_at}{rest}"), 0).await;
        as_source(&db, "acme", &format!("{same} --destination first{rest}"), 0).await;
        as_source(&db, "acme", &format!("{REPLAY} --ids new --destination second{rest}"), 0).await;
        assert_eq!(copies(&db).await, "third first second");
    }
}

#[tokio::test]
async fn a_single_outbox_keeps_its_ids_only_as_the_source_default() {
    for (name, code) in [("default", 0), ("acme", 2)] {
        let db = Database::fresh().await;
        db.store().adopt().await.unwrap();
        sent(&db, 1).await;
        as_source(&db, name, &format!("{REPLAY} --ids same 1"), code).await;
    }
}

#[tokio::test]
async fn another_outboxs_messages_are_judged_by_their_folder_and_not_by_this_ones_names() {
    let (db, lost, bucket) = tokio::join!(Database::fresh(), Database::fresh(), Bucket::create());
    let archive = bucket.archive_url();
    sent(&lost, 2).await;
    let mut purge = operator(&lost, "--source acme purge").await;
    purge.env("OUTBOX_SOURCES", sources("acme")).env("OUTBOX_ARCHIVE", &archive);
    purge.env("OUTBOX_RETENTION_HOURS", "0");
    assert_eq!(Process::start(purge).ended().await.code, Some(0));

    let folder = format!("{}/acme/dispatched", archive.trim_end_matches('/'));
    let args = format!("{REPLAY} --ids same --since 1day --archive {folder} --other-outboxes");
    for (name, code) in [("apex", 2), ("acme", 0)] {
        // It matches nothing, and only records the name.
        as_source(&db, name, &format!("{REPLAY} --ids new --type none"), 1).await;
        as_source(&db, name, &args, code).await;
    }
    assert_eq!(copies(&db).await, "1 2");
}
