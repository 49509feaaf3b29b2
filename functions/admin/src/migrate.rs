//! `{"command": "migrate"}`: migrates the schema and sets up the logins.
//!
//! Only this command reads the migration secret, and it uses the function's own login only for a
//! trial at the end. The host and all names come from the settings, so an invoker can't choose who
//! gets access.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox_ops::{Failure, Migrate, MigrateReport, Migrated, admission};
use outbox_runtime::advice::{Command, FailureKind};
use outbox_runtime::settings::{Migration, SourceRole};
use outbox_runtime::{Connectors, Database, describe};
use outbox_sources::Outbox;
use outbox_store::{
    Access, Client, ListedSource, Login, Renamed, Schema, TimeLimits, become_owner,
    end_session_when_idle, ensure_access, is_schema_newer,
};

use crate::logins::{Admit, Logins};
use crate::{log, owner};

const OUT_OF_TIME: &str = "migrate reached the function's time limit. Finished migrations are \
    kept, and the running one continues in the database. Run migrate again";

const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// A deploy retries a step for the remaining time divided by this: one of the function's fifteen
/// minutes.
const RETRY_SHARE: u32 = 15;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Changes nothing.
    Check,
    Migrate,
    /// Like `Migrate`, but leaves a newer schema alone, and always checks that this release can use
    /// the outbox.
    Deploy,
}

impl From<Migrate> for Mode {
    fn from(command: Migrate) -> Self {
        if command.check { Self::Check } else { Self::Migrate }
    }
}

/// The migration of one outbox.
#[derive(Clone, Copy)]
pub(crate) struct MigrationJob<'a> {
    pub(crate) migration: Option<&'a Migration>,
    /// The database with the function's own login.
    pub(crate) own: &'a Database,
    pub(crate) schema: &'a Schema,
    pub(crate) listed: Option<&'a Arc<dyn ListedSource>>,
    pub(crate) actor: &'a str,
    pub(crate) limits: TimeLimits,
}

impl MigrationJob<'_> {
    /// Migrates that source instead of the outbox of the settings.
    pub(crate) async fn run_on(
        self,
        outbox: &Outbox,
        mode: Mode,
    ) -> Result<MigrateReport, Failure> {
        let migration = Migration::for_source(self.own, &outbox.source);
        let migration = migration.map_err(Failure::usage).inspect_err(log::failed)?;
        // `outbox.database` has the owner's login if the owner has read the list.
        let own = outbox.source.database(self.own, SourceRole::Admin);
        let own = own.map_err(Failure::usage).inspect_err(log::failed)?;
        let job = MigrationJob {
            migration: migration.as_ref(),
            own: &own,
            schema: &outbox.schema,
            listed: outbox.listed.as_ref(),
            ..self
        };
        let report = job.run(mode).await;
        // Lets the connection's task close the session before Lambda freezes the function.
        tokio::task::yield_now().await;
        report
    }

    pub(crate) async fn run(self, mode: Mode) -> Result<MigrateReport, Failure> {
        let migration = self.migration.ok_or_else(no_secret).inspect_err(log::failed)?;
        tracing::info!(actor = self.actor, check = mode == Mode::Check, "migrate started");
        let work = Box::pin(self.set_up(migration, mode));
        let out_of_time = |_| Err(Failure::new("out_of_time", OUT_OF_TIME.to_owned()));
        let report = tokio::time::timeout(self.limits.time_left(), work).await;
        let report = report.unwrap_or_else(out_of_time).inspect_err(log::failed)?;
        // The invoker may have stopped waiting for the reply.
        tracing::info!(
            ready = report.ready,
            result = %report.schema,
            logins = report.logins.join("; "),
            problems = report.problems.join("; "),
            access = report.access.as_ref().map(admission::in_words),
            "migrate finished"
        );
        Ok(report)
    }

    async fn set_up(self, migration: &Migration, mode: Mode) -> Result<MigrateReport, Failure> {
        let database = &migration.database;
        let failure = |error: outbox_store::Error| Failure::from(describe(database, &error));
        let is_check = mode == Mode::Check;
        // The secrets come first, because the session ends when it is idle.
        let wanted = self.with_retries(mode, async || Ok(Logins::fetch(migration).await?)).await?;
        let connect = async || {
            let (client, granted) = owner::connect(database, is_check).await?;
            end_session_when_idle(&client).await.map_err(failure)?;
            Ok((client, granted))
        };
        let (mut client, to_connect) = self.with_retries(mode, &connect).await?;
        let step = ensure_access(&client, Access::CreateSchema(self.schema), is_check).await;
        let to_create = owner::require(step.map_err(failure)?)?;

        let (schema, is_schema_ready) = match self.migrate_with_rights(&mut client, mode).await {
            Ok(migrated) => migrated,
            Err(error) => return Err(owner::explain(&client, database, self.schema, &error).await),
        };

        let mut renamed = None;
        let admit = if self.listed.is_none() || schema.is_install() {
            Admit::All
        } else if is_schema_ready {
            // A swapped row must not admit this source's logins to another's outbox. The check can
            // take longer than an idle session lasts.
            drop(client);
            renamed = self.adopt(migration, mode).await?;
            (client, _) = self.with_retries(mode, &connect).await?;
            Admit::Functions
        } else {
            Admit::Nobody
        };
        let set_up = wanted.set_up(&client, self.schema, admit, is_check).await;
        let (for_logins, mut problems) = set_up.map_err(failure)?;
        let logins: Vec<_> = to_connect.into_iter().chain(to_create).chain(for_logins).collect();
        let access = schema.access_to_report(&client, self.schema, !logins.is_empty()).await;
        let access = access.map_err(failure)?;
        drop(client);

        if is_schema_ready && self.listed.is_some() && schema.is_install() {
            renamed = self.adopt(migration, mode).await?;
        }
        if is_schema_ready && problems.is_empty() && !is_check {
            problems = self.try_logins(migration, mode).await?;
        }
        let ready = is_schema_ready && problems.is_empty() && (!is_check || logins.is_empty());
        Ok(MigrateReport { ready, schema, logins, problems, renamed, access })
    }

    /// Fails if the outbox is another source's. A deploy only checks, because nobody would read a
    /// new name in its reply.
    async fn adopt(self, migration: &Migration, mode: Mode) -> Result<Option<Renamed>, Failure> {
        let pool = Connectors::default().pool(&migration.database)?;
        let store = pool.store(self.schema.clone()).for_source(self.listed.cloned());
        let adopted = store.adopt_after_migration(mode != Mode::Migrate).await;
        pool.close().await;
        adopted.map_err(|error| describe(&migration.database, &error).into())
    }

    /// If another role owns the schema, a master migrates as that role. A source is left out,
    /// because it needs a second session.
    async fn migrate_with_rights(
        self,
        client: &mut Client,
        mode: Mode,
    ) -> Result<(Migrated, bool), outbox_store::Error> {
        let may_switch = mode != Mode::Check && self.listed.is_none();
        let error = match self.migrate_schema(client, mode).await {
            Err(error) if error.is_forbidden() && may_switch => error,
            migrated => return migrated,
        };
        let owner = become_owner(client, self.schema).await?.ok_or(error)?;
        tracing::info!(owner, "migrating as the schema's owner");
        let migrated = self.migrate_schema(client, mode).await?;
        client.batch_execute("RESET ROLE").await?;
        Ok(migrated)
    }

    /// Also returns whether this release can go on with the schema.
    async fn migrate_schema(
        self,
        client: &mut Client,
        mode: Mode,
    ) -> Result<(Migrated, bool), outbox_store::Error> {
        // A repair would restore privileges that the later release has revoked.
        let is_rollback = mode == Mode::Deploy && is_schema_newer(client, self.schema).await?;
        let mut command = Migrate::default();
        command.check = mode == Mode::Check || is_rollback;
        let migrated = command.execute(client, self.schema).await?;
        let is_ready = migrated.is_ready() || is_rollback;
        Ok((migrated, is_ready))
    }

    /// Signs in as the functions do, and returns the problems. Only the relay's AWS role can try
    /// the relay's IAM login.
    async fn try_logins(self, migration: &Migration, mode: Mode) -> Result<Vec<String>, Failure> {
        let mut trials: Vec<_> =
            migration.secret_logins.iter().map(|(database, role)| (database, *role)).collect();
        let has_secret = trials.iter().any(|&(_, role)| role == Login::Admin);
        let has_iam = migration.iam_logins.iter().any(|&(_, role)| role == Login::Admin);
        // Outside a deploy, an operator may create the logins by hand afterwards.
        if !has_secret && (has_iam || mode == Mode::Deploy) {
            trials.push((self.own, Login::Admin));
        }

        let mut connectors = Connectors::default();
        let mut problems = Vec::new();
        for (database, role) in trials {
            let pool = connectors.pool(database)?;
            let trial = async || {
                let tried = match mode {
                    Mode::Deploy => pool.store(self.schema.clone()).check_version().await,
                    _ => pool.open().await,
                };
                tried.map_err(|error| database.failure(&error, Some(role.group()), self.schema))
            };

            if let Err(Failure { message, .. }) = self.with_retries(mode, trial).await {
                problems
                    .push(format!("a trial with the {} login failed: {message}", role.as_str()));
            }
            pool.close().await;
        }

        Ok(problems)
    }

    /// A deploy retries a step that can't connect, because a new IAM policy or firewall rule takes
    /// a while to apply.
    pub(crate) async fn with_retries<T>(
        self,
        mode: Mode,
        step: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let give_up_at = Instant::now() + self.limits.time_left() / RETRY_SHARE;
        let may_retry = || mode == Mode::Deploy && Instant::now() + RETRY_PAUSE < give_up_at;
        loop {
            match Box::pin(step()).await {
                Err(failure) if failure.kind() == FailureKind::Unreachable && may_retry() => {
                    tracing::warn!(error = failure.message, "could not connect; retrying");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                answer => return answer,
            }
        }
    }
}

fn no_secret() -> Failure {
    Failure::usage(format!(
        "migrate needs the login of the schema's owner: set MigrationSecretArn \
         (OUTBOX_MIGRATION_SECRET_ARN) to a secret with its username and password, or run `{}` on \
         the command line",
        Command::new("migrate")
    ))
}
