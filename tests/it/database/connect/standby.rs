//! A server whose synchronous standby is gone. Each commit waits, and neither a timeout nor a
//! closed socket ends its session.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::time::Duration;

use outbox_runtime::connect;
use outbox_store::Schema;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Function, eventually};
use rcgen::PKCS_ECDSA_P256_SHA256;
use serde_json::json;

use super::server::{Authority, Server};
use super::{CA_FILE, database};
use crate::function::set_up;

const WAITING: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
const CLAIMED: &str = "SELECT count(*) FROM outbox.message WHERE locked_until IS NOT NULL";

async fn a_claim_that_times_out_leaves_no_session(settings: &[(&str, &str)]) {
    let authority = Authority::new();
    let certificate = authority.certify("localhost", &PKCS_ECDSA_P256_SHA256);
    let no_standby = ["synchronous_standby_names=gone", "synchronous_commit=local"];
    let server = Server::start_with(&authority, &certificate, &no_standby).await;
    let (url, ca_file) = (server.url("localhost"), server.ca_file());
    let mut client = connect(&database(&url, &[(CA_FILE, &ca_file)])).await.unwrap();
    outbox_store::migrate(&mut client, &Schema::default()).await.unwrap();
    let count = async |sql| client.query_one(sql, &[]).await.unwrap().get::<_, i64>(0);

    // Only the transaction of a claim waits for the standby.
    let arrange = "
        CREATE FUNCTION wait_for_standby() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN SET LOCAL synchronous_commit = on; RETURN NULL; END';
        CREATE TRIGGER wait_for_standby AFTER UPDATE ON outbox.message FOR EACH ROW EXECUTE FUNCTION wait_for_standby();
        SELECT outbox.enqueue('orders', 't', '{}')";
    client.batch_execute(arrange).await.unwrap();
    let endpoint = Endpoint::start();
    let mut command = set_up("relay", &url, &endpoint);
    let destinations = json!({ "orders": endpoint.queue_url("orders") }).to_string();
    command.envs([(CA_FILE, &ca_file), ("OUTBOX_DESTINATIONS", &destinations)]);
    command.env("OUTBOX_DEADLINE_MARGIN_MS", "6000").envs(settings.iter().copied());
    let relay = Function::start(command).await;

    // On a slow machine, an invocation may run out of time before it claims.
    let time_out_in_claim = async || {
        let answer = relay.invoke(&json!({}), Duration::from_secs(10)).await;
        (count(WAITING).await + count(CLAIMED).await > 0).then_some(answer)
    };
    let answer = eventually("a claim that waits", time_out_in_claim).await;
    relay.process.freeze();
    assert_eq!(answer.unwrap_err()["errorType"], "timeout");
    eventually("the session to end", async || (count(WAITING).await == 0).then_some(())).await;
    assert_eq!(endpoint.calls(), 0, "the standby never had the claim");
}

#[tokio::test]
async fn a_claim_that_times_out_is_cancelled_before_the_function_is_frozen() {
    Box::pin(a_claim_that_times_out_leaves_no_session(&[])).await;
}

#[tokio::test]
async fn with_sources_a_claim_that_times_out_is_cancelled_too() {
    let sources = [("OUTBOX_SOURCES", r#"[{"name": "acme", "schema": "outbox"}]"#)];
    Box::pin(a_claim_that_times_out_leaves_no_session(&sources)).await;
}
