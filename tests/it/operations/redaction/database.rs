//! No secret leaks when the database is unreachable, is read-only or rejects the credentials.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Queue, Secret};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::process::Command;
use url::Url;

use super::canary::{Outputs, PASSWORD, SECRET, TOKEN};
use super::{
    VERBS, add_database_text, messages, on, run_programs, run_programs_with, with_password,
};

#[tokio::test]
async fn connection_and_privilege_errors_leak_no_password() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let wrong = with_password(&db.url(), PASSWORD);
    let mut elsewhere = Url::parse(&wrong).unwrap();
    elsewhere.set_port(Some(9)).unwrap();
    let mut unknown = Url::parse(&db.url()).unwrap();
    unknown.set_path("nowhere");
    let empty = Database::empty().await;
    let mut outputs = Outputs::default();
    for (url, mode, expected) in [
        (wrong.as_str(), "disable", "28P01"),
        (elsewhere.as_str(), "disable", "nothing listens there"),
        (wrong.as_str(), "require", "does not offer TLS"),
        (unknown.as_str(), "disable", "3D000"),
        (&empty.url(), "disable", "there is no outbox"),
        (&db.url_as("pg_monitor").await, "disable", "42501"),
    ] {
        let mut case_outputs = Outputs::default();
        run_programs(&mut case_outputs, |name| {
            let mut command = on(name, url, &endpoint);
            command.env("OUTBOX_DATABASE_SSLMODE", mode);
            command
        })
        .await;
        assert!(case_outputs.text().contains(expected), "no {expected} in {}", case_outputs.text());
        case_outputs.assert_clean();
        outputs.add(expected, case_outputs.text());
    }
    outputs.assert_clean();
}

#[tokio::test]
async fn errors_from_a_read_only_database_leak_no_payload() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let ids = messages(&db, 2, "orders").await;
    db.run(&format!(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = {}",
        ids[0]
    ))
    .await;
    let name: String = db.value("SELECT current_database()::text").await;
    db.run(&format!("ALTER DATABASE {name} SET default_transaction_read_only = on")).await;
    let mut outputs = Outputs::default();
    // These two verbs may retry for too long for a test. The functions run the same code with a
    // deadline.
    let waiting = ["relay", "purge"];
    let verbs: Vec<_> = VERBS.into_iter().filter(|verb| !waiting.contains(&verb[0])).collect();
    run_programs_with(&mut outputs, &verbs, |name| {
        let mut command = on(name, &db.url(), &endpoint);
        command.env("OUTBOX_DEADLINE_MARGIN_MS", "55000");
        command
    })
    .await;
    add_database_text(&db, &mut outputs).await;
    assert!(outputs.text().contains("25006"), "{}", outputs.text());
    outputs.assert_clean();
}

/// Replaces the database URL with separate settings for host, port and name, without credentials.
fn set_address_only(command: &mut Command, url: &str) {
    let url = Url::parse(url).unwrap();
    command
        .env_remove("OUTBOX_DATABASE_URL")
        .env("OUTBOX_DATABASE_HOST", url.host_str().unwrap())
        .env("OUTBOX_DATABASE_PORT", url.port().unwrap_or(5432).to_string())
        .env("OUTBOX_DATABASE_NAME", url.path().trim_start_matches('/'))
        .env("OUTBOX_DATABASE_SSLMODE", "disable")
        .env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "3");
}

/// Starts a fake Secrets Manager and returns its URL. Its error quotes the request with the session
/// token, as AWS does for a bad signature.
async fn echoing_secrets_manager() -> String {
    let text = format!(
        "The request signature we calculated does not match the signature you provided.\n\nThe Canonical \
         String for this request should have been\n'POST\n/\n\nx-amz-security-token:{TOKEN}\n'"
    );
    let body = json!({ "__type": "InvalidSignatureException", "message": text }).to_string();
    let answer = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: application/x-amz-json-1.1\r\nconnection: close\r\n\
         content-length: {}\r\n\r\n{body}",
        body.len()
    );
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let answer = answer.clone();
            tokio::spawn(async move {
                let mut request = vec![0; 16 * 1024];
                // The request is small enough for one read.
                let _ = stream.read(&mut request).await;
                let _ = stream.write_all(answer.as_bytes()).await;
            });
        }
    });
    url
}

#[tokio::test]
async fn an_unusable_database_secret_is_reported_without_its_value() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let user = Url::parse(&db.url_as("outbox_admin").await).unwrap().username().to_owned();
    let garbage = Secret::holding(SECRET).await;
    let no_password =
        Secret::holding(&json!({ "username": SECRET, "port": SECRET }).to_string()).await;
    let wrong = Secret::holding(&json!({ "username": user, "password": SECRET }).to_string()).await;
    let (local, echoing) = (Queue::endpoint_url(), echoing_secrets_manager().await);
    for (at, secret, expected) in [
        (&local, &garbage, "it is not a JSON object"),
        (&local, &no_password, "it has no"),
        (&local, &wrong, "28P01"),
        (&echoing, &wrong, "InvalidSignature"),
        (&"http://127.0.0.1:9".to_owned(), &wrong, "does not answer"),
    ] {
        let mut outputs = Outputs::default();
        run_programs_with(&mut outputs, &[&["status"]], |name| {
            let mut command = on(name, &db.url(), &endpoint);
            set_address_only(&mut command, &db.url());
            command
                .env("OUTBOX_DATABASE_AUTH", "secret")
                .env("OUTBOX_DATABASE_SECRET_ARN", secret.arn())
                .env("AWS_ENDPOINT_URL_SECRETS_MANAGER", at);
            command
        })
        .await;
        assert!(outputs.text().contains(expected), "no {expected} in {}", outputs.text());
        outputs.assert_clean();
    }
}

/// The token works as a password for 15 minutes, and contains the AWS session token.
#[tokio::test]
async fn a_rejected_iam_token_is_not_leaked() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let mut outputs = Outputs::default();
    run_programs(&mut outputs, |name| {
        let mut command = on(name, &db.url(), &endpoint);
        set_address_only(&mut command, &db.url());
        command.env("OUTBOX_DATABASE_AUTH", "iam").env("OUTBOX_DATABASE_USER", "outbox");
        command
    })
    .await;
    let text = outputs.text();
    assert!(text.contains("28P01") && !text.contains("X-Amz-Signature"), "{text}");
    outputs.assert_clean();
}
