//! The migration that a deploy runs.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox_store::SCHEMA_VERSION;
use outbox_tests::{Database, eventually};
use serde_json::{Value, json};

use super::{admin, assert_refused, deploy, migrate, roles_of, user_of};
use crate::function::MINUTE;
use crate::function::sources::{QUERY, tenants};
use crate::schema::upgrade::at_version;

fn ready(n_outboxes: u32, n_changed: u32) -> Value {
    json!({ "ready": true, "outboxes": n_outboxes, "changed": n_changed })
}

/// Also checks that the deploy fails if a consumer's login is missing or the schema is damaged.
#[tokio::test]
async fn the_migration_in_a_deploy_is_idempotent() {
    let db = at_version(19).await;
    let consumer = user_of(&db.url_as("pg_monitor").await);
    let url = db.url_as("outbox_admin").await;
    let (function, _secret) =
        admin(&url, &db.url(), &[("OUTBOX_MIGRATION_CONSUMERS", &consumer)]).await;
    let event = json!({ "command": "migrate", "deploy": true });
    function.invoke_alias("read-only", &event).await.unwrap_err();
    assert_eq!(deploy(&function).await, Ok(ready(1, 1)));
    assert_eq!(deploy(&function).await, Ok(ready(1, 0)));
    assert_eq!(roles_of(&db, &consumer).await, "outbox_consumer pg_monitor");

    let (misspelt, _secret) =
        admin(&url, &db.url(), &[("OUTBOX_MIGRATION_CONSUMERS", "nonesuch")]).await;
    assert_refused(deploy(&misspelt).await, "not_ready", "ConsumerDatabaseUsers");
    db.run("ALTER TABLE outbox.audit DROP COLUMN reason CASCADE").await;
    assert_refused(deploy(&function).await, "not_ready", "reason");
}

#[tokio::test]
async fn a_deploy_that_expects_another_schema_version_is_refused_before_it_migrates() {
    let db = at_version(25).await;
    let (function, _secret) = admin(&db.url_as("outbox_admin").await, &db.url(), &[]).await;
    let expecting = async |version: i32| {
        let event = json!({ "command": "migrate", "deploy": true, "schema_version": version });
        function.invoke(&event, MINUTE).await
    };
    for other in [SCHEMA_VERSION - 1, SCHEMA_VERSION + 1] {
        assert_refused(expecting(other).await, "other_release", &format!("version {other}"));
    }
    assert_eq!(db.value::<i32>("SELECT outbox.schema_version()").await, 25);
    assert_eq!(expecting(SCHEMA_VERSION).await, Ok(ready(1, 1)));
}

#[tokio::test]
async fn a_deploy_fails_on_a_destinations_file_that_would_stop_the_relay() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let not_json = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    for file in ["/opt/nonesuch.json", not_json] {
        let (function, _secret) =
            admin(&url, &db.url(), &[("OUTBOX_DESTINATIONS_FILE", file)]).await;
        assert_refused(deploy(&function).await, "not_ready", "OUTBOX_DESTINATIONS_FILE");
        assert_eq!(migrate(&function).await.unwrap()["ready"], true);
    }
}

#[tokio::test]
async fn a_deploy_waits_for_a_login_that_is_refused_at_first() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    db.run(&format!("ALTER ROLE {} NOLOGIN", user_of(&url))).await;
    let (function, _secret) = admin(&url, &db.url(), &[]).await;
    assert_refused(deploy(&function).await, "not_ready", "ALTER ROLE");
    // An operator may set up this login by hand after migrating.
    assert_eq!(migrate(&function).await.unwrap()["ready"], true);

    let allow = async {
        eventually("a retry", async || {
            function.process.output().find("could not connect; retrying")
        })
        .await;
        db.run(&format!("ALTER ROLE {} LOGIN", user_of(&url))).await;
    };
    let event = json!({ "command": "migrate", "deploy": true });
    let (answer, ()) = tokio::join!(function.invoke(&event, 15 * MINUTE), allow);
    assert_eq!(answer, Ok(ready(1, 0)));
}

#[tokio::test]
async fn a_deploy_leaves_a_newer_schema_alone_and_fails_if_it_cannot_use_it() {
    let db = Database::fresh().await;
    let raise = |name: &str| {
        format!(
            "CREATE OR REPLACE FUNCTION outbox.{name}() RETURNS int RETURN {SCHEMA_VERSION} + 1"
        )
    };
    db.run(&raise("installed_version")).await;
    db.run("REVOKE EXECUTE ON FUNCTION outbox.next_ids FROM outbox_relay").await;
    let (function, _secret) = admin(&db.url_as("outbox_admin").await, &db.url(), &[]).await;
    assert_eq!(deploy(&function).await, Ok(ready(1, 0)));
    let is_granted =
        "SELECT has_function_privilege('outbox_relay', 'outbox.next_ids()', 'EXECUTE')";
    assert!(!db.value::<bool>(is_granted).await);

    db.run(&raise("serves_since")).await;
    assert_refused(deploy(&function).await, "not_ready", "deploy the newer program");
}

#[tokio::test]
async fn a_deploy_migrates_all_sources_names_one_that_fails_and_rejects_swapped_schemas() {
    let db = tenants(&["acme"]).await;
    db.run("INSERT INTO public.tenant VALUES ('new', 'new')").await;
    let url = db.url_as("outbox_admin").await;
    let (function, _secret) = admin(&url, &db.url(), &[("OUTBOX_SOURCES", QUERY)]).await;
    assert_eq!(deploy(&function).await, Ok(ready(2, 1)));
    assert_eq!(db.value::<i32>("SELECT new.schema_version()").await, SCHEMA_VERSION);

    // The owner reads the list of sources, but the connection check still uses the function's own
    // login.
    db.run(&format!("ALTER ROLE {} NOLOGIN", user_of(&url))).await;
    assert_refused(deploy(&function).await, "not_ready", "source acme: a trial");
    db.run(&format!("ALTER ROLE {} LOGIN", user_of(&url))).await;

    for source in ["acme", "new"] {
        function.invoke(&json!({ "command": "migrate", "source": source }), MINUTE).await.unwrap();
    }
    db.run("UPDATE public.tenant SET schema = CASE name WHEN 'new' THEN 'acme' ELSE 'new' END")
        .await;
    assert_refused(deploy(&function).await, "wrong_source", "source acme");
    db.run("INSERT INTO public.tenant VALUES ('not a name', 'x')").await;
    assert_refused(deploy(&function).await, "not_ready", "needs a name");
    db.run("DELETE FROM public.tenant").await;
    assert_refused(deploy(&function).await, "not_ready", "lists no source");
}
