//! One source: an outbox among many. It says only how it differs from the database of the settings.

use std::fmt;

use serde_json::{Map, Value};

use crate::settings::auth::is_arn;
use crate::settings::database::is_host;
use crate::settings::value::is_identifier;
use crate::settings::{Auth, Database, Password, Security, Settings};

const FIELDS: &str = "name, host, port, database, schema, and relay_, admin_ or owner_ followed by user, password or secret_arn";

/// An entry of `OUTBOX_SOURCES`, or a row of its query. Its `Debug` form shows only the name.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SourceEntry {
    name: String,
    host: Option<String>,
    port: Option<u16>,
    database: Option<String>,
    schema: Option<String>,
    blanks: Vec<&'static str>,
    relay: OwnLogin,
    admin: OwnLogin,
    owner: OwnLogin,
}

/// Which of a source's logins a program uses. Without that login, it uses the one in its settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceRole {
    /// Sends messages.
    Relay,
    /// Purges, and runs the operator's commands.
    Admin,
    /// Migrates.
    Owner,
    /// Enqueues. A source names no login for that.
    Producer,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct OwnLogin {
    user: Option<String>,
    password: Option<String>,
    secret_arn: Option<String>,
}

const NO_LOGIN: &OwnLogin = &OwnLogin { user: None, password: None, secret_arn: None };

impl fmt::Debug for SourceEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("name", &self.name).finish_non_exhaustive()
    }
}

impl SourceEntry {
    /// Whether a source may have that name. It then fits into a queue's name, an S3 key and JSON as
    /// it is.
    pub fn is_name(name: &str) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=63).contains(&name.len()) && name.bytes().all(is_allowed)
    }

    /// Reads the entry at `index` of a list.
    ///
    /// # Errors
    /// The source's name, or its number if it has no valid name, and what is wrong. It quotes no
    /// value.
    pub fn read(index: usize, entry: Value) -> Result<Self, (String, String)> {
        let numbered = |problem: &str| (format!("#{}", index + 1), problem.to_owned());
        let Value::Object(fields) = entry else {
            return Err(numbered(
                r#"it is not an object such as {"name": "acme", "schema": "acme"}"#,
            ));
        };
        if !fields.contains_key("name") {
            return Err(numbered(
                "it has no field or column called name; in a query, write slug AS name",
            ));
        }
        let mut fields = Fields(fields);
        let name = fields.take("name").ok().flatten().filter(|name| Self::is_name(name));
        let name =
            name.ok_or_else(|| numbered("it needs a name of 1 to 63 letters, digits, - and _"))?;
        Self::named(name.clone(), fields).map_err(|problem| (name, problem))
    }

    fn named(name: String, mut fields: Fields) -> Result<Self, String> {
        let port = fields.take("port")?.map(|port| port.parse().ok().filter(|&port| port > 0));
        let source = Self {
            name,
            blanks: ["host", "database", "schema"]
                .into_iter()
                .filter(|it| fields.is_blank(it))
                .collect(),
            host: fields
                .take("host")?
                .map(|host| if host.starts_with('/') { host } else { host.to_lowercase() }),
            port: port
                .map(|port| port.ok_or("port is not a number from 1 to 65535"))
                .transpose()?,
            database: fields.identifier("database")?,
            schema: fields.identifier("schema")?,
            relay: fields.login("relay")?,
            admin: fields.login("admin")?,
            owner: fields.login("owner")?,
        };

        if !source.host.as_deref().is_none_or(is_host) {
            return Err("host is not a single host without port or path".to_owned());
        }
        match fields.0.keys().next() {
            None => Ok(source),
            Some(field) if Self::is_name(field) => {
                Err(format!("{field} is not a field; allowed: {FIELDS}"))
            }
            Some(_) => Err(format!("it has an unknown field; allowed: {FIELDS}")),
        }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its schema, unless it has the one of the settings.
    pub fn schema(&self) -> Option<&str> {
        self.schema.as_deref()
    }

    /// Which of `host`, `database` and `schema` are NULL or empty. A field that is left out doesn't
    /// count.
    pub fn blanks(&self) -> &[&'static str] {
        &self.blanks
    }

    /// Whether it says where its outbox is. Its secret may say that, unless `base` names the host.
    pub fn names_its_place(&self, base: &Database, role: SourceRole) -> bool {
        let is_in_secret = base.server().is_empty() && self.login(role).secret_arn.is_some();
        is_in_secret
            || self.port.is_some()
            || [&self.host, &self.database, &self.schema].iter().any(|it| it.is_some())
    }

    /// The user that the source names for that role.
    pub fn user(&self, role: SourceRole) -> Option<&str> {
        self.login(role).user.as_deref()
    }

    /// Whether the source has a login of its own for that role.
    pub(super) fn has_login(&self, role: SourceRole) -> bool {
        self.login(role).user.is_some() || self.login(role).secret_arn.is_some()
    }

    fn login(&self, role: SourceRole) -> &OwnLogin {
        match role {
            SourceRole::Relay => &self.relay,
            SourceRole::Admin => &self.admin,
            SourceRole::Owner => &self.owner,
            SourceRole::Producer => NO_LOGIN,
        }
    }

    /// Its database: `base`, with whatever the source says instead.
    ///
    /// # Errors
    /// If its login can't sign in the way that `base` does.
    pub fn database(&self, base: &Database, role: SourceRole) -> Result<Database, String> {
        let mut database = base.clone();
        if self.host.is_some() || self.port.is_some() {
            database.parameters.move_to(self.host.as_deref(), self.port);
            // Without TLS settings, TLS is off only for this machine.
            let was_local = base.security == Security::Plain && base.parameters.is_local();
            if was_local && !database.parameters.is_local() {
                database.security = Security::Verified { ca_file: None };
            }
        }
        if let Some(name) = &self.database {
            database.parameters.database = Some(name.clone());
        }

        let OwnLogin { user, password, secret_arn } = self.login(role);
        // Without a host, the secret of the settings would lead to the catalogue's server instead
        // of the source's.
        let has_a_secret =
            [&self.relay, &self.admin, &self.owner].iter().any(|it| it.secret_arn.is_some());
        if database.server().is_empty() && has_a_secret && secret_arn.is_none() {
            return Err(
                "only its secrets name its server, and it has none for this command; add its host"
                    .to_owned(),
            );
        }

        if let Some(user) = user {
            database.parameters.user = Some(user.clone());
        }
        if let Some(arn) = secret_arn {
            database.auth = Auth::Secret { arn: arn.clone() };
        } else if let Some(password) = password {
            database.parameters.password = Some(Password::new(password));
            database.auth = Auth::Password;
        } else if user.is_some() && matches!(base.auth, Auth::Secret { .. }) {
            return Err("its user needs a password or a secret_arn, because the settings sign in with a secret".to_owned());
        }
        Ok(database)
    }

    /// The settings of a program that works on this source alone: its database, schema, targets,
    /// and folder in the archive.
    ///
    /// # Errors
    /// If its login can't sign in, or a target is invalid with its name in it.
    pub fn settings(&self, base: &Settings, role: SourceRole) -> Result<Settings, String> {
        let mut settings = base.clone();
        settings.database = self.database(&base.database, role)?;
        self.schema().unwrap_or(&base.schema).clone_into(&mut settings.schema);
        let destinations = base.relay.destinations.for_source(&self.name);
        settings.relay.destinations = destinations.map_err(|error| error.to_string())?;
        settings.purge.archive = base.purge.archive.as_ref().map(|it| it.folder(&self.name));
        Ok(settings)
    }
}

/// The fields that are not read yet.
struct Fields(Map<String, Value>);

impl Fields {
    fn is_blank(&self, field: &str) -> bool {
        self.0.get(field).is_some_and(|value| value.is_null() || value == "")
    }

    /// Null and the empty text count as not set. A number counts as its digits, because tenants
    /// often have no other name.
    fn take(&mut self, field: &str) -> Result<Option<String>, String> {
        match self.0.remove(field) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text).filter(|text| !text.is_empty())),
            Some(Value::Number(number)) => Ok(Some(number.to_string())),
            Some(_) => Err(format!("{field} is not a text")),
        }
    }

    fn identifier(&mut self, field: &str) -> Result<Option<String>, String> {
        match self.take(field)? {
            Some(name) if !is_identifier(&name) => Err(format!(
                "{field} is not a name of at most 63 bytes, or looks like a URL, JSON or KEY=VALUE"
            )),
            name => Ok(name),
        }
    }

    fn login(&mut self, role: &str) -> Result<OwnLogin, String> {
        let login = OwnLogin {
            user: self.identifier(&format!("{role}_user"))?,
            password: self.take(&format!("{role}_password"))?,
            secret_arn: self.take(&format!("{role}_secret_arn"))?,
        };
        match &login.secret_arn {
            Some(arn) if !is_arn(arn) => {
                Err(format!("{role}_secret_arn is not a Secrets Manager ARN"))
            }
            Some(_) if login.password.is_some() => {
                Err(format!("it has both {role}_password and {role}_secret_arn"))
            }
            _ if login.password.is_some() && login.user.is_none() => {
                Err(format!("{role}_password needs {role}_user"))
            }
            _ => Ok(login),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::settings::Program;

    const ARN: &str = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:acme-AbCdEf";

    fn database(entry: Value, role: SourceRole) -> Database {
        let url = ("OUTBOX_DATABASE_URL", "postgres://shared:pw@localhost:6432/catalogue");
        let base = Settings::from_vars(Program::Admin, [url]).expect("valid settings").database;
        SourceEntry::read(0, entry).expect("a source").database(&base, role).expect("a login")
    }

    #[test]
    fn a_source_overrides_only_the_fields_that_it_sets() {
        for (entry, expected) in [
            (
                json!({"name": 7, "schema": "t7", "host": null}),
                "localhost:6432/catalogue as shared",
            ),
            (json!({"name": "a", "database": "a", "port": 5433}), "localhost:5433/a as shared"),
            (json!({"name": "a", "host": "db2", "relay_user": "r"}), "db2:6432/catalogue as r"),
            (json!({"name": "a", "admin_user": "not-mine"}), "localhost:6432/catalogue as shared"),
        ] {
            let found = database(entry, SourceRole::Relay);
            assert_eq!(
                (found.to_string().as_str(), found.parameters.password()),
                (expected, Some(&b"pw"[..]))
            );
        }
        let with_secret =
            database(json!({"name": "a", "owner_secret_arn": ARN}), SourceRole::Owner);
        assert_eq!(with_secret.auth, Auth::Secret { arn: ARN.to_owned() });
    }

    #[test]
    fn a_source_whose_secret_names_its_server_never_gets_the_server_of_the_settings() {
        let vars = [("OUTBOX_DATABASE_AUTH", "secret"), ("OUTBOX_DATABASE_SECRET_ARN", ARN)];
        let base = Settings::from_vars(Program::Admin, vars).expect("valid settings").database;
        let source =
            SourceEntry::read(0, json!({"name": "a", "schema": "a", "relay_secret_arn": ARN}))
                .expect("a source");
        assert!(source.database(&base, SourceRole::Relay).is_ok());
        assert!(
            source
                .database(&base, SourceRole::Owner)
                .expect_err("no server")
                .contains("add its host")
        );
    }

    #[test]
    fn a_remote_source_gets_tls_although_the_local_catalogue_has_none() {
        let security =
            |host| database(json!({"name": "a", "host": host}), SourceRole::Relay).security;
        assert_eq!(security("127.0.0.2"), Security::Plain);
        assert_eq!(security("db.example.com"), Security::Verified { ca_file: None });
    }

    #[test]
    fn a_wrong_source_is_refused_with_the_cause_and_without_its_values() {
        let url = "postgres://u:s3cret@db/shop";
        for (entry, name, cause) in [
            (json!(url), "#3", "not an object"),
            (json!({"name": url}), "#3", "needs a name"),
            (json!({"name": "a".repeat(64)}), "#3", "needs a name"),
            (json!({"name": "a", "url": url}), "a", "url is not a field"),
            (json!({"name": "a", url: 1}), "a", "an unknown field"),
            (json!({"name": "a", "host": url}), "a", "host is not"),
            (json!({"name": "a", "database": url}), "a", "database is not"),
            (json!({"name": "a", "port": 0}), "a", "port is not"),
            (json!({"name": "a", "relay_secret_arn": url}), "a", "not a Secrets Manager ARN"),
            (json!({"name": "a", "relay_password": ["s3cret"]}), "a", "not a text"),
            (json!({"name": "a", "relay_password": "s3cret"}), "a", "needs relay_user"),
        ] {
            let (named, problem) = SourceEntry::read(2, entry).expect_err(cause);
            assert!(
                named == name && problem.contains(cause) && !problem.contains("s3cret"),
                "{named}: {problem}"
            );
        }
    }
}
