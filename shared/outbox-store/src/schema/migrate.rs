//! `migrate`: installs or upgrades the outbox with the scripts of `script.rs`, and then repairs it.
//! `sql/upgrade.sql` takes the same steps of an upgrade with psql.

use std::time::Duration;

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::error::Error;
use crate::schema::catalog::grants::{GRANTS, extra_grants};
use crate::schema::installed::version;
use crate::schema::name::{SCHEMA_VERSION, Schema};
use crate::schema::repair::{self, Repairs};
use crate::schema::script::{
    CHECK_NAMES, CHECK_VIEWS, FILES, INDEX_BUILDS, LOCK_TABLES, MOVES_PAYLOADS, PREPARE_SUBSCRIBER,
    USE_OWN_PAYLOADS, install_sql, upgrade_sql,
};
use crate::statement::{self, params};

/// Keeps two programs from migrating at once. The number is arbitrary.
const ADVISORY_LOCK: i64 = 0x006f_7574_626f_7821;

/// Building an index or moving payloads blocks nobody and may take long. The steps that block
/// producers set their own limits. `transaction_timeout` came with Postgres 17.
const NO_TIME_LIMITS: &str = "SELECT set_config(name, '0', false) FROM pg_catalog.pg_settings
                              WHERE name IN ('lock_timeout', 'statement_timeout', 'transaction_timeout')";
const USUAL_TIME_LIMITS: &str = "SELECT set_config(name, NULL, false) FROM pg_catalog.pg_settings
                                 WHERE name IN ('lock_timeout', 'statement_timeout', 'transaction_timeout')";

/// The only reason for which a migration succeeds without raising the version.
const SUBSCRIBER_WAITS: &str = "this database subscribes to the table outbox.payload, and has been prepared for \
    the publisher's upgrade. Migrate the publisher. When this database has caught up, run ALTER \
    SUBSCRIPTION ... REFRESH PUBLICATION here";

/// What was done to bring an outbox up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpToDate {
    /// Names of the migrations that were applied. A new install counts as all of them.
    pub applied: Vec<String>,
    /// What was repaired, and what could not be.
    pub repaired: Repairs,
    /// Whether this call completed the upgrade of an existing outbox.
    pub finished: bool,
    /// Why the upgrade has to wait. Only a logical subscriber does, for its publisher.
    pub unfinished: Vec<String>,
    /// After a new install, the roles that got further rights on it from default privileges.
    pub extra_grantees: Vec<String>,
}

/// Calls [`bring_up_to_date`], and returns only the names of the applied migrations.
pub async fn migrate(client: &mut Client, schema: &Schema) -> Result<Vec<String>, Error> {
    Ok(bring_up_to_date(client, schema).await?.applied)
}

/// Installs the outbox, or applies the migrations that are missing. Then it repairs what it safely
/// can: functions, views, triggers, indexes, owners, roles, rights and sequences. It takes over an
/// outbox that another tool has installed. With nothing to do, it only reads.
///
/// The client must be connected directly, not through a transaction pooler, because a session's
/// advisory lock keeps two migrations apart.
///
/// # Errors
/// [`Error::Migration`] names the migration that failed. Earlier migrations stay applied, and moved
/// payloads stay moved. The cause `55P03` means that another transaction kept the tables locked
/// through ten tries, so call it again.
///
/// # Cancellation
/// If the future is dropped, each migration is either applied or not. Close the connection to
/// release the lock.
pub async fn bring_up_to_date(client: &mut Client, schema: &Schema) -> Result<UpToDate, Error> {
    // A statement that waited for the lock would deadlock with the holder's index build, which
    // waits for all statements.
    let try_lock = "SELECT pg_try_advisory_lock($1)";
    while !client.query_one(try_lock, &[&ADVISORY_LOCK]).await?.get::<_, bool>(0) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    client.batch_execute(NO_TIME_LIMITS).await?;
    let done = migrate_locked(client, schema).await;
    let reset = client.batch_execute(USUAL_TIME_LIMITS).await;
    let unlocked = client.execute("SELECT pg_advisory_unlock($1)", &[&ADVISORY_LOCK]).await;
    // Report the migration's error before any error of the cleanup.
    let done = done?;
    reset?;
    unlocked?;
    Ok(done)
}

async fn migrate_locked(client: &Client, schema: &Schema) -> Result<UpToDate, Error> {
    let found: String = client.query_one("SHOW server_encoding", &[]).await?.get(0);
    if found != "UTF8" {
        return Err(Error::Encoding { found });
    }

    let found = version(client, schema).await?;
    let mut done = UpToDate::default();
    if found == 0 {
        match client.batch_execute(&install_sql(schema)).await {
            // Callers explain a missing right by its code.
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                return Err(error.into());
            }
            installed => installed.map_err(failed("error installing the outbox"))?,
        }
        done.applied = pending(0).map(|(_, name)| name.to_owned()).collect();
        let found = statement::query(client, schema, (GRANTS, params![schema.name()])).await?;
        let extra = extra_grants(found, schema);
        done.extra_grantees = extra.into_iter().map(|grants| grants.grantee).collect();
    } else if found < SCHEMA_VERSION {
        let checked =
            client.batch_execute(&schema.render(&[CHECK_NAMES, CHECK_VIEWS].concat())).await;
        checked.map_err(failed("cannot upgrade the outbox"))?;
        for (number, name) in pending(found) {
            let applied = apply(client, schema, number).await;
            applied.map_err(failed(&format!("error applying migration {name}")))?;
            if version(client, schema).await? < number {
                let prepare = schema.render(&[LOCK_TABLES, PREPARE_SUBSCRIBER].concat());
                client.batch_execute(&prepare).await?;
                done.unfinished.push(SUBSCRIBER_WAITS.to_owned());
                return Ok(done);
            }
            done.applied.push(name.to_owned());
        }
        done.finished = true;
    }
    done.repaired = repair::repair(client, schema).await?;
    done.repaired.left.extend(open_view(client, schema).await?);
    Ok(done)
}

/// The refusal of a view that is more open than the table it replaced. It stops an upgrade, but no
/// repair, because converting the view needs an outbox that works.
async fn open_view(client: &Client, schema: &Schema) -> Result<Option<String>, Error> {
    let Err(error) = client.batch_execute(&schema.render(CHECK_VIEWS)).await else {
        return Ok(None);
    };
    match error.as_db_error() {
        Some(refusal) if *refusal.code() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
            Ok(Some(format!("{}. {}", refusal.message(), refusal.hint().unwrap_or_default())))
        }
        _ => Err(error.into()),
    }
}

fn failed(step: &str) -> impl FnOnce(tokio_postgres::Error) -> Error {
    |source| Error::Migration { step: step.to_owned(), source }
}

/// Applies one migration. An index that it needs is built first, without blocking producers.
async fn apply(client: &Client, schema: &Schema, number: i32) -> Result<(), tokio_postgres::Error> {
    if let Some((_, query)) = INDEX_BUILDS.iter().find(|(needed_by, _)| *needed_by == number) {
        let statements = schema.render(&query.replace("\\gexec", ""));
        for row in client.query(&statements, &[]).await? {
            client.batch_execute(row.get("statement")).await?;
        }
    }
    if number == MOVES_PAYLOADS {
        client.batch_execute(&schema.render(USE_OWN_PAYLOADS)).await?;
    }
    client.batch_execute(&upgrade_sql(schema, number - 1, number)).await
}

/// The migrations that [`migrate`] would apply. It changes nothing.
pub async fn pending_migrations(
    client: &Client,
    schema: &Schema,
) -> Result<Vec<&'static str>, Error> {
    Ok(pending(version(client, schema).await?).map(|(_, name)| name).collect())
}

/// What [`bring_up_to_date`] would repair or leave to a person. While migrations are pending, it
/// lists no repairs. It changes nothing.
pub async fn lacking_in(client: &Client, schema: &Schema) -> Result<Repairs, Error> {
    let is_migrated = version(client, schema).await? >= SCHEMA_VERSION;
    let mut lacking =
        if is_migrated { repair::needed(client, schema).await? } else { Repairs::default() };
    lacking.left.extend(open_view(client, schema).await?);
    Ok(lacking)
}

/// The numbers and names of the migrations after that version.
fn pending(version: i32) -> impl Iterator<Item = (i32, &'static str)> {
    (1..).zip(FILES).map(|(number, (name, _))| (number, *name)).filter(move |(n, _)| *n > version)
}
