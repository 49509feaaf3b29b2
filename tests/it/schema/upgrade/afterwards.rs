//! After the upgrade: stored messages, privileges and the schema itself.

use outbox_store::{Repairs, Schema, bring_up_to_date, lacking_in, migrations, upgrade_sql};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Process, ScriptedS3};
use serde_json::Value;

use super::{ALL_TOOLS, ENQUEUE, Tool, at_version, grow_beyond, in_use};
use crate::database::roles::{connect_as, refused};
use crate::function::set_up;
use crate::schema::install_file::assert_same_as_a_new_install;

/// Schema version 8 generated a `UUIDv8` for a message that was enqueued without a message id.
#[tokio::test]
async fn a_stored_uuid_v8_still_deduplicates_after_the_upgrade() {
    let db = in_use().await;
    let id: uuid::Uuid = db.value("SELECT message_id FROM outbox.message").await;
    assert_eq!(id.get_version_num(), 8);
    let enqueue = format!("SELECT outbox.enqueue('orders', 't', 'again', message_id => '{id}')");
    Tool::Program.upgrade(&db).await.unwrap();
    assert_eq!(db.value::<i64>(&enqueue).await, 1);
    let insert = "INSERT INTO outbox.message (destination, message_type, payload, message_id)
                  VALUES ($1, 't', 'again', $2) ON CONFLICT (message_id, destination) DO NOTHING";
    assert_eq!(db.client.execute(insert, &[&"orders", &id]).await.unwrap(), 0);
    assert_eq!(db.client.execute(insert, &[&"events", &id]).await.unwrap(), 1);
}

#[tokio::test]
async fn old_and_new_messages_are_listed_shown_redriven_relayed_archived_and_purged_alike() {
    let (db, endpoint, s3) = (at_version(8).await, Endpoint::start(), ScriptedS3::start());
    let enqueue = async |when: &str| {
        db.run(&format!(
            "SELECT outbox.enqueue('orders', 't', 'grouped {when}', 'g');
             SELECT outbox.enqueue('orders', 't', 'dead {when}');
             UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE message_group IS NULL"
        ))
        .await;
    };
    enqueue("before").await;
    db.run(&upgrade_sql(&Schema::default(), 8, 15)).await;
    db.run("SELECT outbox.finish_upgrade(force => true)").await;
    enqueue("between").await;
    Tool::Psql.upgrade(&db).await.unwrap();
    enqueue("after").await;
    let grouped = ["grouped before", "grouped between", "grouped after"];
    let dead = ["dead after", "dead before", "dead between"];

    let (admin, relay) = (db.url_as("outbox_admin").await, db.url_as("outbox_relay").await);
    let run = async |url: &str, args: &str| {
        let mut command = set_up("outbox", url, &endpoint);
        command.args(args.split(' ')).env("OUTBOX_RETENTION_HOURS", "0");
        command.env("OUTBOX_ARCHIVE", "s3://archive/outbox").env("AWS_ENDPOINT_URL_S3", s3.url());
        let ended = Process::start(command).ended().await;
        assert_eq!(ended.code, Some(0), "{args}: {}", ended.output);
        ended.stdout
    };
    assert_eq!(run(&admin, "list --output ndjson").await.lines().count(), 6);
    for (id, payload) in [1, 3, 5].into_iter().zip(grouped) {
        assert_eq!(run(&admin, &format!("show {id} --payload-only")).await, payload);
    }
    let dead_letters = "SELECT array_agg(payload ORDER BY payload) FROM outbox.dead_letter";
    assert_eq!(db.value::<Vec<String>>(dead_letters).await, dead);

    run(&admin, "redrive --all --yes --reason mended --operator me").await;
    run(&relay, "relay --until-drained").await;
    let mut sent = endpoint.bodies();
    assert!(sent.iter().filter(|body| body.starts_with("grouped")).eq(grouped), "{sent:?}");
    sent.sort();
    assert_eq!(sent[..3], dead);

    run(&admin, "purge").await;
    let lines = s3.objects().into_values().flatten();
    let mut archived: Vec<Value> =
        lines.map(|line| serde_json::from_str::<Value>(&line).unwrap()["payload"].take()).collect();
    archived.sort_by_key(Value::to_string);
    assert_eq!(archived, sent);
    let left = "SELECT count(*) FROM outbox.message";
    assert_eq!(db.value::<i64>(left).await, 0);
}

#[tokio::test]
async fn an_upgraded_schema_is_the_same_as_a_fresh_one() {
    for tool in ALL_TOOLS {
        let db = in_use().await;
        grow_beyond(&db, 4).await;
        db.run("CREATE TABLE outbox.migration_history (version integer PRIMARY KEY)").await;
        tool.upgrade(&db).await.unwrap();
        assert_same_as_a_new_install(&db).await;
    }
}

#[tokio::test]
async fn the_upgrade_shows_no_payload_to_a_login_that_could_not_read_it() {
    for rights in [
        "ALTER DEFAULT PRIVILEGES IN SCHEMA outbox GRANT SELECT ON TABLES TO PUBLIC",
        "GRANT SELECT ON outbox.message TO PUBLIC; ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY",
    ] {
        let db = in_use().await;
        db.run(&format!("GRANT USAGE ON SCHEMA outbox TO PUBLIC; {rights}")).await;
        // The user's view keeps the two views of version 15 through the upgrade.
        db.run(&upgrade_sql(&Schema::default(), 8, 24)).await;
        db.run("CREATE VIEW mine AS SELECT FROM outbox.payload, outbox.message_with_payload").await;
        Tool::Program.upgrade(&db).await.unwrap();
        let reader = connect_as(&db, "pg_read_all_stats").await;
        refused(&reader, "SELECT FROM outbox.message_with_payload").await;
        refused(&reader, "SELECT FROM outbox.payload").await;
    }
}

#[tokio::test]
async fn logins_with_direct_grants_can_do_what_they_could_before() {
    let db = in_use().await;
    let login_with = async |rights: &str| {
        let client = connect_as(&db, "pg_read_all_stats").await;
        let row = client.query_one("SELECT session_user::text", &[]).await.unwrap();
        let login: String = row.get(0);
        db.run(&format!("GRANT USAGE ON SCHEMA outbox TO {login}")).await;
        db.run(&format!("GRANT {rights} ON outbox.message TO {login}")).await;
        client
    };
    let (writer, cleaner) = (login_with("INSERT").await, login_with("SELECT, DELETE").await);
    Tool::Psql.upgrade(&db).await.unwrap();

    let insert = "INSERT INTO outbox.message (destination, message_type, payload) VALUES ('orders', 't', 'p')";
    writer.batch_execute(insert).await.unwrap();
    let read = "SELECT FROM outbox.message_with_payload WHERE payload = 'p'";
    refused(&writer, read).await;
    refused(&writer, "SELECT FROM outbox.payload").await;
    assert_eq!(cleaner.execute(read, &[]).await.unwrap(), 2);
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    cleaner.batch_execute("DELETE FROM outbox.message").await.unwrap();
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.payload").await, 0);
}

#[tokio::test]
async fn a_schema_whose_name_needs_quotes_is_upgraded() {
    let (db, schema) = (Database::closed().await, Schema::new("My-Schema").unwrap());
    let renamed = |sql: &str| sql.replace("outbox.", "\"My-Schema\".");
    for migration in &migrations(&schema)[..8] {
        db.run(&migration.sql).await;
    }
    let beyond_4_mb = "INSERT INTO outbox.message (destination, message_type, payload)
                       SELECT 'orders', 't', repeat('x', 1500) FROM generate_series(1, 3000)";
    db.run(&renamed(beyond_4_mb)).await;
    let mut client = db.connect().await;
    assert!(bring_up_to_date(&mut client, &schema).await.unwrap().finished);
    assert_eq!(lacking_in(&client, &schema).await.unwrap(), Repairs::default());
    db.run(&renamed(ENQUEUE)).await;
    assert_eq!(db.value::<i64>(&renamed("SELECT count(payload) FROM outbox.message")).await, 3_001);
}
