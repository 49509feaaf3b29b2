//! A relay, set up as in the Lambda function, that runs until nothing is left.

use std::collections::HashMap;

use outbox_engine::Relay;
use outbox_publish::AwsPublisher;
use outbox_runtime::settings::RelaySettings;
use outbox_runtime::{Program, Settings};
use outbox_store::{Schema, Store};
use tokio_util::sync::CancellationToken;

use crate::endpoint::sdk_config;
use crate::load::DESTINATION;

/// Returns how many messages it has sent.
pub(super) async fn drain(database_url: &str, queue_url: &str) -> anyhow::Result<u64> {
    let vars = HashMap::from([
        ("OUTBOX_DATABASE_URL", format!("{database_url}?sslmode=disable")),
        ("OUTBOX_DESTINATIONS", serde_json::json!({ DESTINATION: queue_url }).to_string()),
        ("OUTBOX_BATCH_SIZE", "500".to_owned()),
        ("OUTBOX_CONCURRENCY", "16".to_owned()),
    ]);
    let settings = Settings::from_vars(Program::Relay, vars)?;
    let pool = outbox_runtime::pool(&settings.database)?;
    let store = Store::new(pool, Schema::new(settings.schema)?).owning_its_pool();
    let RelaySettings { destinations, policy, .. } = settings.relay;
    let publisher = AwsPublisher::new(&sdk_config(queue_url));
    let claimed_by = outbox_runtime::claimed_by(Program::Relay);
    let relay = Relay::new(store, publisher, destinations, policy, claimed_by);
    Ok(relay.run(None, &CancellationToken::new()).await?.dispatched)
}
