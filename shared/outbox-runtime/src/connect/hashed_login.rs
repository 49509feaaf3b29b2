//! A secret's login, in the form that `CREATE ROLE` takes. The password is hashed here, because a
//! server may log its statements.

use postgres_protocol::password::scram_sha_256;
use tokio_postgres::Config;
use tokio_postgres::config::Host;

use crate::connect::carried::Unopened;
use crate::connect::credentials;
use crate::connect::error::Error;
use crate::connect::explain::of_unopened;
use crate::settings::Database;

/// A login to create.
pub struct HashedLogin {
    /// The role's name.
    pub name: String,
    /// Its password's salted SCRAM hash. Don't log it.
    pub password_hash: String,
    /// The password itself, only for a server that refuses hashes. Don't log it.
    pub password: String,
}

impl HashedLogin {
    /// Reads the secret that `database` signs in with.
    ///
    /// # Errors
    /// [`Error::Credentials`] if the secret can't be read, or holds no login.
    pub async fn fetch(database: &Database) -> Result<Self, Error> {
        let secret = credentials::of(database);
        let config = tokio::time::timeout(database.connect_timeout, secret.login())
            .await
            .map_err(|_| of_unopened(database, &Unopened::CredentialsLate))?
            .and_then(|login| login.fill(&database.connection))
            .map_err(|error| of_unopened(database, &error.into()))?;
        let password = config.get_password().unwrap_or_default();
        Ok(Self {
            name: role_name(&config).to_owned(),
            password_hash: scram_sha_256(password),
            password: String::from_utf8_lossy(password).into_owned(),
        })
    }
}

/// Supabase's pooler takes `ROLE.PROJECT` as the user.
fn role_name(config: &Config) -> &str {
    let user = config.get_user().unwrap_or_default();
    match (config.get_hosts(), user.rsplit_once('.')) {
        ([Host::Tcp(host)], Some((role, _))) if host.ends_with(".pooler.supabase.com") => role,
        _ => user,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_supabases_pooler_has_the_project_in_the_user_name() {
        for (host, role) in [("aws-0-eu-west-1.pooler.supabase.com", "relay"), ("db", "relay.shop")]
        {
            assert_eq!(role_name(Config::new().host(host).user("relay.shop")), role);
        }
    }
}
