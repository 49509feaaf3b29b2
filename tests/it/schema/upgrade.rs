//! Upgrading an outbox that is in use, with the program, with psql and with the printed SQL.

use std::process::Stdio;

use outbox_store::{SCHEMA_VERSION, Schema, bring_up_to_date, migrations, upgrade_sql};
use outbox_tests::{Database, Ended, Process, postgres};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

mod access;
mod afterwards;
mod concurrency;
mod from_15;
mod from_16;
mod from_17;
mod from_19;
mod from_22;
mod from_24;
mod from_25;
mod obstacles;
mod statistics;
mod stripped_comments;
mod subscription;

/// The tools that build an index without blocking producers.
const TOOLS: [Tool; 2] = [Tool::Program, Tool::Psql];
pub(crate) const ALL_TOOLS: [Tool; 4] =
    [Tool::Program, Tool::Psql, Tool::Printed, Tool::PrintedInTransaction];
const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', 'p')";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Tool {
    Program,
    Psql,
    Printed,
    PrintedInTransaction,
}

impl Tool {
    /// Returns what the tool reports, or its error.
    pub(crate) async fn upgrade(self, db: &Database) -> Result<String, String> {
        let printed = upgrade_sql(&Schema::default(), version(db).await, SCHEMA_VERSION);
        match self {
            Self::Printed => run_psql(&db.url(), &printed, &[]).await,
            Self::PrintedInTransaction => run_psql(&db.url(), &printed, &["-1"]).await,
            Self::Program => {
                let done = bring_up_to_date(&mut db.connect().await, &Schema::default()).await;
                done.map(|done| format!("{done:?}")).map_err(|error| error.to_string())
            }
            Self::Psql => {
                let Ended { code, output, .. } = psql(db, "upgrade.sql", &[]).await;
                if code == Some(0) { Ok(output) } else { Err(output) }
            }
        }
    }
}

#[test]
fn the_psql_script_names_every_migration_after_version_8() {
    let script = concat!(
        include_str!("../../../sql/upgrade/to_20.sql"),
        include_str!("../../../sql/upgrade.sql")
    );
    let names = migrations(&Schema::default()).into_iter().skip(8).map(|file| file.name);
    let places: Vec<_> = names.map(|name| script.find(name).expect(name)).collect();
    assert!(places.is_sorted());
    let n_lines = |start: &str| script.matches(start).count();
    assert_eq!(n_lines("\\ir apply") + n_lines("migrations/V"), places.len());
}

/// An empty outbox of that schema version.
pub(crate) async fn at_version(version: usize) -> Database {
    let db = Database::closed().await;
    for migration in &migrations(&Schema::default())[..version] {
        db.run(&migration.sql).await;
    }
    db
}

/// Runs a file of the folder `sql`.
pub(crate) async fn psql(db: &Database, file: &str, options: &[&str]) -> Ended {
    let mut psql = client_program("psql");
    let file = format!("{}/../sql/{file}", env!("CARGO_MANIFEST_DIR"));
    psql.args(["-X", "-v", "VERBOSITY=verbose", "-d", &db.url(), "-f", &file]);
    psql.args(options).kill_on_drop(true);
    Process::start(psql).ended().await
}

/// Pipes SQL into psql. Returns its output, or its errors.
pub(crate) async fn run_psql(url: &str, sql: &str, options: &[&str]) -> Result<String, String> {
    let mut psql = client_program("psql");
    psql.args(["-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", url, "-f", "-"]).args(options);
    psql.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut psql = psql.spawn().unwrap();
    psql.stdin.take().unwrap().write_all(sql.as_bytes()).await.unwrap();
    let ended = psql.wait_with_output().await.unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if ended.status.success() { Ok(text(ended.stdout)) } else { Err(text(ended.stderr)) }
}

/// The output of `pg_dump` with these options.
pub(crate) async fn dump(db: &Database, options: &[&str]) -> String {
    let dump = client_program("pg_dump").args(options).arg(db.url()).output().await.unwrap();
    assert!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    String::from_utf8(dump.stdout).unwrap()
}

pub(crate) fn client_program(name: &str) -> Command {
    Command::new(postgres::program(name))
}

async fn version(db: &Database) -> i32 {
    db.value("SELECT outbox.schema_version()").await
}

/// An outbox of version 8 with one message.
async fn in_use() -> Database {
    let db = at_version(8).await;
    db.run(ENQUEUE).await;
    db
}

/// Grows the message table beyond this size. Above 4 MB, the index is built concurrently.
async fn grow_beyond(db: &Database, megabytes: u32) {
    db.run(&format!(
        "DO $$ BEGIN
             WHILE pg_relation_size('outbox.message') <= {megabytes} * 1024 * 1024 LOOP
                 INSERT INTO outbox.message (destination, message_type, payload, dispatched_at)
                 SELECT 'orders', 't', repeat('x', 1500), now() FROM generate_series(1, 200);
             END LOOP;
         END $$"
    ))
    .await;
}
