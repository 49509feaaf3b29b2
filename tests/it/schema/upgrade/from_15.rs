//! Upgrading from schema version 15, which moves the payloads from a separate table into the
//! message rows.

use outbox_store::{SCHEMA_VERSION, Schema, upgrade_sql};
use outbox_tests::{Database, eventually};

use super::{ALL_TOOLS, ENQUEUE, Tool, at_version, version};
use crate::application::payload::payloads;
use crate::cli::outbox;
use crate::database::roles::connect_as;
use crate::schema::install_file::assert_same_as_a_new_install;

const IN_THEIR_ROWS: &str = "SELECT count(payload) FROM outbox.message";

/// An outbox of version 15 with messages in every state. Their payloads are in the separate table.
async fn with_payload_table(n: i64) -> Database {
    let db = at_version(15).await;
    db.insert(n, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' END").await;
    db.run(
        "UPDATE outbox.message SET dispatched_at = now() WHERE id % 5 = 1;
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id % 5 = 2;
         UPDATE outbox.message SET locked_until = now() + interval '1 minute', claim_token = gen_random_uuid() WHERE id % 5 = 3",
    )
    .await;
    assert_eq!(db.value::<i64>(IN_THEIR_ROWS).await, 0);
    db
}

/// A checksum of all messages, with every column that version 15 shows.
async fn checksum(db: &Database) -> String {
    let relation = if version(db).await == 15 { "message_with_payload" } else { "message" };
    db.value(&format!(
        "SELECT md5(string_agg(
             (id, message_id, created_at, destination, message_group, message_type, content_type, correlation_id, traceparent, tracestate,
              headers, payload, available_at, first_failed_at, last_error_code, last_error, attempts, lost_claims, locked_until, claim_token,
              claimed_by, dispatched_at, broker_message_id, dead_at, dead_reason, holds_group, message_id_generated)::text, '' ORDER BY id))
         FROM outbox.{relation}"
    ))
    .await
}

#[tokio::test]
async fn every_tool_moves_every_payload_and_changes_nothing_else() {
    for tool in ALL_TOOLS {
        let db = with_payload_table(1_200).await;
        db.run(&format!(
            "INSERT INTO outbox.message (id, destination, message_type, payload)
             VALUES ({}, 'orders', 't', 'lowest'), ({}, 'orders', 't', 'highest');
             SELECT outbox.enqueue('orders', 't', repeat('é' || i, 250000)) FROM generate_series(1, 20) AS i",
            i64::MIN,
            i64::MAX,
        ))
        .await;
        let before = checksum(&db).await;
        db.run("SELECT setval('outbox.message_id_seq', 5000)").await;
        let upgraded = tool.upgrade(&db).await;
        // Only the program tries to advance the sequence past the highest id, which is impossible
        // here.
        assert!(upgraded.is_ok() || matches!(tool, Tool::Program), "{upgraded:?}");
        assert_eq!(version(&db).await, SCHEMA_VERSION, "{tool:?}");
        assert_eq!(db.value::<i64>(IN_THEIR_ROWS).await, 1_222, "{tool:?}");
        assert_eq!(checksum(&db).await, before, "{tool:?}");
    }
}

#[tokio::test]
async fn payloads_that_are_enqueued_during_the_upgrade_are_moved_too() {
    for tool in ALL_TOOLS {
        let db = with_payload_table(1_500).await;
        let slow = db.connect().await;
        slow.batch_execute("BEGIN; SELECT outbox.enqueue('orders', 't', 'late')").await.unwrap();
        db.run(ENQUEUE).await;
        let (upgraded, ()) = tokio::join!(tool.upgrade(&db), async {
            db.lock_waits(1).await;
            db.run(ENQUEUE).await;
            slow.batch_execute("COMMIT").await.unwrap();
        });
        upgraded.unwrap();
        assert_eq!(payloads(&db).await[1_500..], ["late", "p", "p"], "{tool:?}");
    }
}

#[tokio::test]
async fn concurrent_upgrades_move_each_payload_once() {
    let db = with_payload_table(3_000).await;
    let before = checksum(&db).await;
    futures_util::future::try_join_all(ALL_TOOLS.map(|tool| tool.upgrade(&db))).await.unwrap();
    assert_eq!(checksum(&db).await, before);
    assert_same_as_a_new_install(&db).await;
}

#[tokio::test]
async fn an_interrupted_upgrade_is_reported_by_migrate_check_and_resumes_where_it_stopped() {
    let db = with_payload_table(1_500).await;
    let before = checksum(&db).await;
    let mut other = db.connect().await;
    let holding = Database::hold(&mut other, 5).await;
    let (interrupted, ()) = tokio::join!(Tool::Program.upgrade(&db), async {
        db.lock_waits(1).await;
        db.run(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
             WHERE datname = current_database() AND query LIKE '%Upgrades the outbox%' AND pid <> pg_backend_pid()",
        )
        .await;
    });
    interrupted.unwrap_err();
    holding.commit().await.unwrap();

    assert_eq!(db.value::<i64>(IN_THEIR_ROWS).await, 1_199, "all but the locked and the claimed");
    assert_eq!((version(&db).await, checksum(&db).await), (15, before.clone()));
    assert!(db.value::<i32>("SELECT outbox.serves_since()").await > 8);
    assert_eq!(outbox(&db.url(), &["migrate", "--check"]).await.code, Some(1));

    let moved = "SELECT xmin::text FROM outbox.message WHERE id = 1";
    let first_moved: String = db.value(moved).await;
    Tool::Psql.upgrade(&db).await.unwrap();
    assert_eq!(db.value::<String>(moved).await, first_moved);
    assert_eq!((db.value::<i64>(IN_THEIR_ROWS).await, checksum(&db).await), (1_500, before));
    assert_eq!(outbox(&db.url(), &["migrate", "--check"]).await.code, Some(0));
}

#[tokio::test]
async fn the_databases_default_timeouts_do_not_abort_the_upgrade() {
    let db = with_payload_table(10).await;
    // `transaction_timeout` exists only since Postgres 17.
    db.run(
        "DO $$ DECLARE name text; BEGIN
             FOR name IN SELECT s.name FROM pg_settings AS s WHERE s.name IN ('lock_timeout', 'statement_timeout', 'transaction_timeout') LOOP
                 EXECUTE format('ALTER DATABASE %I SET %I = 400', current_database(), name);
             END LOOP;
             EXECUTE format('ALTER DATABASE %I SET default_transaction_isolation = serializable', current_database());
         END $$",
    )
    .await;
    let in_its_second_try = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
                             AND wait_event_type = 'Lock' AND clock_timestamp() - xact_start > interval '1 second'";
    db.run(&format!("BEGIN; {ENQUEUE}")).await;
    let (upgraded, ()) = tokio::join!(Tool::Program.upgrade(&db), async {
        eventually("the upgrade to outlast the limits", async || {
            db.run("SELECT pg_stat_clear_snapshot()").await;
            (db.value::<i64>(in_its_second_try).await == 1).then_some(())
        })
        .await;
        db.run("COMMIT").await;
    });
    upgraded.unwrap();
    assert_eq!(db.value::<i64>(IN_THEIR_ROWS).await, 11);
}

/// Forced row security or a `REPEATABLE READ` snapshot could hide rows from the upgrade.
#[tokio::test]
async fn an_upgrade_that_might_not_see_every_payload_changes_nothing() {
    let db = with_payload_table(3).await;
    let sql = upgrade_sql(&Schema::default(), 15, SCHEMA_VERSION);
    let owner = connect_as(&db, "pg_read_all_settings").await;
    let name: String = owner.query_one("SELECT current_user::text", &[]).await.unwrap().get(0);
    db.run(&format!(
        "ALTER SCHEMA outbox OWNER TO {name};
         ALTER FUNCTION outbox.serves_since OWNER TO {name};
         ALTER TABLE outbox.message OWNER TO {name}, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"
    ))
    .await;
    let error = owner.batch_execute(&sql).await.unwrap_err();
    assert!(error.as_db_error().unwrap().message().contains("row security"), "{error:?}");

    let snapshot = db.connect().await;
    snapshot.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await.unwrap();
    let error = snapshot.batch_execute(&sql).await.unwrap_err();
    assert!(error.as_db_error().unwrap().hint().unwrap().contains("READ COMMITTED"), "{error:?}");
    assert_eq!(db.value::<i32>("SELECT outbox.serves_since()").await, 12);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.payload").await, 3);
}

#[tokio::test]
async fn a_users_trigger_that_would_change_the_payloads_stops_the_upgrade() {
    for body in ["NEW.payload := upper(NEW.payload); RETURN NEW", "RETURN NULL"] {
        let db = with_payload_table(3).await;
        let before = checksum(&db).await;
        db.run(&format!(
            "CREATE FUNCTION mine() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; END $$;
             CREATE TRIGGER mine BEFORE UPDATE ON outbox.message FOR EACH ROW EXECUTE FUNCTION mine()"
        ))
        .await;
        let error = Tool::Program.upgrade(&db).await.unwrap_err();
        assert!(error.contains("BEFORE UPDATE triggers"), "{error}");
        assert_eq!(checksum(&db).await, before);
    }
}

#[tokio::test]
async fn an_upgrade_in_a_transaction_aborts_rather_than_deadlock_with_an_enqueue() {
    let db = with_payload_table(3).await;
    let slow = db.connect().await;
    slow.batch_execute(&format!("BEGIN; {ENQUEUE}")).await.unwrap();
    let again = "SELECT outbox.enqueue('orders', 't', 'p', message_id => message_id) FROM outbox.message WHERE id = 1";
    let (upgraded, ()) = tokio::join!(Tool::PrintedInTransaction.upgrade(&db), async {
        db.lock_waits(1).await;
        slow.batch_execute(&format!("{again}; COMMIT")).await.unwrap();
    });
    assert!(upgraded.unwrap_err().contains("outside a transaction"));
    assert_eq!(version(&db).await, 15);
}

#[tokio::test]
async fn orphaned_and_missing_payloads_do_not_affect_other_messages() {
    let db = with_payload_table(3).await;
    db.run(
        "DELETE FROM outbox.payload WHERE id = 2;
         UPDATE outbox.message SET payload = 'newer' WHERE id = 3;
         INSERT INTO outbox.payload VALUES (3, 'stale'), (4, 'left over')",
    )
    .await;
    Tool::Program.upgrade(&db).await.unwrap();
    db.run(ENQUEUE).await;
    assert_eq!(payloads(&db).await, [r#"{"n": 1}"#, "", "newer", "p"]);
}

#[tokio::test]
async fn a_users_view_of_the_payload_table_survives_and_other_dependents_stop_the_upgrade() {
    let db = with_payload_table(2).await;
    db.run(
        "CREATE VIEW report WITH (security_barrier) AS SELECT m.id, p.payload FROM outbox.message AS m JOIN outbox.payload AS p USING (id);
         CREATE MATERIALIZED VIEW frozen AS SELECT * FROM outbox.payload;
         ALTER TABLE outbox.payload ADD note text, ADD CHECK (payload <> '');
         ALTER VIEW outbox.dead_letter SET (security_barrier)",
    )
    .await;
    let error = Tool::Program.upgrade(&db).await.unwrap_err();
    assert!(error.contains("materialized view frozen") && !error.contains("report"), "{error}");
    assert!(error.contains("column note"), "{error}");
    assert_eq!(db.value::<i64>(IN_THEIR_ROWS).await, 0);
    db.run("DROP MATERIALIZED VIEW frozen; ALTER TABLE outbox.payload DROP note").await;
    Tool::Program.upgrade(&db).await.unwrap();
    db.run(ENQUEUE).await;
    assert_eq!(db.value::<i64>("SELECT count(payload) FROM report").await, 3);
    let barriers = "SELECT count(*) FROM pg_class WHERE relname IN ('report', 'dead_letter') AND reloptions IS NOT NULL";
    assert_eq!(db.value::<i64>(barriers).await, 2);
}

#[tokio::test]
async fn migrate_completes_even_if_the_old_finish_upgrade_was_still_pending() {
    let db = at_version(8).await;
    db.run(ENQUEUE).await;
    db.run(&upgrade_sql(&Schema::default(), 8, 15)).await;
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.finish_upgrade()").await, 1);
    assert_eq!(outbox(&db.url(), &["migrate", "--check"]).await.code, Some(1));
    let applied = outbox(&db.url(), &["migrate"]).await.stdout;
    assert_eq!(
        applied,
        "applied V16__one_table\napplied V17__groups\napplied V18__producers\napplied V19__replay_and_erase\n\
         applied V20__release_0_4\napplied V21__release_0_5\napplied V22__release_0_6\n\
         applied V23__release_0_7\napplied V24__release_0_8\napplied V25__release_0_12\n\
         applied V26__release_0_13\n\
         access: the outbox admits only its owners. Any other login needs its role, and \
         `GRANT USAGE ON SCHEMA outbox TO the_login`\n"
    );
    assert_eq!(outbox(&db.url(), &["migrate", "--check"]).await.code, Some(0));
}
