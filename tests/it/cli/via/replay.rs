//! A replay and an erasure through the admin function. Only the CLI reads the archive.

use outbox_tests::LambdaAnswer::Run;
use outbox_tests::{Bucket, Database, Queue, ScriptedLambda};
use serde_json::{Value, json};

use super::{admin, laptop, run};
use crate::cli::replay::archive::purge;
use crate::cli::replay::sent;
use crate::cli::wake::n_wakes;

async fn reply(lambda: &ScriptedLambda, args: &str) -> Value {
    let mut command = laptop(lambda, &format!("--via shop-admin --output json {args}"));
    command.env("AWS_ENDPOINT_URL_S3", Queue::endpoint_url());
    let ended = run(command).await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    serde_json::from_str(&ended.stdout).unwrap()
}

#[tokio::test]
async fn the_table_and_the_archive_are_replayed_and_erased() {
    let (db, bucket, wakes) = tokio::join!(Database::fresh(), Bucket::create(), Queue::standard());
    sent(&db, 6).await;
    db.run(r#"UPDATE outbox.message SET headers = '{"n": 12345678901234567890.10}'"#).await;
    let first: String = db.value("SELECT message_id::text FROM outbox.message WHERE id = 1").await;
    purge(&db, &bucket).await;
    sent(&db, 3).await;
    let settings = [("OUTBOX_WAKE_QUEUE_URL", wakes.url())];
    let (_function, lambda) = admin(&db.url_as("outbox_admin").await, &settings, &[Run]).await;

    let args =
        format!("replay --group g1 --ids new --reason bug --archive {}", bucket.archive_url());
    assert_eq!(reply(&lambda, &format!("{args} --dry-run")).await["matched"], 3);
    assert_eq!(reply(&lambda, &format!("{args} --yes")).await["replayed"], 3);
    let mut of_table = laptop(&lambda, "--via shop-admin replay --since 1day --dry-run");
    of_table.env("AWS_ENDPOINT_URL_S3", Queue::endpoint_url());
    assert_eq!(run(of_table).await.code, Some(2));
    let digits =
        "SELECT count(*) FROM outbox.message WHERE headers ->> 'n' = '12345678901234567890.10'";
    assert_eq!(db.value::<i64>(digits).await, 2);
    assert!(n_wakes(&wakes).await > 0);

    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    let mut by_id =
        laptop(&lambda, &format!("--via shop-admin erase --dry-run --message-id {first}"));
    by_id.env("AWS_ENDPOINT_URL_S3", Queue::endpoint_url());
    let by_id = run(by_id).await;
    assert!(by_id.code == Some(1) && by_id.stdout.contains("--type t1"), "{}", by_id.output);
    let erased = reply(&lambda, "erase --group g1 --reason request --yes").await;
    assert_eq!((&erased["erased"], &erased["in_s3"]["archived_messages"]), (&json!(4), &json!(2)));
    let by_function = "SELECT bool_and(actor LIKE '%admin function%') FROM outbox.audit";
    assert!(db.value::<bool>(by_function).await);
}
