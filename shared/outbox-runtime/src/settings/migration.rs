//! The settings of the admin function's `migrate`. Like those in `wake.rs`, they are checked with
//! `Settings` and read separately.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox_store::Login;

use crate::settings::auth::{Auth, is_arn};
use crate::settings::database::{Database, is_host};
use crate::settings::reader::Reader;
use crate::settings::setting::Setting;
use crate::settings::value::is_identifier;
use crate::settings::{SourceEntry, SourceRole, table};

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
    /// Existing logins that may use the inbox.
    pub consumers: Vec<String>,
    /// How the functions connect, if their logins are to be created from their secrets.
    pub secret_logins: Vec<(Database, Login)>,
}

impl Migration {
    /// `None` without `OUTBOX_MIGRATION_SECRET_ARN`. Call [`super::Settings::from_env`] first,
    /// which refuses bad values.
    pub fn from_env(own: &Database) -> Option<Self> {
        Self::read(&mut Reader::from_env(), own)
    }

    /// How to migrate one source: with its owner's login, or else with the migration secret. `None`
    /// if there is neither.
    pub fn for_source(own: &Database, source: &SourceEntry) -> Result<Option<Self>, String> {
        Self::read_for_source(&mut Reader::from_env(), own, source)
    }

    fn read_for_source(
        reader: &mut Reader,
        own: &Database,
        source: &SourceEntry,
    ) -> Result<Option<Self>, String> {
        let base = match reader.text(&table::MIGRATION_SECRET_ARN).map(str::to_owned) {
            _ if source.has_login(SourceRole::Owner) => {
                let mut base = Database::for_migration(reader, String::new());
                base.auth = own.auth.clone();
                base
            }
            Some(arn) => Database::for_migration(reader, arn),
            None => return Ok(None),
        };

        let mut iam_logins = Vec::new();
        let roles = [
            (SourceRole::Relay, Login::Relay, reader.text(&table::MIGRATION_RELAY_USER)),
            (SourceRole::Admin, Login::Admin, own.iam_user()),
        ];
        for (role, login, of_settings) in roles {
            if source.database(own, role).is_ok_and(|it| it.iam_user().is_some()) {
                let name = source.user(role).or(of_settings);
                iam_logins.extend(name.map(|name| (name.to_owned(), login)));
            }
        }

        let database = source.database(&base, SourceRole::Owner)?;
        Ok(Some(Self::new(reader, database, iam_logins, secret_logins(reader, own, source)?)))
    }

    fn read(reader: &mut Reader, own: &Database) -> Option<Self> {
        let arn = reader.text(&table::MIGRATION_SECRET_ARN)?.to_owned();
        let mut iam_logins = Vec::new();
        if let Some(admin) = own.iam_user() {
            let relay = reader.text(&table::MIGRATION_RELAY_USER);
            iam_logins.extend(relay.map(|name| (name.to_owned(), Login::Relay)));
            iam_logins.push((admin.to_owned(), Login::Admin));
        }
        let database = Database::for_migration(reader, arn);
        let secret_logins = secret_logins(reader, own, &SourceEntry::default())
            .expect("an empty source has no login that could be wrong");
        Some(Self::new(reader, database, iam_logins, secret_logins))
    }

    fn new(
        reader: &Reader,
        database: Database,
        iam_logins: Vec<(String, Login)>,
        secret_logins: Vec<(Database, Login)>,
    ) -> Self {
        let producers = logins(reader, &table::MIGRATION_PRODUCERS);
        let consumers = logins(reader, &table::MIGRATION_CONSUMERS);
        Self { database, iam_logins, producers, consumers, secret_logins }
    }
}

fn secret_logins(
    reader: &Reader,
    own: &Database,
    source: &SourceEntry,
) -> Result<Vec<(Database, Login)>, String> {
    let Some(arn) = reader.text(&table::MIGRATION_RELAY_SECRET_ARN) else { return Ok(Vec::new()) };
    let relay = Database { auth: Auth::Secret { arn: arn.to_owned() }, ..own.clone() };
    let mut logins = vec![
        (source.database(&relay, SourceRole::Relay)?, Login::Relay),
        (source.database(own, SourceRole::Admin)?, Login::Admin),
    ];
    logins.retain(|(database, _)| matches!(database.auth, Auth::Secret { .. }));
    Ok(logins)
}

pub(super) fn check(reader: &mut Reader) {
    for secret in [&table::MIGRATION_SECRET_ARN, &table::MIGRATION_RELAY_SECRET_ARN] {
        if !reader.text(secret).is_none_or(is_arn) {
            reader.refuse(secret, "is not a Secrets Manager ARN");
        }
    }
    if !reader.text(&table::MIGRATION_HOST).is_none_or(is_host) {
        reader.refuse(&table::MIGRATION_HOST, "is not a single host without port or path");
    }
    if !reader.text(&table::MIGRATION_RELAY_USER).is_none_or(is_identifier) {
        reader.refuse(&table::MIGRATION_RELAY_USER, "is not a login's name");
    }
    for list in [&table::MIGRATION_PRODUCERS, &table::MIGRATION_CONSUMERS] {
        if !logins(reader, list).iter().all(|name| is_identifier(name)) {
            reader.refuse(list, "is not a list of logins");
        }
    }
}

fn logins(reader: &Reader, list: &Setting) -> Vec<String> {
    let names = reader.text(list).into_iter().flat_map(|list| list.split(','));
    names.map(|name| name.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Program, Security, Settings};

    const URL: (&str, &str) = ("OUTBOX_DATABASE_URL", "postgres://admin:pw@localhost:6432/shop");

    #[test]
    fn the_migration_host_replaces_the_database_host_and_gets_tls_if_it_is_remote() {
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
    fn a_source_keeps_its_own_host_owner_and_iam_logins() {
        let vars = [
            ("OUTBOX_DATABASE_URL", "postgres://admin@proxy.example.com/shop"),
            ("OUTBOX_DATABASE_AUTH", "iam"),
            ("AWS_REGION", "eu-west-1"),
            (table::MIGRATION_SECRET_ARN.name, table::MIGRATION_SECRET_ARN.example),
            ("OUTBOX_MIGRATION_HOST", "db1"),
            ("OUTBOX_MIGRATION_RELAY_USER", "relay"),
        ];
        let own = Settings::from_vars(Program::Admin, vars).expect("valid settings").database;
        for (entry, database, logins) in [
            (r#"{"name": "a"}"#, "db1:5432/shop from the secret", &["relay", "admin"][..]),
            (
                r#"{"name": "a", "host": "db2", "relay_user": "r"}"#,
                "db2:5432/shop from",
                &["r", "admin"],
            ),
            (
                r#"{"name": "a", "owner_user": "o", "admin_user": "x", "admin_password": "p"}"#,
                "db1:5432/shop as o",
                &["relay"],
            ),
        ] {
            let source = SourceEntry::read(0, entry.parse().expect("JSON")).expect("a source");
            let found = Migration::read_for_source(&mut Reader::new(vars), &own, &source);
            let found = found.expect("a login").expect("the secret is set");
            assert!(found.database.to_string().starts_with(database), "{}", found.database);
            assert_eq!(found.iam_logins.iter().map(|it| &it.0).collect::<Vec<_>>(), logins);
        }
    }

    #[test]
    fn a_source_gets_the_login_of_its_own_secret_or_else_the_shared_one() {
        let (shared, its_own) =
            (table::MIGRATION_RELAY_SECRET_ARN.example, table::MIGRATION_SECRET_ARN.example);
        let vars = [URL, (table::MIGRATION_RELAY_SECRET_ARN.name, shared)];
        let own = Settings::from_vars(Program::Admin, vars).expect("valid settings").database;
        for (given, arn) in [(None, shared), (Some(its_own), its_own)] {
            let entry = serde_json::json!({"name": "a", "host": "db2", "relay_secret_arn": given});
            let source = SourceEntry::read(0, entry).expect("a source");
            let found = secret_logins(&Reader::new(vars), &own, &source).expect("valid logins");
            let found: Vec<_> = found.iter().map(|(at, role)| (at.to_string(), *role)).collect();
            assert_eq!(found, [(format!("db2:6432/shop from the secret {arn}"), Login::Relay)]);
        }
    }

    #[test]
    fn a_url_in_a_migration_setting_is_refused_and_not_shown() {
        for name in
            ["SECRET_ARN", "HOST", "RELAY_USER", "RELAY_SECRET_ARN", "PRODUCERS", "CONSUMERS"]
        {
            let name = format!("OUTBOX_MIGRATION_{name}");
            let vars = [URL, (name.as_str(), "postgres://owner:s3cret@db/shop")];
            let error = Settings::from_vars(Program::Admin, vars).expect_err(&name).to_string();
            assert!(error.starts_with(&name) && !error.contains("s3cret"), "{error}");
        }
    }
}
