//! Where the database is, and who signs in.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use crate::settings::Program;
use crate::settings::auth::{Auth, is_arn};
use crate::settings::database_url::{self, GivenConnection};
use crate::settings::parameters::{Parameters, Password};
use crate::settings::reader::Reader;
use crate::settings::security::Security;
use crate::settings::setting::Setting;
use crate::settings::table;
use crate::settings::value::may_hold_secret;

/// Aurora Serverless usually resumes in 15 seconds, and can take 30. A function has 60 for its
/// whole run.
const RESUME_TIMEOUT: Duration = Duration::from_secs(40);

/// How to reach the database. Neither its text nor its `Debug` form shows the password.
#[derive(Clone, Debug)]
pub struct Database {
    /// With a secret, they may lack the host, the port, the database and the user.
    pub(crate) parameters: Parameters,
    pub(crate) security: Security,
    pub(crate) auth: Auth,
    /// Longest time to open one connection, all of its steps together.
    pub(crate) connect_timeout: Duration,
    /// How long a pool's connection may be idle. Set for a database that pauses.
    pub(crate) idle_timeout: Option<Duration>,
    /// Whether the user says that the host is a pooler in session mode.
    pub(crate) is_session_pooler: bool,
    /// The same, for migrations and benches. They also have a setting of their own.
    pub(crate) migrates_through_pooler: bool,
}

/// The address and the login.
impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.address();
        match &self.auth {
            Auth::Secret { .. } if self.is_named_in_secret() => f.write_str(&address),
            // The secret's user counts, whatever the settings say.
            Auth::Secret { arn } => write!(f, "{address} from the secret {arn}"),
            _ => write!(f, "{address} as {}", self.parameters.user.as_deref().unwrap_or_default()),
        }
    }
}

impl Database {
    /// The longest time to open one connection.
    pub fn connect_timeout(&self) -> Duration {
        self.connect_timeout
    }

    /// `host:port/database`, without the login.
    pub fn address(&self) -> String {
        if let Auth::Secret { arn } = &self.auth
            && self.is_named_in_secret()
        {
            return format!("named in the secret {arn}");
        }
        let hosts = self.server();
        match self.name() {
            None => hosts,
            Some(name) => format!("{hosts}/{name}"),
        }
    }

    /// `host:port`. It is empty if a secret names the host.
    pub fn server(&self) -> String {
        self.parameters.servers().map(|server| server.to_string()).collect::<Vec<_>>().join(",")
    }

    /// The database's name, unless it is left to a secret or the server.
    pub fn name(&self) -> Option<&str> {
        self.parameters.database.as_deref().filter(|name| !name.is_empty())
    }

    /// Another database of the same server, with the same login.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        let mut other = self.clone();
        other.parameters.database = Some(name.to_owned());
        other
    }

    /// Whether a connection to this database can serve for the other too: same place, same login.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.parameters, &self.auth, &self.security)
            == (&other.parameters, &other.auth, &other.security)
    }

    /// The address, the user and the password, only for hashing.
    pub fn login_key(&self) -> impl std::hash::Hash {
        (self.to_string(), self.parameters.password())
    }

    /// Whether the settings leave both the host and the database's name to a secret.
    fn is_named_in_secret(&self) -> bool {
        self.parameters.hosts.is_empty() && self.name().is_none()
    }

    pub(super) fn read(reader: &mut Reader, program: Program) -> Self {
        let auth = Auth::read(reader);
        let given = read_connection(reader, &auth);
        Self::new(reader, program, auth, given)
    }

    /// The same database, signed in to with that secret, and at the migration host if one is set.
    pub(super) fn for_migration(reader: &mut Reader, arn: String) -> Self {
        let auth = Auth::read(reader);
        let mut given = read_connection(reader, &auth);
        if let Some(host) = reader.text(&table::MIGRATION_HOST) {
            // The URL's login and options are meant for the proxy, so only these two stay.
            let Parameters { ports, database, .. } = given.parameters;
            given.parameters = Parameters { ports, database, ..Parameters::default() };
            given.parameters.move_to(Some(host), None);
        }
        Self { auth: Auth::Secret { arn }, ..Self::new(reader, Program::Admin, auth, given) }
    }

    /// The database for the service's purge, if a setting gives it a login. The relay's password is
    /// never used.
    pub(super) fn for_purge(reader: &mut Reader) -> Option<Self> {
        let own = Auth::read(reader);
        let arn = reader.text(&table::PURGE_SECRET_ARN).map(str::to_owned);
        let url = reader.text(&table::PURGE_DATABASE_URL).map(str::to_owned);

        let (auth, given) = match (arn, url) {
            (None, None) => return None,
            (Some(arn), None) => {
                if !is_arn(&arn) {
                    reader.refuse(&table::PURGE_SECRET_ARN, "is not a Secrets Manager ARN");
                }
                (Auth::Secret { arn }, read_connection(reader, &own))
            }
            (None, Some(url)) => {
                let auth = if own == Auth::Iam { own } else { Auth::Password };
                let setting = &table::PURGE_DATABASE_URL;
                let given = database_url::parse(&url, &auth, reader.has_other_pgport);
                let given = given.map_err(|problem| reader.refuse(setting, &problem)).ok()?;
                auth.check_url(reader, setting, &given.parameters);
                (auth, given)
            }
            (Some(_), Some(_)) => {
                let problem = "conflicts with OUTBOX_PURGE_DATABASE_URL (set only one of them)";
                reader.refuse(&table::PURGE_SECRET_ARN, problem);
                return None;
            }
        };

        Some(Self::new(reader, Program::Purge, auth, given))
    }

    /// The login, if it signs in with IAM.
    pub(super) fn iam_user(&self) -> Option<&str> {
        self.parameters.user.as_deref().filter(|_| self.auth == Auth::Iam)
    }

    fn new(reader: &mut Reader, program: Program, auth: Auth, given: GivenConnection) -> Self {
        let idle_timeout = reader.seconds_if_given(&table::DATABASE_IDLE);
        let connect_timeout = match reader.text(&table::CONNECT_TIMEOUT) {
            None if idle_timeout.is_some() => RESUME_TIMEOUT,
            _ => Duration::from_secs(reader.whole(&table::CONNECT_TIMEOUT).into()),
        };

        let security = Security::read(reader, &given, &auth);
        let mut parameters = given.parameters;
        let name = &mut parameters.options.application_name;
        name.get_or_insert_with(|| format!("outbox-{}", program.name()));

        let is_session_pooler = reader.word(&table::SESSION_POOLER) == "true";
        let migrates_through_pooler =
            reader.word(&table::MIGRATION_SESSION_POOLER) == "true" || is_session_pooler;
        Self {
            parameters,
            security,
            auth,
            connect_timeout,
            idle_timeout,
            is_session_pooler,
            migrates_through_pooler,
        }
    }
}

/// Reads `OUTBOX_DATABASE_URL`, or its parts, or else `DATABASE_URL`.
fn read_connection(reader: &mut Reader, auth: &Auth) -> GivenConnection {
    let parts = [
        &table::DATABASE_HOST,
        &table::DATABASE_PORT,
        &table::DATABASE_NAME,
        &table::DATABASE_USER,
    ];
    let has_parts = parts.iter().any(|part| reader.text(part).is_some());

    if reader.text(&table::DATABASE_URL).is_some() {
        for part in parts {
            if reader.text(part).is_some() {
                reader.refuse(part, "conflicts with OUTBOX_DATABASE_URL (set only one of them)");
            }
        }
        from_url(reader, &table::DATABASE_URL, auth)
    } else if has_parts || auth.may_name_place() {
        from_parts(reader, auth)
    } else if reader.text(&table::PLAIN_DATABASE_URL).is_some() {
        from_url(reader, &table::PLAIN_DATABASE_URL, auth)
    } else {
        let problem = "is not set (set it, or DATABASE_URL, or OUTBOX_DATABASE_HOST, _NAME, _USER \
                       and _PASSWORD; PGHOST and the other PG variables are not read)";
        reader.require(&table::DATABASE_URL, problem);
        GivenConnection::default()
    }
}

fn from_url(reader: &mut Reader, setting: &Setting, auth: &Auth) -> GivenConnection {
    let url = reader.text(setting).unwrap_or_default();
    let mut url = match database_url::parse(url, auth, reader.has_other_pgport) {
        Ok(url) => url,
        Err(problem) => {
            reader.refuse(setting, &problem);
            return GivenConnection::default();
        }
    };
    auth.check_url(reader, setting, &url.parameters);
    match reader.text(&table::DATABASE_PASSWORD) {
        Some(_) if url.parameters.password().is_some_and(|password| !password.is_empty()) => {
            let problem =
                format!("conflicts with the password in {} (set only one of them)", setting.name);
            reader.refuse(&table::DATABASE_PASSWORD, &problem);
        }
        Some(password) => url.parameters.password = Some(Password::new(password)),
        None => {}
    }
    url
}

fn from_parts(reader: &mut Reader, auth: &Auth) -> GivenConnection {
    let mut parameters = Parameters::default();
    if let Some(host) = part(reader, &table::DATABASE_HOST, auth) {
        if is_host(&host) {
            parameters.hosts.push(host);
        } else {
            reader.refuse(&table::DATABASE_HOST, "is not a single host without port or path");
        }
    }
    if reader.text(&table::DATABASE_PORT).is_some() || !auth.may_name_place() {
        let port = reader.whole(&table::DATABASE_PORT);
        parameters.ports.push(u16::try_from(port).unwrap_or_default());
    }

    parameters.database = part(reader, &table::DATABASE_NAME, auth);
    parameters.user = part(reader, &table::DATABASE_USER, auth);
    if *auth == Auth::Password {
        parameters.password = part(reader, &table::DATABASE_PASSWORD, auth).map(Password::new);
    }

    auth.check_host(reader, &table::DATABASE_HOST, &parameters);
    GivenConnection { parameters, ..GivenConnection::default() }
}

/// A secret may hold what is left out here.
fn part(reader: &mut Reader, setting: &Setting, auth: &Auth) -> Option<String> {
    let value = reader.text(setting).map(str::to_owned);
    if value.is_none() && !auth.may_name_place() {
        let problem = if reader.text(&table::PLAIN_DATABASE_URL).is_some() {
            "is not set, and DATABASE_URL is ignored once any of OUTBOX_DATABASE_HOST, _PORT, \
             _NAME and _USER is set (unset those to use the URL)"
        } else {
            "is not set, but is required when there is no database URL"
        };
        reader.require(setting, problem);
    }
    value
}

/// Refuses the usual mistakes: `host:port`, or a whole URL.
pub(super) fn is_host(host: &str) -> bool {
    let is_name = !host.contains([':', '/', '@', ',', '?']) && !host.contains(char::is_whitespace);
    (is_name || host.starts_with('/') || host.parse::<IpAddr>().is_ok()) && !may_hold_secret(host)
}
