//! A running relay follows a destination's kept target without a restart.

use outbox_tests::Process;
use serde_json::{Value, json};
use tokio::process::Command;

use super::scene::{Scene, UNTOUCHED};
use crate::cli;

/// Targets in an account that is not the emulators'.
fn target(scene: &Scene) -> &'static str {
    if scene.has_sources() {
        "arn:aws:sns:us-east-1:111122223333:orders-{source}"
    } else {
        "arn:aws:sns:us-east-1:111122223333:orders"
    }
}

fn relay(scene: &Scene) -> Command {
    let mut command = scene.command();
    command.env("OUTBOX_DESTINATIONS", json!({ "orders": target(scene) }).to_string());
    command
}

async fn holds_in_each(scene: &Scene, condition: &str) -> bool {
    let mut holds = true;
    for schema in scene.schemas {
        let sql = format!("SELECT EXISTS (SELECT FROM {schema}.destination WHERE {condition})");
        holds &= scene.db.value::<bool>(&sql).await;
    }
    holds
}

check!(a_relay_stops_when_its_database_is_replaced_and_goes_on_after_an_acceptance);
async fn a_relay_stops_when_its_database_is_replaced_and_goes_on_after_an_acceptance(
    scene: &Scene,
) {
    scene.enqueue(1).await;
    let host = scene.start(relay(scene)).await;
    scene.drain(&host).await;

    let as_in_a_clone = "UPDATE $schema.destination SET kept_target = kept_target || '-live'";
    scene.run_in_each(as_in_a_clone).await;
    host.run_until("the refusal", async || holds_in_each(scene, "lacks_relay").await).await;
    let n_waiting = scene.enqueue(2).await;
    scene.run_in_each("UPDATE $schema.destination SET refused_target = NULL").await;
    host.run_until("the next poll", async || {
        holds_in_each(scene, "refused_target IS NOT NULL").await
    })
    .await;
    assert_eq!(scene.count(UNTOUCHED).await, n_waiting);

    let mut accept = cli::command(
        &scene.db.url(),
        &["resume", "orders", "--reason", "staging", "--target", target(scene), "--yes"],
    );
    if scene.has_sources() {
        let sources: Value =
            scene.schemas.iter().map(|it| json!({ "name": it, "schema": it })).collect();
        accept.arg("--all-sources").env("OUTBOX_SOURCES", sources.to_string());
    }
    let ended = Process::start(accept).ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    scene.drain(&host).await;
    assert!(host.stop().await.contains("target_refused"));
}

check!(an_idle_relay_ends_the_report_of_a_refusal);
async fn an_idle_relay_ends_the_report_of_a_refusal(scene: &Scene) {
    let host = scene.start(relay(scene)).await;
    let is_served =
        async || holds_in_each(scene, "kept_target IS NOT NULL AND NOT lacks_relay").await;
    host.run_until("the first target", is_served).await;
    let other =
        "SELECT $schema.keep_targets('{orders}', '{arn:aws:sns:us-east-1:111122223333:other}')";
    host.run_until("a promise", async || {
        let is_promised = holds_in_each(scene, "served_until > now() AND NOT lacks_relay").await;
        scene.run_in_each(other).await; // It skips a locked row, so one call may not do.
        is_promised
    })
    .await;
    host.stop_without_failures().await;
}
