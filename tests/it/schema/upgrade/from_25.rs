//! Upgrading from schema version 25, which is the last release's.

use super::{ALL_TOOLS, ENQUEUE, Tool, at_version, grow_beyond, psql};
use crate::operations::failures::{note, receive};
use crate::schema::install_file::assert_same_as_a_new_install;

#[tokio::test]
async fn every_tool_upgrades_to_the_schema_of_a_new_install() {
    for tool in ALL_TOOLS {
        let db = at_version(25).await;
        db.run(ENQUEUE).await;
        tool.upgrade(&db).await.unwrap();
        assert_eq!(db.count("pending").await, 1, "{tool:?}");
        assert_same_as_a_new_install(&db).await;
    }
}

#[tokio::test]
async fn a_larger_table_is_indexed_before_the_migration_which_keeps_that_index() {
    let db = at_version(25).await;
    grow_beyond(&db, 4).await;
    psql(&db, "upgrade/index_26.sql", &[]).await;
    let oid = async |end: &str| {
        db.value::<u32>(&format!("SELECT 'outbox.message_dead_waiting_{end}'::regclass::oid")).await
    };
    let built = oid("new").await;
    Tool::Program.upgrade(&db).await.unwrap();
    assert_eq!(oid("idx").await, built);
    assert_same_as_a_new_install(&db).await;
}

/// The relay, the purge and the admin function of 0.12.0 run on this schema during an upgrade, and
/// after a rollback. None of them calls what is dropped.
#[tokio::test]
async fn programs_of_version_25_are_served_and_keep_their_objects_and_privileges() {
    let objects = "SELECT ARRAY(
        SELECT concat_ws(' ', name, a.privilege_type, a.grantee::regrole)
        FROM (SELECT relnamespace, relname::text, relacl FROM pg_class
              UNION ALL
              SELECT relnamespace, format('%s.%s %s', relname, attname, atttypid::regtype), attacl
              FROM pg_class AS c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0
              UNION ALL
              SELECT pronamespace, format('%s(%s) %s', proname, pg_get_function_arguments(oid), pg_get_function_result(oid)), proacl
              FROM pg_proc
        ) AS objects (schema, name, acl)
        LEFT JOIN aclexplode(acl) AS a ON true
        WHERE schema = 'outbox'::regnamespace
        ORDER BY 1)";
    let db = at_version(25).await;
    let before: Vec<String> = db.value(objects).await;
    Tool::Psql.upgrade(&db).await.unwrap();
    let after: Vec<String> = db.value(objects).await;

    let lost = before.iter().filter(|object| !after.contains(object));
    let mut lost: Vec<_> = lost.filter_map(|object| object.split([' ', '.', '(']).next()).collect();
    lost.dedup();
    // keep_targets has gained arguments with defaults. relay::kept_target calls it in the old way.
    assert_eq!(lost, ["keep_targets", "refuse_source"]);
    assert_eq!(db.value::<i32>("SELECT outbox.serves_since()").await, 25);
}

/// The view `migrate_in.message`, which users of 0.12.0 may have, names every column.
#[tokio::test]
async fn a_view_of_all_columns_of_the_messages_survives_the_upgrade() {
    let db = at_version(25).await;
    db.run(&format!("CREATE VIEW mine AS TABLE outbox.message; {ENQUEUE}")).await;
    let row = "SELECT mine::text FROM mine";
    let before: String = db.value(row).await;
    Tool::Program.upgrade(&db).await.unwrap();
    assert_eq!(db.value::<String>(row).await, before);
}

#[tokio::test]
async fn the_upgrade_waits_for_no_handler_that_has_not_enqueued() {
    for tool in ALL_TOOLS {
        let db = at_version(25).await;
        let handler = db.connect().await;
        let work = format!("BEGIN; {}; SELECT outbox.purge_inbox()", receive("billing", "a"));
        handler.batch_execute(&work).await.unwrap();
        tool.upgrade(&db).await.unwrap();

        handler.batch_execute("COMMIT; SELECT outbox.purge_inbox()").await.unwrap();
        assert!(db.value::<bool>(&note("billing", "a", Some("E"))).await, "{tool:?}");
    }
}

#[tokio::test]
async fn logins_with_grants_of_their_own_can_record_read_and_give_up_failures() {
    let db = at_version(25).await;
    db.run(
        "GRANT EXECUTE ON FUNCTION outbox.receive_for, outbox.discard_pending TO outbox_relay;
         GRANT SELECT ON outbox.audit TO outbox_relay",
    )
    .await;
    Tool::Psql.upgrade(&db).await.unwrap();

    let login = db.login_as("outbox_relay").await;
    db.run(&format!("SET ROLE {login}; {}", note("billing", "a", Some("E")))).await;
    let give_up = "SELECT n_given_up FROM outbox.give_up('billing', ARRAY(SELECT inbox_id FROM outbox.failing), 'ada', '{}', 'r')";
    assert_eq!(db.value::<i64>(give_up).await, 1);
}

#[tokio::test]
async fn a_producer_with_grants_of_its_own_can_look_up_commit_order() {
    let db = at_version(25).await;
    db.run("GRANT EXECUTE ON FUNCTION outbox.lock_groups TO outbox_consumer").await;
    Tool::Psql.upgrade(&db).await.unwrap();
    let may = |role| {
        format!("has_function_privilege('{role}', 'outbox.has_commit_order(text)', 'EXECUTE')")
    };
    let both = format!("SELECT ARRAY[{}, {}]", may("outbox_consumer"), may("outbox_relay"));
    assert_eq!(db.value::<Vec<bool>>(&both).await, [true, false]);
}

#[tokio::test]
async fn a_table_inbox_failure_of_the_application_is_not_taken_over() {
    let db = at_version(25).await;
    db.run("CREATE TABLE outbox.inbox_failure (sqs_id text)").await;
    for tool in ALL_TOOLS {
        let refusal = tool.upgrade(&db).await.unwrap_err();
        assert!(refusal.contains("table outbox.inbox_failure"), "{tool:?}: {refusal}");
    }
}

/// Each outbox was first used 100 days ago, except the last. Its purge keeps messages for 30 days.
#[tokio::test]
async fn the_upgrade_estimates_how_far_the_archive_reaches_from_the_purges_runs() {
    for (n_archived, age_days, expected) in [(5, 100, Some(31)), (0, 100, Some(36)), (0, 10, None)]
    {
        let db = at_version(25).await;
        db.run(&format!(
            "INSERT INTO outbox.identity (id, server, database_oid, schema_name, table_oid, names, unsure_ids, created_ms)
             VALUES (gen_random_uuid(), '', 0, '', 0, '{{}}', '{{}}', extract(epoch FROM now() - interval '{age_days} days') * 1000);
             INSERT INTO outbox.run (function, run_by, started_at, ended_at, report)
             SELECT 'purge', 'test', at, at, jsonb_build_object('archive', 's3://b', 'archived', n, 'retention_seconds', 30 * 86400)
             FROM (VALUES (6, 0), (1, {n_archived}), (0, 0)) AS run (days, n), LATERAL (SELECT now() - days * interval '24 hours') AS ran (at)"
        ))
        .await;
        Tool::Psql.upgrade(&db).await.unwrap();
        let days = "SELECT CASE WHEN isfinite(archived_until) THEN round(extract(epoch FROM now() - archived_until) / 86400)::int END
                    FROM outbox.archive_state WHERE NOT is_unused";
        assert_eq!(db.value::<Option<i32>>(days).await, expected);
    }
}
