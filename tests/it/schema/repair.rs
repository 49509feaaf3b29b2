//! A schema that differs from a new install: what `doctor` reports, and what `migrate` repairs.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows.

use outbox_store::{Schema, migrate};
use outbox_tests::{Database, Process};

use crate::cli::{command, outbox};
use crate::schema::install_file::{assert_same, dump};

/// The exit code and the text of `doctor` for that login.
pub(crate) async fn doctor(url: &str) -> (Option<i32>, String) {
    let ended = outbox(url, &["doctor", "--as", "admin"]).await;
    (ended.code, ended.output)
}

#[tokio::test]
async fn doctor_names_each_difference_and_migrate_repairs_it() {
    let db = Database::fresh().await;
    let (admin, before) = (db.url_as("outbox_admin").await, dump(&db).await);
    let replaced = "CREATE OR REPLACE FUNCTION outbox.check_delete() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'";
    for (damage, expected) in [
        ("DROP TRIGGER message_inserted ON outbox.message", "trigger message_inserted is missing"),
        ("ALTER TABLE outbox.message DISABLE TRIGGER ALL", "trigger message_deleted is disabled"),
        (
            "CREATE OR REPLACE TRIGGER message_deleted AFTER DELETE ON outbox.message EXECUTE FUNCTION outbox.check_delete()",
            "trigger message_deleted has been changed",
        ),
        (replaced, "function check_delete() has been changed"),
        ("ALTER FUNCTION outbox.next_ids SECURITY INVOKER", "function next_ids() has been changed"),
        ("DROP FUNCTION outbox.next_ids", "function next_ids() is missing"),
        (
            "DROP FUNCTION outbox.broken_rule, outbox.check_update CASCADE",
            "trigger message_updated is missing",
        ),
        ("DROP DOMAIN outbox.fallback_text CASCADE", "domain fallback_text is missing"),
        ("DROP SEQUENCE outbox.late_below CASCADE", "sequence late_below is missing"),
        ("DROP VIEW outbox.identity_state", "view identity_state is missing"),
        ("DROP VIEW outbox.dead_letter", "view dead_letter is missing"),
        (
            "UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'outbox.message_group_idx'::regclass",
            "index message_group_idx is invalid",
        ),
        (
            "ALTER TABLE outbox.message ALTER created_at DROP DEFAULT",
            "default of message.created_at is missing",
        ),
        ("ALTER TABLE outbox.audit OWNER TO pg_monitor", "table audit belongs to pg_monitor"),
    ] {
        db.run(damage).await;
        let (code, output) = doctor(&admin).await;
        assert!(code == Some(1) && output.contains(expected), "{damage}: {output}");
        assert_eq!(outbox(&db.url(), &["migrate", "--check"]).await.code, Some(1), "{damage}");
        let ended = outbox(&db.url(), &["migrate"]).await;
        assert!(ended.code == Some(0) && ended.stdout.starts_with("repaired "), "{}", ended.output);
    }
    assert_same(&dump(&db).await, &before);
    assert_eq!(doctor(&admin).await.0, Some(0));
}

#[tokio::test]
async fn migrate_rebuilds_functions_views_and_indexes_in_a_schema_of_any_name() {
    for name in ["outbox", "m", "Mail \"Box\" 5%"] {
        let (db, schema) = (Database::empty().await, Schema::new(name).unwrap());
        let mut client = db.connect().await;
        migrate(&mut client, &schema).await.unwrap();
        assert_eq!(
            db.store_in(schema.clone()).differences().await.unwrap(),
            Some(vec![]),
            "{name}"
        );
        let before = dump(&db).await;
        let drops = "WITH place AS (SELECT oid FROM pg_namespace WHERE nspname = $1)
                     SELECT format('DROP FUNCTION IF EXISTS %s CASCADE', f.oid::regprocedure) FROM pg_proc AS f, place
                     WHERE pronamespace = place.oid AND proname NOT IN ('schema_version', 'installed_version', 'check_schema')
                     UNION ALL
                     SELECT format('DROP %s %s', CASE relkind WHEN 'v' THEN 'VIEW' ELSE 'INDEX' END, c.oid::regclass)
                     FROM pg_class AS c, place
                     WHERE relnamespace = place.oid AND (relkind = 'v' OR relkind = 'i' AND relname LIKE '%idx')
                     UNION ALL
                     SELECT format('DROP SEQUENCE %I.late_below CASCADE', $1)";
        for row in db.client.query(drops, &[&name]).await.unwrap() {
            db.run(row.get(0)).await;
        }
        migrate(&mut client, &schema).await.unwrap();
        assert_same(&dump(&db).await, &before);
    }
}

#[tokio::test]
async fn migrate_drops_the_bookmark_when_it_recreates_the_bookmarks_sequence() {
    let db = Database::fresh().await;
    let n_bookmarks = "SELECT count(*) FROM outbox.relay_bookmark";
    db.pending(3).await;
    db.run("SELECT setval('outbox.late_below', 3)").await;
    db.run("SELECT outbox.move_bookmark()").await;
    assert_eq!(db.value::<i64>(n_bookmarks).await, 1);
    db.run("DROP SEQUENCE outbox.late_below CASCADE").await;
    migrate(&mut db.connect().await, &Schema::default()).await.unwrap();
    assert_eq!(db.value::<i64>(n_bookmarks).await, 0);
    assert_eq!(db.value::<i64>("SELECT pg_sequence_last_value('outbox.late_below')").await, 0);
}

#[tokio::test]
async fn a_dropped_or_altered_table_or_column_is_reported_but_not_repaired() {
    for (damage, expected) in [
        ("DROP TABLE outbox.inbox CASCADE", "table inbox is missing"),
        ("ALTER TABLE outbox.message DROP COLUMN padding", "column message.padding is missing"),
        (
            "ALTER TABLE outbox.run ALTER run_by TYPE varchar(9)",
            "column run.run_by is character varying(9)",
        ),
        ("ALTER TABLE outbox.message SET UNLOGGED", "SET LOGGED"),
        ("ALTER TABLE outbox.message ALTER dispatched_at SET DEFAULT now()", "DROP DEFAULT"),
        (
            "ALTER TABLE outbox.inbox DROP CONSTRAINT inbox_pkey",
            "ADD CONSTRAINT inbox_pkey PRIMARY KEY",
        ),
    ] {
        let db = Database::fresh().await;
        db.run(damage).await;
        for args in [&["doctor", "--as", "admin"][..], &["migrate"], &["migrate", "--check"]] {
            let ended = outbox(&db.url(), args).await;
            assert!(ended.code == Some(1) && ended.stdout.contains(expected), "{}", ended.output);
        }
    }
}

#[tokio::test]
async fn a_users_own_additions_pass_doctor_and_survive_migrate() {
    let db = Database::fresh().await;
    db.run(
        "ALTER TABLE outbox.message ADD tenant text, SET (fillfactor = 50), ALTER content_type SET DEFAULT 'text/plain';
         CREATE INDEX ON outbox.message (tenant);
         ALTER INDEX outbox.message_fresh_idx SET (fillfactor = 70);
         ALTER FUNCTION outbox.receive SET search_path = '';
         CREATE FUNCTION outbox.mine() RETURNS integer RETURN 1;
         ALTER FUNCTION outbox.mine OWNER TO pg_monitor;
         GRANT SELECT ON outbox.message TO outbox_producer",
    )
    .await;
    let (code, output) = doctor(&db.url_as("outbox_admin").await).await;
    assert_eq!(code, Some(0), "{output}");
    assert!(
        output.contains("outbox_producer has more rights than it needs: SELECT ON message"),
        "{output}"
    );
    assert_eq!(outbox(&db.url(), &["migrate"]).await.stdout, "up to date\n");
}

#[tokio::test]
async fn session_settings_do_not_affect_the_schema_comparison() {
    let db = Database::fresh().await;
    db.run(
        "DO $$ BEGIN
             EXECUTE format('ALTER DATABASE %I SET search_path = outbox', current_database());
             EXECUTE format('ALTER DATABASE %I SET quote_all_identifiers = on', current_database());
             EXECUTE format('ALTER DATABASE %I SET intervalstyle = iso_8601', current_database());
         END $$",
    )
    .await;
    assert_eq!(db.store().differences().await.unwrap(), Some(vec![]));
}

#[tokio::test]
async fn migrate_does_not_downgrade_a_newer_schema() {
    let db = Database::fresh().await;
    db.run(
        "CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 999;
         DROP INDEX outbox.message_held_idx",
    )
    .await;
    assert_eq!(outbox(&db.url(), &["migrate"]).await.stdout, "up to date\n");
    assert_eq!(db.value::<i32>("SELECT outbox.schema_version()").await, 999);
}

#[tokio::test]
async fn a_migrate_with_nothing_to_do_runs_no_ddl() {
    let db = Database::fresh().await;
    db.run(
        "CREATE FUNCTION frozen() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no DDL today'; END $$;
         CREATE EVENT TRIGGER frozen ON ddl_command_start EXECUTE FUNCTION frozen()",
    )
    .await;
    let ended = Process::start(command(&db.url(), &["migrate"])).ended().await;
    assert_eq!((ended.output.as_str(), ended.code), ("up to date\n", Some(0)));
}
