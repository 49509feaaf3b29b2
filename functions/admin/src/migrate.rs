//! `{"command": "migrate"}`: migrates the schema and sets up the logins.
//!
//! Only this command reads the migration secret, and it never uses the function's own login, which may not exist yet. The host and
//! all names come from the settings, so an invoker can't choose who gets access.

use std::sync::Arc;

use outbox_advice::Command;
use outbox_ops::{Failure, Migrate, MigrateReport, Reply};
use outbox_runtime::settings::Migration;
use outbox_runtime::{Connectors, connect_directly, describe};
use outbox_store::{
    Client, ListedSource, Login, LoginStep, Schema, TimeLimits, end_session_when_idle, set_up_login,
};

use crate::log;

const DIRECT_HOST: &str =
    "set MigrationDatabaseHost (OUTBOX_MIGRATION_HOST) to the database's own host";
const OWNER: &str = "the login in MigrationSecretArn must own the schema, and needs CREATE on \
    the database and the right to create and grant roles. On RDS, use a member of rds_superuser";
const OUT_OF_TIME: &str = "migrate reached the function's time limit. Finished migrations are \
    kept, and the running one continues in the database. Run migrate again";

pub(crate) async fn run(
    command: Migrate,
    migration: Option<&Migration>,
    schema: &Schema,
    listed: Option<Arc<dyn ListedSource>>,
    actor: &str,
    limits: TimeLimits,
) -> Result<Reply, Failure> {
    let migration = migration.ok_or_else(no_secret).inspect_err(log::failed)?;
    tracing::info!(actor, check = command.check, "migrate started");
    let work = async {
        let mut client = connect_directly(&migration.database).await.map_err(connection_failure)?;
        let explain = |error: outbox_store::Error| {
            let failure = Failure::from(describe(&migration.database, &error));
            if error.is_forbidden() { failure.and(OWNER) } else { failure }
        };
        let report = set_up(&mut client, schema, migration, command).await.map_err(explain)?;
        drop(client);
        if report.schema.is_ready() && listed.is_some() {
            let pool = Connectors::default().pool(&migration.database)?;
            let store = pool.store(schema.clone()).for_source(listed);
            let adopted = store.adopt_after_migration(command.check).await;
            pool.close().await;
            adopted.map_err(explain)?;
        }
        Ok(report)
    };
    let out_of_time = |_| Err(Failure::new("out_of_time", OUT_OF_TIME.to_owned()));
    let report = tokio::time::timeout(limits.time_left(), Box::pin(work)).await;
    let report = report.unwrap_or_else(out_of_time).inspect_err(log::failed)?;
    // The invoker may have stopped waiting for the reply.
    tracing::info!(
        ready = report.ready,
        result = %report.schema,
        logins = report.logins.join("; "),
        problems = report.problems.join("; "),
        "migrate finished"
    );
    Ok(Reply::new(&report))
}

async fn set_up(
    client: &mut Client,
    schema: &Schema,
    migration: &Migration,
    command: Migrate,
) -> Result<MigrateReport, outbox_store::Error> {
    end_session_when_idle(client).await?;
    let schema = command.execute(client, schema).await?;

    let functions = migration.iam_logins.iter().map(|(name, role)| (name, *role));
    let producers = migration.producers.iter().map(|name| (name, Login::Producer));
    let mut logins = Vec::new();
    let mut problems = Vec::new();
    for (name, role) in functions.chain(producers) {
        let create_for_iam = role != Login::Producer;
        let set_up = async || set_up_login(client, name, role, create_for_iam, command.check).await;
        let step = match set_up().await {
            // Logins belong to the server, so the migration of another source may have just set this one up.
            Err(error) if matches!(error.code(), "23505" | "42710") => set_up().await?,
            step => step?,
        };
        match step {
            LoginStep::Run(sql) => logins.push(sql),
            LoginStep::Missing if create_for_iam => problems.push(format!(
                "cannot create the login {name}, because the server has no role rds_iam. Turn on \
                 IAM database authentication, or use DatabaseAuth=secret"
            )),
            LoginStep::Missing => problems.push(format!(
                "the login {name} does not exist. Create it, or correct ProducerDatabaseUsers \
                 (OUTBOX_MIGRATION_PRODUCERS)"
            )),
            _ => {}
        }
    }
    let ready = schema.is_ready() && problems.is_empty() && (!command.check || logins.is_empty());
    Ok(MigrateReport { ready, schema, logins, problems })
}

fn no_secret() -> Failure {
    Failure::usage(format!(
        "migrate needs the login of the schema's owner: set MigrationSecretArn \
         (OUTBOX_MIGRATION_SECRET_ARN) to a secret with its username and password, or run `{}` on \
         the command line",
        Command::new("migrate")
    ))
}

fn connection_failure(error: outbox_runtime::Error) -> Failure {
    let message = match &error {
        outbox_runtime::Error::Pooled { database } => {
            format!(
                "the database {database} is behind a proxy or pooler; to migrate, {DIRECT_HOST}"
            )
        }
        // A proxy may refuse the owner's login before we can tell that it is one.
        outbox_runtime::Error::SignIn { .. } => {
            format!("{error}. If that host is a proxy, {DIRECT_HOST}")
        }
        _ => error.to_string(),
    };
    Failure { message, ..error.into() }
}
