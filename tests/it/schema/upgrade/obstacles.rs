//! The checks that report conflicts before an install or upgrade changes anything.

use outbox_store::{Repairs, Schema, install_sql, lacking_in};
use outbox_tests::Database;

use super::{ALL_TOOLS, ENQUEUE, Tool, at_version, version};
use crate::cli::outbox;

const ADD_CONFLICTS: &str = "
    CREATE TABLE outbox.place (id integer PRIMARY KEY);
    CREATE TABLE outbox.payload ();
    CREATE FUNCTION outbox.finish_upgrade() RETURNS integer RETURN 1;
    CREATE FUNCTION outbox.refuse_source(text, boolean) RETURNS integer RETURN 1;
    CREATE TYPE outbox.identity AS ENUM ('guest');
    CREATE FUNCTION outbox.erase(customer text) RETURNS text RETURN customer;
    CREATE TABLE outbox.migration_history (version integer, author text);
    ALTER TABLE outbox.message ADD COLUMN erased_at timestamptz";

const RESOLVE_CONFLICTS: &str = "
    ALTER TABLE outbox.place RENAME TO places;
    ALTER TABLE outbox.payload SET SCHEMA public;
    ALTER FUNCTION outbox.finish_upgrade SET SCHEMA public;
    ALTER FUNCTION outbox.refuse_source SET SCHEMA public;
    ALTER TYPE outbox.identity SET SCHEMA public;
    ALTER FUNCTION outbox.erase RENAME TO erase_customer;
    ALTER TABLE outbox.migration_history RENAME TO our_history;
    ALTER TABLE outbox.message RENAME erased_at TO hidden_at";

#[tokio::test]
async fn every_tool_names_all_conflicting_objects_before_the_first_migration() {
    let db = at_version(8).await;
    db.run(ADD_CONFLICTS).await;
    for tool in ALL_TOOLS {
        let error = tool.upgrade(&db).await.unwrap_err();
        for named in [
            "table outbox.place",
            "table outbox.payload",
            "function outbox.finish_upgrade()",
            "function outbox.refuse_source(text,boolean)",
            "type outbox.identity",
            "function outbox.erase(text)",
            "table outbox.migration_history",
            "column erased_at of table outbox.message",
            "Rename them",
        ] {
            assert!(error.contains(named), "{tool:?}: {error}");
        }
        assert_eq!(version(&db).await, 8);
    }

    db.run(RESOLVE_CONFLICTS).await;
    Tool::Printed.upgrade(&db).await.unwrap();
    assert_eq!(lacking_in(&db.client, &Schema::default()).await.unwrap(), Repairs::default());
}

#[tokio::test]
async fn an_install_takes_over_no_table_and_replaces_no_function() {
    let db = Database::empty().await;
    db.run(
        "CREATE SCHEMA outbox;
         CREATE TABLE outbox.archive_upload (id uuid, expires_at timestamptz);
         CREATE FUNCTION outbox.serves_since() RETURNS integer RETURN 1990",
    )
    .await;
    let ended = outbox(&db.url(), &["migrate"]).await;
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    for named in ["table outbox.archive_upload", "function outbox.serves_since()", "OUTBOX_SCHEMA"]
    {
        assert!(ended.output.contains(named), "{}", ended.output);
    }
    assert_eq!(db.value::<i32>("SELECT outbox.serves_since()").await, 1990);
    db.run(&install_sql(&Schema::new("events").unwrap())).await;
}

/// Version 15 keeps payloads in a table of their own, and migration 16 moves them into the
/// messages.
#[tokio::test]
async fn a_login_that_would_gain_access_to_payloads_stops_the_upgrade_until_the_owner_decides() {
    let db = at_version(15).await;
    let url = db.url_as("pg_read_all_stats").await;
    let monitor = url::Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!("{ENQUEUE}; GRANT SELECT ON outbox.message TO {monitor}")).await;
    for tool in ALL_TOOLS {
        let error = tool.upgrade(&db).await.unwrap_err();
        assert!(error.contains(&monitor) && error.contains("payloads"), "{tool:?}: {error}");
        assert_eq!(version(&db).await, 15);
    }
    db.run(&format!(
        "REVOKE SELECT ON outbox.message FROM {monitor}; GRANT SELECT (id, created_at) ON outbox.message TO {monitor}"
    ))
    .await;
    Tool::Program.upgrade(&db).await.unwrap();
}
