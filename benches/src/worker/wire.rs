//! The highest rate that the plain SDK allows, with batches of ten and sixteen requests in flight.

use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::{MessageAttributeValue, SendMessageBatchRequestEntry};
use futures_util::{StreamExt, TryStreamExt, stream};
use uuid::Uuid;

use super::{Args, CONCURRENCY, Figures, Stopwatch};
use crate::load::PAYLOAD_BYTES;

const ENTRIES: u64 = 10;

pub(super) async fn run(args: &Args) -> anyhow::Result<Figures> {
    let client = client(&args.queue);
    send(&client, &args.queue, 2_000).await?;
    let watch = Stopwatch::without_database();
    send(&client, &args.queue, args.messages).await?;
    watch.stop(args.messages, &[]).await
}

pub(crate) fn client(queue: &str) -> Client {
    Client::new(&super::aws(queue))
}

async fn send(client: &Client, queue: &str, n_messages: u64) -> anyhow::Result<()> {
    let body = "0123456789".repeat(PAYLOAD_BYTES / 10);
    let requests = stream::iter(0..n_messages / ENTRIES).map(|_| {
        let message = Outgoing { message_id: Uuid::new_v4(), body: &body, group: None };
        send_batch(client, queue, std::iter::repeat_n(message, ENTRIES as usize))
    });
    requests.buffer_unordered(CONCURRENCY).try_collect::<Vec<_>>().await?;
    Ok(())
}

#[derive(Clone, Copy)]
pub(crate) struct Outgoing<'a> {
    pub(crate) message_id: Uuid,
    pub(crate) body: &'a str,
    pub(crate) group: Option<&'a str>,
}

/// Sends one request, with the attributes that the relay would set. Returns the broker's ids.
pub(crate) async fn send_batch<'a>(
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
