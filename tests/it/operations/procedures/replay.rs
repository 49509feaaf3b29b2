//! "From the archive" in `docs/operating/replay.md`.

use outbox_tests::{Bucket, Database, Queue};

use crate::cli::via::runbook::reader::{Shell, blocks};

#[tokio::test]
async fn a_replay_with_the_archive_copies_the_purged_messages_and_the_tables() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, created_at, dispatched_at)
         VALUES ('orders', 't', 'archived', '2026-11-02', now() - interval '2 hours'),
                ('emails', 't', 'other', '2026-11-02', now() - interval '2 hours'),
                ('orders', 't', 'kept', '2026-11-03', now())",
    )
    .await;
    let shell =
        Shell::new(&[("DATABASE_URL", &db.url()), ("AWS_ENDPOINT_URL", &Queue::endpoint_url())]);
    let archive = bucket.archive_url();
    shell.follow(&format!("OUTBOX_RETENTION_HOURS=1 OUTBOX_ARCHIVE={archive} outbox purge")).await;

    let [replay] = blocks("docs/operating/replay.md", "From the archive");
    shell.follow(&replay.replace("s3://BUCKET/PREFIX", &archive)).await;
    let copies = "SELECT string_agg(payload, ' ' ORDER BY id) FROM outbox.message WHERE replay_id IS NOT NULL";
    assert_eq!(db.value::<String>(copies).await, "archived kept");
}
