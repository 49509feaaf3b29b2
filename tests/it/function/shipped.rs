//! Each function does its job over TLS, to the database and to AWS.
//!
//! `make check-release ONLY=zips` runs this test on the arm64 zips. `SHIPPED_FUNCTIONS` then names a folder with
//! a program for each function, in place of this build's.

use std::path::Path;

use outbox_runtime::{Program, Settings};
use outbox_tests::tls::{Authority, TlsProxy};
use outbox_tests::{Bucket, Function, Queue, Secret, program, program_at};
use rcgen::PKCS_RSA_SHA256;
use serde_json::{Value, json};
use url::Url;

use super::MINUTE;
use crate::database::connect::server::Server;

async fn run(name: &str, settings: &[(&str, String)], event: Value) -> Value {
    let mut command = match std::env::var_os("SHIPPED_FUNCTIONS") {
        Some(folder) => program_at(&Path::new(&folder).join(name)),
        None => program(name),
    };
    command.envs(settings.iter().cloned());
    Function::start(command).await.invoke(&event, 2 * MINUTE).await.unwrap()
}

/// By default, the TLS library aws-lc gathers entropy from CPU jitter, which slows every cold
/// start. `.cargo/config.toml` turns that off for every build in the checkout, including this
/// test's.
#[test]
fn the_functions_are_built_without_jitter_entropy() {
    assert_eq!(option_env!("AWS_LC_SYS_NO_JITTER_ENTROPY"), Some("1"));
}

#[tokio::test]
async fn the_functions_migrate_send_and_archive_over_tls() {
    // RDS and AWS's endpoints have RSA keys.
    let authority = Authority::signing_with(&PKCS_RSA_SHA256);
    let certificate = authority.certify("127.0.0.1", &PKCS_RSA_SHA256);
    let server = Server::start_with(&authority, &certificate, &[]).await;
    let aws = TlsProxy::to(&Queue::endpoint_url(), &certificate).await;
    let url = Url::parse(&server.url("127.0.0.1")).unwrap();
    let login = json!({ "username": url.username(), "password": url.password() }).to_string();
    let (queue, bucket, secret) =
        tokio::join!(Queue::standard(), Bucket::create(), Secret::holding(&login));
    let ca_file = server.ca_file();
    let connect = async |url: &Url| {
        let vars = [("OUTBOX_DATABASE_URL", url.as_str()), ("OUTBOX_DATABASE_CA_FILE", &ca_file)];
        let database = Settings::from_vars(Program::Purge, vars).unwrap().database;
        outbox_runtime::connect(&database).await.unwrap()
    };
    let create = "CREATE DATABASE shop TEMPLATE template0 ENCODING UTF8";
    connect(&url).await.batch_execute(create).await.unwrap();
    let url = url.join("shop").unwrap();
    let settings = [
        ("AWS_ENDPOINT_URL", format!("https://127.0.0.1:{}", aws.port)),
        ("SSL_CERT_FILE", server.ca_file()),
        ("OUTBOX_DATABASE_URL", url.to_string()),
        ("OUTBOX_DATABASE_SSLMODE", "verify-full".to_owned()),
        ("OUTBOX_DATABASE_CA_FILE", server.ca_file()),
        ("OUTBOX_MIGRATION_SECRET_ARN", secret.arn().to_owned()),
        ("OUTBOX_DESTINATIONS", json!({ "orders": queue.url() }).to_string()),
        ("OUTBOX_ARCHIVE", bucket.archive_url()),
        ("OUTBOX_RETENTION_HOURS", "0".to_owned()),
    ];

    let migrated = run("admin", &settings, json!({ "command": "migrate" })).await;
    assert_eq!(migrated["ready"], true, "{migrated}");

    let enqueue = "SELECT outbox.enqueue('orders', 't', i::text) FROM generate_series(1, 25) AS i";
    connect(&url).await.batch_execute(enqueue).await.unwrap();
    assert_eq!(run("relay", &settings, json!({})).await["dispatched"], 25);
    let received = queue.received(25).await;
    let mut bodies: Vec<u32> = received.iter().map(|it| it.body.parse().unwrap()).collect();
    bodies.sort_unstable();
    assert_eq!(bodies, (1..=25).collect::<Vec<_>>());

    assert_eq!(run("purge", &settings, json!({})).await["purged"], 25);
    assert_eq!(bucket.objects().await.values().flatten().count(), 25);
}
