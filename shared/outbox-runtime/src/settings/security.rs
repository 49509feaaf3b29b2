//! Whether the connection is encrypted.

use std::path::PathBuf;

use tokio_postgres::config::ChannelBinding;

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
    /// The settings win over the URL's own options, but can't turn off TLS that the URL demands.
    pub(super) fn read(reader: &mut Reader, given: &GivenConnection, auth: &Auth) -> Self {
        let ca_file = reader.text(&table::DATABASE_CA_FILE).map(PathBuf::from);
        let ca_file = ca_file.or_else(|| given.ca_file.clone());
        let mode = reader.word_if_given(&table::DATABASE_SSLMODE).or(given.sslmode.as_deref());
        // Channel binding needs TLS, which a socket never has.
        let binds_channel = given.parameters.options.channel_binding == ChannelBinding::Require
            && given.parameters.servers().any(|server| server.has_loopback_name());
        let needs_tls =
            *auth == Auth::Iam || ca_file.is_some() || binds_channel || given.tls_demand.is_some();
        let is_plain = match mode {
            Some(mode) => mode == "disable",
            None => !needs_tls && given.parameters.is_local(),
        };
        if is_plain && *auth == Auth::Iam && !given.parameters.is_local() {
            let problem = "turns TLS off, but OUTBOX_DATABASE_AUTH=iam needs TLS to protect its \
                           token (except on a loopback address)";
            reader.refuse(&table::DATABASE_SSLMODE, problem);
        }
        if is_plain && ca_file.is_some() {
            let problem = "turns TLS off, but a CA file is set (turn TLS on, or unset the file)";
            reader.refuse(&table::DATABASE_SSLMODE, problem);
        }
        if is_plain && let Some(option) = given.tls_demand {
            let problem = format!(
                "turns TLS off, but the URL's option {option} demands it (turn TLS on, or remove \
                 that option)"
            );
            reader.refuse(&table::DATABASE_SSLMODE, &problem);
        }
        match reader.word(&table::DATABASE_TRUST) {
            _ if is_plain => Self::Plain,
            "public" if ca_file.is_none() => Self::Public,
            _ => Self::Verified { ca_file },
        }
    }
}
