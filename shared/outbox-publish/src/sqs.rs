//! `SendMessageBatch`: entries to the wire, and its answer to outcomes.

use std::collections::HashMap;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::error::BuildError;
use aws_sdk_sqs::operation::RequestId;
use aws_sdk_sqs::primitives::Blob;
use aws_sdk_sqs::types::{
    MessageAttributeValue, MessageSystemAttributeNameForSends, MessageSystemAttributeValue,
    SendMessageBatchRequestEntry,
};
use outbox::{Attribute, AttributeType, Entry, Outcome};

use crate::address;
use crate::answer::{EntryOutcomes, entry_id};
use crate::request_error::RequestError;
use crate::span::record_request_id;

type TraceAttributes = HashMap<MessageSystemAttributeNameForSends, MessageSystemAttributeValue>;

/// Sends the entries to the queue with one call.
pub(crate) async fn send(
    client: &Client,
    queue_url: &str,
    region: Option<&str>,
    request: &[Entry],
) -> Result<Vec<Outcome>, RequestError> {
    let entries = request.iter().enumerate().map(wire_entry).collect::<Result<_, _>>()?;
    let mut call =
        client.send_message_batch().queue_url(queue_url).set_entries(Some(entries)).customize();
    if let Some(config) = address::of(client, queue_url, region) {
        call = call.config_override(config);
    }
    let output = call.send().await;
    record_request_id(output.request_id());
    let output = output?;

    let mut answer = EntryOutcomes::to(request.len());
    for entry in output.successful {
        answer.accepted(&entry.id, &entry.message_id);
    }
    for entry in output.failed {
        answer.failed(&entry.id, &entry.code, entry.message.as_deref());
    }
    Ok(answer.into_outcomes())
}

/// It never sets `DelaySeconds`, not even to 0, because FIFO queues refuse it.
fn wire_entry((index, entry): (usize, &Entry)) -> Result<SendMessageBatchRequestEntry, BuildError> {
    let attributes = entry.attributes.iter().map(wire_attribute).collect::<Result<_, _>>()?;
    SendMessageBatchRequestEntry::builder()
        .id(entry_id(index))
        .message_body(entry.body())
        .set_message_attributes(Some(attributes))
        .set_message_system_attributes(system_attributes(entry)?)
        .set_message_group_id(entry.group_id.clone())
        .set_message_deduplication_id(entry.deduplication_id.clone())
        .build()
}

/// The only system attribute is the trace header, where a consumer's tracing finds the producer's
/// trace.
fn system_attributes(entry: &Entry) -> Result<Option<TraceAttributes>, BuildError> {
    let Some(header) = &entry.trace_header else { return Ok(None) };
    let value = MessageSystemAttributeValue::builder()
        .data_type(AttributeType::String.as_str())
        .string_value(header)
        .build()?;
    Ok(Some([(MessageSystemAttributeNameForSends::AwsTraceHeader, value)].into()))
}

fn wire_attribute(attribute: &Attribute) -> Result<(String, MessageAttributeValue), BuildError> {
    let typed = MessageAttributeValue::builder().data_type(attribute.data_type.as_str());
    let value = match attribute.data_type {
        AttributeType::String | AttributeType::Number => typed.string_value(&attribute.value),
        AttributeType::Binary => typed.binary_value(Blob::new(attribute.value.as_str())),
    };
    Ok((attribute.name.clone(), value.build()?))
}
