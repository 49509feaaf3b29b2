//! What `outbox doctor` reports about the database and the login.
//!
//! The *doorbell* tells a running relay of a commit, with `LISTEN`/`NOTIFY`.

use std::collections::BTreeSet;
use std::time::Duration;

use outbox_store::Login;
use outbox_store::SCHEMA_VERSION;
use outbox_tests::{Database, Function, Process, ScriptedS3, program};
use serde_json::{Value, json};
use url::Url;

use super::{findings_as, problem, read, severities};
use crate::cli::{command, outbox, sentence};
use crate::database::pooler::PgBouncer;

/// A placeholder destination. These tests ignore its findings.
fn orders() -> Value {
    json!({ "orders": "arn:aws:sqs:us-east-1:000000000000:orders" })
}

/// The privilege, object and column of each grant to the role, without the grants to PUBLIC.
async fn granted(db: &Database, group: &str) -> BTreeSet<String> {
    let sql = format!(
        "SELECT coalesce(string_agg(granted.text, '; '), '') FROM (
             SELECT a.privilege_type || ' ' || c.relname AS text
             FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
             WHERE c.relnamespace = 'outbox'::regnamespace AND a.grantee = '{group}'::regrole
             UNION ALL
             SELECT a.privilege_type || ' ' || c.relname || '.' || t.attname
             FROM pg_class AS c JOIN pg_attribute AS t ON t.attrelid = c.oid CROSS JOIN aclexplode(t.attacl) AS a
             WHERE c.relnamespace = 'outbox'::regnamespace AND a.grantee = '{group}'::regrole
             UNION ALL
             SELECT a.privilege_type || ' ' || f.proname
             FROM pg_proc AS f CROSS JOIN aclexplode(f.proacl) AS a
             WHERE f.pronamespace = 'outbox'::regnamespace AND a.grantee = '{group}'::regrole
             UNION ALL
             SELECT a.privilege_type || ' '
             FROM pg_namespace AS n CROSS JOIN aclexplode(n.nspacl) AS a
             WHERE n.nspname = 'outbox' AND a.grantee = '{group}'::regrole
         ) AS granted (text)"
    );
    db.value::<String>(&sql).await.split("; ").map(str::to_owned).collect()
}

/// The privileges that `Login::rights` lists, in the format of [`granted`].
fn needed(role: Login) -> BTreeSet<String> {
    let rights = role.rights().iter().flat_map(|(privilege, object, columns)| {
        let names = columns.split(", ").map(move |column| match column {
            "" => format!("{privilege} {object}"),
            column => format!("{privilege} {object}.{column}"),
        });
        names.collect::<Vec<_>>()
    });
    rights.collect()
}

#[tokio::test]
async fn the_listed_privileges_match_the_grants_and_purge_needs_a_subset_of_admin() {
    let db = Database::fresh().await;
    for role in [Login::Relay, Login::Admin, Login::Producer, Login::Consumer] {
        assert_eq!(needed(role), granted(&db, role.group()).await, "{role:?}");
    }
    assert!(needed(Login::Purge).is_subset(&needed(Login::Admin)));
}

/// Each case uses a new login that gets the privileges directly, not through an outbox role.
#[tokio::test]
async fn the_privileges_listed_for_purge_are_sufficient_and_all_necessary() {
    let db = Database::fresh().await;
    db.run("REVOKE EXECUTE ON FUNCTION outbox.schema_version, outbox.serves_since, outbox.check_schema, outbox.installed_version FROM PUBLIC")
        .await;
    let s3 = ScriptedS3::start();
    let rights = Login::Purge.rights();
    for left_out in (0..rights.len()).map(Some).chain([None]) {
        let url = db.url_as("pg_read_all_settings").await;
        let login = Url::parse(&url).unwrap().username().to_owned();
        db.run(&format!("GRANT USAGE ON SCHEMA outbox TO {login}")).await;
        for (n, (privilege, object, columns)) in rights.iter().enumerate() {
            if Some(n) == left_out {
                continue;
            }
            let on = match *privilege {
                "EXECUTE" => format!("FUNCTION outbox.{object}"),
                _ => format!("TABLE outbox.{object}"),
            };
            let columns = if columns.is_empty() { String::new() } else { format!("({columns})") };
            db.run(&format!("GRANT {privilege} {columns} ON {on} TO {login}")).await;
        }
        let (found, code) = findings_as("purge", &url, &orders()).await;
        // A purge calls `serves_since` only if the schema is newer than the program.
        let version =
            SCHEMA_VERSION + i32::from(left_out.is_some_and(|n| rights[n].1 == "serves_since"));
        db.run(&format!("CREATE OR REPLACE FUNCTION outbox.installed_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN {version}")).await;
        // The first run of a deployed purge with an archive needs the most privileges.
        for table in ["identity", "place", "run", "message"] {
            db.run(&format!("DELETE FROM outbox.{table}")).await;
        }
        crate::operations::archive::old(&db, 3).await;
        let mut purge = program("purge");
        purge
            .env("OUTBOX_DATABASE_URL", &url)
            .env("OUTBOX_ARCHIVE", "s3://my-bucket/outbox")
            .env("AWS_ENDPOINT_URL_S3", s3.url());
        let purged = Function::start(purge).await.invoke(&json!({}), Duration::from_mins(1)).await;
        if let Some(n) = left_out {
            assert_eq!(code, Some(1), "without {:?}: {found:?}", rights[n]);
            let keeps_no_record = rights[n].1 == "record_run";
            assert_eq!(purged.is_ok(), keeps_no_record, "without {:?}", rights[n]);
            let n_left = if keeps_no_record { 0 } else { 3 };
            assert_eq!(db.count("dispatched").await, n_left, "without {:?}", rights[n]);
            continue;
        }
        assert_eq!(code, Some(0), "{found:?}");
        assert_eq!(severities(&found, "role"), ["ok"], "{found:?}");
        purged.unwrap();
        // This login can't see whether an older release archived, so a manual purge needs both
        // settings.
        let refused = outbox(&url, &["purge"]).await;
        assert!(sentence(&refused).contains("lacks SELECT"), "{}", refused.output);
        let mut by_hand = command(&url, &["purge", "--dry-run"]);
        by_hand.envs([("OUTBOX_RETENTION_HOURS", "1"), ("OUTBOX_ARCHIVE", "off")]);
        let by_hand = Process::start(by_hand).ended().await;
        assert_eq!(by_hand.code, Some(0), "{}", by_hand.output);
    }
}

#[tokio::test]
async fn a_login_is_checked_for_its_role_and_only_a_relay_needs_destinations() {
    let db = Database::fresh().await;
    db.pending(2).await;
    for (member_of, args) in [
        ("outbox_admin", &[][..]),
        ("outbox_admin", &["--as", "purge"]),
        ("outbox_producer", &[]),
        ("outbox_producer", &["--as", "producer"]),
        ("outbox_consumer", &[]),
    ] {
        let url = db.url_as(member_of).await;
        let ended = outbox(&url, &[&["doctor", "--output", "ndjson"], args].concat()).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        let found = read(&ended);
        assert_eq!(severities(&found, "role"), ["ok"], "{found:?}");
        assert_eq!(severities(&found, "targets"), ["note"], "{found:?}");
        assert!(!ended.stdout.contains("destination "), "{}", ended.output);
    }
    let relay = db.url_as("outbox_relay").await;
    let ended = outbox(&relay, &["doctor"]).await;
    assert_eq!(ended.code, Some(2), "{}", ended.output);
    assert!(sentence(&ended).contains("OUTBOX_DESTINATIONS"), "{}", ended.output);
    assert_eq!(db.count("pending").await, 2);

    for (role, group) in [
        ("purge", "outbox_admin"),
        ("admin", "outbox_admin"),
        ("producer", "outbox_producer"),
        ("consumer", "outbox_consumer"),
    ] {
        let (found, code) = findings_as(role, &relay, &orders()).await;
        assert_eq!(code, Some(1), "{found:?}");
        let lacks = problem(&found, "role");
        assert!(lacks.contains(&format!("`GRANT {group} TO login_")), "{lacks}");
    }
}

/// If the owner revokes a privilege from the role itself, granting the role again doesn't help.
#[tokio::test]
async fn a_privilege_revoked_from_the_role_is_reported_with_the_grant_that_restores_it() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    db.run("REVOKE DELETE ON outbox.message FROM outbox_admin").await;
    db.run("REVOKE EXECUTE ON FUNCTION outbox.record_run FROM outbox_admin").await;
    let (found, code) = findings_as("purge", &url, &orders()).await;
    assert_eq!(code, Some(1), "{found:?}");
    let grants = "`GRANT DELETE ON outbox.message TO outbox_admin; \
                  GRANT EXECUTE ON FUNCTION outbox.record_run TO outbox_admin`";
    assert!(problem(&found, "role").contains(grants), "{found:?}");

    // `enqueue` has too many overloads to list a GRANT for each.
    let url = db.url_as("outbox_producer").await;
    db.run(
        "DO $$ DECLARE f regprocedure; BEGIN
             FOR f IN SELECT oid FROM pg_proc WHERE proname = 'enqueue' LOOP
                 EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC, outbox_producer', f);
             END LOOP;
         END $$",
    )
    .await;
    let (found, _) = findings_as("producer", &url, &orders()).await;
    assert!(problem(&found, "role").contains("outbox migrate"), "{found:?}");
    assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
    let (found, code) = findings_as("producer", &url, &orders()).await;
    assert_eq!(code, Some(0), "{found:?}");
}

#[tokio::test]
async fn a_plan_that_misses_its_index_is_a_problem_even_on_an_empty_table() {
    let db = Database::fresh().await;
    let (relay, admin) = (db.url_as("outbox_relay").await, db.url_as("outbox_admin").await);
    // The new indexes have the same names, and differ only in their definitions.
    db.run("DROP INDEX outbox.message_scheduled_idx").await;
    db.run("CREATE INDEX message_scheduled_idx ON outbox.message (claimed_by)").await;
    db.run("ALTER TABLE outbox.message DROP CONSTRAINT message_pkey").await;
    db.run("CREATE INDEX message_pkey ON outbox.message (claimed_by)").await;
    let (found, code) = findings_as("relay", &relay, &orders()).await;
    assert_eq!(code, Some(1), "{found:?}");
    let text = problem(&found, "plans");
    assert!(text.contains("claim ") && text.contains("message_scheduled_idx"), "{text}");
    assert!(
        problem(&found, "indexes").contains("message_scheduled_idx has been changed"),
        "{found:?}"
    );

    let (found, _) = findings_as("purge", &admin, &orders()).await;
    let text = problem(&found, "plans");
    assert!(text.contains("purge ") && text.contains("message_pkey"), "{text}");
}

#[tokio::test]
async fn the_plans_are_ok_with_statistics_of_a_drained_table_and_of_a_backlog() {
    let db = Database::fresh().await;
    let (relay, admin) = (db.url_as("outbox_relay").await, db.url_as("outbox_admin").await);
    for state in ["dispatched_at = now()", "dispatched_at = NULL"] {
        db.insert(10_000, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
        db.run(&format!("UPDATE outbox.message SET {state}")).await;
        db.run("VACUUM ANALYZE outbox.message").await;
        for (role, url) in [("relay", &relay), ("purge", &admin), ("admin", &admin)] {
            let (found, _) = findings_as(role, url, &orders()).await;
            assert_eq!(severities(&found, "plans"), ["ok"], "{found:?}");
        }
    }
}

/// A function uses two connections at once.
#[tokio::test]
async fn a_connection_limit_of_one_is_only_a_note() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!("ALTER ROLE {login} CONNECTION LIMIT 1")).await;
    let (found, code) = findings_as("admin", &url, &orders()).await;
    assert_eq!(code, Some(0), "{found:?}");
    assert_eq!(severities(&found, "pooler"), ["note"], "{found:?}");
}

#[tokio::test]
async fn a_transaction_pooler_is_detected_and_is_not_a_problem() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    for (url, expected) in
        [(pgbouncer.url(&url), "through a transaction pooler"), (url, "no transaction pooler")]
    {
        let ended = outbox(&url, &["doctor", "--output", "ndjson"]).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        assert!(ended.stdout.contains(expected), "{}", ended.output);
    }
}

#[tokio::test]
async fn doctor_explains_why_the_doorbell_is_off_and_reports_a_wrongly_declared_pooler() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let shared = PgBouncer::start(&[&url]).await;
    let own = PgBouncer::start_with(&[&url], "pool_mode = session").await;
    let says = async |url: &str, setting: Option<(&str, &str)>, expected: &str, code: i32| {
        let mut doctor = command(url, &["doctor", "--output", "ndjson"]);
        doctor.envs(setting);
        let ended = Process::start(doctor).ended().await;
        assert!(ended.code == Some(code) && ended.stdout.contains(expected), "{}", ended.output);
    };
    let declared = Some(("OUTBOX_SESSION_POOLER", "true"));
    says(&url, Some(("OUTBOX_DOORBELL", "false")), "off, because OUTBOX_DOORBELL", 0).await;
    says(&shared.url(&url), None, "off, because a transaction pooler", 0).await;
    says(&shared.url(&url), declared, "OUTBOX_SESSION_POOLER is true, but", 1).await;
    says(&own.url(&url), None, "set OUTBOX_SESSION_POOLER=true", 0).await;
    says(&own.url(&url), declared, "on, unless", 0).await;
    db.run("REVOKE EXECUTE ON FUNCTION pg_advisory_unlock_all FROM PUBLIC").await;
    says(&url, None, "off, because this login may not take advisory locks", 0).await;
    db.run("SELECT pg_advisory_lock(715200001, 'outbox.message'::regclass::oid::integer)").await;
    says(&url, None, "on: a relay is listening", 0).await;
}
