//! A database that was copied: without its privileges, onto a server without the roles, or without
//! its sequences.

use outbox_store::{Schema, lacking_in, migrations};
use outbox_tests::{Database, Process, postgres};
use serde_json::Value;
use tokio::process::Command;
use url::Url;

use crate::cli::{command, outbox, sentence};
use crate::database::roles::{connect_as, refused};
use crate::schema::upgrade::at_version;

/// Lists every privilege on the outbox's objects, including the defaults that need no GRANT.
const PRIVILEGES: &str = "
    SELECT string_agg(of || ' ' || coalesce(r.rolname, 'PUBLIC') || ' ' || a.privilege_type, E'\\n'
                      ORDER BY of, r.rolname, a.privilege_type)
    FROM (
        SELECT relname::text AS of, coalesce(relacl, acldefault('r', relowner)) AS acl, relowner AS owner
        FROM pg_class WHERE relnamespace = 'outbox'::regnamespace AND relkind IN ('r', 'v')
        UNION ALL
        SELECT c.relname || '.' || a.attname, a.attacl, c.relowner
        FROM pg_attribute AS a JOIN pg_class AS c ON c.oid = a.attrelid
        WHERE c.relnamespace = 'outbox'::regnamespace AND a.attacl IS NOT NULL
        UNION ALL
        SELECT oid::regprocedure::text, coalesce(proacl, acldefault('f', proowner)), proowner
        FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace
        UNION ALL
        SELECT 'schema', coalesce(nspacl, acldefault('n', nspowner)), nspowner
        FROM pg_namespace WHERE nspname = 'outbox'
    ) AS object (of, acl, owner)
    CROSS JOIN aclexplode(acl) AS a
    LEFT JOIN pg_roles AS r ON r.oid = a.grantee
    WHERE a.grantee <> owner";

/// The SQL that `pg_dump` writes with these options, without the commands of psql.
async fn dump(db: &Database, options: &[&str]) -> String {
    let mut dump = Command::new(postgres::program("pg_dump"));
    let dump = dump.args(["--inserts", &db.url()]).args(options).output().await.unwrap();
    assert!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    let text = String::from_utf8(dump.stdout).unwrap();
    text.lines().filter(|line| !line.starts_with('\\')).collect::<Vec<_>>().join("\n")
}

/// Copies the database with `--no-owner --no-acl`, as managed providers advise.
pub(super) async fn restored_without_privileges(db: &Database) -> Database {
    let copy = Database::closed().await;
    copy.run(&dump(db, &["--no-owner", "--no-acl"]).await).await;
    copy.run("RESET ALL").await;
    copy
}

/// The codes of the problems that `outbox status` reports.
async fn problems(url: &str) -> Vec<String> {
    let ended = outbox(url, &["status", "--output", "json"]).await;
    let status: Value = serde_json::from_str(&ended.stdout).expect(&ended.output);
    let problems = status["problems"].as_array().unwrap().iter();
    problems.map(|problem| problem["code"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn a_restore_without_privileges_is_reported_to_each_role_and_repaired_by_migrate() {
    let db = Database::fresh().await;
    let copy = restored_without_privileges(&db).await;
    for role in ["relay", "purge", "admin", "producer", "consumer"] {
        let group = if role == "purge" { "admin" } else { role };
        let url = copy.url_as(&format!("outbox_{group}")).await;
        let destinations = r#"{"orders":"arn:aws:sqs:us-east-1:000000000000:orders"}"#;
        let mut command = command(&url, &["doctor", "--as", role]);
        command.env("OUTBOX_DESTINATIONS", destinations);
        let ended = Process::start(command).ended().await;
        assert_eq!(ended.code, Some(1), "{}", ended.output);
        assert!(ended.stdout.contains("outbox migrate"), "{role}: {}", ended.output);
        assert!(ended.stdout.contains("every login"), "{role}: {}", ended.output);
    }
    assert_eq!(problems(&copy.url()).await, ["rights_missing"]);
    let admin = copy.url_as("outbox_admin").await;
    let ended = outbox(&admin, &["status"]).await;
    assert!(sentence(&ended).contains("outbox migrate"), "{}", ended.output);

    let check = outbox(&copy.url(), &["migrate", "--check"]).await;
    assert_eq!(check.code, Some(1), "{}", check.output);
    assert!(check.stdout.contains("missing GRANT USAGE ON SCHEMA outbox TO pg_database_owner"));
    let migrate = outbox(&copy.url(), &["migrate"]).await;
    assert_eq!(migrate.code, Some(0), "{}", migrate.output);
    assert_eq!(outbox(&copy.url(), &["migrate", "--check"]).await.code, Some(0));
    assert_eq!(copy.value::<String>(PRIVILEGES).await, db.value::<String>(PRIVILEGES).await);
    assert_eq!(problems(&admin).await, [""; 0]);
}

#[tokio::test]
async fn migrate_repairs_only_the_privileges_that_were_changed() {
    let db = Database::fresh().await;
    let before = db.value::<String>(PRIVILEGES).await;
    db.run("REVOKE DELETE ON outbox.message FROM outbox_admin").await;
    db.run("GRANT EXECUTE ON FUNCTION outbox.record_run TO PUBLIC").await;
    let ended = outbox(&db.url(), &["migrate"]).await;
    let repaired = "repaired REVOKE EXECUTE ON FUNCTION outbox.record_run FROM PUBLIC\n\
                    repaired GRANT DELETE ON outbox.message TO outbox_admin\n";
    assert_eq!(ended.stdout, repaired, "{}", ended.output);
    assert_eq!(db.value::<String>(PRIVILEGES).await, before);
    assert_eq!(outbox(&db.url(), &["migrate"]).await.stdout, "up to date\n");
}

#[tokio::test]
async fn migrations_grant_each_needed_privilege_and_revoke_security_definers_from_public() {
    let db = Database::empty().await;
    for migration in migrations(&Schema::default()) {
        db.run(&migration.sql).await;
    }
    let lacking = lacking_in(&db.client, &Schema::default()).await.unwrap();
    assert_eq!(lacking.all().collect::<Vec<_>>(), [] as [&outbox_store::Repair; 0]);
    let open =
        "SELECT count(*) FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace AND prosecdef
                AND has_function_privilege('public', oid, 'EXECUTE')";
    assert_eq!(db.value::<i64>(open).await, 0);
}

#[tokio::test]
async fn a_full_dump_and_a_dump_of_the_data_both_restore_the_payloads() {
    let db = Database::fresh().await;
    db.pending(3).await;
    db.set_payloads("'body ' || id", "true").await;
    for copy in [restored_without_privileges(&db).await, replicated(&db).await] {
        assert_eq!(
            crate::application::payload::payloads(&copy).await,
            ["body 1", "body 2", "body 3"]
        );
    }
}

/// Copies the rows but not the sequences, as logical replication does.
async fn replicated(db: &Database) -> Database {
    let copy = Database::fresh().await;
    let tables = ["message", "audit", "run"].map(|table| format!("--table=outbox.{table}"));
    let options: Vec<_> = ["--data-only"].into_iter().chain(tables.iter().map(|t| &**t)).collect();
    let rows = dump(db, &options).await;
    let rows = rows.lines().filter(|line| !line.contains("pg_catalog.setval"));
    copy.run(&rows.collect::<Vec<_>>().join("\n")).await;
    copy.run("RESET ALL").await;
    copy
}

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', '{}', message_group => 'g')";

#[tokio::test]
async fn a_sequence_behind_its_rows_is_reported_and_migrate_advances_it() {
    let db = Database::fresh().await;
    db.insert(100, "'orders'", "'g'").await;
    // Once the first rows are purged, their ids are free and no INSERT fails.
    for purged in ["false", "id <= 97", "id <> 98"] {
        db.run(&format!("DELETE FROM outbox.message WHERE {purged}")).await;
        let copy = replicated(&db).await;
        for (role, code) in [("outbox_producer", 1), ("outbox_consumer", 0), ("outbox_admin", 1)] {
            let ended = outbox(&copy.url_as(role).await, &["doctor"]).await;
            assert_eq!(ended.code, Some(code), "{}", ended.output);
            assert!(ended.stdout.contains("setval('outbox.message_id_seq'"), "{}", ended.output);
        }
        assert_eq!(problems(&copy.url_as("outbox_admin").await).await, ["ids_behind"]);
        assert_eq!(outbox(&copy.url(), &["migrate"]).await.code, Some(0));
        let newest: i64 = db.value("SELECT max(id) FROM outbox.message").await;
        assert!(copy.value::<i64>(ENQUEUE).await > newest);
        assert_eq!(problems(&copy.url()).await, [""; 0]);
    }
}

/// Every `status` checks whether a sequence is behind its table's ids, and JIT would add a quarter
/// of a second.
#[tokio::test]
async fn the_sequence_check_runs_without_jit() {
    let db = Database::fresh().await;
    db.run(
        "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET jit = on', current_database()); END $$;
         CREATE OR REPLACE FUNCTION outbox.next_ids(
             OUT table_name text, OUT sequence_name text, OUT next_id bigint, OUT last_id bigint
         ) RETURNS SETOF record LANGUAGE plpgsql STABLE
         AS $$ BEGIN RETURN QUERY SELECT 'jit ' || current_setting('jit'), 's', 1::bigint, 1::bigint; END $$",
    )
    .await;
    let repairs = db.store().repairs().await.unwrap();
    assert_eq!(repairs.ids[0].of, "jit off");
}

/// All messages were sent and purged, so only the audit rows show that the sequences were reset.
#[tokio::test]
async fn an_audit_sequence_that_is_behind_makes_migrate_advance_the_message_ids_too() {
    let db = Database::fresh().await;
    assert_eq!(outbox(&db.url(), &["pause", "--reason", "r"]).await.code, Some(0));
    let copy = replicated(&db).await;
    assert!(problems(&copy.url()).await.contains(&"ids_behind".to_owned()));
    assert_eq!(outbox(&copy.url(), &["migrate"]).await.code, Some(0));
    assert_eq!(outbox(&copy.url(), &["pause", "--reason", "r"]).await.code, Some(0));
    assert!(copy.value::<i64>(ENQUEUE).await > 1_000);
}

/// An application's tables end up in the schema if its login is also named `outbox`.
#[tokio::test]
async fn migrate_does_not_advance_the_sequences_of_other_tables() {
    let db = Database::fresh().await;
    db.run("CREATE TABLE outbox.early (id smallint GENERATED ALWAYS AS IDENTITY)").await;
    db.run("INSERT INTO outbox.early DEFAULT VALUES").await;
    db.insert(3, "'orders'", "NULL").await;
    db.run("SELECT setval('outbox.message_id_seq', 1)").await;
    assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
    assert!(db.value::<i64>(ENQUEUE).await > 1_000);
    let next = "SELECT nextval('outbox.early_id_seq')";
    assert_eq!(db.value::<i64>(next).await, 2);
}

#[tokio::test]
async fn the_upgrade_does_not_grant_consumers_usage_on_a_schema_restricted_to_one_login() {
    let db = at_version(8).await;
    let login = Url::parse(&db.url_as("outbox_producer").await).unwrap().username().to_owned();
    db.run("REVOKE USAGE ON SCHEMA outbox FROM outbox_producer, outbox_relay, outbox_admin").await;
    db.run(&format!("GRANT USAGE ON SCHEMA outbox TO {login}")).await;
    assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
    let usage = "SELECT has_schema_privilege('outbox_consumer', 'outbox', 'USAGE')";
    assert!(!db.value::<bool>(usage).await);
}

/// Before version 11, consumers used the role `outbox_producer`.
#[tokio::test]
async fn old_producers_can_use_the_inbox_after_the_upgrade_until_that_is_revoked() {
    let db = at_version(8).await;
    let receive = "SELECT outbox.receive('billing', gen_random_uuid())";
    let client = connect_as(&db, "outbox_producer").await;
    for _ in 0..2 {
        assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
        client.batch_execute(receive).await.unwrap();
    }
    db.run("REVOKE INSERT ON outbox.inbox FROM outbox_producer").await;
    assert_eq!(outbox(&db.url(), &["migrate"]).await.stdout, "up to date\n");
    refused(&client, receive).await;
}

#[tokio::test]
async fn old_producers_can_use_the_inbox_after_a_restore_before_or_after_the_upgrade() {
    let db = at_version(8).await;
    let before = restored_without_privileges(&db).await;
    assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
    let after = restored_without_privileges(&db).await;
    for copy in [&before, &after] {
        assert_eq!(outbox(&copy.url(), &["migrate"]).await.code, Some(0));
        let client = connect_as(copy, "outbox_producer").await;
        client.batch_execute("SELECT outbox.receive('billing', gen_random_uuid())").await.unwrap();
        assert_eq!(outbox(&copy.url(), &["migrate", "--check"]).await.code, Some(0));
    }
}

#[tokio::test]
async fn a_login_with_direct_grants_still_enqueues_and_marks_after_the_upgrade() {
    let db = at_version(8).await;
    let client = connect_as(&db, "pg_monitor").await;
    let login: String = client.query_one("SELECT current_user::text", &[]).await.unwrap().get(0);
    db.run(&format!(
        "GRANT USAGE ON SCHEMA outbox TO {login};
         GRANT SELECT, INSERT, UPDATE ON outbox.message TO {login};
         GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA outbox TO {login}"
    ))
    .await;
    assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
    for sql in [
        ENQUEUE,
        "SELECT outbox.enqueue('orders', 't', '{}'::jsonb, 7)",
        "UPDATE outbox.message SET available_at = now(), locked_until = NULL",
        "SELECT outbox.next_ids()",
    ] {
        client.batch_execute(sql).await.expect(sql);
    }
}
