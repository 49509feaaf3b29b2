//! The service reloads its destinations file when the file changes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::{Database, eventually};
use serde_json::json;
use tokio::process::Command;
use uuid::Uuid;

use super::Service;
use crate::function::set_up;

const BROKEN: &str = "destinations file is broken, so the old destinations stay in force";

/// A folder as Kubernetes lays out a mounted `ConfigMap`.
struct Volume(PathBuf);

impl Volume {
    fn with(text: &str) -> Self {
        let volume = Self(std::env::temp_dir().join(format!("outbox-volume-{}", Uuid::new_v4())));
        volume.swap(text);
        symlink("..data/destinations.json", volume.file()).unwrap();
        volume
    }

    fn file(&self) -> PathBuf {
        self.0.join("destinations.json")
    }

    /// Writes a new folder, and points the link `..data` at it.
    fn swap(&self, text: &str) {
        let version = self.0.join(format!("..{}", Uuid::new_v4()));
        fs::create_dir_all(&version).unwrap();
        fs::write(version.join("destinations.json"), text).unwrap();
        symlink(version, self.0.join("..data_tmp")).unwrap();
        fs::rename(self.0.join("..data_tmp"), self.0.join("..data")).unwrap();
    }

    fn relay(&self, db: &Database, endpoint: &Endpoint) -> Command {
        let mut command = set_up("outbox", &db.url(), endpoint);
        command.env_remove("OUTBOX_DESTINATIONS").env("OUTBOX_DESTINATIONS_FILE", self.file());
        command
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.0);
    }
}

#[tokio::test]
async fn a_reload_with_a_request_in_flight_sends_every_message_once_and_in_order() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let to = |queue| json!({ "orders": endpoint.queue_url(queue) }).to_string();
    let volume = Volume::with(&to("old.fifo"));
    let gate = Gate::closed();
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    db.insert(30, "'orders'", "'customer-7'").await;
    let service = Service::start(volume.relay(&db, &endpoint)).await;
    endpoint.calls_reached(1).await;
    volume.swap(&to("new.fifo"));
    service.logs("destinations changed, switching after the requests in flight finish").await;
    gate.open();
    service.reaches("outbox_published_messages_total", 30).await;
    service.reaches("outbox_destinations_reloads_total", 1).await;

    let received = endpoint.received();
    let found: Vec<_> =
        received.iter().map(|it| (it.body.clone(), it.target.ends_with("old.fifo"))).collect();
    assert_eq!(found, (1..=30).map(|n| (format!(r#"{{"n": {n}}}"#), n == 1)).collect::<Vec<_>>());
    assert_eq!(db.value::<i32>("SELECT max(attempts) FROM outbox.message").await, 1);
}

#[tokio::test]
async fn a_broken_or_missing_file_leaves_the_old_destinations_in_force_until_it_is_fixed() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let only = |name: &str| json!({ name: endpoint.queue_url(name) }).to_string();
    let volume = Volume::with(&only("orders"));
    let service = Service::start(volume.relay(&db, &endpoint)).await;
    service.logs("relay started").await;
    let is_refused_with = async |reason: &str| {
        let has_reason =
            |line: &serde_json::Value| line["error"].as_str().unwrap().contains(reason);
        eventually(reason, || async { service.process.logged(BROKEN).filter(has_reason) }).await
    };

    fs::write(volume.file(), r#"{"orders": "#).unwrap();
    assert_eq!(is_refused_with("not a JSON object").await["level"], "ERROR");
    service.reaches("outbox_destinations_file_broken", 1).await;
    fs::remove_file(volume.0.join("..data")).unwrap();
    is_refused_with("cannot be read").await;
    db.pending(1).await;
    db.insert(1, "'invoices'", "NULL").await;
    service.reaches("outbox_published_messages_total", 1).await;
    service.reaches("outbox_unknown_destinations", 1).await;
    assert_eq!(service.process.output().matches("cannot be read").count(), 1);

    volume.swap(&only("invoices"));
    service.reaches("outbox_published_messages_total", 2).await;
    service.reaches("outbox_destinations_file_broken", 0).await;
    let metrics = service.metrics().await;
    assert!(metrics.contains("\"invoices\"") && !metrics.contains("\"orders\""), "{metrics}");
}

#[tokio::test]
async fn a_new_destination_that_needs_a_region_is_refused_if_none_is_set() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let volume = Volume::with(&json!({ "orders": endpoint.topic_arn("orders") }).to_string());
    let mut command = volume.relay(&db, &endpoint);
    command.env_remove("AWS_REGION").env("AWS_CONFIG_FILE", "/dev/null");
    let service = Service::start(command).await;
    service.logs("relay started").await;
    volume.swap(&json!({ "orders": endpoint.queue_url("orders") }).to_string());
    let line = service.logs(BROKEN).await;
    assert!(line["error"].as_str().unwrap().contains("AWS_REGION"), "{line}");
}
