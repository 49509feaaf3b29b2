//! The session of the login that migrates. On a managed server, that login is no superuser and may
//! not own the database.

use outbox_ops::Failure;
use outbox_runtime::{Database, Error, HashedLogin, connect_directly, describe};
use outbox_store::{Access, AccessStep, Client, Schema, ensure_access, missing_access};

/// The SQLSTATE of a missing right.
const FORBIDDEN: &str = "42501";
/// Servers have this database for maintenance.
const MAINTENANCE_DATABASE: &str = "postgres";

const DIRECT_HOST: &str =
    "set MigrationDatabaseHost (OUTBOX_MIGRATION_HOST) to the database's own host";
const SESSION_POOLER: &str = "Or use the pooler's port for session mode, with \
    MigrationSessionPooler=true (OUTBOX_MIGRATION_SESSION_POOLER)";
const RIGHTS: &str = "the login in MigrationSecretArn must own the schema and its objects";

/// If the database is closed to the login, this grants `CONNECT` from another database. It returns
/// that SQL too.
pub(crate) async fn connect(
    database: &Database,
    dry_run: bool,
) -> Result<(Client, Option<String>), Failure> {
    let error = match connect_directly(database).await {
        Ok(client) => return Ok((client, None)),
        Err(error) => error,
    };
    let is_closed = matches!(&error, Error::SignIn { sqlstate: Some(it), .. } if it == FORBIDDEN);
    let Some(name) = database.name().filter(|_| is_closed) else {
        return Err(connection_failure(error));
    };
    if !dry_run && let Ok(other) = connect_directly(&database.named(MAINTENANCE_DATABASE)).await {
        let step = ensure_access(&other, Access::ConnectTo(name), false).await;
        let granted = require(step.map_err(|error| Failure::from(describe(database, &error)))?)?;
        return Ok((connect_directly(database).await.map_err(connection_failure)?, granted));
    }
    let login = HashedLogin::fetch(database).await?.name;
    let [name, login] = [name, &login].map(|it| format!("\"{}\"", it.replace('"', "\"\"")));
    let cure = format!("as the database's owner, run: GRANT CONNECT ON DATABASE {name} TO {login}");
    Err(Failure::from(error).and(&cure))
}

/// Returns the SQL that was needed, and fails if somebody else must run it.
pub(crate) fn require(step: AccessStep) -> Result<Option<String>, Failure> {
    match step {
        AccessStep::Nothing => Ok(None),
        AccessStep::Run(sql) => Ok(Some(sql)),
        AccessStep::Refused(advice) => Err(Failure::new(FORBIDDEN, advice)),
    }
}

/// Adds the fix to an error about a missing privilege.
pub(crate) async fn explain(
    client: &Client,
    database: &Database,
    schema: &Schema,
    error: &outbox_store::Error,
) -> Failure {
    let failure = Failure::from(describe(database, error));
    if !error.is_forbidden() {
        return failure;
    }
    let cure = missing_access(client, schema).await.ok().flatten();
    failure.and(cure.as_deref().unwrap_or(RIGHTS))
}

fn connection_failure(error: Error) -> Failure {
    let message = match &error {
        Error::Pooled { database } => {
            format!(
                "the database {database} is behind a proxy or pooler; to migrate, {DIRECT_HOST}. \
                 {SESSION_POOLER}"
            )
        }
        // A proxy may refuse the owner's login before we can tell that it is one.
        Error::SignIn { .. } => format!("{error}. If that host is a proxy, {DIRECT_HOST}"),
        _ => error.to_string(),
    };
    Failure { message, ..error.into() }
}
