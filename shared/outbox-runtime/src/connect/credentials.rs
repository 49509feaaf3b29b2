//! Where a new connection gets its login.
//!
//! A container lives for hours, but an IAM token lasts fifteen minutes, and a password only until
//! its rotation. So `connector.rs` asks [`Credentials`] for the login of each new connection. An open
//! connection keeps working when the login changes.
//!
//! A secret is cached, and fetched again only after a connection has failed. An IAM token is
//! signed locally, with AWS credentials that the whole process shares.

mod iam;
mod secret;

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use aws_config::SdkConfig;
use tokio::sync::OnceCell;

use crate::settings::{Auth, Database, Parameters, Password};

/// The future that a source of credentials returns.
pub type Asked<'a, T> = Pin<Box<dyn Future<Output = Result<T, CredentialsError>> + Send + 'a>>;

/// A source of credentials.
pub trait Credentials: Send + Sync {
    /// What the next connection signs in with.
    fn login(&self) -> Asked<'_, Login>;

    /// Another login, after the server (28P01 or 28000) or a pooler has refused this one. The
    /// default is `None`, for a source that has no other.
    fn renewed<'a>(&'a self, refused: &'a Login) -> Asked<'a, Option<Login>> {
        let _ = refused;
        Box::pin(async { Ok(None) })
    }

    /// Notes that a connection has failed, so the login's address may be out of date.
    fn doubt(&self) {}
}

/// What one connection signs in with. A secret may add the database's address. Its `Debug` form shows no password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Login {
    /// The role, if the source names one. It overrides the settings, because the password belongs
    /// to it.
    user: Option<String>,
    password: Option<String>,
    /// Fills in what the settings leave out.
    address: DatabaseAddress,
}

/// Where a secret says that its database is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct DatabaseAddress {
    host: Option<String>,
    port: Option<u16>,
    database: Option<String>,
}

/// The credentials could not be fetched. The text is one sentence and shows no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}")]
pub struct CredentialsError {
    problem: String,
    is_transient: bool,
}

impl Login {
    /// A role and its password, or a token in the place of one.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        let user = Some(user.into());
        let password = Some(password.into());
        Self { user, password, address: DatabaseAddress::default() }
    }

    /// The settings' parameters with this login, and with its address where they have none.
    pub(crate) fn complete(&self, settings: &Parameters) -> Result<Parameters, CredentialsError> {
        let DatabaseAddress { host, port, database } = self.address.clone();
        let mut all = settings.clone();
        if all.hosts.is_empty() {
            all.hosts.push(host.ok_or_else(|| absent("host", "HOST"))?);
        }
        if all.ports.is_empty() {
            all.ports.extend(port);
        }
        all.database = Some(all.database.or(database).ok_or_else(|| absent("dbname", "NAME"))?);
        all.user = Some(self.user.clone().or(all.user).ok_or_else(|| absent("username", "USER"))?);
        all.password = self.password.as_ref().map(Password::new).or(all.password);
        Ok(all)
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { user, address, .. } = self;
        f.debug_struct("Login")
            .field("user", user)
            .field("address", address)
            .finish_non_exhaustive()
    }
}

impl CredentialsError {
    /// An error that a person must fix, in a grant, a setting or a secret.
    pub fn permanent(problem: impl Into<String>) -> Self {
        Self { problem: problem.into(), is_transient: false }
    }

    /// A transient error.
    pub fn transient(problem: impl Into<String>) -> Self {
        Self { problem: problem.into(), is_transient: true }
    }

    /// Whether the same source may answer later without anybody changing anything.
    pub fn is_transient(&self) -> bool {
        self.is_transient
    }
}

fn absent(key: &str, setting: &str) -> CredentialsError {
    CredentialsError::permanent(format!(
        "the secret has no {key:?}; add it, or set OUTBOX_DATABASE_{setting}"
    ))
}

/// The credentials that the settings name. Nothing is fetched until they are used.
pub(crate) fn of(database: &Database) -> Arc<dyn Credentials> {
    SharedCredentials::default().of(database)
}

/// The secrets, AWS clients and AWS configuration that many databases share, so that each is
/// fetched or made once.
#[derive(Default)]
pub(crate) struct SharedCredentials {
    aws: Arc<OnceCell<SdkConfig>>,
    /// By region.
    clients: HashMap<String, Arc<OnceCell<aws_sdk_secretsmanager::Client>>>,
    /// By ARN.
    secrets: HashMap<String, Arc<secret::Secret>>,
}

impl SharedCredentials {
    pub(crate) fn of(&mut self, database: &Database) -> Arc<dyn Credentials> {
        match &database.auth {
            Auth::Password => Arc::new(FromSettings),
            Auth::Iam => Arc::new(iam::Iam::new(&database.parameters, Arc::clone(&self.aws))),
            Auth::Secret { arn } => {
                let region = arn.split(':').nth(3).unwrap_or_default();
                let client = self.clients.entry(region.to_owned()).or_default();
                let new = || Arc::new(secret::Secret::new(arn.clone(), Arc::clone(client)));
                Arc::<secret::Secret>::clone(self.secrets.entry(arn.clone()).or_insert_with(new))
            }
        }
    }
}

/// The settings hold the password, if there is one.
struct FromSettings;

impl Credentials for FromSettings {
    fn login(&self) -> Asked<'_, Login> {
        Box::pin(async { Ok(Login::default()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(address: DatabaseAddress) -> Login {
        Login { address, ..Login::new("rotated", "s3cret") }
    }

    #[test]
    fn the_address_in_the_settings_and_the_user_in_the_secret_take_precedence() {
        let address = DatabaseAddress {
            host: Some("of-secret".to_owned()),
            port: Some(6432),
            database: Some("of-secret".to_owned()),
        };
        let settings = Parameters {
            hosts: vec!["of-settings".to_owned()],
            ports: vec![5433],
            database: Some("of-settings".to_owned()),
            user: Some("of-settings".to_owned()),
            ..Parameters::default()
        };
        let all = login(address.clone()).complete(&settings).expect("complete");
        assert_eq!(all.hosts, settings.hosts);
        assert_eq!((all.ports, all.database.as_deref()), (vec![5433], Some("of-settings")));
        assert_eq!(all.user.as_deref(), Some("rotated"));

        let all = login(address).complete(&Parameters::default()).expect("complete");
        assert_eq!((all.ports, all.database.as_deref()), (vec![6432], Some("of-secret")));
    }

    #[test]
    fn a_missing_host_or_database_is_reported_with_its_setting() {
        let host = DatabaseAddress { host: Some("db".to_owned()), ..DatabaseAddress::default() };
        for (address, key, setting) in [
            (DatabaseAddress::default(), "\"host\"", "OUTBOX_DATABASE_HOST"),
            (host, "\"dbname\"", "OUTBOX_DATABASE_NAME"),
        ] {
            let error = login(address).complete(&Parameters::default()).expect_err(key).to_string();
            assert!(error.contains(key) && error.contains(setting), "{error}");
        }
    }

    #[test]
    fn debug_output_hides_the_password() {
        assert!(!format!("{:?}", Login::new("u", "s3cret")).contains("s3cret"));
    }
}
