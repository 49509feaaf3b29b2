//! A secret's login, in the form that `CREATE ROLE` takes. The password is hashed here, because a
//! server may log its statements.

use postgres_protocol::password::scram_sha_256;

use crate::connect::carried::Unopened;
use crate::connect::credentials;
use crate::connect::error::Error;
use crate::connect::explain::of_unopened;
use crate::settings::{Database, Parameters};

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
        let parameters = tokio::time::timeout(database.connect_timeout, secret.login())
            .await
            .map_err(|_| of_unopened(database, &Unopened::CredentialsLate))?
            .and_then(|login| login.complete(&database.parameters))
            .map_err(|error| of_unopened(database, &error.into()))?;
        let password = parameters.password().unwrap_or_default();
        Ok(Self {
            name: role_name(&parameters).to_owned(),
            password_hash: scram_sha_256(password),
            password: String::from_utf8_lossy(password).into_owned(),
        })
    }
}

// The domains of gateways that find the database by the user's name. Supabase's pooler takes
// `ROLE.PROJECT`, and PlanetScale takes `ROLE.BRANCH`. The deploy command has the same list.
const GATEWAYS: [&str; 2] = [".pooler.supabase.com", ".psdb.cloud"];

fn role_name(parameters: &Parameters) -> &str {
    let user = parameters.user.as_deref().unwrap_or_default();
    let is_gateway = |host: &str| GATEWAYS.iter().any(|domain| host.ends_with(domain));
    match (parameters.hosts.as_slice(), user.rsplit_once('.')) {
        ([host], Some((role, _))) if is_gateway(host) => role,
        _ => user,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_gateway_has_the_database_in_the_user_name() {
        for (host, user, role) in [
            ("aws-0-eu-west-1.pooler.supabase.com", "relay.shop", "relay"),
            ("abc-useast1-1.horizon.psdb.cloud", "relay.shop", "relay"),
            ("aws-us-east-1-3.pg.psdb.cloud", "eu.relay.shop", "eu.relay"),
            ("aws-us-east-1-3.pg.psdb.cloud", "relay", "relay"),
            ("db.shop.supabase.co", "relay.shop", "relay.shop"),
            ("pg.psdb.cloud.example.com", "relay.shop", "relay.shop"),
            ("notpsdb.cloud", "relay.shop", "relay.shop"),
            ("db", "relay.shop", "relay.shop"),
        ] {
            let parameters = Parameters {
                hosts: vec![host.to_owned()],
                user: Some(user.to_owned()),
                ..Parameters::default()
            };
            assert_eq!(role_name(&parameters), role, "{user} at {host}");
        }
    }
}
