//! Migrations: the files of `sql/migrations`, each applied in a transaction of its own. `sql/upgrade.sql` takes the same
//! steps with psql.

use std::time::Duration;

use refinery::error::WrapMigrationError;
use refinery::{Runner, Target};
use tokio_postgres::Client;

use crate::error::Error;
use crate::queries::QUERIES;
use crate::repair::{self, Repairs};
use crate::schema::Schema;

macro_rules! migration {
    ($name:literal) => {
        ($name, include_str!(concat!(env!("OUTBOX_SQL"), "/migrations/", $name, ".sql")))
    };
}

/// A new migration also raises `SCHEMA_VERSION` in `schema.rs`.
const FILES: &[(&str, &str)] = &[
    migration!("V1__outbox"),
    migration!("V2__groups_and_breaker"),
    migration!("V3__enqueue_refuses"),
    migration!("V4__dead_letters"),
    migration!("V5__runs"),
    migration!("V6__enqueue_any_index"),
    migration!("V7__lean_marks"),
    migration!("V8__large_messages"),
    migration!("V9__misspelt_destinations"),
    migration!("V10__payloads_as_json"),
    migration!("V11__rights_of_consumers"),
    migration!("V12__payloads_apart"),
    migration!("V13__wake_ups"),
    migration!("V14__repeated_row_id"),
    migration!("V15__serializable_upsert"),
];

const LOCK_TABLES: &str = include_str!(concat!(env!("OUTBOX_SQL"), "/upgrade/lock.sql"));
const INDEX_STATEMENTS: &str = include_str!(concat!(env!("OUTBOX_SQL"), "/upgrade/index.sql"));

/// Two programs must not migrate at once: refinery takes no lock. The number is arbitrary, ours alone.
const ADVISORY_LOCK: i64 = 0x006f_7574_626f_7821;

/// A migration, rendered for a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migration {
    /// Name of its file, without the ending.
    pub name: &'static str,
    /// Its SQL.
    pub sql: String,
}

/// What was done to bring an outbox up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpToDate {
    /// Names of the migrations that were applied.
    pub applied: Vec<String>,
    /// What a copy of the database had lost, and has again.
    pub repaired: Repairs,
    /// Whether this call took the last step of an upgrade, after which older programs no longer run.
    pub finished: bool,
    /// Why that step has to wait. Old and new programs both work meanwhile.
    pub unfinished: Vec<String>,
}

/// All migrations for that schema, in order; what `outbox migrate --print-sql` prints.
pub fn migrations(schema: &Schema) -> Vec<Migration> {
    // Migration 11 names the schema in a RAISE, where a percent sign must be doubled.
    let raised = schema.render("without a row in outbox.audit'");
    let render = |sql| schema.render(sql).replace(&raised, &raised.replace('%', "%%"));
    FILES.iter().map(|&(name, sql)| Migration { name, sql: render(sql) }).collect()
}

/// Applies what is missing and returns the names of the migrations that it applied: [`bring_up_to_date`] in short.
///
/// # Errors
/// As there.
pub async fn migrate(client: &mut Client, schema: &Schema) -> Result<Vec<String>, Error> {
    Ok(bring_up_to_date(client, schema).await?.applied)
}

/// Applies the migrations that are missing, then mends what a restore or a replication has left behind: roles, rights and
/// sequences. An outbox that psql made from the same files is taken over as it is.
///
/// The client must be connected to the server itself, not through a transaction pooler: an advisory lock of the
/// session keeps two migrations apart.
///
/// # Errors
/// [`Error::Migration`] with the failing migration's name; it has changed nothing, those before it stay. If another
/// transaction keeps the tables locked through ten tries, the cause is `55P03`; repeat the call then.
///
/// # Cancellation
/// A dropped future leaves each migration applied or not; close the connection, which frees the lock.
pub async fn bring_up_to_date(client: &mut Client, schema: &Schema) -> Result<UpToDate, Error> {
    // A statement that waited for the lock would deadlock with the holder's index build, which waits for all statements.
    let try_lock = "SELECT pg_try_advisory_lock($1)";
    while !client.query_one(try_lock, &[&ADVISORY_LOCK]).await?.get::<_, bool>(0) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // Building an index blocks nobody and may take long. The steps that block producers set their own limits.
    client.batch_execute("SET lock_timeout = 0; SET statement_timeout = 0").await?;
    let done = migrate_locked(client, schema).await;
    client.batch_execute("RESET lock_timeout; RESET statement_timeout").await?;
    let unlocked = client.execute("SELECT pg_advisory_unlock($1)", &[&ADVISORY_LOCK]).await;
    // A failed migration has more to say than the unlocking that failed after it.
    let done = done?;
    unlocked?;
    Ok(done)
}

async fn migrate_locked(client: &mut Client, schema: &Schema) -> Result<UpToDate, Error> {
    let found: String = client.query_one("SHOW server_encoding", &[]).await?.get(0);
    if found != "UTF8" {
        return Err(Error::Encoding { found });
    }
    let found = version(client, schema).await?.unwrap_or(0);
    if found == 0 {
        client.batch_execute(&format!("CREATE SCHEMA IF NOT EXISTS {}", schema.quoted())).await?;
    }
    record_history(client, schema, found).await?;
    let mut done = UpToDate::default();
    for (number, Migration { name, sql }) in (1..).zip(migrations(schema)) {
        if number > found {
            let applied = apply(client, schema, &sql, found > 0).await;
            applied.migration_err(&format!("error applying migration {name}"), None)?;
            record_history(client, schema, number).await?;
            done.applied.push(name.to_owned());
        }
    }
    client.batch_execute("SET lock_timeout = '3s'").await?;
    if found == 0 {
        client.batch_execute(&QUERIES.keep_inbox_from_producers.render(schema)).await?;
    }
    done.repaired = repair::repair(client, schema).await?;
    if has_function(client, schema, "finish_upgrade(boolean)").await? {
        let obstacles = client.query(&schema.render("SELECT outbox.finish_upgrade()"), &[]).await?;
        done.unfinished = obstacles.iter().map(|row| row.get(0)).collect();
        done.finished = obstacles.is_empty();
    }
    Ok(done)
}

/// Applies one migration. An upgrade first builds its index and takes its locks, so that producers hardly wait.
async fn apply(
    client: &mut Client,
    schema: &Schema,
    sql: &str,
    is_upgrade: bool,
) -> Result<(), tokio_postgres::Error> {
    if is_upgrade {
        let statements = schema.render(&INDEX_STATEMENTS.replace("\\gexec", ""));
        for row in client.query(&statements, &[]).await? {
            client.batch_execute(row.get("statement")).await?;
        }
    }
    let transaction = client.transaction().await?;
    if is_upgrade {
        transaction.batch_execute(&schema.render(LOCK_TABLES)).await?;
    }
    transaction.batch_execute(sql).await?;
    // Some migrations reset the limit to the login's default.
    transaction.batch_execute("SET lock_timeout = 0").await?;
    transaction.commit().await
}

/// The migrations that [`migrate`] would apply; nothing is changed.
///
/// # Errors
/// See [`Error`].
pub async fn pending_migrations(
    client: &Client,
    schema: &Schema,
) -> Result<Vec<&'static str>, Error> {
    let applied = usize::try_from(version(client, schema).await?.unwrap_or(0)).unwrap_or(0);
    Ok(FILES.iter().skip(applied).map(|&(name, _)| name).collect())
}

/// What [`bring_up_to_date`] would mend in an outbox without pending migrations; nothing is changed.
///
/// # Errors
/// See [`Error`].
pub async fn lacking_in(client: &Client, schema: &Schema) -> Result<Repairs, Error> {
    repair::repairs(client, schema).await
}

/// The version of the outbox that is there, however it was made.
async fn version(client: &Client, schema: &Schema) -> Result<Option<i32>, Error> {
    if !has_function(client, schema, "schema_version()").await? {
        return Ok(None);
    }
    let row = client.query_one(&QUERIES.schema_version.render(schema), &[]).await?;
    Ok(Some(row.get("version")))
}

async fn has_function(client: &Client, schema: &Schema, signature: &str) -> Result<bool, Error> {
    let function = format!("{}.{signature}", schema.quoted());
    Ok(client.query_one("SELECT to_regprocedure($1) IS NOT NULL", &[&function]).await?.get(0))
}

/// Records the migrations up to `version`, whoever applied them, and verifies the checksums of those recorded before.
async fn record_history(client: &mut Client, schema: &Schema, version: i32) -> Result<(), Error> {
    let migrations = FILES
        .iter()
        .map(|(name, sql)| refinery::Migration::unapplied(name, &schema.render(sql)))
        .collect::<Result<Vec<_>, _>>()?;
    let mut runner = Runner::new(&migrations).set_target(Target::FakeVersion(version));
    runner.set_migration_table_name(format!("{}.migration_history", schema.quoted()));
    runner.run_async(client).await?;
    Ok(())
}
