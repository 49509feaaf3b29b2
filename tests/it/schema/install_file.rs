//! The install file, the migrations and the expected catalog all describe the same schema.

use std::process::Command;

use outbox_store::{SCHEMA_VERSION, Schema, install_sql, migrations};
use outbox_tests::{Database, Process};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::repository::markdown::page;
use crate::schema::upgrade::{at_version, client_program};

/// The number of the last released migration, and a checksum of all migrations up to it.
const RELEASED: (usize, &str) = (25, "9f53405b56770d658c58993a5c2666b0");

#[test]
fn the_sql_that_make_schema_copies_between_files_is_up_to_date() {
    let newest = migrations(&Schema::default()).pop().unwrap().name;
    for path in ["sql/schema.sql", "sql/upgrade/check.sql", &format!("sql/migrations/{newest}.sql")]
    {
        let mut copy = Command::new("awk");
        copy.args(["-f", "tools/schema/copy.awk", path]);
        let fresh = copy.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).output().unwrap();
        assert!(fresh.status.success(), "{}", String::from_utf8_lossy(&fresh.stderr));
        assert!(fresh.stdout == page(path).as_bytes(), "{path} has an old copy: run `make schema`");
    }
}

#[test]
fn no_released_migration_has_changed() {
    let mut checksum = Sha256::new();
    for migration in &migrations(&Schema::default())[..RELEASED.0] {
        checksum.update(page(&format!("sql/migrations/{}.sql", migration.name)));
    }
    let checksum = uuid::Uuid::from_slice(&checksum.finalize()[..16]).unwrap().simple().to_string();
    assert_eq!(checksum, RELEASED.1, "undo the change, and add a migration instead");
}

#[tokio::test]
async fn a_new_install_is_the_same_as_a_replay_of_every_migration() {
    let replayed = at_version(migrations(&Schema::default()).len()).await;
    assert_same_as_a_new_install(&replayed).await;
}

#[tokio::test]
async fn installing_twice_does_nothing_and_installing_over_an_older_outbox_is_refused() {
    let (db, install) = (Database::fresh().await, install_sql(&Schema::default()));
    assert_eq!(db.value::<i32>("SELECT outbox.schema_version()").await, SCHEMA_VERSION);
    db.pending(1).await;
    db.run(&install).await;
    assert_eq!(db.count("pending").await, 1);
    let error = at_version(8).await.client.batch_execute(&install).await.unwrap_err();
    assert!(error.as_db_error().unwrap().hint().unwrap().contains("--from 8"), "{error:?}");
}

#[tokio::test]
async fn the_expected_catalog_is_current() {
    let db = Database::fresh().await;
    assert_eq!(db.store().differences().await.unwrap(), Some(vec![]), "run `make schema`");
    let query = page("shared/outbox-store/src/schema/catalog.sql");
    let n_objects = db.client.query(&query, &[&"outbox"]).await.unwrap().len();
    let expected = page("shared/outbox-store/src/schema/catalog/expected.ndjson");
    let expected: Vec<Value> =
        expected.lines().map(|it| serde_json::from_str(it).unwrap()).collect();
    assert_eq!(expected.len(), n_objects, "run `make schema`");
}

#[tokio::test]
async fn migrate_revokes_the_same_functions_from_public_as_a_new_install() {
    let db = Database::fresh().await;
    let closed = "SELECT ARRAY(SELECT oid::regprocedure::text FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace
                               AND NOT has_function_privilege('public', oid, 'EXECUTE') ORDER BY 1)";
    let installed = db.value::<Vec<String>>(closed).await;
    db.run("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA outbox TO PUBLIC").await;
    outbox_store::migrate(&mut db.connect().await, &Schema::default()).await.unwrap();
    assert_eq!(db.value::<Vec<String>>(closed).await, installed, "run `make schema`");
}

#[tokio::test]
async fn every_security_definer_function_sets_its_search_path_and_is_revoked_from_public() {
    let unsafe_ones = "SELECT ARRAY(
        SELECT proname::text FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace AND prosecdef
        AND (has_function_privilege('public', oid, 'EXECUTE')
             OR ('search_path=pg_catalog, pg_temp' = ANY (proconfig)) IS NOT TRUE))";
    assert_eq!(Database::fresh().await.value::<Vec<String>>(unsafe_ones).await, [""; 0]);
}

/// One difference is allowed: after an upgrade, producers may still use the inbox, because their
/// logins may be consumers too.
pub(crate) async fn assert_same_as_a_new_install(upgraded: &Database) {
    let installed = Database::fresh().await;
    installed
        .run(
            "GRANT INSERT ON outbox.inbox TO outbox_producer;
             GRANT EXECUTE ON FUNCTION outbox.receive, outbox.do_receive TO outbox_producer",
        )
        .await;
    let installed = dump(&installed).await.replace(" Not for producers.", "");
    assert_same(&dump(upgraded).await, &installed);
}

/// The schema with its comments. Grants are sorted, because Postgres lists them in the order they
/// were given.
pub(crate) async fn dump(db: &Database) -> String {
    let mut dump = client_program("pg_dump");
    dump.args(["--schema-only", &db.url()]);
    let ended = Process::start(dump).ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    // `outbox migrate` quotes the schema's name, also inside function bodies.
    let dump = ended.stdout.replace("\"outbox\".", "outbox.");
    let (mut grants, definitions): (Vec<_>, Vec<_>) = dump
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with("--") && !line.starts_with('\\'))
        .filter(|line| !is_column_stamp(line) && !admits_a_test(line))
        .partition(|line| line.starts_with("GRANT "));
    grants.sort_unstable();
    [definitions, grants]
        .concat()
        .into_iter()
        .map(with_sorted_options)
        .collect::<Vec<_>>()
        .join("\n")
}

fn admits_a_test(line: &str) -> bool {
    line.ends_with(" TO test_logins;") || line.starts_with("GRANT USAGE ON SCHEMA outbox TO login_")
}

/// Postgres 19 gives each column an option that depends on when the column was made.
fn is_column_stamp(line: &str) -> bool {
    let stamp = line.split_once(" SET (pg_attver=").and_then(|(_, rest)| rest.strip_suffix(");"));
    stamp.is_some_and(|number| number.parse::<u64>().is_ok())
}

/// Postgres also lists a table's options in the order they were set.
fn with_sorted_options(line: &str) -> String {
    let Some(options) = line.strip_prefix("WITH (").and_then(|rest| rest.strip_suffix(");")) else {
        return line.to_owned();
    };
    let mut options: Vec<_> = options.split(", ").collect();
    options.sort_unstable();
    options.join(", ")
}

/// Shows only the first line that differs.
pub(crate) fn assert_same(found: &str, expected: &str) {
    for (found, expected) in found.lines().zip(expected.lines()) {
        assert_eq!(found, expected);
    }
    assert_eq!(found.lines().count(), expected.lines().count());
}
