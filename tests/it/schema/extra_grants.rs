//! Grants beyond those of a new install: `doctor` lists them with the SQL that revokes them, and
//! `migrate` mentions them after an install.

use outbox_store::{SCHEMA_VERSION, Schema, install_sql, migrate};
use outbox_tests::{Database, Process};
use serde_json::Value;

use crate::cli::{command, outbox};
use crate::schema::upgrade::at_version;

/// Every grant in a schema, except the owners'.
const GRANTS: &str = "
    SELECT ARRAY(
        SELECT concat_ws(' ', name, a.privilege_type, a.grantee::regrole, a.is_grantable)
        FROM (SELECT relnamespace, relname::text, relowner, relacl FROM pg_class
              UNION ALL
              SELECT relnamespace, relname || '.' || attname, relowner, attacl FROM pg_class AS c JOIN pg_attribute ON attrelid = c.oid
              UNION ALL
              SELECT pronamespace, proname || ' ' || oidvectortypes(proargtypes), proowner, coalesce(proacl, acldefault('f', proowner))
              FROM pg_proc
        ) AS objects (schema, name, owner, acl)
        CROSS JOIN aclexplode(acl) AS a
        WHERE schema = $1::text::regnamespace AND a.grantee <> owner
        ORDER BY 1)";

async fn grants(db: &Database, schema: &str) -> Vec<String> {
    db.client.query_one(GRANTS, &[&schema]).await.unwrap().get(0)
}

/// Creates a login that the database's end removes, and returns its name.
async fn login(db: &Database, role: &str) -> String {
    url::Url::parse(&db.url_as(role).await).unwrap().username().to_owned()
}

/// The notes of `doctor` about grants. It must find no problem.
async fn notes(db: &Database, schema: &str) -> Vec<String> {
    let mut doctor = command(&db.url(), &["doctor", "--as", "admin", "--output", "json"]);
    doctor.env("OUTBOX_SCHEMA", schema);
    let ended = Process::start(doctor).ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    let report: Value = serde_json::from_str(&ended.stdout).unwrap();
    let findings = report["findings"].as_array().unwrap().iter();
    let notes = findings.filter(|finding| finding["subject"] == "rights");
    notes.map(|note| note["advice"].as_str().unwrap().to_owned()).collect()
}

/// Runs the SQL of each note, and checks that no note is left.
async fn revoke(db: &Database, schema: &str, found: &[String]) {
    for note in found {
        db.run(note.split('`').nth(1).unwrap()).await;
    }
    assert_eq!(notes(db, schema).await, [""; 0]);
}

#[tokio::test]
async fn each_extra_grant_is_noted_and_its_sql_leaves_the_grants_of_a_new_install() {
    let db = Database::fresh().await;
    let installed = grants(&db, "outbox").await;
    let (app, other) = (login(&db, "outbox_producer").await, login(&db, "pg_monitor").await);
    assert_eq!(notes(&db, "outbox").await, [""; 0]);

    for (grant, expected) in [
        ("SELECT, UPDATE ON ALL TABLES IN SCHEMA outbox TO outbox_producer", "UPDATE ON message,"),
        ("ALL ON ALL TABLES IN SCHEMA outbox TO outbox_relay, outbox_admin", "ON message"),
        ("ALL ON ALL FUNCTIONS IN SCHEMA outbox TO outbox_consumer", "ON discard_pending, erase"),
        ("ALL ON ALL SEQUENCES IN SCHEMA outbox TO PUBLIC", "PUBLIC has"),
        ("SELECT (payload, headers) ON outbox.message TO outbox_producer", "(headers, payload)"),
        ("UPDATE (payload) ON outbox.message TO outbox_relay", "UPDATE (payload) ON message"),
        ("INSERT ON outbox.inbox TO outbox_producer", "INSERT ON inbox"),
        ("SELECT ON outbox.message TO outbox_relay WITH GRANT OPTION", "may also grant"),
        ("SELECT ON outbox.dead_letter TO PUBLIC", "SELECT ON dead_letter"),
        ("EXECUTE ON FUNCTION outbox.cancel(bigint) TO {other}", "EXECUTE ON cancel"),
        ("CREATE ON SCHEMA outbox TO {app}", "CREATE ON SCHEMA outbox"),
        (
            "SELECT ON outbox.message TO {app} WITH GRANT OPTION;
             SET ROLE {app}; GRANT SELECT ON outbox.message TO {other}; RESET ROLE",
            "SELECT ON message",
        ),
    ] {
        let grant = grant.replace("{app}", &app).replace("{other}", &other);
        db.run(&format!("GRANT {grant}")).await;
        let found = notes(&db, "outbox").await;
        assert!(found.first().is_some_and(|note| note.contains(expected)), "{grant}: {found:?}");
        revoke(&db, "outbox", &found).await;
        assert_eq!(grants(&db, "outbox").await, installed, "{grant}");
    }
}

#[tokio::test]
async fn roles_that_can_read_or_change_messages_come_first() {
    let db = Database::fresh().await;
    db.run(
        "GRANT SELECT ON outbox.audit TO outbox_consumer;
         GRANT EXECUTE ON FUNCTION outbox.erase TO outbox_producer;
         GRANT SELECT ON outbox.audit TO outbox_relay;
         GRANT DELETE ON outbox.message TO outbox_relay",
    )
    .await;
    let found = notes(&db, "outbox").await;
    let roles: Vec<_> = found.iter().map(|note| note.split(' ').next().unwrap()).collect();
    assert_eq!(roles, ["outbox_relay", "outbox_producer", "outbox_consumer"]);
    assert!(found[0].contains("DELETE ON message; SELECT ON audit"), "{found:?}");
}

#[tokio::test]
async fn migrate_mentions_default_privileges_after_an_install_and_revokes_nothing() {
    let db = Database::empty().await;
    let app = login(&db, "pg_monitor").await;
    db.run(&format!(
        "ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO {app};
         ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON FUNCTIONS TO {app}"
    ))
    .await;
    let ended = outbox(&db.url(), &["migrate"]).await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    assert!(ended.stdout.contains(&app) && ended.stdout.contains("doctor"), "{}", ended.output);
    assert_eq!(outbox(&db.url(), &["migrate"]).await.stdout, "up to date\n");

    let found = notes(&db, "outbox").await;
    assert!(found.len() == 1 && found[0].len() < 700, "{found:?}");
    revoke(&db, "outbox", &found).await;
    assert_eq!(grants(&db, "outbox").await, grants(&Database::fresh().await, "outbox").await);
}

#[tokio::test]
async fn in_a_shared_schema_the_sql_keeps_the_grants_on_the_applications_own_objects() {
    let (db, plain) = (Database::empty().await, Database::empty().await);
    let anonymous = login(&db, "pg_monitor").await;
    for kind in ["TABLES", "SEQUENCES", "FUNCTIONS"] {
        let grant = format!("GRANT ALL ON {kind} TO {anonymous}");
        db.run(&format!("ALTER DEFAULT PRIVILEGES IN SCHEMA public {grant}")).await;
    }
    for db in [&db, &plain] {
        db.run(&install_sql(&Schema::new("public").unwrap())).await;
    }
    db.run(
        "CREATE TABLE public.orders (id serial);
         CREATE FUNCTION public.cancel_order(id uuid) RETURNS integer RETURN 1",
    )
    .await;
    let mut expected = grants(&db, "public").await;
    expected.retain(|grant| grant.starts_with("orders") || grant.starts_with("cancel_order"));
    assert!(expected.len() > 3, "{expected:?}");
    expected.extend(grants(&plain, "public").await);

    let found = notes(&db, "public").await;
    assert_eq!(found.len(), 1, "{found:?}");
    revoke(&db, "public", &found).await;
    let mut left = grants(&db, "public").await;
    left.sort();
    expected.sort();
    assert_eq!(left, expected);
}

#[tokio::test]
async fn an_application_may_create_objects_in_a_schema_that_has_its_tables() {
    let db = Database::fresh().await;
    let app = login(&db, "outbox_producer").await;
    db.run(&format!("CREATE TABLE outbox.orders (); GRANT ALL ON SCHEMA outbox TO {app}")).await;
    assert_eq!(notes(&db, "outbox").await, [""; 0]);
}

#[tokio::test]
async fn an_outbox_of_any_release_has_no_extra_grants_after_migrate() {
    for version in [8, 15].into_iter().chain(19..=SCHEMA_VERSION) {
        let db = at_version(usize::try_from(version).unwrap()).await;
        migrate(&mut db.connect().await, &Schema::default()).await.unwrap();
        assert_eq!(notes(&db, "outbox").await, [""; 0], "version {version}");
    }
}
