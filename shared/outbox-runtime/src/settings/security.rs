//! Whether the connection is encrypted.

use std::net::IpAddr;
use std::path::PathBuf;

use tokio_postgres::Config;
use tokio_postgres::config::Host;

use crate::settings::auth::Auth;
use crate::settings::database_url::GivenConnection;
use crate::settings::reader::Reader;
use crate::settings::table;

/// Whether the connection is encrypted. TLS is always verified, because unverified TLS stops no
/// attacker on the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Security {
    /// No TLS.
    Plain,
    /// TLS, with certificate and host name verified.
    Verified {
        /// The only authorities to trust, if given.
        ca_file: Option<PathBuf>,
    },
    /// Verified TLS that trusts the public authorities as well as the built-in ones.
    Public,
}

impl Security {
    /// The settings win over the URL's own options.
    pub(super) fn read(reader: &mut Reader, given: &GivenConnection, auth: &Auth) -> Self {
        let ca_file = reader.text(&table::DATABASE_CA_FILE).map(PathBuf::from);
        let ca_file = ca_file.or_else(|| given.ca_file.clone());
        let mode = reader.word_if_given(&table::DATABASE_SSLMODE).or(given.sslmode.as_deref());
        let is_plain = match mode {
            Some(mode) => mode == "disable",
            None => *auth != Auth::Iam && ca_file.is_none() && is_local(&given.connection),
        };
        if is_plain && *auth == Auth::Iam && !is_local(&given.connection) {
            let problem = "turns TLS off, but OUTBOX_DATABASE_AUTH=iam needs TLS to protect its \
                           token (except on a loopback address)";
            reader.refuse(&table::DATABASE_SSLMODE, problem);
        }
        if is_plain && ca_file.is_some() {
            let problem = "turns TLS off, but a CA file is set (turn TLS on, or unset the file)";
            reader.refuse(&table::DATABASE_SSLMODE, problem);
        }
        match reader.word(&table::DATABASE_TRUST) {
            _ if is_plain => Self::Plain,
            "public" if ca_file.is_none() => Self::Public,
            _ => Self::Verified { ca_file },
        }
    }
}

/// Whether no byte of the connection leaves this machine.
pub(super) fn is_local(connection: &Config) -> bool {
    let is_local_host = |host: &Host| match host {
        Host::Tcp(name) => {
            name == "localhost" || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
        }
        Host::Unix(_) => true,
    };
    // If a secret names the host, it may be anywhere.
    !connection.get_hosts().is_empty()
        && connection.get_hosts().iter().all(is_local_host)
        && connection.get_hostaddrs().iter().all(IpAddr::is_loopback)
}
