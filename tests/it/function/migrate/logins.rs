//! The functions' logins, on a server that logs every statement and takes any token from the login
//! `iam_admin`.

use outbox_tests::server::{fresh_directory, write};
use outbox_tests::{Secret, eventually};
use serde_json::json;
use tokio_postgres::{Client, NoTls};
use url::Url;

use super::{IAM, admin, assert_refused, deploy, migrate};
use crate::database::connect::server::{Authority, Server};
use crate::function::MINUTE;

pub(super) struct Rds {
    _server: Server,
    pub(super) owner_url: Url,
    pub(super) client: Client,
}

impl Rds {
    pub(super) async fn start() -> Self {
        let directory = fresh_directory("hba").await;
        let file = directory.join("hba.conf").display().to_string();
        let rules = "host shop iam_admin all trust
                     host shop,template1 all all scram-sha-256
                     host postgres master all scram-sha-256\n";
        write(&file, rules).await;
        let authority = Authority::new();
        let certificate = authority.certify("localhost", &rcgen::PKCS_ECDSA_P256_SHA256);
        let settings = [&*format!("hba_file={file}"), "logging_collector=on", "log_statement=all"];
        let server = Server::start_with(&authority, &certificate, &settings).await;
        std::fs::remove_dir_all(directory).unwrap();

        let url = |name| Url::parse(&server.url("127.0.0.1")).unwrap().join(name).unwrap();
        let (client, connection) =
            tokio_postgres::connect(url("template1").as_str(), NoTls).await.unwrap();
        tokio::spawn(connection);
        client
            .batch_execute("CREATE DATABASE shop TEMPLATE template0 ENCODING UTF8")
            .await
            .unwrap();
        client.batch_execute("CREATE ROLE rds_iam").await.unwrap();
        Self { owner_url: url("shop"), client, _server: server }
    }

    pub(super) fn url_as(&self, user: &str) -> String {
        format!("postgres://{user}@127.0.0.1:{}/shop", self.owner_url.port().unwrap())
    }

    pub(super) async fn text(&self, query: &str) -> String {
        self.client.query_one(query, &[]).await.unwrap().get(0)
    }
}

#[tokio::test]
async fn migrate_reports_ready_if_the_new_iam_login_can_sign_in() {
    let rds = Rds::start().await;
    let (function, _secret) = admin(&rds.url_as("iam_admin"), rds.owner_url.as_str(), &IAM).await;
    let done = migrate(&function).await.unwrap();
    assert_eq!(done["ready"], true, "{done}");
    deploy(&function).await.unwrap();
}

#[tokio::test]
async fn logins_are_created_from_secrets_and_no_password_is_shown_or_changed() {
    let rds = Rds::start().await;
    let login = |user: &str, end: &str| {
        json!({ "username": user, "password": format!("cAnArY{end}") }).to_string()
    };
    let of_relay = Secret::holding(&login("The \"relay\"", "'\\ ü")).await;
    let of_admin = Secret::holding(&login("operator", "1")).await;
    let settings = [
        ("OUTBOX_DATABASE_AUTH", "secret"),
        ("OUTBOX_DATABASE_SSLMODE", "disable"),
        ("OUTBOX_DATABASE_SECRET_ARN", of_admin.arn()),
        ("OUTBOX_MIGRATION_RELAY_SECRET_ARN", of_relay.arn()),
    ];
    let (function, _secret) = admin(&rds.url_as("unused"), rds.owner_url.as_str(), &settings).await;
    let check = json!({ "command": "migrate", "check": true });
    let planned = function.invoke(&check, MINUTE).await.unwrap();
    let done = migrate(&function).await.unwrap();
    assert_eq!((&done["ready"], &done["logins"]), (&json!(true), &planned["logins"]), "{done}");
    let roles = "SELECT string_agg(rolname || ': ' || roleid::regrole, ', ' ORDER BY member)
                 FROM pg_auth_members JOIN pg_roles AS r ON r.oid = member WHERE rolcanlogin";
    assert_eq!(rds.text(roles).await, "The \"relay\": outbox_relay, operator: outbox_admin");

    let hashes = "SELECT string_agg(rolpassword, ' ' ORDER BY oid) FROM pg_authid";
    let before = rds.text(hashes).await;
    assert_eq!(deploy(&function).await.unwrap()["changed"], 0);
    rds.client.batch_execute(r#"REVOKE outbox_relay FROM "The ""relay""""#).await.unwrap();
    of_relay.put(&login("The \"relay\"", "2")).await;
    assert_refused(deploy(&function).await, "not_ready", "the secret's password");
    assert_eq!(rds.text(hashes).await, before);
    of_relay.put("cAnArY").await;
    assert_refused(deploy(&function).await, "database_credentials", of_relay.arn());

    let server_log = eventually("the server's log", async || {
        let log = rds.text("SELECT pg_read_file(pg_current_logfile())").await;
        log.contains("password authentication failed").then_some(log)
    })
    .await;
    assert!(server_log.contains("PASSWORD 'SCRAM-SHA-256$") && !server_log.contains("cAnArY"));
    let shown = format!("{planned}{done}{}", function.process.output());
    assert!(!shown.contains("cAnArY") && !shown.contains("SCRAM-SHA-256$"), "{shown}");
}
