//! Sends with the plain SDK, for the peers that are part of this program.

use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::StalledStreamProtectionConfig;
use aws_sdk_sqs::types::{MessageAttributeValue, SendMessageBatchRequestEntry};
use uuid::Uuid;

pub(super) fn client(queue: &str) -> Client {
    let config = crate::endpoint::sdk_config(queue).into_builder();
    let as_the_relay = StalledStreamProtectionConfig::disabled();
    Client::new(&config.stalled_stream_protection(as_the_relay).build())
}

#[derive(Clone, Copy)]
pub(super) struct Outgoing<'a> {
    pub(super) message_id: Uuid,
    pub(super) body: &'a str,
    pub(super) group: Option<&'a str>,
}

/// Sends one request, with the attributes that the relay would set. Returns the broker's ids.
pub(super) async fn send_batch<'a>(
    client: &Client,
    queue: &str,
    messages: impl Iterator<Item = Outgoing<'a>>,
) -> anyhow::Result<Vec<String>> {
    let entries = messages.enumerate().map(|(index, Outgoing { message_id, body, group })| {
        SendMessageBatchRequestEntry::builder()
            .id(index.to_string())
            .message_body(body)
            .set_message_group_id(group.map(str::to_owned))
            .set_message_deduplication_id(group.map(|_| message_id.to_string()))
            .message_attributes("message_id", text(&message_id.to_string())?)
            .message_attributes("message_type", text("bench.made.v1")?)
            .message_attributes("content_type", text("application/json")?)
            .build()
    });
    let entries = entries.collect::<Result<Vec<_>, _>>()?;
    let answer =
        client.send_message_batch().queue_url(queue).set_entries(Some(entries)).send().await?;
    anyhow::ensure!(answer.failed.is_empty(), "the endpoint refused a message");
    Ok(answer.successful.into_iter().map(|accepted| accepted.message_id).collect())
}

fn text(value: &str) -> Result<MessageAttributeValue, aws_sdk_sqs::error::BuildError> {
    MessageAttributeValue::builder().data_type("String").string_value(value).build()
}
