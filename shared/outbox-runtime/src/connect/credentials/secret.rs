//! A secret of AWS Secrets Manager: fetched at the first connection, and again after a failed one.
//!
//! A rotation changes the password, and with alternating users also the user. Open connections keep
//! working. The next one is refused, and at once finds the new login in the secret. After any other
//! failure, the database may have moved, so a later connection looks for a new address.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use aws_config::{Region, timeout::TimeoutConfig};
use aws_sdk_secretsmanager::Client;
use aws_sdk_secretsmanager::config::Builder;
use aws_sdk_secretsmanager::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_secretsmanager::operation::get_secret_value::GetSecretValueError;
use serde_json::Value;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::timeout;

use crate::connect::aws::advice;
use crate::settings::{may_hold_secret, without_line_end};

use super::{Asked, Credentials, CredentialsError, DatabaseAddress, Login};

/// Leaves time for a second attempt within a typical connect timeout.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// While the database is unreachable, the secret is fetched at most this often.
const REFETCH_INTERVAL: Duration = Duration::from_secs(30);

/// The errors that a person must fix.
const PERMANENT: [&str; 5] = [
    "AccessDeniedException",
    "DecryptionFailure",
    "InvalidParameterException",
    "InvalidRequestException", // It is marked for deletion.
    "ResourceNotFoundException",
];

/// The secret, and what it held when it was fetched last.
pub(super) struct Secret {
    arn: String,
    client: Arc<OnceCell<Client>>,
    /// Locked during a fetch, so that connections that open at the same time fetch only once.
    known: Mutex<Option<Known>>,
    /// Whether a connection has failed since the last fetch.
    is_doubted: AtomicBool,
}

struct Known {
    login: Login,
    /// When the last fetch began. The monotonic clock may stand still in a frozen function.
    fetched_at: SystemTime,
}

impl Known {
    fn new(login: Login) -> Self {
        Self { login, fetched_at: SystemTime::now() }
    }

    fn is_recent(&self) -> bool {
        self.fetched_at.elapsed().is_ok_and(|age| age < REFETCH_INTERVAL)
    }
}

impl Secret {
    pub(super) fn new(arn: String, client: Arc<OnceCell<Client>>) -> Self {
        Self { arn, client, known: Mutex::default(), is_doubted: AtomicBool::new(false) }
    }

    async fn fetch(&self) -> Result<Login, CredentialsError> {
        let client = self.client.get_or_init(|| client(&self.arn)).await;
        let answer = client.get_secret_value().secret_id(&self.arn).send().await;
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => return Err(what_is_wrong(&error).await),
        };
        let text = answer.secret_string().ok_or_else(|| not_a_login("it is binary"))?;
        parse(text)
    }
}

impl Credentials for Secret {
    fn login(&self) -> Asked<'_, Login> {
        Box::pin(async {
            let mut known = self.known.lock().await;
            let Some(known) = &mut *known else {
                return Ok(known.insert(Known::new(self.fetch().await?)).login.clone());
            };
            if !known.is_recent() && self.is_doubted.swap(false, Ordering::Relaxed) {
                known.fetched_at = SystemTime::now();
                // An outage of Secrets Manager must not keep us from a database that is back.
                if let Ok(Ok(login)) = timeout(ATTEMPT_TIMEOUT, self.fetch()).await {
                    known.login = login;
                } else {
                    tracing::warn!("could not fetch the secret again; using its last value");
                }
            }
            Ok(known.login.clone())
        })
    }

    fn renewed<'a>(&'a self, refused: &'a Login) -> Asked<'a, Option<Login>> {
        Box::pin(async move {
            let mut known = self.known.lock().await;
            // Another connection may have fetched it while this one was being refused.
            if known.as_ref().is_some_and(|it| it.login == *refused) {
                *known = Some(Known::new(self.fetch().await?));
            }
            Ok(known.as_ref().map(|it| it.login.clone()).filter(|login| login != refused))
        })
    }

    fn doubt(&self) {
        self.is_doubted.store(true, Ordering::Relaxed);
    }
}

/// In the secret's own region, which need not be the function's.
async fn client(arn: &str) -> Client {
    let aws = crate::aws_config().await;
    let timeouts = TimeoutConfig::builder().operation_attempt_timeout(ATTEMPT_TIMEOUT).build();
    let region = arn.split(':').nth(3).filter(|name| !name.is_empty());
    let region = region.map(|name| Region::new(name.to_owned())).or_else(|| aws.region().cloned());
    Client::from_conf(Builder::from(&aws).region(region).timeout_config(timeouts).build())
}

/// Reports a parsed error's code and message. Any other response is not quoted, because it may be
/// the secret.
async fn what_is_wrong(error: &SdkError<GetSecretValueError>) -> CredentialsError {
    match error {
        SdkError::ServiceError(answer) => {
            let code = answer.err().code().unwrap_or("unknown");
            let said = first_line(answer.err().message().unwrap_or("no message"));
            let problem = format!("cannot read the secret from Secrets Manager: {code}: {said}");
            if PERMANENT.contains(&code) {
                CredentialsError::permanent(problem)
            } else {
                CredentialsError::transient(problem)
            }
        }
        SdkError::ResponseError(_) => CredentialsError::transient(
            "cannot parse the response from Secrets Manager; check AWS_ENDPOINT_URL and any proxy",
        ),
        SdkError::ConstructionFailure(_) => CredentialsError::permanent(
            "cannot call Secrets Manager; check AWS_REGION and AWS_ENDPOINT_URL",
        ),
        SdkError::DispatchFailure(failure) if failure.is_other() => {
            CredentialsError::transient(format!("cannot call Secrets Manager: {}", advice().await))
        }
        _ => CredentialsError::transient(
            "Secrets Manager does not answer; check its VPC endpoint or the route to the internet",
        ),
    }
}

/// A refused signature is followed by the canonical request, with the session token in it.
fn first_line(text: &str) -> String {
    text.trim().lines().next().unwrap_or_default().chars().take(500).collect()
}

/// `{"username": ..., "password": ...}`, and where RDS writes them `host`, `port` and `dbname`.
fn parse(text: &str) -> Result<Login, CredentialsError> {
    // The parser's own complaint would quote the secret.
    let Ok(Value::Object(secret)) = serde_json::from_str(text) else {
        return Err(not_a_login("it is not a JSON object"));
    };
    let text_of = |key: &str| match secret.get(key) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.clone()).filter(|text| !text.is_empty())),
        Some(_) => Err(not_a_login(&format!("its {key:?} is not a string"))),
    };
    let name_of = |key: &str| match text_of(key)? {
        Some(name) if may_hold_secret(&name) => {
            Err(not_a_login(&format!("its {key:?} looks like a URL, JSON or KEY=VALUE")))
        }
        name => Ok(name),
    };
    let password = text_of("password")?.ok_or_else(|| not_a_login("it has no \"password\""))?;
    let port = match secret.get("port") {
        None | Some(Value::Null) => None,
        Some(Value::String(digits)) => Some(digits.parse().map_err(|_| bad_port())?),
        Some(number) => Some(number.to_string().parse().map_err(|_| bad_port())?),
    };
    let address = DatabaseAddress { host: name_of("host")?, port, database: name_of("dbname")? };
    let password = without_line_end(&password).to_owned();
    Ok(Login { user: name_of("username")?, password: Some(password), address })
}

fn bad_port() -> CredentialsError {
    not_a_login("its \"port\" is not a whole number from 1 to 65535")
}

fn not_a_login(problem: &str) -> CredentialsError {
    CredentialsError::permanent(format!(
        "the secret has the wrong format: {problem}; store JSON such as {{\"username\": \
         \"shop_relay\", \"password\": \"...\"}}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_has_a_login_and_optionally_the_databases_address() {
        let short = r#"{"username": "relay", "password": "p\"w"}"#;
        assert_eq!(parse(short), Ok(Login::new("relay", "p\"w")));
        for port in ["6432", "\"6432\""] {
            let of_rds = format!(
                r#"{{"engine": "postgres", "host": "db.example.com", "username": "relay", "password": "pw",
                     "dbname": "shop", "port": {port}, "dbInstanceIdentifier": "shop", "masterarn": null}}"#
            );
            let login = parse(&of_rds).expect("it is a login");
            let address = DatabaseAddress {
                host: Some("db.example.com".to_owned()),
                port: Some(6432),
                database: Some("shop".to_owned()),
            };
            assert_eq!(login, Login { address, ..Login::new("relay", "pw") });
        }
    }

    #[test]
    fn only_the_first_line_of_an_error_is_reported() {
        let refusal = "\n The signature does not match.\n\nx-amz-security-token:s3cret\n";
        assert_eq!(first_line(refusal), "The signature does not match.");
        assert_eq!(first_line(&"ü".repeat(600)), "ü".repeat(500));
        assert_eq!(first_line(""), "");
    }

    #[test]
    fn a_malformed_secret_is_refused_with_the_cause_and_not_shown() {
        for (text, problem) in [
            ("s3cret", "not a JSON object"),
            ("[\"s3cret\"]", "not a JSON object"),
            (r#"{"username": "s3cret"}"#, "no \"password\""),
            (r#"{"username": "u", "password": ""}"#, "no \"password\""),
            (r#"{"username": ["s3cret"], "password": "p"}"#, "\"username\" is not a string"),
            (r#"{"username": "u", "password": "p", "port": "s3cret"}"#, "\"port\" is not"),
            (r#"{"username": "u:s3cret@db", "password": "p"}"#, "\"username\" looks like"),
            (r#"{"password": "p", "host": "postgres://u:s3cret@db"}"#, "\"host\" looks like"),
            (r#"{"password": "p", "dbname": "shop;pwd=s3cret"}"#, "\"dbname\" looks like"),
            (r#"{"username": "u", "password": "p", "port": 65536}"#, "\"port\" is not"),
        ] {
            let error = parse(text).expect_err(text);
            assert!(error.to_string().contains(problem), "{error}");
            assert!(!format!("{error} {error:?}").contains("s3cret"), "{error}");
        }
    }
}
