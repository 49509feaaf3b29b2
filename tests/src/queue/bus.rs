//! A temporary event bus on the local stack.

use aws_sdk_eventbridge::Client;
use aws_sdk_eventbridge::types::Target;

use super::{Queue, name};
use crate::teardown;

/// The name of the bus's only rule, and of that rule's target.
const RULE: &str = "to-queue";

/// An event bus with a random name, deleted when dropped.
pub struct Bus {
    client: Client,
    name: String,
}

impl Bus {
    /// A bus that does not exist until [`create`](Self::create) is called.
    pub fn missing() -> Self {
        Self { client: Client::new(&Queue::sdk_config()), name: name("") }
    }

    /// Creates it, without rules.
    pub async fn create(self) -> Self {
        self.client.create_event_bus().name(&self.name).send().await.unwrap();
        self
    }

    /// Its ARN.
    pub fn arn(&self) -> String {
        format!("arn:aws:events:us-east-1:000000000000:event-bus/{}", self.name)
    }

    /// Delivers the events that match the pattern to that queue.
    pub async fn deliver_to(&self, queue: &Queue, pattern: &str) {
        let rule = self.client.put_rule().event_bus_name(&self.name).name(RULE);
        rule.event_pattern(pattern).send().await.unwrap();
        let target = Target::builder().id(RULE).arn(queue.arn().await).build().unwrap();
        let put = self.client.put_targets().event_bus_name(&self.name).rule(RULE);
        put.targets(target).send().await.unwrap();
    }
}

impl Drop for Bus {
    fn drop(&mut self) {
        let name = self.name.clone();
        teardown::wait_for(async move {
            let client = Client::new(&Queue::sdk_config());
            let _ = client.remove_targets().event_bus_name(&name).rule(RULE).ids(RULE).send().await;
            let _ = client.delete_rule().event_bus_name(&name).name(RULE).send().await;
            let _ = client.delete_event_bus().name(name).send().await;
        });
    }
}
