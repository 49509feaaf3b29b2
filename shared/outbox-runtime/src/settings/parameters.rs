//! The parameters of a connection, as plain data: where the database is, who signs in, and how.
//!
//! A URL, the separate settings, a source, the migration's host and a secret all set these fields.
//! Only `connect/attempt.rs` turns them into the driver's `Config`.

use std::fmt;
use std::net::IpAddr;

use tokio_postgres::config::{ChannelBinding, SslNegotiation, TargetSessionAttrs};

const DEFAULT_PORT: u16 = 5432;

/// A field is empty if nothing has set it. A secret may still do that.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Parameters {
    /// Host names, IP addresses, and directories of sockets.
    pub(crate) hosts: Vec<String>,
    /// One for each host, or one for all.
    pub(crate) ports: Vec<u16>,
    /// Where to connect instead, such as a tunnel. One for each host, or none.
    pub(crate) hostaddrs: Vec<IpAddr>,
    pub(crate) database: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<Password>,
    pub(crate) options: Options,
}

/// One of the listed servers.
#[derive(Clone, Copy)]
pub(crate) struct Server<'a> {
    /// The certificate must list it, and an IAM token is signed for it.
    pub(crate) host: &'a str,
    pub(crate) port: u16,
    /// Where to connect instead of the host's own addresses.
    pub(crate) hostaddr: Option<IpAddr>,
}

/// Its `Debug` form shows nothing of it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Password(Vec<u8>);

/// What only a URL's options can set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) application_name: Option<String>,
    /// The option `options`: settings that a session starts with.
    pub(crate) startup: Option<String>,
    pub(crate) channel_binding: ChannelBinding,
    pub(crate) ssl_negotiation: SslNegotiation,
    pub(crate) session: TargetSessionAttrs,
    /// JDBC's `targetServerType=primary`. It only chooses among several hosts.
    pub(crate) chooses_primary: bool,
    pub(crate) has_keepalives: bool,
    /// Whether hosts and addresses are tried in random order.
    pub(crate) is_shuffled: bool,
}

impl Parameters {
    /// The servers, in the order of the list.
    pub(crate) fn servers(&self) -> impl Iterator<Item = Server<'_>> {
        self.hosts.iter().enumerate().map(|(i, host)| Server {
            host,
            port: self.ports.get(i).or(self.ports.first()).copied().unwrap_or(DEFAULT_PORT),
            hostaddr: self.hostaddrs.get(i).copied(),
        })
    }

    /// Changes the host, the port or both. `hostaddr` led to the old server, so it is dropped.
    pub(super) fn move_to(&mut self, host: Option<&str>, port: Option<u16>) {
        if let Some(host) = host {
            self.hosts = vec![host.to_owned()];
        }
        self.ports = port.or(self.ports.first().copied()).into_iter().collect();
        self.hostaddrs.clear();
    }

    /// Whether it connects only to sockets and loopback addresses. A tunnel may lead on from there.
    pub(crate) fn is_local(&self) -> bool {
        // If a secret names the host, it may be anywhere.
        !self.hosts.is_empty()
            && self.servers().all(|server| server.is_socket() || server.has_loopback_name())
            && self.hostaddrs.iter().all(IpAddr::is_loopback)
    }

    /// Which servers are accepted.
    pub(crate) fn session(&self) -> TargetSessionAttrs {
        match self.options.session {
            TargetSessionAttrs::Any if self.options.chooses_primary && self.hosts.len() > 1 => {
                TargetSessionAttrs::ReadWrite
            }
            session => session,
        }
    }

    /// Whether TLS starts without asking the server first.
    pub(crate) fn has_direct_tls(&self) -> bool {
        self.options.ssl_negotiation == SslNegotiation::Direct
    }

    pub(crate) fn password(&self) -> Option<&[u8]> {
        self.password.as_ref().map(|password| password.0.as_slice())
    }

    /// Adds `NAME=VALUE` to the settings that a session starts with.
    pub(crate) fn add_startup_setting(&mut self, setting: &str) {
        let given = self.options.startup.take().map_or_default(|given| given + " ");
        self.options.startup = Some(format!("{given}-c {setting}"));
    }
}

impl Server<'_> {
    pub(crate) fn is_socket(&self) -> bool {
        self.host.starts_with('/')
    }

    pub(crate) fn has_loopback_name(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
    }
}

/// `host:port`
impl fmt::Display for Server<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') && !self.is_socket() {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

impl Password {
    pub(crate) fn new(password: impl AsRef<[u8]>) -> Self {
        Self(password.as_ref().to_vec())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("_")
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            application_name: None,
            startup: None,
            channel_binding: ChannelBinding::Prefer,
            ssl_negotiation: SslNegotiation::Postgres,
            session: TargetSessionAttrs::Any,
            chooses_primary: false,
            has_keepalives: true,
            is_shuffled: false,
        }
    }
}
