//! Reads a connection URL: libpq's syntax, and what other libraries write into the same variable.
//!
//! An error never quotes the URL, except the names of known options. If a password has an unescaped
//! character, pieces of it end up in the host, the port or an option.

mod options;
mod split;

use std::error::Error as _;
use std::path::PathBuf;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, LoadBalanceHosts};

use crate::settings::auth::Auth;
use crate::settings::parameters::{Options, Parameters, Password};
use crate::settings::value::may_hold_secret;
use options::Query;

/// What a URL says, or the parts in its place.
#[derive(Default)]
pub(super) struct GivenConnection {
    pub(super) parameters: Parameters,
    pub(super) sslmode: Option<String>,
    pub(super) ca_file: Option<PathBuf>,
    /// The option that demands TLS, if the URL has one.
    pub(super) tls_demand: Option<&'static str>,
}

/// The schemes of a Postgres URL. `jdbc:` may precede them, and a driver such as `+psycopg` may
/// follow.
const SCHEMES: [&str; 4] = ["postgres", "postgresql", "postgis", "pgsql"];

/// Reads `postgres://USER:PASSWORD@HOST:PORT/NAME?OPTIONS`.
pub(super) fn parse(
    url: &str,
    auth: &Auth,
    has_other_pgport: bool,
) -> Result<GivenConnection, String> {
    // A URL that was assembled from secrets may contain their line ends. Intended ones are escaped.
    let url = url.replace(['\r', '\n', '\t'], "");
    let Some((_, address)) = url.split_once("://").filter(|(scheme, _)| is_postgres(scheme)) else {
        return Err("does not begin with postgres://".to_owned());
    };
    let (place, query) = split::at_options(address)?;
    let query = Query::read(query)?;

    // The driver would add an option's host and port to the URL's own, so it reads them separately.
    let own = read_with_driver(place).map_err(|problem| {
        format!("{problem} (check the port, and percent-encode the password)")
    })?;
    let of_options = read_with_driver(&format!("?{}", query.of_the_driver.join("&")))?;
    let has_port = names_port(place)
        || !of_options.ports.is_empty()
        || of_options
            .hosts
            .iter()
            .flat_map(|list| list.split(','))
            .any(|it| host_and_port(it).1.is_some());
    let mut parameters = overridden(own, of_options)?;
    parameters.options.chooses_primary = query.chooses_primary;

    let tls_demand = query.tls_demand().or(parameters.has_direct_tls().then_some("sslnegotiation"));
    let given =
        GivenConnection { parameters, sslmode: query.sslmode, ca_file: query.ca_file, tls_demand };
    check_no_password_in_names(&given)?;
    check_complete(&given.parameters, auth)?;
    // Following the variable instead would move a running relay to another server.
    if has_other_pgport && !has_port {
        return Err("names no port, and PGPORT names another than 5432 (add the port to the URL)"
            .to_owned());
    }
    Ok(given)
}

/// Whether `USER:PASSWORD@HOST:PORT/NAME` has a port. The driver reports 5432 for none.
fn names_port(place: &str) -> bool {
    let after_login = place.split_once('@').map_or(place, |(_, rest)| rest);
    let hosts = after_login.split('/').next().unwrap_or_default();
    hosts
        .split(',')
        .any(|host| host.rsplit_once(':').is_some_and(|(_, it)| it.parse::<u16>().is_ok()))
}

fn is_postgres(scheme: &str) -> bool {
    let scheme = scheme.to_ascii_lowercase();
    let scheme = scheme.strip_prefix("jdbc:").unwrap_or(&scheme);
    let name = scheme.split('+').next().unwrap_or_default();
    SCHEMES.contains(&name)
}

fn read_with_driver(address: &str) -> Result<Parameters, String> {
    let url = format!("postgres://{address}");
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
        options: Options {
            application_name: read.get_application_name().map(str::to_owned),
            startup: read.get_options().map(str::to_owned),
            channel_binding: read.get_channel_binding(),
            ssl_negotiation: read.get_ssl_negotiation(),
            session: read.get_target_session_attrs(),
            has_keepalives: read.get_keepalives(),
            is_shuffled: read.get_load_balance_hosts() == LoadBalanceHosts::Random,
            ..Options::default()
        },
    })
}

fn what_the_driver_says(error: &tokio_postgres::Error) -> String {
    match error.source().map(ToString::to_string) {
        // Names one of the driver's own options, never a piece of the URL.
        Some(problem) if problem.starts_with("invalid value") => format!("has an {problem}"),
        _ => "is not a valid Postgres URL".to_owned(),
    }
}

/// Each option replaces that part of the URL, as in libpq.
fn overridden(own: Parameters, of_options: Parameters) -> Result<Parameters, String> {
    let listed = of_options.hosts.iter().flat_map(|list| list.split(',')).map(host_and_port);
    let (hosts, ports_of_hosts): (Vec<String>, Vec<Option<u16>>) = listed.unzip();
    let mut ports = if of_options.ports.is_empty() { own.ports } else { of_options.ports };
    if ports.iter().all(|port| *port == ports[0]) {
        ports.truncate(1);
    }
    let mut all = Parameters {
        hosts: if hosts.is_empty() { own.hosts } else { hosts },
        ports,
        hostaddrs: of_options.hostaddrs,
        database: of_options.database.or(own.database),
        user: of_options.user.or(own.user),
        password: of_options.password.or(own.password),
        options: of_options.options,
    };

    let n_hosts = all.hosts.len();
    if n_hosts > 0 && all.ports.len() > 1 && all.ports.len() != n_hosts {
        return Err("has another number of ports than of hosts (give one port for all hosts, or \
                    one for each)"
            .to_owned());
    }
    if n_hosts > 0 && ![0, n_hosts].contains(&all.hostaddrs.len()) {
        return Err(
            "has another number of addresses in hostaddr than of hosts (give one for each \
                    host)"
                .to_owned(),
        );
    }
    if ports_of_hosts.iter().any(Option::is_some) {
        let ports = all.servers().zip(ports_of_hosts);
        all.ports = ports.map(|(server, port)| port.unwrap_or(server.port)).collect();
    }
    Ok(all)
}

/// `SQLAlchemy` writes `?host=HOST:PORT`.
fn host_and_port(text: &str) -> (String, Option<u16>) {
    if let Some((host, port)) = text.split_once(':')
        && !host.starts_with('/')
        && let Ok(port) = port.parse()
    {
        return (host.to_owned(), Some(port));
    }
    (text.to_owned(), None)
}

/// After a wrong separator, as in `/shop;password=...`, the password is part of a name. Errors and
/// logs show those.
fn check_no_password_in_names(given: &GivenConnection) -> Result<(), String> {
    let Parameters { hosts, database, user, options, .. } = &given.parameters;
    if database.as_ref().is_some_and(|name| name.contains("://")) {
        return Err("has a URL as the database's name (use that URL alone)".to_owned());
    }
    let ca_file = given.ca_file.as_ref().map(|path| path.display().to_string());
    // Free text needs a separator too, because `-c app.password=...` is a valid setting.
    let has_password = |text: &String| {
        ["?password=", "&password=", ";password="]
            .iter()
            .any(|it| text.to_ascii_lowercase().contains(it))
    };
    if hosts.iter().chain(database).chain(user).chain(&ca_file).any(|name| may_hold_secret(name))
        || options.application_name.iter().chain(&options.startup).any(has_password)
    {
        return Err("has an option or a password inside another value (write ? before the first \
                    option, and & before each other)"
            .to_owned());
    }
    Ok(())
}

/// libpq would fill the gaps from its variables and from the operating system's user. A secret may
/// supply only the user, because a URL should name its own host and database.
fn check_complete(given: &Parameters, auth: &Auth) -> Result<(), String> {
    let has_no_host = given.hosts.is_empty() || given.hosts.iter().any(String::is_empty);
    let has_no_user = given.user.as_deref().is_none_or(str::is_empty);
    let (missing, variable) = if has_no_user && !auth.may_name_place() {
        ("user", "PGUSER")
    } else if has_no_host {
        ("host", "PGHOST")
    } else if given.database.as_deref().is_none_or(str::is_empty) {
        ("database", "PGDATABASE")
    } else {
        return Ok(());
    };
    Err(format!("names no {missing} (add it; {variable} is not read)"))
}
