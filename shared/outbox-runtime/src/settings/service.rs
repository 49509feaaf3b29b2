//! The settings that only `outbox relay` reads. Other programs don't check them.

use std::path::PathBuf;

use crate::settings::database::Database;
use crate::settings::reader::{Reader, SettingsError};
use crate::settings::table;

/// What the relay does besides sending when it runs as a service.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServiceSettings {
    /// The file that the destinations come from, if any.
    pub destinations_file: Option<PathBuf>,
    /// The database with the purge's login. Without it, the service deletes nothing.
    pub purge_database: Option<Database>,
}

impl ServiceSettings {
    /// Reads the environment. Call [`super::Settings::from_env`] first, which checks the other
    /// settings.
    pub fn from_env() -> Result<Self, SettingsError> {
        Self::read(Reader::from_env())
    }

    fn read(mut reader: Reader) -> Result<Self, SettingsError> {
        let destinations_file = reader.text(&table::DESTINATIONS_FILE).map(PathBuf::from);
        let purge_database = Database::for_purge(&mut reader);
        reader.finish()?;
        Ok(Self { destinations_file, purge_database })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Auth;

    const URL: &str = "OUTBOX_PURGE_DATABASE_URL";
    const SECRET: (&str, &str) = (table::PURGE_SECRET_ARN.name, table::PURGE_SECRET_ARN.example);

    fn purge_database(more: &[(&str, &str)]) -> Result<Option<Database>, SettingsError> {
        let relay = [("OUTBOX_DATABASE_URL", "postgres://relay@db.example.com/shop")];
        let reader = Reader::new(relay.iter().chain(more).copied());
        ServiceSettings::read(reader).map(|service| service.purge_database)
    }

    #[test]
    fn the_purge_signs_in_with_a_login_of_its_own_or_not_at_all() {
        let database = |more| purge_database(more).expect("valid settings");
        assert!(database(&[]).is_none());

        let url = (URL, "postgres://purge@db.example.com/shop");
        let with_password = [url, ("OUTBOX_DATABASE_PASSWORD", "the relay's")];
        let found = database(&with_password).expect("a URL is set");
        assert_eq!(found.to_string(), "db.example.com:5432/shop as purge");
        assert_eq!((found.parameters.password(), &found.auth), (None, &Auth::Password));

        let with_iam = [url, ("OUTBOX_DATABASE_AUTH", "iam")];
        assert_eq!(database(&with_iam).expect("a URL is set").iam_user(), Some("purge"));

        let found = database(&[SECRET]).expect("a secret is set").to_string();
        assert_eq!(found, format!("db.example.com:5432/shop from the secret {}", SECRET.1));
    }

    #[test]
    fn a_wrong_purge_login_is_refused_and_not_shown() {
        let url = "postgres://purge:s3cret@db.example.com/shop";
        for more in [
            &[(URL, "mysql://purge:s3cret@db.example.com/shop")][..],
            &[(URL, url), ("OUTBOX_DATABASE_AUTH", "iam")],
            &[(URL, url), SECRET],
            &[(SECRET.0, url)],
        ] {
            let error = purge_database(more).expect_err("wrong settings").to_string();
            assert!(error.starts_with("OUTBOX_PURGE_") && !error.contains("s3cret"), "{error}");
        }
    }
}
