//! The logins that `migrate` sets up. It creates those of the functions, and only grants roles to
//! those of applications.

use outbox_runtime::HashedLogin;
use outbox_runtime::settings::Migration;
use outbox_store::{
    Access, AccessStep, Client, Error, IfMissing, Login, LoginStep, ensure_access, ensure_login,
    who_may_grant,
};

/// Neon's answer to a hash. It has no SQLSTATE of its own.
const REFUSES_HASHES: &str = "only supports being given plaintext passwords";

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
        dry_run: bool,
    ) -> Result<(Vec<String>, Vec<String>), Error> {
        let mut statements = Vec::new();
        let mut problems = Vec::new();
        for wanted in self.all() {
            match wanted.ensure(client, dry_run).await {
                Ok(LoginStep::Run(sql)) => statements.push(sql),
                Ok(LoginStep::Missing) => {
                    problems.push(missing(wanted.name, wanted.role));
                    continue;
                }
                Ok(_) => {}
                Err(error) if error.is_forbidden() => {
                    problems.push(wanted.by_hand(client).await?.ok_or(error)?);
                    continue;
                }
                Err(error) => return Err(error),
            }

            match wanted.let_connect(client, dry_run).await? {
                AccessStep::Nothing => {}
                AccessStep::Run(sql) => statements.push(sql),
                AccessStep::Refused(advice) => problems.push(advice),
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

    /// An application's login is left alone, because a database may be closed to it on purpose, as
    /// another tenant's is.
    async fn let_connect(&self, client: &Client, dry_run: bool) -> Result<AccessStep, Error> {
        if matches!(self.role, Login::Producer | Login::Consumer) {
            return Ok(AccessStep::Nothing);
        }
        let ensure = || ensure_access(client, Access::LoginConnects(self.name), dry_run);
        match ensure().await {
            // "tuple concurrently updated": another source of this database has just changed its
            // rights.
            Err(error) if error.code() == "XX000" => ensure().await,
            step => step,
        }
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
}

fn missing(name: &str, role: Login) -> String {
    let unknown = |list| format!("the login {name} does not exist. Create it, or correct {list}");
    match role {
        Login::Producer => unknown("ProducerDatabaseUsers (OUTBOX_MIGRATION_PRODUCERS)"),
        Login::Consumer => unknown("ConsumerDatabaseUsers (OUTBOX_MIGRATION_CONSUMERS)"),
        _ => format!(
            "cannot create the login {name}, because the server has no role rds_iam. Turn on IAM \
             database authentication, or use DatabaseAuth=secret"
        ),
    }
}
