//! Upgrading from schema version 19. Most tests use psql, because the repairs of `outbox migrate`
//! would hide a mistake in the migration.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows.

use outbox_store::{SCHEMA_VERSION, Schema, roles_sql, upgrade_sql};
use outbox_tests::{Database, eventually};
use url::Url;

use super::{ALL_TOOLS, ENQUEUE, Tool, at_version, run_psql};
use crate::database::roles::{connect_as, refused};
use crate::repository::markdown::page;
use crate::schema::install_file::assert_same_as_a_new_install;
use crate::schema::repair::doctor;

const USUAL_ENQUEUE: &str = r#"SELECT outbox.enqueue('orders', 't', repeat('p', 2000), 'g', md5('once')::uuid, '{"a": "b"}')"#;
const BOUNDS: &str = "SELECT count(*) FROM outbox.bounds(NULL)";
const SAMPLED: &str = "SELECT ARRAY(SELECT attname::text FROM pg_stats
                       WHERE tablename = 'message' AND attname IN ('payload', 'headers', 'last_error'))";

#[tokio::test]
async fn every_tool_removes_the_bookmark_and_the_payload_samples_in_pg_stats() {
    for tool in ALL_TOOLS {
        let db = with_a_bookmark().await;
        db.run("ANALYZE outbox.message").await;
        tool.upgrade(&db).await.unwrap();
        let is_gone = "SELECT pg_sequence_last_value('outbox.late_below') = 0
                       AND NOT EXISTS (SELECT FROM outbox.relay_bookmark)";
        assert!(db.value::<bool>(is_gone).await, "{tool:?}");
        assert_eq!(db.value::<i64>(BOUNDS).await, 1);
        db.run("ANALYZE outbox.message").await;
        assert_eq!(db.value::<Vec<String>>(SAMPLED).await, [""; 0]);
        assert_no_difference(&db).await;
    }
}

/// Calls of the old functions resume after the upgrade commits, and then call the new schema's
/// functions.
#[tokio::test]
async fn producers_that_wait_for_the_upgrade_succeed() {
    let many = r#"SELECT outbox.enqueue_many('[{"destination": "orders", "message_type": "t", "payload": "p"}]')"#;
    let typed =
        "SELECT outbox.enqueue('orders', 't', to_jsonb(n), n) FROM generate_series(1, 2) AS n";
    let cancels = "SELECT outbox.cancel('orders', gen_random_uuid()) FROM generate_series(1, 2)";
    let of_19 =
        [ENQUEUE, USUAL_ENQUEUE, many, "SELECT outbox.reschedule(1, now())", typed, cancels];
    for (version, calls) in
        [(15_u8, &of_19[..2]), (19, &of_19[..]), (21, &of_19[..]), (22, &of_19[..])]
    {
        let db = at_version(version.into()).await;
        let mut producers = Vec::new();
        for call in calls {
            let producer = connect_as(&db, "outbox_producer").await;
            producer.batch_execute(call).await.unwrap();
            producers.push((producer, call));
            // A new connection has no plans yet, so it waits at an earlier point.
            producers.push((connect_as(&db, "outbox_producer").await, call));
        }
        let migrator = db.connect().await;
        migrator.batch_execute("BEGIN; LOCK outbox.message, outbox.destination").await.unwrap();
        let waiting = producers.iter().map(|(producer, call)| producer.batch_execute(call));
        let (called, ()) = tokio::join!(futures_util::future::try_join_all(waiting), async {
            db.lock_waits(producers.len().try_into().unwrap()).await;
            let upgrade = upgrade_sql(&Schema::default(), version.into(), SCHEMA_VERSION);
            migrator.batch_execute(&format!("{upgrade} COMMIT")).await.unwrap();
        });
        called.unwrap();
    }
}

/// A relay reads the sequence before the messages, and the migration locks them in the other order.
#[tokio::test]
async fn the_upgrade_does_not_deadlock_with_a_relay_that_holds_the_sequence() {
    let db = with_a_bookmark().await;
    let relay = connect_as(&db, "outbox_relay").await;
    relay.batch_execute("BEGIN; SELECT pg_sequence_last_value('outbox.late_below')").await.unwrap();
    let (upgraded, ()) = tokio::join!(Tool::Psql.upgrade(&db), async {
        let pauses = "SELECT min(pid) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'";
        eventually("the migration to pause", async || db.value::<Option<i32>>(pauses).await).await;
        relay.batch_execute(&format!("{BOUNDS}; COMMIT")).await.unwrap();
    });
    upgraded.unwrap();
    assert_same_as_a_new_install(&db).await;
}

/// The owner's views stay as they were. Ours only gains `enqueued_as` and `payload_bytes`.
#[tokio::test]
async fn an_upgrade_by_the_owner_clears_payloads_from_pg_stats_without_a_table_scan() {
    let (db, owner) = analyzed_with_an_owner().await;
    let view = "CREATE VIEW outbox.mine WITH (security_barrier) AS SELECT destination, payload FROM outbox.message";
    run_psql(&owner, view, &[]).await.unwrap();
    let kept = "SELECT ARRAY(
                    SELECT concat(relname, reloptions, regexp_replace(pg_get_viewdef(oid), ',[^,]*(enqueued_as|payload_bytes)', '', 'g'))
                    FROM pg_class WHERE relname IN ('mine', 'dead_letter')
                    UNION SELECT concat(attstorage, attcompression) FROM pg_attribute
                    WHERE attrelid = 'outbox.message'::regclass AND attname = 'payload' ORDER BY 1)";
    let before: Vec<String> = db.value(kept).await;
    upgrade_without_a_scan(&owner).await;
    assert_eq!(db.value::<Vec<String>>(SAMPLED).await, [""; 0]);
    assert_eq!(db.value::<Vec<String>>(kept).await, before);
    assert_no_difference(&db).await;
}

/// The *samples* are the header values that `ANALYZE` has copied into `pg_stats`.
#[tokio::test]
async fn an_index_on_the_headers_is_not_rebuilt_and_doctor_notes_the_remaining_samples() {
    let (db, owner) = analyzed_with_an_owner().await;
    db.run("CREATE INDEX mine ON outbox.message ((headers ->> 'tenant'))").await;
    upgrade_without_a_scan(&owner).await;
    let stay: bool =
        db.value("SELECT current_setting('server_version_num')::integer < 180000").await;
    assert_eq!(db.value::<Vec<String>>(SAMPLED).await.len(), usize::from(stay));
    let (code, output) = doctor(&db.url_as("outbox_admin").await).await;
    assert_eq!(
        (code, output.contains("message.headers have old samples")),
        (Some(0), stay),
        "{output}"
    );

    let by_hand = page("sql/upgrade/lock.sql") + &page("sql/upgrade/samples.sql");
    run_psql(&owner, &format!("DROP INDEX outbox.mine; {by_hand}"), &["-1"]).await.unwrap();
    assert_no_difference(&db).await;
}

#[tokio::test]
async fn a_superusers_upgrade_recreates_a_dropped_sequence_and_gives_it_to_the_owner() {
    let (db, _) = analyzed_with_an_owner().await;
    db.run("DROP SEQUENCE outbox.late_below CASCADE").await;
    Tool::Psql.upgrade(&db).await.unwrap();
    assert_no_difference(&db).await;
    connect_as(&db, "outbox_producer").await.batch_execute(ENQUEUE).await.unwrap();
}

#[tokio::test]
async fn a_login_with_direct_grants_can_still_enqueue_and_read_the_bookmark() {
    let db = with_a_bookmark().await;
    let direct = connect_as(&db, "pg_read_all_stats").await;
    let login: String = direct.query_one("SELECT user::text", &[]).await.unwrap().get(0);
    db.run(&format!(
        "GRANT USAGE ON SCHEMA outbox TO {login};
         GRANT SELECT, INSERT ON ALL TABLES IN SCHEMA outbox TO {login};
         GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA outbox TO {login};
         REVOKE EXECUTE ON FUNCTION outbox.move_bookmark FROM {login}"
    ))
    .await;
    Tool::Psql.upgrade(&db).await.unwrap();
    for sql in [ENQUEUE, USUAL_ENQUEUE, USUAL_ENQUEUE, BOUNDS, "TABLE outbox.bookmark_state"] {
        direct.batch_execute(sql).await.expect(sql);
    }
    refused(&direct, "SELECT outbox.drop_bookmark()").await;
}

async fn with_a_bookmark() -> Database {
    let db = at_version(19).await;
    for sql in [ENQUEUE, "SELECT outbox.prepare_bookmark(true)", "SELECT outbox.move_bookmark()"] {
        db.run(sql).await;
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.relay_bookmark").await, 1);
    db
}

/// An analyzed outbox of version 19, and the URL of its owner, which is not a superuser.
async fn analyzed_with_an_owner() -> (Database, String) {
    let db = Database::closed().await;
    let url = db.url_as("pg_read_all_stats").await;
    let owner = Url::parse(&url).unwrap().username().to_owned();
    let database: String = db.value("SELECT current_database()::text").await;
    db.run(&format!("{} GRANT CREATE ON DATABASE {database} TO {owner}", roles_sql())).await;
    run_psql(&url, &upgrade_sql(&Schema::default(), 0, 19), &[]).await.unwrap();
    db.run(&format!("{ENQUEUE}; {ENQUEUE}; ANALYZE outbox.message")).await;
    assert_eq!(db.value::<Vec<String>>(SAMPLED).await.len(), 3);
    // `statistics.rs` tests the group, whose samples such an owner can't remove.
    db.run(
        "DELETE FROM pg_statistic USING pg_attribute
         WHERE (starelid, staattnum) = (attrelid, attnum) AND attrelid = 'outbox.message'::regclass AND attname = 'message_group'",
    )
    .await;
    (db, url)
}

async fn upgrade_without_a_scan(url: &str) {
    let n_scans =
        "SELECT seq_scan + idx_scan FROM pg_stat_xact_user_tables WHERE relname = 'message'";
    // Migrations 25 and 26 each build an index. A large table gets those beforehand.
    for (from, to, expected) in [(19, 24, "0\n"), (24, SCHEMA_VERSION, "2\n")] {
        let upgrade = upgrade_sql(&Schema::default(), from, to);
        assert_eq!(run_psql(url, &(upgrade + n_scans), &["-1", "-At"]).await.unwrap(), expected);
    }
}

/// The producers of an upgraded outbox may still use the inbox, which is the one expected
/// difference.
async fn assert_no_difference(db: &Database) {
    db.run("REVOKE INSERT ON outbox.inbox FROM outbox_producer").await;
    assert_eq!(db.store().differences().await.unwrap(), Some(vec![]));
}
