//! What a program needs to set up a database without psql: logins, and a session that ends by
//! itself.

pub(crate) mod access;
pub(crate) mod obstacles;

use tokio_postgres::Client;

use crate::error::Error;
use crate::schema::installed::version;
use crate::schema::name::{SCHEMA_VERSION, Schema};
use crate::schema::rights::Login;

/// What a login needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginStep {
    /// It already has its role.
    Nothing,
    /// This SQL creates it or grants its role.
    Run(String),
    /// It doesn't exist, and can't be created for IAM.
    Missing,
}

/// What to do if a login doesn't exist.
#[derive(Clone, Copy)]
pub enum IfMissing<'a> {
    /// Return [`LoginStep::Missing`].
    Report,
    /// Create it with the role `rds_iam`, if the server has that.
    CreateForIam,
    /// Create it with this SCRAM hash of a password.
    CreateWithHash(&'a str),
    /// Create it with this password, for a server that refuses hashes.
    CreateWithPassword(&'a str),
}

/// Gives the login `name` the rights of `role`, in one transaction. A `dry_run` only returns the
/// step.
///
/// An existing login keeps its password, and no step shows a new one. It never gets the role
/// `rds_iam`, because RDS would then refuse its password.
pub async fn ensure_login(
    client: &Client,
    name: &str,
    role: Login,
    if_missing: IfMissing<'_>,
    dry_run: bool,
) -> Result<LoginStep, Error> {
    // A creator that inherited `rds_iam` from the new login could no longer use its password. The
    // setting came with Postgres 16.
    const NO_SELF_GRANT: &str = "SELECT set_config(name, '', true) FROM pg_catalog.pg_settings
                                 WHERE name = 'createrole_self_grant'";

    let group = role.group();
    let facts = client.query_one(include_str!("set_up/login.sql"), &[&name, &group]).await?;
    if facts.get("has_rights") {
        return Ok(LoginStep::Nothing);
    }

    let login: &str = facts.get("login");
    let grant = format!("GRANT {group} TO {login}");
    let create = |literal: &str| format!("CREATE ROLE {login} LOGIN PASSWORD {literal}; {grant}");
    let (sql, redacted) = match if_missing {
        _ if facts.get("login_exists") => (grant.clone(), None),
        IfMissing::CreateForIam if facts.get("has_iam") => {
            (format!("CREATE ROLE {login} LOGIN; GRANT {group}, rds_iam TO {login}"), None)
        }
        IfMissing::CreateWithHash(hash) => {
            (create(&format!("'{}'", hash.replace('\'', "''"))), Some(create("'...'")))
        }
        IfMissing::CreateWithPassword(password) => {
            let escaped = password.replace('\\', "\\\\").replace('\'', "''");
            (create(&format!("E'{escaped}'")), Some(create("'...'")))
        }
        _ => return Ok(LoginStep::Missing),
    };

    if !dry_run {
        client.batch_execute(&format!("{NO_SELF_GRANT}; {sql}")).await?;
    }
    Ok(LoginStep::Run(redacted.unwrap_or(sql)))
}

/// Whether a later release has migrated the outbox.
pub async fn is_schema_newer(client: &Client, schema: &Schema) -> Result<bool, Error> {
    Ok(version(client, schema).await? > SCHEMA_VERSION)
}

/// Has the server end this session after five idle seconds, because a frozen function can't release
/// its locks. A running statement still finishes, so an index build or a move of payloads may take
/// longer than the function.
pub async fn end_session_when_idle(client: &Client) -> Result<(), Error> {
    let limits = "SET idle_session_timeout = '5s';
                  SET idle_in_transaction_session_timeout = '5s';
                  SET client_connection_check_interval = 0";
    Ok(client.batch_execute(limits).await?)
}

/// Has the server stop a running statement when the client is gone, so that Ctrl-C ends a long
/// migration. Servers on some systems refuse the setting, and finish the statement.
pub async fn stop_with_client(client: &Client) {
    _ = client.batch_execute("SET client_connection_check_interval = '1s'").await;
}
