//! The settings of the admin function's `migrate`. Like those in `wake.rs`, they are checked with `Settings` and read separately.

use std::env;

use outbox_store::Login;

use crate::settings::auth::is_arn;
use crate::settings::database::{Database, is_host};
use crate::settings::reader::Reader;
use crate::settings::table;

/// How the admin function migrates, and which logins it sets up.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Migration {
    /// The database, signed in to with the migration secret.
    pub database: Database,
    /// The functions' logins, if they sign in with IAM. Missing ones are created.
    pub iam_logins: Vec<(String, Login)>,
    /// Existing logins that may enqueue.
    pub producers: Vec<String>,
}

impl Migration {
    /// `None` without `OUTBOX_MIGRATION_SECRET_ARN`. Call [`super::Settings::from_env`] first, which refuses bad values.
    pub fn from_env(own: &Database) -> Option<Self> {
        Self::read(&mut Reader::new(env::vars_os()), own)
    }

    fn read(reader: &mut Reader, own: &Database) -> Option<Self> {
        let arn = reader.text(&table::MIGRATION_SECRET_ARN)?.to_owned();
        let mut iam_logins = Vec::new();
        if let Some(admin) = own.iam_user() {
            let relay = reader.text(&table::MIGRATION_RELAY_USER);
            iam_logins.extend(relay.map(|name| (name.to_owned(), Login::Relay)));
            iam_logins.push((admin.to_owned(), Login::Admin));
        }
        let producers = reader.text(&table::MIGRATION_PRODUCERS).into_iter().flat_map(names);
        let producers = producers.map(str::to_owned).collect();
        Some(Self { database: Database::for_migration(reader, arn), iam_logins, producers })
    }
}

pub(super) fn check(reader: &mut Reader) {
    if !reader.text(&table::MIGRATION_SECRET_ARN).is_none_or(is_arn) {
        reader.refuse(&table::MIGRATION_SECRET_ARN, "is not a Secrets Manager ARN");
    }
    if !reader.text(&table::MIGRATION_HOST).is_none_or(is_host) {
        reader.refuse(&table::MIGRATION_HOST, "is not a single host without port or path");
    }
    if !reader.text(&table::MIGRATION_RELAY_USER).is_none_or(is_name) {
        reader.refuse(&table::MIGRATION_RELAY_USER, "is not a login's name");
    }
    if !reader.text(&table::MIGRATION_PRODUCERS).is_none_or(|list| names(list).all(is_name)) {
        reader.refuse(&table::MIGRATION_PRODUCERS, "is not a list of logins");
    }
}

fn names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

/// Names are logged, so a URL with its password must not pass.
fn is_name(name: &str) -> bool {
    (1..=63).contains(&name.len()) && !name.contains("://")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Program, Security, Settings};

    const URL: (&str, &str) = ("OUTBOX_DATABASE_URL", "postgres://admin:pw@localhost:6432/shop");

    #[test]
    fn the_migration_host_replaces_the_functions_and_gets_tls_if_it_is_remote() {
        let secret = (table::MIGRATION_SECRET_ARN.name, table::MIGRATION_SECRET_ARN.example);
        let vars = [URL, secret, ("OUTBOX_MIGRATION_HOST", "db.example.com")];
        let own = Settings::from_vars(Program::Admin, vars).expect("valid settings").database;
        let Migration { database, iam_logins, .. } =
            Migration::read(&mut Reader::new(vars), &own).expect("the secret is set");
        assert!(database.to_string().starts_with("db.example.com:6432/shop from the secret"));
        assert_eq!(database.security, Security::Verified { ca_file: None });
        assert_eq!(iam_logins, []);
    }

    #[test]
    fn a_url_in_a_migration_setting_is_refused_and_not_shown() {
        for name in ["SECRET_ARN", "HOST", "RELAY_USER", "PRODUCERS"] {
            let name = format!("OUTBOX_MIGRATION_{name}");
            let vars = [URL, (name.as_str(), "postgres://owner:s3cret@db/shop")];
            let error = Settings::from_vars(Program::Admin, vars).expect_err(&name).to_string();
            assert!(error.starts_with(&name) && !error.contains("s3cret"), "{error}");
        }
    }
}
