//! Row security hides messages without an error, so the relay must raise the alarm itself.

use outbox_tests::eventually;
use serde_json::json;

use super::host::Host;
use super::scene::{SENT, Scene};
use crate::function::MINUTE;

const HAS_FAILED: &str = "SELECT EXISTS (SELECT FROM outbox.run WHERE error_code = 'rows_hidden')";
const CLAIMS_TO_BE_DRAINED: &str = r#"SELECT EXISTS (SELECT FROM outbox.run
    WHERE report @> '{"drained": true}' OR report @> '{"oldest_due_seconds": 0}')"#;

check!(a_relay_that_may_miss_messages_raises_the_alarm_and_sends_those_that_it_sees);
async fn a_relay_that_may_miss_messages_raises_the_alarm_and_sends_those_that_it_sees(
    scene: &Scene,
) {
    let hide_one = "SELECT outbox.enqueue('audit', 't', '{}');
        ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
        CREATE POLICY workers ON outbox.message USING (destination = 'orders')";
    scene.db.run(hide_one).await;
    let host = scene.start(scene.command()).await;

    match &host {
        _ if !scene.has_sources() => {
            let error = host.failed_run().await;
            assert!(error.contains("CREATE POLICY"), "{error}");
        }
        Host::Service(service) => service.reaches("outbox_sources_unvisited", 1).await,
        Host::Function(function) => {
            let report = function.invoke(&json!({}), MINUTE).await.unwrap();
            assert_eq!(report["failed_sources"], json!(["outbox"]));
        }
    }
    eventually("a failed run", async || scene.db.value::<bool>(HAS_FAILED).await.then_some(()))
        .await;

    let n_visible = scene.enqueue(2).await;
    host.run_until("the visible messages", async || scene.count(SENT).await == n_visible).await;
    host.stop().await;
    assert!(!scene.db.value::<bool>(CLAIMS_TO_BE_DRAINED).await);
}

check!(an_open_policy_raises_no_alarm);
async fn an_open_policy_raises_no_alarm(scene: &Scene) {
    let open = "ALTER TABLE $schema.message ENABLE ROW LEVEL SECURITY;
        CREATE POLICY workers ON $schema.message TO outbox_relay USING (true)";
    scene.run_in_each(open).await;
    scene.enqueue(1).await;
    let host = scene.start(scene.command()).await;
    scene.drain(&host).await;
    host.stop_without_failures().await;
    assert!(!scene.db.value::<bool>(HAS_FAILED).await);
}
