//! Upgrading an outbox that is in use from schema version 8, with the program and with psql.

use outbox_store::{Schema, bring_up_to_date, migrations};
use outbox_tests::{Database, Ended, Process, postgres_bin};
use tokio::process::Command;

mod afterwards;
mod last_step;
mod meanwhile;

const TOOLS: [Tool; 2] = [Tool::Program, Tool::Psql];
const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', 'p')";
const NEW_RELAY_RAN: &str =
    r#"SELECT outbox.record_run('relay', 'new', 1, NULL, '{"payloads_apart": true}')"#;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Tool {
    Program,
    Psql,
}

impl Tool {
    /// Returns what the tool reports, or its error.
    pub(crate) async fn upgrade(self, db: &Database) -> Result<String, String> {
        match self {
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
    let script = include_str!("../../sql/upgrade.sql");
    let named: Vec<_> =
        script.lines().filter_map(|line| line.strip_prefix("\\set migration ")).collect();
    let files: Vec<_> = migrations(&Schema::default()).iter().map(|file| file.name).collect();
    assert_eq!(named, files[8..]);
    assert_eq!(script.matches("\\ir upgrade/apply.sql").count(), named.len());
}

/// An empty outbox of that schema version.
pub(crate) async fn at_version(version: usize) -> Database {
    let db = Database::empty().await;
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

/// Takes the last step, as an operator does once the new relay runs.
pub(crate) async fn finish(db: &Database, tool: Tool) {
    db.run(NEW_RELAY_RAN).await;
    let output = tool.upgrade(db).await.unwrap();
    assert!(is_finished(db).await, "{output}");
}

/// Some builds of Postgres have only the server. Their client programs come from the `PATH`.
fn client_program(name: &str) -> Command {
    let beside_the_server = postgres_bin().join(name);
    Command::new(if beside_the_server.exists() { beside_the_server } else { name.into() })
}

async fn is_finished(db: &Database) -> bool {
    db.value("SELECT outbox.serves_since() >= 12").await
}

/// An outbox of version 8 with one message. An unused one would take the last step at once.
async fn in_use() -> Database {
    let db = at_version(8).await;
    db.run(ENQUEUE).await;
    db
}

/// Makes the message table larger than that. Above 4 MB, the index is built concurrently.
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
