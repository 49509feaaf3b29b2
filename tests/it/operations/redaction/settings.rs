//! A secret doesn't leak if it is put into the wrong setting, or a misspelt one.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Function, Process};
use serde_json::json;

use super::canary::{Outputs, PASSWORD, SECRET};
use super::on;

/// Asserts that the relay rejects this setting, and collects the output of the relay and the CLI.
async fn refused(outputs: &mut Outputs, name: &str, value: &str) {
    let endpoint = Endpoint::start();
    let mut relay = on("relay", &url(), &endpoint);
    relay.env(name, value);
    let ended = Function::refused(relay).await;
    assert_eq!(ended.code, Some(1), "{name}={value}: {}", ended.output);
    assert!(ended.output.contains(name), "{name}={value}: {}", ended.output);
    outputs.add(format!("the relay with {name}={value}"), ended.output);
    let mut outbox = on("outbox", &url(), &endpoint);
    outbox.args(["doctor"]).env(name, value);
    outputs.add(format!("outbox with {name}={value}"), Process::start(outbox).ended().await.output);
}

/// A valid database URL with a password, which the tests also put into other settings.
fn url() -> String {
    format!("postgres://app:{PASSWORD}@127.0.0.1:9/shop")
}

#[tokio::test]
async fn an_invalid_setting_is_reported_without_the_secret_in_it() {
    let login = json!({ "username": "app", "password": SECRET }).to_string();
    let mut outputs = Outputs::default();
    for bad in [
        format!("mysql://app:{PASSWORD}@db/shop"),
        format!("postgres://app:{PASSWORD}@db:port/shop"),
        format!("postgres://app:pass@{PASSWORD}@db/shop"),
        format!("postgres://app:a?{PASSWORD}@db/shop?sslmode={PASSWORD}"),
        format!("postgres://app:x@db/shop?password={PASSWORD}&nonsense={PASSWORD}"),
        login.clone(),
    ] {
        refused(&mut outputs, "OUTBOX_DATABASE_URL", &bad).await;
    }
    for name in ["HOST", "PORT", "SSLMODE", "AUTH", "PASSWORD", "PASWORD"] {
        refused(&mut outputs, &format!("OUTBOX_DATABASE_{name}"), &url()).await;
    }
    for name in ["SCHEMA", "LOG_LEVEL", "METRICS_NAMESPACE", "ARCHIVE", "DESTINATIONS"] {
        refused(&mut outputs, &format!("OUTBOX_{name}"), &url()).await;
    }
    for name in ["DATABASE_AUTH", "DATABASE_SECRET_ARN", "BATCH_SIZE", "DESTINATIONS_FILE"] {
        refused(&mut outputs, &format!("OUTBOX_{name}"), &login).await;
    }
    let target = "arn:aws:sqs:us-east-1:000000000000:orders";
    for bad in [
        json!({ "target": format!("https://app:{PASSWORD}@sqs/1/q") }),
        json!({ "target": url() }),
        json!({ "target": target, "max_bytes": PASSWORD }),
        json!({ "target": target, "fair": PASSWORD }),
        json!({ "target": target, "on_dead": PASSWORD }),
        json!(PASSWORD),
    ] {
        refused(&mut outputs, "OUTBOX_DESTINATIONS", &json!({ "orders": bad }).to_string()).await;
    }
    outputs.assert_clean();
}

/// If the URL were accepted, its password would appear in every connection error.
#[tokio::test]
async fn a_url_given_as_database_name_user_or_host_is_rejected_at_startup() {
    let endpoint = Endpoint::start();
    let url = format!("postgres://app:{PASSWORD}@127.0.0.1:9/shop");
    for name in ["OUTBOX_DATABASE_NAME", "OUTBOX_DATABASE_USER", "OUTBOX_DATABASE_HOST"] {
        let mut relay = on("relay", &url, &endpoint);
        relay.env_remove("OUTBOX_DATABASE_URL").envs([
            ("OUTBOX_DATABASE_HOST", "127.0.0.1"),
            ("OUTBOX_DATABASE_NAME", "shop"),
            ("OUTBOX_DATABASE_USER", "app"),
            ("OUTBOX_DATABASE_PASSWORD", PASSWORD),
        ]);
        relay.env(name, &url);
        let ended = Function::refused(relay).await;
        let mut outputs = Outputs::default();
        assert!(
            ended.output.contains(&format!("{name}: the value (not shown)")),
            "{}",
            ended.output
        );
        outputs.add("the relay", ended.output);
        outputs.assert_clean();
    }
}
