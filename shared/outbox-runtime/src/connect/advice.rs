//! What to check after a failed connection. Many causes share one error, so the advice also
//! depends on the settings.

use std::io;

use rustls::{AlertDescription, CertificateError};

use crate::settings::{Auth, Database, Security};

const THROUGH_A_TUNNEL: &str = "Through a tunnel, keep the server's own name as the URL's host, \
    and add the option hostaddr=127.0.0.1";
const OWN_CERTIFICATE: &str = "the server's certificate must be of version 3, have the host name \
    in its subjectAltName, and not be a CA's certificate; issue such a one, and set \
    OUTBOX_DATABASE_CA_FILE to the CA that signed it";
const TOKEN_REFUSED: &str = "the database refused the IAM token. The AWS role needs \
    rds-db:connect for this login on the database's resource id (DatabaseResourceId), which \
    changes with a restore or a blue/green switch. Also check that IAM authentication is on, and \
    that the host is the endpoint's own name";
const TOKEN_NOT_EXPECTED: &str = "the database does not take an IAM token for this login. Turn on \
    IAM authentication for the instance or cluster (RDS has it off by default), and check that \
    the login exists and has the role rds_iam";
const TOKEN_EXPECTED: &str = "RDS takes no password from a login that has the role rds_iam, even \
    through another role, nor does a proxy that requires IAM. Revoke that role, or sign in with \
    IAM. On other servers, check the user and the password";
const WRONG_SECRET: &str = "check that the secret's login exists and has the secret's password. \
    Changing a secret does not change the password in the database";

pub(super) fn for_sign_in(database: &Database, message: &str, blames_password: bool) -> String {
    let says = |words: &str| message.contains(words);
    // RDS checks tokens through PAM. RDS Proxy checks them itself.
    let checked_a_token = says("PAM authentication") || says("IAM authentication");
    let advice = match database.auth {
        _ if says("not permitted to log in") => "allow it with ALTER ROLE ... LOGIN",
        _ if says("does not exist") => "create the login, or correct the user",
        _ if says("client certificate") => {
            "client certificates are not supported; allow a password for this login in pg_hba.conf"
        }
        _ if says("proxy has no credentials") => {
            "add this login's secret to the RDS Proxy, and let the proxy's role read it"
        }
        Auth::Iam if says("no encryption") => {
            return or_tunnel(database, "IAM needs TLS; unset OUTBOX_DATABASE_SSLMODE");
        }
        Auth::Iam if checked_a_token && !database.parameters.hostaddrs.is_empty() => {
            return format!(
                "{TOKEN_REFUSED}. The token is signed for the URL's port, so a tunnel's local \
                 port must be the same as the database's"
            );
        }
        Auth::Iam if checked_a_token => TOKEN_REFUSED,
        Auth::Iam => TOKEN_NOT_EXPECTED,
        _ if checked_a_token => TOKEN_EXPECTED,
        Auth::Secret { .. } if blames_password => WRONG_SECRET,
        _ if blames_password => {
            return format!("check the user and the password{}", oddity(database));
        }
        _ if says("no encryption") => {
            let advice =
                "the server may require TLS; check OUTBOX_DATABASE_SSLMODE, then pg_hba.conf";
            return or_tunnel(database, advice);
        }
        _ => "check pg_hba.conf, OUTBOX_DATABASE_SSLMODE and the user",
    };
    advice.to_owned()
}

/// Characters that a tool may have put around the password. We don't remove them, because they may
/// be part of it.
fn oddity(database: &Database) -> &'static str {
    match database.parameters.password() {
        Some([b'"', .., b'"'] | [b'\'', .., b'\'']) => {
            ", which is wrapped in quotes (docker --env-file keeps them)"
        }
        Some([b' ' | b'\t', ..] | [.., b' ' | b'\t']) => ", which begins or ends with whitespace",
        _ => "",
    }
}

pub(super) fn for_network(database: &Database, error: &io::Error) -> String {
    let advice = match error.kind() {
        io::ErrorKind::ConnectionRefused => "nothing listens there; check host and port",
        io::ErrorKind::TimedOut => return format!("no answer; {}", for_silence(database)),
        io::ErrorKind::NotFound => "no such socket; check host and port",
        io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof => {
            let advice = "the other side closed the connection; check that it is Postgres";
            return format!("{advice}{}", for_loss(database));
        }
        _ => "check host and port",
    };
    format!("{advice}{}", hostaddr(database))
}

pub(super) fn for_silence(database: &Database) -> String {
    format!(
        "check host, port, security groups and routes, or raise \
         OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS for a slow server{}",
        hostaddr(database)
    )
}

/// Further sentences, if a setting can explain why the other side closed the connection.
pub(super) fn for_loss(database: &Database) -> String {
    let is_direct = database.parameters.has_direct_tls() && database.security != Security::Plain;
    let direct = if is_direct { ". Before Postgres 17, remove sslnegotiation=direct" } else { "" };
    format!("{direct}{}", hostaddr(database))
}

/// An error names the database by its host, but `hostaddr` is where the connection went.
fn hostaddr(database: &Database) -> String {
    let addresses: Vec<_> = database.parameters.hostaddrs.iter().map(ToString::to_string).collect();
    if addresses.is_empty() {
        return String::new();
    }
    let addresses = addresses.join(",");
    format!(". The URL leads to hostaddr={addresses}; if that is a tunnel, check that it is open")
}

/// A loopback host that wants TLS, or has another name's certificate, is usually a tunnel.
fn or_tunnel(database: &Database, advice: &str) -> String {
    if database.parameters.servers().any(|server| server.has_loopback_name()) {
        format!("{advice}. {THROUGH_A_TUNNEL}")
    } else {
        advice.to_owned()
    }
}

pub(super) fn for_no_tls(database: &Database) -> &'static str {
    // If a secret names the host, there is none here.
    let mut servers = database.parameters.servers().peekable();
    if servers.peek().is_some() && servers.all(|server| server.is_socket()) {
        "the server does not offer TLS on a socket; connect by TCP, or set OUTBOX_DATABASE_SSLMODE=disable \
         without a CA file or TLS options in the URL"
    } else {
        "the server does not offer TLS; enable it there, or set OUTBOX_DATABASE_SSLMODE=disable \
         and remove any TLS options from the URL, if you trust the network"
    }
}

pub(super) fn for_channel_binding(database: &Database) -> &'static str {
    if database.security == Security::Plain {
        "channel binding needs TLS, which is off; connect by TCP without sslmode=disable, or \
         remove channel_binding=require from the URL"
    } else {
        "the server's certificate or login method does not support channel binding; remove \
         channel_binding=require from the URL"
    }
}

pub(super) fn for_tls(database: &Database, error: &rustls::Error) -> String {
    use CertificateError::{
        BadEncoding, BadSignature, Expired, ExpiredContext, NotValidForName,
        NotValidForNameContext, Other, UnknownIssuer,
    };
    use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};

    let advice = match error {
        // A bad signature means an authority with the same name but another key, so it is unknown
        // too.
        InvalidCertificate(UnknownIssuer | BadSignature) => {
            return unknown_issuer(&database.security);
        }
        InvalidCertificate(NotValidForNameContext { presented, .. }) if presented.is_empty() => {
            OWN_CERTIFICATE
        }
        InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            let advice = "the server's certificate is for another host name; connect with a name \
                          that the certificate lists";
            return or_tunnel(database, advice);
        }
        InvalidCertificate(Expired | ExpiredContext { .. }) => {
            "the server's certificate has expired; renew it on the server"
        }
        InvalidCertificate(BadEncoding | Other(_)) => OWN_CERTIFICATE,
        PeerIncompatible(_) | AlertReceived(AlertDescription::ProtocolVersion) => {
            "the server offers no secure TLS version; allow TLS 1.2 or 1.3 there \
             (ssl_max_protocol_version)"
        }
        _ => "check the server's certificate",
    };
    advice.to_owned()
}

fn unknown_issuer(security: &Security) -> String {
    match security {
        Security::Verified { ca_file: Some(path) } => format!(
            "the server's certificate is not signed by any CA in {}; set OUTBOX_DATABASE_CA_FILE \
             to the PEM file of the server's CA",
            path.display()
        ),
        Security::Public => "the server's certificate is not signed by a built-in or public CA; \
                             set OUTBOX_DATABASE_CA_FILE to the PEM file of the server's CA"
            .to_owned(),
        _ => "the server's certificate is not signed by a built-in CA (RDS, Aurora and RDS \
              Proxy); set OUTBOX_DATABASE_CA_FILE to the PEM file of the server's CA, or to the \
              RDS bundle if the AWS region is new. For a public CA, set \
              OUTBOX_DATABASE_TRUST=public"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Program, Settings};

    #[test]
    fn the_advice_depends_on_the_servers_message_and_the_authentication_method() {
        let url = ("OUTBOX_DATABASE_URL", "postgres://u@db/shop");
        let mut database = Settings::from_vars(Program::Purge, [url]).expect("valid").database;
        let secret = || Auth::Secret { arn: String::new() };
        for (auth, message, expected) in [
            (Auth::Iam, "password authentication failed", "Turn on IAM authentication"),
            (Auth::Iam, "pg_hba.conf rejects connection, SSL encryption", "Turn on IAM"),
            (Auth::Iam, "pg_hba.conf rejects connection, no encryption", "needs TLS"),
            (Auth::Iam, "PAM authentication failed", "blue/green"),
            (Auth::Iam, "The IAM authentication failed for the role u", "rds-db:connect"),
            (Auth::Iam, "This RDS proxy has no credentials for the role u", "login's secret"),
            (Auth::Iam, "role u is not permitted to log in", "ALTER ROLE"),
            (secret(), "PAM authentication failed", "rds_iam"),
            (secret(), "password authentication failed", "the secret's password"),
            (secret(), "no pg_hba.conf entry for host h, no encryption", "require TLS"),
            (Auth::Password, "role u does not exist", "create the login"),
            (Auth::Password, "password authentication failed", "the user and the password"),
        ] {
            database.auth = auth;
            let advice = for_sign_in(&database, message, message.starts_with("password"));
            assert!(advice.contains(expected), "{message}: {advice}");
            if database.auth == Auth::Iam {
                assert!(!advice.contains("password") && !advice.contains("pg_hba"), "{advice}");
            }
        }
    }

    #[test]
    fn the_advice_for_iam_through_a_tunnel_names_hostaddr_and_then_the_port() {
        for (url, message, expected) in [
            ("postgres://u@127.0.0.1/shop?sslmode=disable", "no encryption", "hostaddr=127.0.0.1"),
            ("postgres://u@db:6000/shop?hostaddr=127.0.0.1", "PAM authentication", "local port"),
        ] {
            let vars = [("OUTBOX_DATABASE_URL", url), ("OUTBOX_DATABASE_AUTH", "iam")];
            let database = Settings::from_vars(Program::Purge, vars).expect("valid").database;
            let advice = for_sign_in(&database, message, false);
            assert!(advice.contains(expected), "{advice}");
        }
    }
}
