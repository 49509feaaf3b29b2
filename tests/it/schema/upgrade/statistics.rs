//! Columns with users' text get no statistics, but only once their old samples are gone.

use outbox_store::{SCHEMA_VERSION, Schema, roles_sql, upgrade_sql};
use outbox_tests::Database;
use url::Url;

use super::{ENQUEUE, Tool, at_version, run_psql};
use crate::cli::replay::reply;
use crate::repository::markdown::page;
use crate::schema::repair::doctor;

/// Puts the word "private" into every column that holds users' text.
const USE: &str = r#"
    INSERT INTO outbox.message (destination, message_type, payload, headers, message_group, correlation_id, traceparent, tracestate, dispatched_at)
    SELECT 'orders', 't', 'private', '{"a": "private"}', 'private', 'private', 'private', 'private', now() FROM generate_series(1, 2);
    INSERT INTO outbox.destination (name, paused_at, paused_by, pause_reason)
    SELECT gen_random_uuid(), now(), 'private', 'private' FROM generate_series(1, 2);
    SELECT outbox.cancel_replay(outbox.start_replay(request, jsonb_build_object('selection', request), 1, 0, 'private', 'private'), 'private', 'private')
    FROM generate_series(1, 2), CAST('{"message_group": "private"}' AS jsonb) AS request;
    INSERT INTO outbox.relay_bookmark SELECT (random() * 1e9)::int::text::xid8, now(), '', 0, 0, '{}', '["private"]' FROM generate_series(1, 2);
    ANALYZE"#;

async fn sampled(db: &Database) -> Vec<String> {
    db.value(
        "SELECT ARRAY(SELECT tablename || '.' || attname FROM pg_stats
                      WHERE schemaname = 'outbox' AND concat(most_common_vals, histogram_bounds) LIKE '%private%')",
    )
    .await
}

#[tokio::test]
async fn a_new_install_and_a_superusers_upgrade_have_no_samples_of_users_text() {
    let upgraded = at_version(25).await;
    upgraded.run(USE).await;
    assert_eq!(sampled(&upgraded).await.len(), 12);
    Tool::Psql.upgrade(&upgraded).await.unwrap();
    for db in [upgraded, Database::fresh().await] {
        db.run(USE).await;
        assert_eq!(sampled(&db).await, [""; 0]);
    }
}

/// An outbox that a plain owner has upgraded after this use.
async fn upgraded_by_an_owner(earlier_use: &str) -> Database {
    let db = Database::closed().await;
    let url = db.url_as("pg_read_all_stats").await;
    let owner = Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!("{} GRANT CREATE ON DATABASE {} TO {owner}", roles_sql(), db.name())).await;
    run_psql(&url, &upgrade_sql(&Schema::default(), 0, 25), &[]).await.unwrap();
    db.run(earlier_use).await;
    run_psql(&url, &upgrade_sql(&Schema::default(), 25, SCHEMA_VERSION), &[]).await.unwrap();
    db
}

#[tokio::test]
async fn groups_that_are_first_used_after_an_owners_upgrade_get_no_statistics() {
    let db = upgraded_by_an_owner(&format!("{ENQUEUE}; {ENQUEUE}; ANALYZE")).await;
    let (code, output) = doctor(&db.url_as("outbox_admin").await).await;
    assert!(code == Some(0) && !output.contains("samples"), "{output}");
    db.run(USE).await;
    assert_eq!(sampled(&db).await, [""; 0]);
}

/// Before Postgres 18, an owner could clear the group's samples only by rebuilding its indexes.
#[tokio::test]
async fn an_owner_keeps_the_groups_statistics_on_so_that_an_erasure_can_replace_its_samples() {
    let db = upgraded_by_an_owner(USE).await;
    let is_old: bool =
        db.value("SELECT current_setting('server_version_num')::integer < 180000").await;
    assert_eq!(sampled(&db).await, Vec::from_iter(is_old.then_some("message.message_group")));

    reply(&db, "erase --yes --reason request --group private", 0).await;
    assert_eq!(sampled(&db).await, [""; 0]);

    let by_hand = page("sql/upgrade/lock.sql") + &page("sql/upgrade/samples.sql");
    run_psql(&db.url(), &by_hand, &["-1"]).await.unwrap();
    db.run(USE).await;
    assert_eq!(sampled(&db).await, [""; 0]);
}
