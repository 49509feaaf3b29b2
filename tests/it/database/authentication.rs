//! Authentication with an IAM token or a Secrets Manager secret. Open connections stay open, and
//! each new one requests credentials again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use outbox_runtime::{
    Asked, Credentials, CredentialsError, Login, Program, Settings, explain, pool_with,
};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Queue, Secret, program};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket};
use tokio::process::Command;
use url::Url;

use crate::function::{MINUTE, SESSIONS};
use server::PasswordServer;

mod server;

/// The sessions that the test's pool has opened.
const PURGE_SESSIONS: &str = "FROM pg_stat_activity
    WHERE datname = current_database() AND application_name = 'outbox-purge'";

/// Credentials that return the currently valid token, and count their calls.
struct Tokens {
    user: String,
    asked: AtomicU32,
    renewed: AtomicU32,
    minute: AtomicU32,
}

impl Tokens {
    fn of(url: &str) -> Arc<Self> {
        let user = Url::parse(url).unwrap().username().to_owned();
        let (asked, renewed, minute) = Default::default();
        Arc::new(Self { user, asked, renewed, minute })
    }

    fn minute(&self) -> u32 {
        self.minute.load(Ordering::SeqCst)
    }

    /// Simulates the passing of time: the server now accepts only the new minute's token.
    async fn advance(&self, db: &Database, minutes: u32) {
        self.minute.fetch_add(minutes, Ordering::SeqCst);
        let (user, token) = (&self.user, token(self.minute()));
        db.run(&format!("ALTER ROLE {user} PASSWORD '{token}'")).await;
    }

    fn counts(&self) -> (u32, u32) {
        (self.asked.load(Ordering::SeqCst), self.renewed.load(Ordering::SeqCst))
    }
}

impl Credentials for Tokens {
    fn login(&self) -> Asked<'_, Login> {
        self.asked.fetch_add(1, Ordering::SeqCst);
        Box::pin(async { Ok(Login::new(&self.user, token(self.minute()))) })
    }
}

/// Credentials that the server rejects, even after a renewal.
struct Stale(Arc<Tokens>);

impl Credentials for Stale {
    fn login(&self) -> Asked<'_, Login> {
        self.0.asked.fetch_add(1, Ordering::SeqCst);
        Box::pin(async { Ok(Login::new(&self.0.user, "stale")) })
    }

    fn renewed<'a>(&'a self, _: &'a Login) -> Asked<'a, Option<Login>> {
        self.0.renewed.fetch_add(1, Ordering::SeqCst);
        Box::pin(async { Ok(Some(Login::new(&self.0.user, "stale, too"))) })
    }
}

/// Credentials that can't be fetched.
struct Broken;

impl Credentials for Broken {
    fn login(&self) -> Asked<'_, Login> {
        Box::pin(async { Err(CredentialsError::transient("the source is away")) })
    }
}

fn token(minute: u32) -> String {
    format!("token-of-minute-{minute}")
}

/// Database settings for this URL, without its password.
fn database(url: &str) -> outbox_runtime::Database {
    let mut url = Url::parse(url).unwrap();
    url.set_password(None).unwrap();
    let vars = [("OUTBOX_DATABASE_URL", url.as_str())];
    Settings::from_vars(Program::Purge, vars).unwrap().database
}

#[tokio::test]
async fn a_connection_outlives_its_token_and_each_new_one_is_opened_with_a_fresh_token() {
    let db = Database::empty().await;
    let url = db.url_as("pg_monitor").await;
    let source = Tokens::of(&url);
    source.advance(&db, 0).await;
    let pool = pool_with(&database(&url), source.clone()).unwrap();
    assert_eq!(source.counts(), (0, 0), "creating a pool fetches no token");
    let pid = "SELECT pg_backend_pid()";
    let first: i32 = pool.get().await.unwrap().query_one(pid, &[]).await.unwrap().get(0);

    source.advance(&db, 20).await;
    let kept = pool.get().await.unwrap();
    assert_eq!(kept.query_one(pid, &[]).await.unwrap().get::<_, i32>(0), first);
    assert_eq!(source.counts(), (1, 0), "an open connection needs no new token");
    let second = pool.get().await.unwrap();
    assert_ne!(second.query_one(pid, &[]).await.unwrap().get::<_, i32>(0), first);
    assert_eq!(source.counts(), (2, 0));
    drop((kept, second));

    source.advance(&db, 20).await;
    db.run(&format!("SELECT pg_terminate_backend(pid, 5000) {PURGE_SESSIONS}")).await;
    pool.get().await.unwrap().query_one(pid, &[]).await.unwrap();
    assert_eq!(source.counts(), (3, 0));
}

#[tokio::test]
async fn rejected_credentials_are_renewed_once_per_connection_before_it_fails() {
    let db = Database::empty().await;
    let url = db.url_as("pg_monitor").await;
    let source = Tokens::of(&url);
    let database = database(&url);
    let pool = pool_with(&database, Arc::new(Stale(source.clone()))).unwrap();
    for n in 1..=2 {
        let error = explain(&database, &pool.get().await.unwrap_err()).unwrap();
        assert_eq!((error.code(), error.is_transient()), ("database_sign_in", false));
        assert_eq!(source.counts(), (n, n));
    }
}

#[tokio::test]
async fn a_failure_to_fetch_credentials_has_its_own_error_code() {
    let db = Database::empty().await;
    let database = database(&db.url());
    let pool = pool_with(&database, Arc::new(Broken)).unwrap();
    let error = pool.get().await.unwrap_err();
    let error = explain(&database, &error).unwrap();
    assert_eq!((error.code(), error.is_transient()), ("database_credentials", true));
    assert!(error.to_string().contains("the source is away"), "{error}");
}

/// A relay function with the authentication method `auth`. `secrets_at` is the URL of Secrets
/// Manager.
fn relay(url: &str, auth: &str, secrets_at: &str, endpoint: &Endpoint) -> Command {
    let url = Url::parse(url).unwrap();
    let destinations = json!({ "orders": endpoint.queue_url("orders.fifo") });
    let mut command = program("relay");
    command
        .env("OUTBOX_DATABASE_HOST", url.host_str().unwrap())
        .env("OUTBOX_DATABASE_PORT", url.port().unwrap_or(5432).to_string())
        .env("OUTBOX_DATABASE_NAME", url.path().trim_start_matches('/'))
        .env("OUTBOX_DATABASE_AUTH", auth)
        .env("OUTBOX_DESTINATIONS", destinations.to_string())
        .env("OUTBOX_LOG_LEVEL", "trace")
        .env("AWS_ENDPOINT_URL", endpoint.url())
        .env("AWS_ENDPOINT_URL_SECRETS_MANAGER", secrets_at);
    command
}

/// The token must be signed for this server and user.
#[tokio::test]
async fn a_relay_sends_an_iam_token_as_its_password() {
    let server = PasswordServer::start().await;
    let endpoint = Endpoint::start();
    let mut command = relay(&format!("postgres://{}/shop", server.address), "iam", "", &endpoint);
    command.env("OUTBOX_DATABASE_USER", "relay@1").env("OUTBOX_DATABASE_SSLMODE", "disable");
    command.env("AWS_SESSION_TOKEN", "session/token");
    let relay = Function::start(command).await;
    assert!(server.passwords().is_empty(), "nothing is connected at the start");

    for n_connections in 1..=2 {
        let error = relay.invoke(&json!({}), Duration::from_secs(10)).await.unwrap_err();
        assert_eq!(error["errorType"], "database_sign_in", "{error}");
        assert_eq!(server.passwords().len(), n_connections, "one try with one token");
    }
    for token in server.passwords() {
        let head = format!("{}/?Action=connect&DBUser=relay%401&", server.address);
        assert!(token.starts_with(&head), "{token}");
        for part in [
            "X-Amz-Algorithm=AWS4-HMAC-SHA256",
            "X-Amz-Credential=test%2F",
            "%2Fus-east-1%2Frds-db%2Faws4_request",
            "X-Amz-Expires=900",
            "X-Amz-Security-Token=session%2Ftoken",
            "X-Amz-Signature=",
        ] {
            assert!(token.contains(part), "no {part} in {token}");
        }
    }
    let output = relay.process.output();
    assert!(!output.contains("X-Amz-") && !output.contains("session/token"), "{output}");
}

/// A container's credentials endpoint that answers once, and then no longer listens.
async fn role_that_answers_once() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/role", listener.local_addr().unwrap());
    let keys = json!({
        "AccessKeyId": "of-the-role", "SecretAccessKey": "test", "Token": "test", "Expiration": "2999-01-01T00:00:00Z",
    });
    tokio::spawn(async move {
        let mut request = BufReader::new(listener.accept().await.unwrap().0).lines();
        while request.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
        let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{keys}");
        request.get_mut().write_all(response.as_bytes()).await.unwrap();
    });
    url
}

#[tokio::test]
async fn the_tokens_of_all_sources_are_signed_with_aws_credentials_that_are_fetched_once() {
    let servers = [PasswordServer::start().await, PasswordServer::start().await];
    let sources = servers.each_ref().map(|server| {
        let (_, port) = server.address.split_once(':').unwrap();
        json!({ "name": port, "port": port })
    });
    let mut command = relay("postgres://127.0.0.1:9/shop", "iam", "", &Endpoint::start());
    command.env("OUTBOX_DATABASE_USER", "relay").env("OUTBOX_DATABASE_SSLMODE", "disable");
    command.env("OUTBOX_SOURCES", json!(sources).to_string());
    command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
    command.env("AWS_CONTAINER_CREDENTIALS_FULL_URI", role_that_answers_once().await);
    let relay = Function::start(command).await;
    // The servers refuse every token.
    _ = relay.invoke(&json!({}), MINUTE).await;
    for server in servers {
        let tokens = server.passwords();
        let is_signed = tokens.first().is_some_and(|token| token.contains("of-the-role"));
        assert!(is_signed, "{}", relay.process.output());
    }
}

/// A password that must not appear in any output.
const ROTATED: &str = "rOtAtEd-aNd-HiDdEn";

fn login(url: &str, password: &str) -> String {
    json!({ "username": Url::parse(url).unwrap().username(), "password": password }).to_string()
}

async fn end_sessions(db: &Database) {
    db.run(&format!("SELECT pg_terminate_backend(pid, 10000) {SESSIONS}")).await;
}

async fn dispatched(relay: &Function, db: &Database) -> Value {
    db.pending(3).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"].clone()
}

/// A changed password gives SQLSTATE 28P01, and a role with NOLOGIN gives 28000.
#[tokio::test]
async fn a_warm_function_keeps_working_after_its_password_or_user_is_rotated() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (first, second) = (db.url_as("outbox_relay").await, db.url_as("outbox_relay").await);
    let secret = Secret::holding(&login(&first, "secret")).await;
    let mut command = relay(&first, "secret", &Queue::endpoint_url(), &endpoint);
    command.env("OUTBOX_DATABASE_SECRET_ARN", secret.arn());
    let relay = Function::start(command).await;
    assert_eq!(dispatched(&relay, &db).await, 3);

    let user = Url::parse(&first).unwrap().username().to_owned();
    db.run(&format!("ALTER ROLE {user} PASSWORD '{ROTATED}'")).await;
    secret.put(&login(&first, ROTATED)).await;
    assert_eq!(dispatched(&relay, &db).await, 3, "open connections stay");
    end_sessions(&db).await;
    assert_eq!(dispatched(&relay, &db).await, 3);

    db.run(&format!("ALTER ROLE {user} NOLOGIN")).await;
    secret.put(&login(&second, "secret")).await;
    end_sessions(&db).await;
    assert_eq!(dispatched(&relay, &db).await, 3);
    let users = format!("SELECT string_agg(DISTINCT usename, ' ') {SESSIONS}");
    assert_eq!(db.value::<String>(&users).await, Url::parse(&second).unwrap().username());

    let output = relay.process.output();
    assert_eq!(output.matches("database refused the credentials").count(), 2, "{output}");
    assert!(!output.contains(ROTATED) && !output.contains("\"ERROR\""), "{output}");
}

#[tokio::test]
async fn runs_fail_until_an_outdated_secret_is_updated() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let url = db.url_as("outbox_relay").await;
    let secret = Secret::holding(&login(&url, "too old")).await;
    let mut command = relay(&url, "secret", &Queue::endpoint_url(), &endpoint);
    command.env("OUTBOX_DATABASE_SECRET_ARN", secret.arn());
    let relay = Function::start(command).await;
    let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "database_sign_in");
    let text = error["errorMessage"].as_str().unwrap();
    assert!(text.contains("28P01") && text.contains(secret.arn()), "{text}");
    assert!(!format!("{text}{}", relay.process.output()).contains("too old"), "{text}");

    secret.put(&login(&url, "secret")).await;
    assert_eq!(dispatched(&relay, &db).await, 3);
}

#[tokio::test]
async fn a_secret_can_supply_the_databases_address_as_well_as_the_login() {
    let db = Database::fresh().await;
    let url = Url::parse(&db.url_as("outbox_admin").await).unwrap();
    let all = json!({
        "engine": "postgres", "username": url.username(), "password": "secret", "host": url.host_str().unwrap(),
        "port": url.port().unwrap_or(5432), "dbname": url.path().trim_start_matches('/'),
    });
    let secret = Secret::holding(&all.to_string()).await;
    let mut outbox = program("outbox");
    outbox
        .env("OUTBOX_DATABASE_AUTH", "secret")
        .env("OUTBOX_DATABASE_SECRET_ARN", secret.arn())
        .env("OUTBOX_DATABASE_SSLMODE", "disable")
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let output = outbox.args(["status", "--output", "json"]).output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test]
async fn a_function_follows_its_secret_to_a_new_address_within_half_a_minute() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let url = db.url_as("outbox_relay").await;
    let at = |port: u16| {
        let user = Url::parse(&url).unwrap().username().to_owned();
        json!({"username": user, "password": "secret", "port": port}).to_string()
    };
    let secret = Secret::holding(&at(9)).await;
    let mut command = relay(&url, "secret", &Queue::endpoint_url(), &endpoint);
    command.env("OUTBOX_DATABASE_SECRET_ARN", secret.arn()).env_remove("OUTBOX_DATABASE_PORT");
    let started = tokio::time::Instant::now();
    let relay = Function::start(command).await;
    let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "database_unreachable", "{error}");

    secret.put(&at(Url::parse(&url).unwrap().port().unwrap_or(5432))).await;
    while relay.invoke(&json!({}), MINUTE).await.is_err() {
        assert!(started.elapsed() < 2 * MINUTE, "{}", relay.process.output());
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    assert!(started.elapsed() >= Duration::from_secs(30), "it fetched the secret too often");
    assert_eq!(dispatched(&relay, &db).await, 3);
}

#[tokio::test]
async fn the_error_for_an_unreadable_secret_names_the_secret_and_the_cause() {
    let endpoint = Endpoint::start();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = format!("http://{}", silent.local_addr().unwrap());
    let not_a_login = Secret::holding("s3cret").await;
    let nowhere = "arn:aws:secretsmanager:us-east-1:000000000000:secret:nowhere-AbCdEf";
    for (secrets_at, arn, cause) in [
        (&Queue::endpoint_url(), nowhere, "ResourceNotFoundException"),
        (&Queue::endpoint_url(), not_a_login.arn(), "not a JSON object"),
        (&"http://127.0.0.1:9".to_owned(), nowhere, "Secrets Manager does not answer"),
        (&silent, nowhere, "Secrets Manager"),
    ] {
        let mut command = relay("postgres://127.0.0.1:9/shop", "secret", secrets_at, &endpoint);
        command.env("OUTBOX_DATABASE_SECRET_ARN", arn);
        command.env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "3");
        let relay = Function::start(command).await;
        let error = relay.invoke(&json!({}), Duration::from_secs(10)).await.unwrap_err();
        assert_eq!(error["errorType"], "database_credentials", "{error}");
        let text = error["errorMessage"].as_str().unwrap();
        assert!(text.contains(cause) && text.contains(arn), "{text}");
        assert!(!format!("{text}{}", relay.process.output()).contains("s3cret"), "{text}");
    }
}

#[tokio::test]
async fn missing_aws_credentials_fail_the_run_with_advice() {
    let endpoint = Endpoint::start();
    let arn = "arn:aws:secretsmanager:us-east-1:000000000000:secret:relay-AbCdEf";
    for (auth, more) in [
        ("iam", ("OUTBOX_DATABASE_USER", "relay")),
        ("secret", ("OUTBOX_DATABASE_SECRET_ARN", arn)),
    ] {
        let mut command = relay("postgres://127.0.0.1:9/shop", auth, endpoint.url(), &endpoint);
        command.env(more.0, more.1).env("AWS_EC2_METADATA_DISABLED", "true");
        command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
        let relay = Function::start(command).await;
        let error = relay.invoke(&json!({}), Duration::from_secs(10)).await.unwrap_err();
        assert_eq!(error["errorType"], "database_credentials", "{error}");
        let text = error["errorMessage"].as_str().unwrap();
        assert!(text.contains("AWS credentials") && text.contains("AWS_PROFILE"), "{text}");
    }
}

#[tokio::test]
async fn a_role_whose_credentials_cannot_be_fetched_is_not_called_missing() {
    let (endpoint, refusing) = (Endpoint::start(), TcpSocket::new_v4().unwrap());
    refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let away = format!("http://{}/role", refusing.local_addr().unwrap());
    for (variable, value, cause) in [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "/dev/null", "the route to STS"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &away, "the container's endpoint"),
    ] {
        let mut command = relay(&away, "iam", "", &endpoint);
        command.env("OUTBOX_DATABASE_USER", "relay").env(variable, value);
        command.env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "20");
        command.env("AWS_ROLE_ARN", "arn:aws:iam::000000000000:role/relay");
        command.env("AWS_ENDPOINT_URL_STS", &away).env("AWS_CONFIG_FILE", "/dev/null");
        command.env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null");
        command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
        let relay = Function::start(command).await;
        let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
        assert!(error["errorMessage"].as_str().unwrap().contains(cause), "{error}");
    }
}

#[tokio::test]
async fn iam_authentication_without_a_region_names_the_variable_to_set() {
    let endpoint = Endpoint::start();
    let mut command = relay("postgres://127.0.0.1:9/shop", "iam", "", &endpoint);
    command.env("OUTBOX_DATABASE_USER", "relay").env_remove("AWS_REGION");
    let relay = Function::start(command).await;
    let error = relay.invoke(&json!({}), Duration::from_secs(10)).await.unwrap_err();
    assert_eq!(error["errorType"], "database_credentials", "{error}");
    assert!(error["errorMessage"].as_str().unwrap().contains("set AWS_REGION"), "{error}");
}
