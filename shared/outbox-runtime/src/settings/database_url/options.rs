//! A URL's options: which ones we follow, ignore or refuse.

use std::path::PathBuf;

use url::form_urlencoded;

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
/// databases. They size pools and tune statements, so ignoring them weakens no connection.
const OF_OTHERS: [&str; 44] = [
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
    "tcpkeepalive",
    "timeout",
    "timezone",
    "uselibpqcompat",
];

/// Options that are read here, in lower case and without hyphens.
const OUR_OWN: [&str; 9] = [
    "gssencmode",
    "ssl",
    "sslcert",
    "sslidentity",
    "sslkey",
    "sslmode",
    "sslpassword",
    "sslrootcert",
    "targetservertype",
];

/// Options of libpq that the driver lacks. Ignoring one could weaken the connection or change the
/// login.
const UNSUPPORTED: &str = "gssdelegation gsslib keepalives_count krbsrvname oauth_client_id \
    oauth_client_secret oauth_issuer oauth_scope passfile replication require_auth requirepeer \
    requiressl scram_client_key scram_server_key service servicefile ssl_max_protocol_version \
    ssl_min_protocol_version sslcertmode sslcompression sslcrl sslcrldir sslkeylogfile";

/// The options of a URL.
#[derive(Default)]
pub(super) struct Query {
    /// Each is `NAME=VALUE`, percent-encoded.
    pub(super) of_the_driver: Vec<String>,
    pub(super) sslmode: Option<String>,
    /// Whether the mode was given as `ssl` or in another spelling that libpq lacks.
    has_ssl_alias: bool,
    pub(super) ca_file: Option<PathBuf>,
    /// Whether it has `sslrootcert=system`.
    has_system_roots: bool,
    pub(super) chooses_primary: bool,
}

impl Query {
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let mut query = Self::default();
        for (i, option) in text.split('&').enumerate().filter(|(_, it)| !it.is_empty()) {
            query.take(i + 1, option)?;
        }
        Ok(query)
    }

    /// The option that demands TLS, apart from a CA file.
    pub(super) fn tls_demand(&self) -> Option<&'static str> {
        let has_mode = self.sslmode.as_ref().is_some_and(|mode| mode != "disable");
        has_mode.then_some("sslmode").or(self.has_system_roots.then_some("sslrootcert"))
    }

    fn take(&mut self, number: usize, option: &str) -> Result<(), String> {
        // Unlike in a form, a plus doesn't mean a space here.
        let decoded = option.replace('+', "%2B");
        let Some((name, value)) = form_urlencoded::parse(decoded.as_bytes()).next() else {
            return Ok(());
        };

        let plain_name = plain(&name);
        match plain_name.as_str() {
            _ if OF_THE_DRIVER.contains(&&*name) => {
                self.of_the_driver.push(for_the_driver(option, &name, &value)?);
            }
            // `master` is JDBC's older word.
            "targetservertype" => self.chooses_primary = ["primary", "master"].contains(&&*value),
            "sslmode" | "ssl" => self.take_sslmode(&name, &value)?,
            "gssencmode" if ["disable", "allow", "prefer"].contains(&&*value) => {}
            "gssencmode" => {
                return Err("has the option gssencmode, but GSSAPI encryption is not supported \
                            (remove it and use TLS)"
                    .to_owned());
            }
            // libpq's word for the system's own authorities.
            "sslrootcert" if value == "system" => self.has_system_roots = true,
            "sslrootcert" if value.is_empty() => {}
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

/// Whether it is `NAME=VALUE` with the name of an option, even one that is misspelt or refused.
pub(super) fn is_known(option: &str) -> bool {
    let Some((name, _)) = option.split_once('=') else { return false };
    let name = plain(name);
    let mut names = OF_THE_DRIVER.into_iter().chain(OUR_OWN).chain(UNSUPPORTED.split(' '));
    name.chars().all(|c| c.is_ascii_alphanumeric())
        && (names.any(|known| plain(known) == name)
            || OF_OTHERS.iter().any(|start| name.starts_with(start)))
}

/// Rewrites what the driver would misread or refuse.
fn for_the_driver(option: &str, name: &str, value: &str) -> Result<String, String> {
    // It takes all before the first @ for the login.
    let option = option.replace('@', "%40");
    match (name, value) {
        ("target_session_attrs", "primary") => Ok(format!("{name}=read-write")),
        ("target_session_attrs", "standby" | "prefer-standby") => Err(format!(
            "has {name}={value}, but an outbox needs the primary (use read-write or primary)"
        )),
        // SQLAlchemy and JDBC write a plus for a space. No setting's name begins with one.
        ("options", _) if value.starts_with("-c+") => Ok(option.replace('+', "%20")),
        _ => Ok(option),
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
    let allowed = "use disable, require or verify-full";
    match mode {
        "allow" | "prefer" => {
            format!("has sslmode={mode}, which does not fully verify the server ({allowed})")
        }
        // People choose these for a tunnel, whose address is not in the certificate.
        "verify-ca" | "no-verify" => format!(
            "has sslmode={mode}, which does not fully verify the server ({allowed}; through a \
             tunnel, keep the server's own name as the host and add hostaddr=127.0.0.1)"
        ),
        _ => format!("has an unknown sslmode ({allowed})"),
    }
}
