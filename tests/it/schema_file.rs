//! `sql/schema.sql`, which `make schema` writes, is current and complete.

use outbox_tests::{Database, postgres_bin};
use tokio::process::Command;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

#[tokio::test]
async fn the_schema_file_is_current() {
    let db = Database::fresh().await;
    let printed = run("psql", &db, &["--no-psqlrc", "--file=tools/schema/print.sql"]).await;
    assert_same(&schema_file(), &printed, "sql/schema.sql is out of date: run `make schema`");
}

#[tokio::test]
async fn the_schema_file_creates_the_same_schema_as_the_migrations() {
    let (migrated, loaded) = (Database::fresh().await, Database::empty().await);
    loaded.run(&schema_file()).await;
    let advice = "sql/schema.sql creates a different schema: run `make schema`. \
                  If this test still fails, fix tools/schema/print.sql";
    assert_same(&dump(&loaded).await, &dump(&migrated).await, advice);
}

fn schema_file() -> String {
    std::fs::read_to_string(format!("{ROOT}/sql/schema.sql")).unwrap()
}

/// The schema without comments. Grants are sorted, because Postgres lists them in the order they were given.
async fn dump(db: &Database) -> String {
    let options = ["--schema-only", "--no-comments", "--exclude-table=outbox.migration_history"];
    // `outbox migrate` quotes the schema's name, also inside function bodies.
    let dump = run("pg_dump", db, &options).await.replace("\"outbox\".", "outbox.");
    let (mut grants, definitions): (Vec<_>, Vec<_>) = dump
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with("--") && !line.starts_with('\\'))
        .partition(|line| line.starts_with("GRANT "));
    grants.sort_unstable();
    [definitions, grants].concat().join("\n")
}

/// Runs a Postgres program in the repository's root and returns its output.
async fn run(program: &str, db: &Database, options: &[&str]) -> String {
    // The Postgres from npm has no client programs, so those come from the PATH.
    let bundled = postgres_bin().join(program);
    let mut command = Command::new(if bundled.exists() { bundled } else { program.into() });
    let ended =
        command.current_dir(ROOT).args(options).arg(db.url()).output().await.expect(program);
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    String::from_utf8(ended.stdout).unwrap()
}

/// Shows only the first line that differs.
fn assert_same(found: &str, expected: &str, advice: &str) {
    for (found, expected) in found.lines().zip(expected.lines()) {
        assert_eq!(found, expected, "{advice}");
    }
    assert_eq!(found.lines().count(), expected.lines().count(), "{advice}");
}
