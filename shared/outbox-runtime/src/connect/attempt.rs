//! One attempt to connect, which tries each address of each host until one accepts.
//!
//! The driver could do that too, but it returns only the last error. A dead address would then hide
//! a server's answer. So each `Config` has one address, and only this file builds one.

use std::net::IpAddr;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::{Instant, timeout_at};
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, Error, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connect::carried::{Unopened, carried};
use crate::settings::{Database, Parameters, Security, Server};

pub(super) type Connection =
    tokio_postgres::Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>;

/// Returns the first connection that opens, or else every error. There is at least one.
///
/// The hosts share the time that is left, so one that hangs leaves time for the next.
pub(super) async fn connect(
    database: &Database,
    parameters: &Parameters,
    tls: &MakeRustlsConnect,
    deadline: Instant,
) -> Result<(Client, Connection), Vec<Error>> {
    let servers = in_order(parameters, parameters.servers().collect());
    let mut errors = Vec::new();
    for (i, server) in servers.iter().enumerate() {
        let n_left = u32::try_from(servers.len() - i).unwrap_or(u32::MAX);
        let share = deadline.saturating_duration_since(Instant::now()) / n_left;
        let until = Instant::now() + share;
        let Ok(addresses) = timeout_at(until, resolve(server)).await else {
            errors.push(carried(Unopened::NoAnswer).await);
            continue;
        };

        // An address that doesn't answer the TCP handshake must leave time for the host's next one.
        let handshake = if addresses.len() > 1 { share } else { database.connect_timeout } / 2;
        for hostaddr in in_order(parameters, addresses) {
            let server = Server { hostaddr, ..*server };
            let config = config(parameters, &server, &database.security, handshake);
            match timeout_at(until, config.connect(tls.clone())).await {
                Ok(Ok(opened)) => return Ok(opened),
                Ok(Err(error)) => errors.push(error),
                Err(_) => {
                    errors.push(carried(Unopened::NoAnswer).await);
                    break;
                }
            }
        }
    }
    Err(errors)
}

fn in_order<T>(parameters: &Parameters, mut choices: Vec<T>) -> Vec<T> {
    if parameters.options.is_shuffled {
        fastrand::shuffle(&mut choices);
    }
    choices
}

/// The server's addresses, at least one. `None` leaves the host to the driver.
///
/// That is so for a socket, and for a name that isn't found. The driver then fails in the same way,
/// and its error says "error connecting". One that we carry would say "TLS handshake".
async fn resolve(server: &Server<'_>) -> Vec<Option<IpAddr>> {
    if server.hostaddr.is_some() || server.is_socket() {
        return vec![server.hostaddr];
    }
    let found = lookup_host((server.host, server.port)).await.into_iter().flatten();
    let addresses: Vec<_> = found.map(|address| Some(address.ip())).collect();
    if addresses.is_empty() { vec![None] } else { addresses }
}

fn config(
    parameters: &Parameters,
    server: &Server<'_>,
    security: &Security,
    handshake: Duration,
) -> Config {
    let options = &parameters.options;
    let mut config = Config::new();
    config.host(server.host).port(server.port);
    if let Some(address) = server.hostaddr {
        config.hostaddr(address);
    }
    if let Some(database) = &parameters.database {
        config.dbname(database);
    }
    if let Some(user) = &parameters.user {
        config.user(user);
    }
    if let Some(password) = parameters.password() {
        config.password(password);
    }
    if let Some(name) = &options.application_name {
        config.application_name(name);
    }
    if let Some(settings) = &options.startup {
        config.options(settings);
    }
    config
        .ssl_mode(if *security == Security::Plain { SslMode::Disable } else { SslMode::Require })
        .ssl_negotiation(options.ssl_negotiation)
        .channel_binding(options.channel_binding)
        .target_session_attrs(parameters.session())
        .connect_timeout(handshake)
        // Firewalls drop connections after some idle minutes, but the system's first keepalive
        // comes after two hours.
        .keepalives(options.has_keepalives)
        .keepalives_idle(Duration::from_secs(30))
        .keepalives_interval(Duration::from_secs(5))
        .keepalives_retries(3)
        .tcp_user_timeout(Duration::from_secs(10));
    config
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Program, Settings};

    /// A name with a zero byte fails without a DNS query.
    #[tokio::test]
    async fn a_name_that_is_not_found_is_no_tls_error() {
        let url = ("DATABASE_URL", "postgres://u@no%00where/shop");
        let database = Settings::from_vars(Program::Purge, [url]).expect("valid").database;
        let error = crate::pool(&database).expect("no CA file is read").get().await;
        let error = error.expect_err("there is no such host").to_string();
        assert!(error.ends_with("error connecting to server"), "{error}");
    }

    /// A long-running relay has no other way to notice a half-open connection.
    #[test]
    fn tcp_keepalives_are_set_to_detect_a_dead_connection_within_a_minute() {
        let server = Server { host: "db", port: 5432, hostaddr: None };
        let config = config(&Parameters::default(), &server, &Security::Plain, Duration::ZERO);
        let interval = config.get_keepalives_interval().expect("it is set");
        let retries = config.get_keepalives_retries().expect("it is set");
        let while_idle = config.get_keepalives_idle() + interval * retries;
        assert!(config.get_keepalives() && while_idle < Duration::from_mins(1), "{while_idle:?}");
        let while_used = config.get_tcp_user_timeout();
        assert_eq!(while_used, Some(&Duration::from_secs(10)));
    }
}
