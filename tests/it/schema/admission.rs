//! A role says what a login may do, and `USAGE` on the schema says in which outbox. A *stranger* has
//! a role, but no `USAGE`.

use outbox_store::{SCHEMA_VERSION, Schema, install_sql, upgrade_sql};
use outbox_tests::{Database, Process};

use super::copied_database::restored_without_privileges;
use super::upgrade::{ALL_TOOLS, Tool, at_version, run_psql};
use crate::cli::{command, outbox};

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', 'p')";
const RECEIVE: &str = "SELECT outbox.receive('billing', gen_random_uuid())";
const READ: &str = "SELECT payload FROM outbox.message";
const ROLES: &str = "outbox_producer, outbox_consumer, outbox_relay, outbox_admin";

/// Whether the login may run that statement.
async fn may(db: &Database, login: &str, sql: &str) -> bool {
    let ran = run_psql(&db.url_with(login), sql, &[]).await;
    ran.inspect_err(|error| assert!(error.contains("permission denied for schema"), "{error}"))
        .is_ok()
}

async fn admitted(db: &Database) -> Vec<String> {
    db.store().admission().await.unwrap().admitted
}

async fn migrate(db: &Database) -> String {
    let ended = outbox(&db.url(), &["migrate"]).await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    ended.stdout
}

#[tokio::test]
async fn a_login_works_only_in_the_outbox_that_admits_it() {
    let (shop, billing) = (Database::empty().await, Database::empty().await);
    for db in [&shop, &billing] {
        assert!(migrate(db).await.contains("admits only its owners"));
    }
    let login = shop.stranger_as(ROLES).await;
    shop.run(&format!("GRANT USAGE ON SCHEMA outbox TO {login}")).await;
    assert_eq!(migrate(&billing).await, "up to date\n");
    for sql in [ENQUEUE, RECEIVE, READ, "SELECT outbox.cancel(1::bigint)"] {
        assert!(may(&shop, &login, sql).await && !may(&billing, &login, sql).await, "{sql}");
    }
}

#[tokio::test]
async fn the_owner_of_the_database_needs_only_its_role_also_after_a_restore_without_grants() {
    let db = Database::fresh().await;
    let copy = restored_without_privileges(&db).await;
    assert!(migrate(&copy).await.contains("admits only its owners"));
    for db in [&db, &copy] {
        let (owner, stranger) = (db.stranger_as(ROLES).await, db.stranger_as(ROLES).await);
        db.run(&format!("ALTER DATABASE {} OWNER TO {owner}", db.name())).await;
        assert!(may(db, &owner, ENQUEUE).await && !may(db, &stranger, ENQUEUE).await);
    }
}

#[tokio::test]
async fn the_advice_for_a_stranger_names_its_schema_and_is_enough() {
    let db = Database::empty().await;
    db.run(&install_sql(&Schema::new("The shop").unwrap())).await;
    for (role, verb) in
        [("pg_monitor", "list"), ("outbox_admin", "list"), ("outbox_admin", "doctor")]
    {
        let login = db.stranger_as(role).await;
        let run = async || {
            let mut command = command(&db.url_with(&login), &[verb]);
            command.env("OUTBOX_SCHEMA", "The shop");
            Process::start(command).ended().await
        };
        let refused = run().await;
        assert_eq!(refused.code, Some(1), "{}", refused.output);
        let advice = refused.output.split_whitespace().collect::<Vec<_>>().join(" ");
        let grants = advice.split('`').find(|part| part.starts_with("GRANT")).expect(&advice);
        db.run(&grants.replace("your_login", &login)).await;
        let ended = run().await;
        assert_eq!(ended.code, Some(0), "{grants}: {}", ended.output);
    }
}

/// An earlier release's `migrate` may have left that grant.
#[tokio::test]
async fn migrate_and_doctor_say_how_to_close_an_outbox_that_admits_a_shared_role() {
    let db = Database::fresh().await;
    let admin = db.url_as("outbox_admin").await;
    let access = async || {
        let ended = outbox(&admin, &["doctor", "--output", "json"]).await;
        let report: serde_json::Value = serde_json::from_str(&ended.stdout).expect(&ended.output);
        let mut findings = report["findings"].as_array().unwrap().iter();
        findings.find(|it| it["subject"] == "access").unwrap().clone()
    };
    let closed = access().await;
    assert!(closed["severity"] == "ok" && closed["advice"].to_string().contains("test_logins"));

    db.run("GRANT USAGE ON SCHEMA outbox TO outbox_relay, outbox_admin").await;
    let revoke = "REVOKE USAGE ON SCHEMA outbox FROM outbox_admin, outbox_relay";
    let open = access().await;
    assert!(open["severity"] == "note" && open["advice"].to_string().contains(revoke), "{open}");
    assert!(migrate(&db).await.contains(revoke));
    db.run(revoke).await;
    assert_eq!((access().await, migrate(&db).await.as_str()), (closed, "up to date\n"));
}

#[tokio::test]
async fn every_tool_keeps_the_members_of_a_used_outbox_and_admits_no_later_ones() {
    for tool in ALL_TOOLS {
        let db = at_version(24).await;
        let (app, group) = (db.stranger_as(ROLES).await, db.stranger_as("outbox_relay").await);
        let (member, shut_out) = (db.stranger_as(&group).await, db.stranger_as(ROLES).await);
        db.run(&format!(
            "ALTER ROLE {group} NOLOGIN; REVOKE CONNECT ON DATABASE {} FROM {group}, {shut_out}",
            db.name()
        ))
        .await;
        assert!(may(&db, &app, ENQUEUE).await);
        tool.upgrade(&db).await.unwrap();

        let mut expected = [app.clone(), group.clone()];
        expected.sort();
        assert_eq!(admitted(&db).await, expected, "{tool:?}");
        assert!(may(&db, &app, ENQUEUE).await && may(&db, &member, READ).await, "{tool:?}");
        assert!(may(&db, &db.stranger_as(&group).await, READ).await, "{tool:?}");
        assert!(!may(&db, &db.stranger_as(ROLES).await, READ).await, "{tool:?}");
    }
}

#[tokio::test]
async fn only_an_outbox_that_was_used_keeps_its_members_and_migrate_lists_them() {
    let subscribed = "INSERT INTO outbox.message (id, destination, message_type, payload)
                      OVERRIDING SYSTEM VALUE VALUES (7, 'orders', 't', 'p')";
    for (statements, is_used) in [
        (&[][..], false),
        (&["INSERT INTO outbox.destination (name) VALUES ('orders')"], false),
        (&[ENQUEUE, "TRUNCATE outbox.message"], true),
        (&[RECEIVE, "DELETE FROM outbox.inbox", "VACUUM outbox.inbox"], true),
        (&[subscribed], true),
    ] {
        let db = at_version(24).await;
        let login = db.stranger_as("outbox_consumer").await;
        for sql in statements {
            db.run(sql).await;
        }
        assert_eq!(migrate(&db).await.contains(&login), is_used, "{statements:?}");
        assert_eq!(may(&db, &login, RECEIVE).await, is_used, "{statements:?}");
    }
}

/// The database is closed to these owners, and no login is a member of the first.
#[tokio::test]
async fn a_security_definer_function_of_the_application_still_enqueues_after_the_upgrade() {
    for is_shared in [false, true] {
        let db = at_version(24).await;
        let own = db.stranger_as("outbox_producer").await;
        let owner = if is_shared { "outbox_producer" } else { &own };
        db.run(&format!(
            "CREATE FUNCTION announce() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS $${ENQUEUE}$$;
             ALTER FUNCTION announce OWNER TO {owner}; REVOKE CONNECT ON DATABASE {} FROM {own};
             SELECT announce()",
            db.name()
        ))
        .await;
        Tool::Psql.upgrade(&db).await.unwrap();
        assert_eq!(admitted(&db).await, [owner]);
        assert!(may(&db, &db.stranger_as("pg_monitor").await, "SELECT announce()").await);
    }
}

#[tokio::test]
async fn an_upgrade_that_may_not_close_the_schema_stops_and_prints_the_statements() {
    let db = Database::closed().await;
    db.run(outbox_store::roles_sql()).await;
    let (owner, app) = (db.stranger_as("pg_monitor").await, db.stranger_as(ROLES).await);
    db.run(&format!("GRANT CREATE ON DATABASE {} TO {owner}", db.name())).await;
    let as_owner = async |sql: &str| run_psql(&db.url_with(&owner), sql, &[]).await;
    as_owner(&upgrade_sql(&Schema::default(), 0, 24)).await.unwrap();
    db.run(&format!(
        "ALTER SCHEMA outbox OWNER TO CURRENT_USER; GRANT ALL ON SCHEMA outbox TO {owner}; {ENQUEUE}"
    ))
    .await;

    let upgrade = upgrade_sql(&Schema::default(), 24, SCHEMA_VERSION);
    let error = as_owner(&upgrade).await.unwrap_err();
    db.run(error.split_once("migrate again: ").expect(&error).1.lines().next().unwrap()).await;
    as_owner(&upgrade).await.unwrap();
    assert_eq!(admitted(&db).await, [app]);
}
