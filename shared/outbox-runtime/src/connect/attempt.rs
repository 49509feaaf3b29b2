//! One attempt to connect. This is the only place that builds the driver's `Config`.

use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{LoadBalanceHosts, SslMode};

use crate::settings::{Parameters, Security};

/// `handshake` limits only the TCP handshake with one address. The driver tries every address of
/// every host, and returns the last error.
pub(super) fn config(parameters: &Parameters, security: &Security, handshake: Duration) -> Config {
    let options = &parameters.options;
    let mut config = Config::new();
    parameters.hosts.iter().for_each(|host| _ = config.host(host));
    parameters.ports.iter().for_each(|&port| _ = config.port(port));
    parameters.hostaddrs.iter().for_each(|&address| _ = config.hostaddr(address));
    if options.is_shuffled {
        config.load_balance_hosts(LoadBalanceHosts::Random);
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
        .target_session_attrs(options.session)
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

    /// A long-running relay has no other way to notice a half-open connection.
    #[test]
    fn tcp_keepalives_are_set_to_detect_a_dead_connection_within_a_minute() {
        let config = config(&Parameters::default(), &Security::Plain, Duration::ZERO);
        let interval = config.get_keepalives_interval().expect("it is set");
        let retries = config.get_keepalives_retries().expect("it is set");
        let while_idle = config.get_keepalives_idle() + interval * retries;
        assert!(config.get_keepalives() && while_idle < Duration::from_mins(1), "{while_idle:?}");
        let while_used = config.get_tcp_user_timeout();
        assert_eq!(while_used, Some(&Duration::from_secs(10)));
    }
}
