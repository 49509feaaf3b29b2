//! A schema that was renamed or copied never acts on the original, and `migrate` repairs it.
//!
//! The original is `acme`, and the other one is `sandbox`. The original's tables are locked, so
//! even a read of them fails a test.

use outbox_store::{
    Repairs, SCHEMA_VERSION, Schema, install_sql, lacking_in, migrate, upgrade_sql,
};
use outbox_tests::{Database, Process};
use saphyr::{LoadableYamlNode, Yaml};
use tokio_postgres::Client;

use crate::cli::command;
use crate::database::roles::connect_as;
use crate::repository::markdown::page;
use crate::schema::upgrade::{dump, psql, run_psql};

const RENAME: &str = "ALTER SCHEMA acme RENAME TO sandbox;";

/// The public function that uses no other object.
const SELF_CONTAINED: &str = "message_id_for";

/// `acme` is renamed to `sandbox`, and a new `acme` is restored from a dump. Calls in `sandbox`
/// must fail until `migrate` repairs it, and never use the new `acme`.
#[tokio::test]
async fn public_functions_of_a_renamed_schema_fail_instead_of_using_a_schema_with_the_old_name() {
    assert_guarded(|dump| format!("{RENAME} {dump}")).await;
}

/// The dump is edited to replace the schema's name, but `"acme".` stays in the functions' bodies.
#[tokio::test]
async fn public_functions_restored_from_an_edited_dump_fail_instead_of_using_the_original() {
    assert_guarded(|dump| dump.replace("acme", "sandbox").replace("\"sandbox\".", "\"acme\"."))
        .await;
}

async fn assert_guarded(copy: fn(&str) -> String) {
    let db = installed().await;
    let calls = public_calls(&db).await;
    // A session caches a function at its first call, together with the search_path.
    let mut sessions = Vec::new();
    for path in ["public", "acme,sandbox"] {
        let old = session(&db, path).await;
        assert_all_work(&old, "acme", &calls).await;
        sessions.push(old);
    }
    run_psql(&db.url(), &copy(&dump(&db, &["-n", "acme"]).await), &[]).await.unwrap();
    sessions.extend([session(&db, "public").await, session(&db, "sandbox").await]);

    for session in &sessions {
        for path in [None, Some("sandbox"), Some("acme"), Some("public")] {
            if let Some(path) = path {
                session.batch_execute(&format!("SET search_path = {path}")).await.unwrap();
            }
            let prefix = if path == Some("sandbox") { "" } else { "sandbox." };
            lock_original(&db).await;
            for (call, _) in &calls {
                assert_refused(session, &format!("SELECT {prefix}{call}")).await;
            }
            // The guard must not mistake this payload for a call of the original.
            let call = "enqueue('orders', 't', 'acme.enqueue', tracestate => NULL)";
            assert_refused(session, &format!("SELECT {prefix}{call}")).await;
            db.run("COMMIT").await;
            assert_all_work(session, "acme", &calls).await;
        }
    }

    lock_original(&db).await;
    migrate(&mut db.connect().await, &sandbox()).await.unwrap();
    for session in &sessions {
        assert_all_work(session, "sandbox", &calls).await;
    }
    assert_names_only_itself(&db).await;
}

#[tokio::test]
async fn the_original_schema_works_even_if_its_name_contains_the_name_of_a_copy() {
    let db = renamed_and_installed_again().await;
    db.run(
        "ALTER SCHEMA sandbox RENAME TO me;
         CREATE PROCEDURE public.place_order() LANGUAGE plpgsql
         AS $$ BEGIN PERFORM acme.enqueue('orders', 't', jsonb_build_object()); END $$",
    )
    .await;
    for path in ["acme", "public"] {
        db.run(&format!("SET search_path = {path}; CALL public.place_order()")).await;
    }
}

#[tokio::test]
async fn after_a_schema_rename_every_function_fails_until_the_install_runs_again() {
    let db = installed().await;
    let calls = public_calls(&db).await;
    db.run(&format!("SELECT acme.enqueue('orders', 't', 'kept'); {RENAME}")).await;
    let producer = connect_as(&db, "outbox_producer").await;
    assert_refused(&producer, "SELECT sandbox.enqueue('orders', 't', 'p')").await;
    for (call, skips_defaults) in &calls {
        let sql = format!("SELECT sandbox.{call}");
        if *skips_defaults {
            let error =
                outbox_producer::Error::from(db.client.batch_execute(&sql).await.unwrap_err());
            assert!(error.to_string().contains("`outbox migrate`"), "{call}: {error}");
        } else {
            assert_refused(&db.client, &sql).await;
        }
    }

    db.run("REVOKE USAGE ON SCHEMA sandbox FROM pg_database_owner").await;
    db.run(&install_sql(&sandbox())).await;
    assert_eq!(db.value::<String>("SELECT payload FROM sandbox.message").await, "kept");
    let is_open = "SELECT has_schema_privilege('pg_database_owner', 'sandbox', 'USAGE')";
    assert!(!db.value::<bool>(is_open).await);
    assert_all_work(&db.client, "sandbox", &calls).await;
    assert_names_only_itself(&db).await;
}

#[tokio::test]
async fn a_dump_with_every_name_replaced_needs_no_repair() {
    let db = installed().await;
    let copy = dump(&db, &["--schema-only", "-n", "acme"]).await.replace("acme", "sandbox");
    run_psql(&db.url(), &copy, &[]).await.unwrap();
    lock_original(&db).await;
    assert_all_work(&session(&db, "public").await, "sandbox", &public_calls(&db).await).await;
    assert_names_only_itself(&db).await;
}

#[tokio::test]
async fn triggers_and_views_of_a_renamed_schema_never_use_the_originals_tables() {
    let db = renamed_and_installed_again().await;
    let session = session(&db, "public").await;
    let admin = connect_as(&db, "outbox_admin").await;
    lock_original(&db).await;
    let insert = |values: &str| {
        format!(
            "INSERT INTO sandbox.message (destination, message_type, payload, message_group) VALUES ('orders', 't', {values})"
        )
    };
    session.batch_execute(&insert("'p', NULL")).await.unwrap();
    assert_eq!(db.value::<i64>("SELECT due FROM sandbox.backlog").await, 1);
    assert_refused(
        &admin,
        "SET lock_timeout = '5s'; UPDATE sandbox.message SET available_at = now()",
    )
    .await;
    for sql in [
        &insert("'p', 'g'"),
        &insert("NULL, NULL"),
        "UPDATE sandbox.message SET dead_at = now(), dead_reason = 'refused'",
        "TABLE sandbox.bookmark_state",
        "SELECT setval('sandbox.late_below', 9); UPDATE sandbox.message SET available_at = now()",
    ] {
        assert_refused(&session, sql).await;
    }
}

#[tokio::test]
async fn commands_on_a_renamed_schema_fail_and_suggest_migrate_which_repairs_it() {
    let db = renamed_and_installed_again().await;
    let run = async |args: &str| {
        let mut command = command(&db.url(), &args.split(' ').collect::<Vec<_>>());
        let destinations = r#"{"orders": "arn:aws:sqs:us-east-1:000000000000:orders"}"#;
        command.env("OUTBOX_SCHEMA", "sandbox").env("OUTBOX_DESTINATIONS", destinations);
        command.env("OUTBOX_RETENTION_HOURS", "7");
        Process::start(command).ended().await
    };
    lock_original(&db).await;
    for args in [
        "status",
        "doctor --as admin",
        "list",
        "show 1",
        "relay --until-drained",
        "purge",
        "pause orders --reason test",
        "resume orders --reason test",
        "redrive --destination orders --reason test --yes",
        "discard --destination orders --pending --reason test --yes",
        "replay --destination orders --since 1h --ids same --reason test --yes",
        "erase --group g --reason test --yes",
    ] {
        let ended = run(args).await;
        let names_fix =
            ended.output.contains("renamed or copied") && ended.output.contains("outbox migrate");
        assert!(ended.code != Some(0) && names_fix, "{args}: {}", ended.output);
    }
    for (args, code) in [("migrate --check", 1), ("migrate", 0)] {
        let ended = run(args).await;
        assert!(
            ended.code == Some(code) && ended.stdout.contains("renamed or copied"),
            "{}",
            ended.output
        );
    }
    assert_eq!(run("migrate --check").await.stdout, "up to date\n");
}

#[tokio::test]
async fn a_renamed_schema_of_a_newer_version_is_not_repaired() {
    let db = installed().await;
    db.run("CREATE OR REPLACE FUNCTION acme.installed_version() RETURNS integer RETURN 999").await;
    db.run(RENAME).await;
    assert_refused(&db.client, &install_sql(&sandbox())).await;
    assert!(migrate(&mut db.connect().await, &sandbox()).await.unwrap_err().is_misplaced());
}

#[tokio::test]
async fn the_upgrade_repairs_a_copy_of_each_earlier_release() {
    let releases = [
        (8, false),
        (15, false),
        (15, true),
        (19, false),
        (20, false),
        (20, true),
        (21, true),
        (22, true),
        (23, true),
        (24, true),
        (25, true),
    ];
    for (version, by_program) in releases {
        let db = Database::empty().await;
        let old = upgrade_sql(&Schema::new("acme").unwrap(), 0, version);
        for sql in [&old, "SELECT acme.enqueue('orders', 't', repeat('p', 3000))", RENAME, &old] {
            db.run(sql).await;
        }
        lock_original(&db).await;
        let mut session = session(&db, "public").await;
        if by_program {
            migrate(&mut session, &sandbox()).await.unwrap();
        } else {
            session.batch_execute(&upgrade_sql(&sandbox(), version, SCHEMA_VERSION)).await.unwrap();
        }
        assert_eq!(db.value::<i32>("SELECT length(payload) FROM sandbox.message").await, 3000);
        assert_names_only_itself(&db).await;
    }
}

/// The migration replaces the old name in the functions that it doesn't change, whatever characters
/// the two names have.
#[tokio::test]
async fn the_upgrade_of_a_renamed_schema_changes_only_the_outboxs_functions() {
    let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
    let db = Database::empty().await;
    for (old, new) in [("outbox", "my_outbox"), ("m", r#"é \1 "&.(%"#), (r#"é \2 "[.*%"#, "outbox")]
    {
        let [old_schema, new_schema] = [old, new].map(|name| Schema::new(name).unwrap());
        let (old, new) = (quoted(old), quoted(new));
        db.run(&upgrade_sql(&old_schema, 0, 20)).await;
        db.run(&format!(
            "CREATE FUNCTION {old}.mine() RETURNS text LANGUAGE sql AS $$ SELECT '{old}.message' $$;
             ALTER SCHEMA {old} RENAME TO {new}"
        ))
        .await;
        db.run(&upgrade_sql(&new_schema, 20, SCHEMA_VERSION)).await;
        let repairs = lacking_in(&db.client, &new_schema).await.unwrap();
        assert_eq!(repairs, Repairs::default(), "{old} to {new}");
        assert_eq!(db.value::<String>(&format!("SELECT {new}.mine()")).await, old + ".message");
    }
}

#[tokio::test]
async fn psql_upgrades_a_schema_that_was_renamed_at_version_20_or_later() {
    for version in 20..SCHEMA_VERSION {
        let db = Database::empty().await;
        db.run(&upgrade_sql(&Schema::new("acme").unwrap(), 0, version)).await;
        db.run("ALTER SCHEMA acme RENAME TO outbox").await;
        let ended = psql(&db, "upgrade.sql", &[]).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        assert_eq!(lacking_in(&db.client, &Schema::default()).await.unwrap(), Repairs::default());
    }
}

fn sandbox() -> Schema {
    Schema::new("sandbox").unwrap()
}

async fn installed() -> Database {
    let db = Database::empty().await;
    db.run(&install_sql(&Schema::new("acme").unwrap())).await;
    db
}

async fn renamed_and_installed_again() -> Database {
    let db = installed().await;
    db.run(&format!("{RENAME} {}", install_sql(&Schema::new("acme").unwrap()))).await;
    db
}

async fn session(db: &Database, search_path: &str) -> Client {
    let session = db.connect().await;
    let settings = format!("SET lock_timeout = '5s'; SET search_path = {search_path}");
    session.batch_execute(&settings).await.unwrap();
    session
}

/// Leaves a transaction open on the database's own connection.
async fn lock_original(db: &Database) {
    let tables =
        "SELECT string_agg('acme.' || tablename, ', ') FROM pg_tables WHERE schemaname = 'acme'";
    db.run(&format!("BEGIN; LOCK {}", db.value::<String>(tables).await)).await;
}

/// Calls of every function that a release promises, and whether each passes the optional arguments.
async fn public_calls(db: &Database) -> Vec<(String, bool)> {
    let reference = page("sql/reference.yaml");
    let lists = Yaml::load_from_str(&reference).unwrap().remove(0);
    let names = lists["Public"].as_vec().unwrap().iter().map(|name| name.as_str().unwrap());
    // The functions in users' schema `migrate_in` call `ids_of` directly.
    let names: Vec<_> = names.filter(|name| *name != SELF_CONTAINED).chain(["ids_of"]).collect();
    let rows = db.client.query(include_str!("renamed_schema/calls.sql"), &[&names]).await.unwrap();
    assert!(rows.len() > 25, "found only {} calls", rows.len());
    rows.iter().map(|row| (row.get("call"), row.get("skips_defaults"))).collect()
}

async fn assert_all_work(session: &Client, schema: &str, calls: &[(String, bool)]) {
    for (call, _) in calls {
        session.batch_execute(&format!("SELECT {schema}.{call}")).await.expect(call);
    }
}

async fn assert_refused(session: &Client, sql: &str) {
    let error = session.batch_execute(sql).await.expect_err(sql);
    let error = error.as_db_error().unwrap();
    let names_fix = error.message().contains("`outbox migrate` for schema \"sandbox\"");
    assert!(error.code().code() == "OB003" && names_fix, "{sql}: {error}");
}

async fn assert_names_only_itself(db: &Database) {
    let stale = "SELECT ARRAY(
        SELECT proname::text FROM pg_proc
        WHERE CASE WHEN pronamespace = 'sandbox'::regnamespace THEN pg_get_functiondef(oid) ~ 'acme.?[.]' END
        UNION ALL
        SELECT viewname FROM pg_views WHERE schemaname = 'sandbox' AND definition ~ 'acme.?[.]')";
    assert_eq!(db.value::<Vec<String>>(stale).await, [""; 0]);
}
