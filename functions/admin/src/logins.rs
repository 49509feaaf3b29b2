//! The logins that `migrate` sets up. It creates those of the functions, but not those of
//! applications. Each gets its role, and is admitted to the outbox.

use outbox_runtime::HashedLogin;
use outbox_runtime::advice::name_in_sql;
use outbox_runtime::settings::Migration;
use outbox_store::{
    Access, AccessStep, Client, Error, IfMissing, Login, LoginStep, Schema, ensure_access,
    ensure_login, who_may_grant,
};

/// Neon's answer to a hash. It has no SQLSTATE of its own.
const REFUSES_HASHES: &str = "only supports being given plaintext passwords";

/// Which logins get `USAGE` on the outbox's schema.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admit {
    /// For a single outbox, and a source's new one.
    All,
    /// For a source's existing outbox, which may be closed to an application on purpose.
    Functions,
    /// The outbox is not ready, so it can't be checked whose it is.
    Nobody,
}

pub(crate) struct Logins<'a> {
    migration: &'a Migration,
    from_secrets: Vec<(HashedLogin, Login)>,
}

impl<'a> Logins<'a> {
    pub(crate) async fn fetch(migration: &'a Migration) -> Result<Self, outbox_runtime::Error> {
        let mut from_secrets = Vec::new();
        for (database, role) in &migration.secret_logins {
            from_secrets.push((HashedLogin::fetch(database).await?, *role));
        }
        Ok(Self { migration, from_secrets })
    }

    /// Returns the SQL that was needed, and the problems.
    pub(crate) async fn set_up(
        &self,
        client: &Client,
        schema: &Schema,
        admit: Admit,
        dry_run: bool,
    ) -> Result<(Vec<String>, Vec<String>), Error> {
        let mut statements = Vec::new();
        let mut problems = Vec::new();
        for wanted in self.all() {
            let is_admitted =
                admit == Admit::All || (admit == Admit::Functions && !wanted.is_application());
            let admission = is_admitted.then_some(schema);
            match wanted.ensure(client, dry_run).await {
                Ok(LoginStep::Run(sql)) => statements.push(sql),
                Ok(LoginStep::Missing) => {
                    problems.push(wanted.missing(admission));
                    continue;
                }
                Ok(_) => {}
                Err(error) if error.is_forbidden() => {
                    problems.push(wanted.by_hand(client).await?.ok_or(error)?);
                    // A source's outbox admits an application now or never.
                    if !wanted.is_application() {
                        continue;
                    }
                }
                Err(error) => return Err(error),
            }

            // A database may be closed to an application on purpose, as another tenant's is.
            let connects = (!wanted.is_application()).then_some(Access::LoginConnects(wanted.name));
            let uses = admission.map(|schema| Access::LoginUses(wanted.name, schema));
            for access in connects.into_iter().chain(uses) {
                match grant(client, access, dry_run).await? {
                    AccessStep::Nothing => {}
                    // A check meets a login with two roles twice.
                    AccessStep::Run(sql) if statements.contains(&sql) => {}
                    AccessStep::Run(sql) => statements.push(sql),
                    AccessStep::Refused(advice) => problems.push(advice),
                }
            }
        }

        Ok((statements, problems))
    }

    fn all(&self) -> impl Iterator<Item = WantedLogin<'_>> {
        let Migration { iam_logins, producers, consumers, .. } = self.migration;
        let with_iam = iam_logins
            .iter()
            .map(|(name, role)| WantedLogin::new(name, *role, IfMissing::CreateForIam));
        let with_password = self.from_secrets.iter().map(|(login, role)| WantedLogin {
            password: Some(&login.password),
            ..WantedLogin::new(&login.name, *role, IfMissing::CreateWithHash(&login.password_hash))
        });
        let producers =
            producers.iter().map(|it| WantedLogin::new(it, Login::Producer, IfMissing::Report));
        let consumers =
            consumers.iter().map(|it| WantedLogin::new(it, Login::Consumer, IfMissing::Report));
        with_iam.chain(with_password).chain(producers).chain(consumers)
    }
}

/// One login, and the role that it should have.
struct WantedLogin<'a> {
    name: &'a str,
    role: Login,
    if_missing: IfMissing<'a>,
    password: Option<&'a str>,
}

impl<'a> WantedLogin<'a> {
    fn new(name: &'a str, role: Login, if_missing: IfMissing<'a>) -> Self {
        Self { name, role, if_missing, password: None }
    }

    async fn ensure(&self, client: &Client, dry_run: bool) -> Result<LoginStep, Error> {
        let ensure = |if_missing| ensure_login(client, self.name, self.role, if_missing, dry_run);
        match (ensure(self.if_missing).await, self.password) {
            (Err(error), Some(password)) if error.to_string().contains(REFUSES_HASHES) => {
                ensure(IfMissing::CreateWithPassword(password)).await
            }
            // Logins belong to the server, so the migration of another source may have just set
            // this one up.
            (Err(error), _) if matches!(error.code(), "23505" | "42710") => {
                ensure(self.if_missing).await
            }
            (step, _) => step,
        }
    }

    fn is_application(&self) -> bool {
        matches!(self.role, Login::Producer | Login::Consumer)
    }

    /// The SQL that the migration may not run, and who may.
    async fn by_hand(&self, client: &Client) -> Result<Option<String>, Error> {
        let LoginStep::Run(sql) = self.ensure(client, true).await? else { return Ok(None) };
        let grantor = who_may_grant(client, self.role.group()).await?;
        let password =
            if sql.contains("PASSWORD '...'") { " with its secret's password" } else { "" };
        Ok(Some(format!(
            "the migration may not set up the login {}. As {grantor}, run this{password}: {sql}",
            self.name
        )))
    }

    /// It names the admission, because a later migration of a source won't give that.
    fn missing(&self, admission: Option<&Schema>) -> String {
        let name = self.name;
        let list = match self.role {
            Login::Producer => "ProducerDatabaseUsers (OUTBOX_MIGRATION_PRODUCERS)",
            Login::Consumer => "ConsumerDatabaseUsers (OUTBOX_MIGRATION_CONSUMERS)",
            _ => {
                return format!(
                    "cannot create the login {name}, because the server has no role rds_iam. Turn \
                     on IAM database authentication, or use DatabaseAuth=secret"
                );
            }
        };
        let admit = admission.map(|schema| {
            let schema = name_in_sql(schema.name());
            format!(". With Sources, then run: GRANT USAGE ON SCHEMA {schema} TO the_login")
        });
        let admit = admit.unwrap_or_default();
        format!("the login {name} does not exist. Create it, or correct {list}{admit}")
    }
}

async fn grant(client: &Client, access: Access<'_>, dry_run: bool) -> Result<AccessStep, Error> {
    match ensure_access(client, access, dry_run).await {
        // "tuple concurrently updated": another migration has just changed the same rights.
        Err(error) if error.code() == "XX000" => ensure_access(client, access, dry_run).await,
        step => step,
    }
}
