//! Where a new connection gets its login.
//!
//! A container lives for hours, but an IAM token lasts fifteen minutes, and a password only until
//! its rotation. So `connector.rs` asks [`Credentials`] for the login of each new connection. An open
//! connection keeps working when the login changes.
//!
//! Asking is cheap. A secret is cached, and fetched again only after the server has refused it. An
//! IAM token is signed locally.

mod iam;
mod secret;

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use aws_config::SdkConfig;
use tokio::sync::OnceCell;
use tokio_postgres::Config;

use crate::settings::{Auth, DEFAULT_PORT, Database};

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
}

/// What one connection signs in with. Its `Debug` form shows no password.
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

    /// The driver's configuration: the settings, with this login filled in.
    pub(crate) fn fill(&self, settings: &Config) -> Result<Config, CredentialsError> {
        let mut config = settings.clone();
        if let Some(user) = &self.user {
            config.user(user);
        }
        if let Some(password) = &self.password {
            config.password(password);
        }
        if config.get_hosts().is_empty() {
            config.host(self.address.host.as_ref().ok_or_else(|| absent("host", "HOST"))?);
        }
        if config.get_ports().is_empty() {
            config.port(self.address.port.unwrap_or(DEFAULT_PORT));
        }
        if config.get_dbname().is_none() {
            config.dbname(self.address.database.as_ref().ok_or_else(|| absent("dbname", "NAME"))?);
        }
        match config.get_user() {
            Some(_) => Ok(config),
            None => Err(absent("username", "USER")),
        }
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

/// What the credentials of many databases share, so that each secret is fetched once and no
/// database needs its own AWS client.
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
            Auth::Iam => Arc::new(iam::Iam::new(&database.connection, Arc::clone(&self.aws))),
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
        let mut settings = Config::new();
        settings.user("of-settings").host("of-settings").port(5433).dbname("of-settings");
        let config = login(address.clone()).fill(&settings).expect("complete");
        assert_eq!(config.get_hosts(), settings.get_hosts());
        assert_eq!((config.get_ports(), config.get_dbname()), (&[5433][..], Some("of-settings")));
        assert_eq!(config.get_user(), Some("rotated"));

        let config = login(address).fill(&Config::new()).expect("complete");
        assert_eq!((config.get_ports(), config.get_dbname()), (&[6432][..], Some("of-secret")));
    }

    #[test]
    fn a_missing_host_or_database_is_reported_with_its_setting() {
        let host = DatabaseAddress { host: Some("db".to_owned()), ..DatabaseAddress::default() };
        for (address, key, setting) in [
            (DatabaseAddress::default(), "\"host\"", "OUTBOX_DATABASE_HOST"),
            (host, "\"dbname\"", "OUTBOX_DATABASE_NAME"),
        ] {
            let error = login(address).fill(&Config::new()).expect_err(key).to_string();
            assert!(error.contains(key) && error.contains(setting), "{error}");
        }
    }

    #[test]
    fn debug_output_hides_the_password() {
        assert!(!format!("{:?}", Login::new("u", "s3cret")).contains("s3cret"));
    }
}
