//! Several hosts, and a host with several addresses: one that is dead hides nothing about another.

use std::collections::HashSet;

use outbox_runtime::{connect, pool};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Process, Queue, Resolver, Secret};
use serde_json::json;
use tokio::net::TcpListener;
use url::Url;

use super::{MODE, PASSWORD, database, failure, with_password};
use crate::cli;
use crate::database::pooler::PgBouncer;
use crate::function::{self, MINUTE};

/// Each has one address where the server listens, and one where nothing does.
const HALF_DEAD: [&str; 2] = ["dead-first.test", "dead-last.test"];

const IDLE: (&str, &str) = ("OUTBOX_DATABASE_IDLE_SECONDS", "600");

fn at_host(url: &str, host: &str) -> Url {
    let mut url = Url::parse(url).unwrap();
    url.set_host(Some(host)).unwrap();
    url
}

/// The URL with another server before its own, and with that one behind it.
fn in_either_order(url: &str, other: &str) -> [String; 2] {
    let parsed = Url::parse(url).unwrap();
    let own = format!("{}:{}", parsed.host().unwrap(), parsed.port().unwrap());
    [format!("{other},{own}"), format!("{own},{other}")].map(|both| url.replace(&own, &both))
}

#[tokio::test]
async fn with_one_dead_address_a_wrong_password_database_or_tls_mode_is_named() {
    let (db, resolver) = (Database::fresh().await, Resolver::build().await);
    for host in HALF_DEAD {
        let url = at_host(&db.url(), host);
        for (url, mode, code, named) in [
            (url.to_string(), "disable", 0, ""),
            (with_password(url.as_str(), PASSWORD), "disable", 3, "the user and the password"),
            (url.join("nowhere").unwrap().into(), "disable", 3, "the name of the database"),
            (url.to_string(), "require", 3, "does not offer TLS"),
        ] {
            let mut command = cli::command(&url, &["list"]);
            resolver.serve(command.env(MODE, mode));
            let ended = Process::start(command).ended().await;
            assert!(ended.code == Some(code) && ended.output.contains(named), "{}", ended.output);
        }
    }
}

#[tokio::test]
async fn with_one_dead_address_a_rotated_secret_is_fetched() {
    let (endpoint, resolver) = (Endpoint::start(), Resolver::build().await);
    for host in HALF_DEAD {
        let db = Database::fresh().await;
        let mut url = at_host(&db.url_as("outbox_relay").await, host);
        let user = url.username().to_owned();
        let login = |password| json!({ "username": user, "password": password }).to_string();
        let secret = Secret::holding(&login("secret")).await;
        url.set_password(None).unwrap();
        let mut command = function::set_up("relay", url.as_str(), &endpoint);
        command.envs([(MODE, "disable"), ("OUTBOX_DATABASE_AUTH", "secret")]);
        command.env("OUTBOX_DATABASE_SECRET_ARN", secret.arn());
        resolver.serve(command.env("AWS_ENDPOINT_URL_SECRETS_MANAGER", Queue::endpoint_url()));
        let relay = Function::start(command).await;
        relay.invoke(&json!({}), MINUTE).await.unwrap();

        db.run(&format!("ALTER ROLE {user} PASSWORD 'rotated'")).await;
        secret.put(&login("rotated")).await;
        db.run(&format!("SELECT pg_terminate_backend(pid, 10000) {}", function::SESSIONS)).await;
        db.pending(3).await;
        assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 3, "{host}");
    }
}

/// With the idle timeout, a refused connection alone would be tried again for 40 seconds.
#[tokio::test]
async fn a_refused_login_is_reported_at_once_although_another_host_may_be_resuming() {
    let db = Database::empty().await;
    for url in in_either_order(&with_password(&db.url(), PASSWORD), "127.0.0.2:1") {
        assert_eq!(failure(&url, &[IDLE]).await.code(), "database_sign_in");
    }
}

#[tokio::test]
async fn with_one_dead_host_the_idle_timeout_that_a_pooler_refuses_is_dropped() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    for url in in_either_order(&pgbouncer.url(&url), "127.0.0.2:1") {
        let client = pool(&database(&url, &[IDLE])).unwrap().get().await.unwrap();
        client.batch_execute("SELECT 1").await.unwrap();
    }
}

#[tokio::test]
async fn a_host_that_hangs_leaves_time_for_the_next_and_does_not_hide_its_answer() {
    let db = Database::empty().await;
    let hung = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hung = hung.local_addr().unwrap().to_string();
    let open = async |url: &str| {
        connect(&database(url, &[("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "12")])).await
    };
    let [first, _] = in_either_order(&db.url(), &hung);
    let [wrong_first, wrong_last] = in_either_order(&with_password(&db.url(), PASSWORD), &hung);
    let (right, wrong_first, wrong_last) =
        tokio::join!(open(&first), open(&wrong_first), open(&wrong_last));
    right.unwrap();
    for wrong in [wrong_first, wrong_last] {
        assert_eq!(wrong.unwrap_err().code(), "database_sign_in");
    }
}

#[tokio::test]
async fn a_host_that_ran_out_of_time_is_reported_rather_than_a_dead_one() {
    const LIMIT: &str = "OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS";
    let hung = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("postgres://u@{}/shop", hung.local_addr().unwrap());
    for url in in_either_order(&url, "127.0.0.2:1") {
        let mut command = cli::command(&url, &["list"]);
        command.env(LIMIT, "1");
        let ended = Process::start(command).ended().await;
        assert!(ended.output.contains(LIMIT), "{}", ended.output);
    }
}

#[tokio::test]
async fn a_read_only_host_is_reported_rather_than_a_dead_one() {
    let db = Database::empty().await;
    db.run(&format!("ALTER DATABASE {} SET default_transaction_read_only = on", db.name())).await;
    for url in in_either_order(&db.url(), "127.0.0.2:1") {
        let error = failure(&format!("{url}?targetServerType=primary"), &[]).await;
        assert!(error.to_string().contains("it is read-only"), "{error}");
    }
}

/// By chance, one host would be first in all 40 attempts once in 2^39 runs.
#[tokio::test]
async fn load_balance_hosts_tries_the_hosts_in_random_order() {
    // They fail differently, and the error is that of the last.
    let url = "postgres://u@%2Fnowhere,%2Fdev%2Fnull/shop?load_balance_hosts=random";
    let mut errors = HashSet::new();
    for _ in 0..40 {
        errors.insert(connect(&database(url, &[])).await.unwrap_err().to_string());
    }
    assert_eq!(errors.len(), 2, "{errors:?}");
}
