//! Advice for a refused sign-in. Many causes share two SQLSTATEs, so the advice depends on the
//! server's message and on how we signed in.

use crate::settings::{Auth, Database};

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
        _ if says("proxy has no credentials") => {
            "add this login's secret to the RDS Proxy, and let the proxy's role read it"
        }
        Auth::Iam if says("no encryption") => "IAM needs TLS; unset OUTBOX_DATABASE_SSLMODE",
        Auth::Iam if checked_a_token => TOKEN_REFUSED,
        Auth::Iam => TOKEN_NOT_EXPECTED,
        _ if checked_a_token => TOKEN_EXPECTED,
        Auth::Secret { .. } if blames_password => WRONG_SECRET,
        _ if blames_password => {
            return format!("check the user and the password{}", oddity(database));
        }
        _ if says("no encryption") => {
            "the server may require TLS; check OUTBOX_DATABASE_SSLMODE, then pg_hba.conf"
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
}
