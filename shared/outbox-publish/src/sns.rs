//! `PublishBatch`: entries to the wire, and its answer to outcomes.

use aws_sdk_sns::Client;
use aws_sdk_sns::config::{Config, Region};
use aws_sdk_sns::error::BuildError;
use aws_sdk_sns::operation::RequestId;
use aws_sdk_sns::primitives::Blob;
use aws_sdk_sns::types::{MessageAttributeValue, PublishBatchRequestEntry};
use outbox::{Attribute, AttributeType, Entry, Outcome};

use crate::answer::{EntryOutcomes, entry_id};
use crate::request_error::RequestError;
use crate::span::record_request_id;

/// Publishes the entries to the topic with one call.
pub(crate) async fn send(
    client: &Client,
    topic_arn: &str,
    region: &str,
    request: &[Entry],
) -> Result<Vec<Outcome>, RequestError> {
    let entries = request.iter().enumerate().map(wire_entry).collect::<Result<_, _>>()?;
    let mut call = client
        .publish_batch()
        .topic_arn(topic_arn)
        .set_publish_batch_request_entries(Some(entries))
        .customize();
    if client.config().region().map(AsRef::as_ref) != Some(region) {
        // SNS answers "Invalid parameter: TopicArn" in any other region than the topic's.
        call = call.config_override(Config::builder().region(Region::new(region.to_owned())));
    }
    let output = call.send().await;
    record_request_id(output.request_id());
    let output = output?;

    let mut answer = EntryOutcomes::to(request.len());
    for entry in output.successful.unwrap_or_default() {
        answer.accepted(&entry.id.unwrap_or_default(), &entry.message_id.unwrap_or_default());
    }
    for entry in output.failed.unwrap_or_default() {
        answer.failed(&entry.id, &entry.code, entry.message.as_deref());
    }
    Ok(answer.into_outcomes())
}

fn wire_entry((index, entry): (usize, &Entry)) -> Result<PublishBatchRequestEntry, BuildError> {
    let attributes = entry.attributes.iter().map(wire_attribute).collect::<Result<_, _>>()?;
    PublishBatchRequestEntry::builder()
        .id(entry_id(index))
        .message(entry.body())
        .set_subject(entry.subject.clone())
        .set_message_attributes(Some(attributes))
        .set_message_group_id(entry.group_id.clone())
        .set_message_deduplication_id(entry.deduplication_id.clone())
        .build()
}

fn wire_attribute(attribute: &Attribute) -> Result<(String, MessageAttributeValue), BuildError> {
    let typed = MessageAttributeValue::builder().data_type(attribute.data_type.as_str());
    let value = match attribute.data_type {
        AttributeType::String | AttributeType::Number => typed.string_value(&attribute.value),
        AttributeType::Binary => typed.binary_value(Blob::new(attribute.value.as_str())),
    };
    Ok((attribute.name.clone(), value.build()?))
}
