//! Reads a connection URL: the driver's own syntax, and what other libraries write into the same
//! variable.
//!
//! An error never quotes the URL, except the names of known options. If a password has an unescaped
//! character, pieces of it end up in the host, the port or an option.

use std::error::Error as _;
use std::path::PathBuf;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, LoadBalanceHosts};
use url::form_urlencoded;

use crate::settings::auth::Auth;
use crate::settings::parameters::{self, Parameters, Password};

/// What a URL says, or the parts in its place.
#[derive(Default)]
pub(super) struct GivenConnection {
    pub(super) parameters: Parameters,
    pub(super) sslmode: Option<String>,
    pub(super) ca_file: Option<PathBuf>,
}

/// The schemes of a Postgres URL. `jdbc:` may precede them, and a driver such as `+psycopg` may
/// follow.
const SCHEMES: [&str; 4] = ["postgres", "postgresql", "postgis", "pgsql"];

/// Options that the driver's parser checks. Those of TLS are read here. Our own limits replace
/// `connect_timeout`, `tcp_user_timeout` and the three that begin with `keepalives_`.
const OF_THE_DRIVER: [&str; 18] = [
    "application_name",
    "channel_binding",
    "connect_timeout",
    "dbname",
    "host",
    "hostaddr",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_retries",
    "load_balance_hosts",
    "options",
    "password",
    "port",
    "sslnegotiation",
    "target_session_attrs",
    "tcp_user_timeout",
    "user",
];

/// Prefixes of options that only other libraries read, in lower case and without hyphens. They come
/// from Prisma, JDBC, `SQLAlchemy`, Django, Rails, node-postgres, pgx, Doctrine and hosted
/// databases. Most size pools or tune statements, and `targetservertype` chooses among several
/// hosts. Ignoring them weakens no connection.
const OF_OTHERS: [&str; 45] = [
    "adapter",
    "advisorylocks",
    "applicationname",
    "async",
    "autosave",
    "binary",
    "charset",
    "checkouttimeout",
    "clientencoding",
    "commandtimeout",
    "conn",
    "currentschema",
    "default",
    "descriptioncache",
    "encoding",
    "fallbackapplicationname",
    "idle",
    "locktimeout",
    "logger",
    "logintimeout",
    "max",
    "min",
    "pgbouncer",
    "pool",
    "prefer",
    "prepare",
    "query",
    "reaping",
    "rewritebatched",
    "schema",
    "searchpath",
    "serverversion",
    "singleuse",
    "sockettimeout",
    "sslaccept",
    "sslfactory",
    "sslsni",
    "statement",
    "stringtype",
    "supa",
    "targetservertype",
    "tcpkeepalive",
    "timeout",
    "timezone",
    "uselibpqcompat",
];

/// Options of libpq that the driver lacks. Ignoring one could weaken the connection or change the
/// login.
const UNSUPPORTED: &str = "gssdelegation gsslib keepalives_count krbsrvname oauth_client_id \
    oauth_client_secret oauth_issuer oauth_scope passfile replication require_auth requirepeer \
    requiressl scram_client_key scram_server_key service servicefile ssl_max_protocol_version \
    ssl_min_protocol_version sslcertmode sslcompression sslcrl sslcrldir sslkeylogfile";

/// Reads `postgres://USER:PASSWORD@HOST:PORT/NAME?OPTIONS`.
pub(super) fn parse(url: &str, auth: &Auth) -> Result<GivenConnection, String> {
    // A URL that was assembled from secrets may contain their line ends. Intended ones are escaped.
    let url = url.replace(['\r', '\n', '\t'], "");
    let Some((_, address)) = url.split_once("://").filter(|(scheme, _)| is_postgres(scheme)) else {
        return Err("does not begin with postgres://".to_owned());
    };
    if address.matches('@').count() > 1 {
        return Err("has more than one @ (write %40 for an @ in the user or password)".to_owned());
    }

    // A password may hold a ?, so the options begin behind the @.
    let credentials_end = address.find('@').unwrap_or(0);
    let options_start = address[credentials_end..].find('?').map(|at| credentials_end + at);
    let (place, options) = match options_start {
        Some(start) => (&address[..start], &address[start + 1..]),
        None => (address, ""),
    };

    let mut read = Options::default();
    for (number, option) in options.split('&').enumerate().filter(|(_, it)| !it.is_empty()) {
        read.take(number + 1, option)?;
    }

    let Options { of_the_driver, sslmode, ca_file, .. } = read;
    let url = format!("postgres://{place}?{}", of_the_driver.join("&"));
    let parameters = read_with_driver(&url)?;
    check_complete(&parameters, auth)?;
    Ok(GivenConnection { parameters, sslmode, ca_file })
}

fn read_with_driver(url: &str) -> Result<Parameters, String> {
    let read: Config = url.parse().map_err(|error| what_the_driver_says(&error))?;
    let hosts = read.get_hosts().iter().map(|host| match host {
        Host::Tcp(name) => name.clone(),
        Host::Unix(directory) => directory.display().to_string(),
    });
    Ok(Parameters {
        hosts: hosts.collect(),
        ports: read.get_ports().to_vec(),
        hostaddrs: read.get_hostaddrs().to_vec(),
        database: read.get_dbname().map(str::to_owned),
        user: read.get_user().map(str::to_owned),
        password: read.get_password().map(Password::new),
        options: parameters::Options {
            application_name: read.get_application_name().map(str::to_owned),
            startup: read.get_options().map(str::to_owned),
            channel_binding: read.get_channel_binding(),
            ssl_negotiation: read.get_ssl_negotiation(),
            session: read.get_target_session_attrs(),
            chooses_primary: false,
            has_keepalives: read.get_keepalives(),
            is_shuffled: read.get_load_balance_hosts() == LoadBalanceHosts::Random,
        },
    })
}

fn is_postgres(scheme: &str) -> bool {
    let scheme = scheme.to_ascii_lowercase();
    let scheme = scheme.strip_prefix("jdbc:").unwrap_or(&scheme);
    let name = scheme.split('+').next().unwrap_or_default();
    SCHEMES.contains(&name)
}

/// The options of a URL.
#[derive(Default)]
struct Options<'a> {
    of_the_driver: Vec<&'a str>,
    sslmode: Option<String>,
    /// Whether the mode was given as `ssl` or in another spelling that libpq lacks.
    has_ssl_alias: bool,
    ca_file: Option<PathBuf>,
}

impl<'a> Options<'a> {
    fn take(&mut self, number: usize, option: &'a str) -> Result<(), String> {
        // Unlike in a form, a plus doesn't mean a space here.
        let decoded = option.replace('+', "%2B");
        let Some((name, value)) = form_urlencoded::parse(decoded.as_bytes()).next() else {
            return Ok(());
        };

        let plain_name = plain(&name);
        match plain_name.as_str() {
            _ if OF_THE_DRIVER.contains(&&*name) => self.of_the_driver.push(option),
            "sslmode" | "ssl" => self.take_sslmode(&name, &value)?,
            "gssencmode" if ["disable", "allow", "prefer"].contains(&&*value) => {}
            "gssencmode" => {
                return Err("has the option gssencmode, but GSSAPI encryption is not supported \
                            (remove it and use TLS)"
                    .to_owned());
            }
            // libpq's word for the system's own authorities.
            "sslrootcert" if ["system", ""].contains(&&*value) => {}
            "sslrootcert" => self.ca_file = Some(PathBuf::from(&*value)),
            "sslcert" | "sslkey" | "sslpassword" | "sslidentity" => {
                return Err(format!(
                    "has the option {plain_name}, but client certificates are not supported \
                     (remove it; the server's CA goes in OUTBOX_DATABASE_CA_FILE)"
                ));
            }
            plain_name if OF_OTHERS.iter().any(|start| plain_name.starts_with(start)) => {}
            _ => return Err(unsupported(number, &plain_name)),
        }
        Ok(())
    }

    /// The last `sslmode` wins, as in libpq. Clients differ on whether `ssl` overrides it, so the
    /// two must agree.
    fn take_sslmode(&mut self, name: &str, value: &str) -> Result<(), String> {
        let mode = sslmode(&value.to_ascii_lowercase())?;
        let is_off = mode == "disable";
        self.has_ssl_alias |= name != "sslmode";
        let earlier = self.sslmode.replace(mode);
        if self.has_ssl_alias && earlier.is_some_and(|mode| (mode == "disable") != is_off) {
            return Err(
                "turns TLS both on and off with ssl and sslmode (keep only sslmode)".to_owned()
            );
        }
        Ok(())
    }
}

fn plain(name: &str) -> String {
    name.to_ascii_lowercase().replace(['-', '_'], "")
}

/// Names the option only if it is a known one: any other may be part of a password.
fn unsupported(number: usize, plain_name: &str) -> String {
    let is_meant = |known: &&str| plain(known) == plain_name;
    if let Some(name) = UNSUPPORTED.split(' ').find(is_meant) {
        format!("has the option {name}, which is not supported (remove it)")
    } else if let Some(name) = OF_THE_DRIVER.into_iter().find(is_meant) {
        format!("has a misspelt option (write {name})")
    } else {
        format!(
            "has an unsupported option, number {number} in its query string (remove it, or \
             percent-encode the password if it contains a question mark)"
        )
    }
}

fn sslmode(mode: &str) -> Result<String, String> {
    match mode {
        "disable" | "require" | "verify-full" => Ok(mode.to_owned()),
        "true" | "1" | "on" => Ok("require".to_owned()),
        "false" | "0" | "off" => Ok("disable".to_owned()),
        _ => Err(what_is_wrong_with_sslmode(mode)),
    }
}

fn what_is_wrong_with_sslmode(mode: &str) -> String {
    let problem = match mode {
        "allow" | "prefer" | "verify-ca" | "no-verify" => {
            format!("sslmode={mode}, which does not fully verify the server")
        }
        _ => "an unknown sslmode".to_owned(),
    };
    format!("has {problem} (use disable, require or verify-full)")
}

/// The driver would fill the gaps from the operating system's user, and fail at the first
/// connection. A secret may supply only the user, because a URL should name its own host and
/// database.
fn check_complete(given: &Parameters, auth: &Auth) -> Result<(), String> {
    let has_no_host = given.hosts.is_empty() || given.hosts.iter().any(String::is_empty);
    let has_no_user = given.user.as_deref().is_none_or(str::is_empty);
    let missing = if has_no_user && !auth.may_name_place() {
        "user"
    } else if has_no_host {
        "host"
    } else if given.database.as_deref().is_none_or(str::is_empty) {
        "database"
    } else {
        return Ok(());
    };
    Err(format!("names no {missing}"))
}

fn what_the_driver_says(error: &tokio_postgres::Error) -> String {
    match error.source().map(ToString::to_string) {
        // Names one of the driver's own options, never a piece of the URL.
        Some(problem) if problem.starts_with("invalid value") => format!("has an {problem}"),
        _ => "is not a valid Postgres URL".to_owned(),
    }
}
