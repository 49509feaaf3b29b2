//! The relay function's peak memory with large messages.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, ScriptedS3};
use serde_json::json;

use super::{MINUTE, relay};

/// The process's peak resident memory, in MiB.
fn peak_mib(process: i32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim().strip_suffix(" kB").unwrap().trim().parse::<u64>().unwrap() / 1024
}

/// The 150 messages fit one batch by count, but together they exceed the function's memory.
#[tokio::test]
async fn a_function_of_128_mb_relays_messages_of_a_megabyte_each() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let memory = [("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "128")];
    let relay = relay(&db.url(), &endpoint, &memory).await;
    db.insert(150, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i % 20 END").await;
    db.set_payloads("repeat('0123456789', 100000)", "true").await;

    let report = relay.invoke(&json!({}), 3 * MINUTE).await.unwrap();
    assert_eq!((&report["dispatched"], &report["drained"]), (&json!(150), &json!(true)));
    let peak = peak_mib(relay.process.id());
    assert!(peak < 128, "{peak} MiB");
}

/// The largest payload that `outbox.destination` can allow, with the template's memory size.
#[tokio::test]
async fn a_function_of_256_mb_relays_messages_of_16_mib_through_s3() {
    let (db, endpoint, s3) = (Database::fresh().await, Endpoint::start(), ScriptedS3::start());
    let orders = json!({
        "target": endpoint.queue_url("orders"), "claim_check": "s3://my-bucket/outbox",
    });
    let destinations = json!({ "orders": orders }).to_string();
    let settings = [
        ("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "256"),
        ("AWS_ENDPOINT_URL_S3", s3.url()),
        ("OUTBOX_DESTINATIONS", &destinations),
    ];
    let relay = relay(&db.url(), &endpoint, &settings).await;
    db.insert(8, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
    db.set_payloads("repeat('0123456789', 1677000)", "true").await;

    let report = relay.invoke(&json!({}), 3 * MINUTE).await.unwrap();
    assert_eq!((&report["dispatched"], &report["drained"]), (&json!(8), &json!(true)), "{report}");
    assert!(s3.contents().values().all(|body| body.len() == 16_770_000));
    assert_eq!(s3.contents().len(), 8);
    let peak = peak_mib(relay.process.id());
    assert!(peak < 256, "{peak} MiB");
}
