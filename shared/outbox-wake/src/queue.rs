//! One message to the wake queue.

use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::retry::RetryConfig;
use aws_sdk_sqs::config::{Builder, Region};
use aws_sdk_sqs::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_sqs::types::{DeleteMessageBatchRequestEntry, SendMessageBatchRequestEntry};
use aws_types::SdkConfig;
use tokio::time::error::Elapsed;

/// For one request, with its retry.
const TIME_LIMIT: Duration = Duration::from_secs(3);

/// The longest delay that SQS allows.
const MAX_DELAY_SECONDS: i32 = 900;

/// The longest that SQS lets a receive wait.
const MAX_WAIT_SECONDS: u8 = 20;

/// The most messages that SQS takes in one request.
pub(crate) const MAX_BATCH: usize = 10;

/// Lambda follows this header to detect loops, and would stop a relay that wakes itself 16 times in
/// a row.
const TRACE_HEADER: &str = "x-amzn-trace-id";

/// The wake queue, as the relay itself uses it. Producers use a [`Waker`](crate::Waker).
#[derive(Clone, Debug)]
pub struct WakeQueue {
    client: Client,
    url: String,
}

/// The wake queue did not take a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("could not send to the wake queue: {0}")]
pub struct WakeError(String);

impl WakeError {
    /// SQS's error code, or `timeout`, `connection`, `invalid_source` or `unknown`.
    pub fn code(&self) -> &str {
        &self.0
    }

    pub(crate) fn invalid_source() -> Self {
        Self("invalid_source".to_owned())
    }
}

impl From<Elapsed> for WakeError {
    fn from(_: Elapsed) -> Self {
        Self("timeout".to_owned())
    }
}

impl WakeQueue {
    /// Builds a client for the region that the URL names, or else for the configured one. Nothing
    /// is sent yet.
    pub fn new(aws: &SdkConfig, url: impl Into<String>) -> Self {
        let url = url.into();
        // One quick retry, because a thawed function may find its connection closed.
        let retry = RetryConfig::standard()
            .with_max_attempts(2)
            .with_initial_backoff(Duration::from_millis(20));
        let mut config = Builder::from(aws).retry_config(retry);
        if let Some((region, _)) =
            url.strip_prefix("https://sqs.").and_then(|rest| rest.split_once('.'))
        {
            config = config.region(Region::new(region.to_owned()));
        }
        Self { client: Client::from_conf(config.build()), url }
    }

    /// Sends a message that arrives after `delay`, which is rounded up to seconds and cut to 15
    /// minutes.
    ///
    /// # Errors
    /// [`WakeError`], after three seconds at most.
    pub async fn send(&self, body: &str, delay: Duration) -> Result<(), WakeError> {
        let seconds = i32::try_from(delay.as_millis().div_ceil(1000))
            .unwrap_or(i32::MAX)
            .min(MAX_DELAY_SECONDS);
        let request = self
            .client
            .send_message()
            .queue_url(&self.url)
            .message_body(body)
            .delay_seconds(seconds);
        let request = request.customize().mutate_request(|request| {
            request.headers_mut().remove(TRACE_HEADER);
        });
        tokio::time::timeout(TIME_LIMIT, Box::pin(request.send())).await?.map(drop).map_err(refusal)
    }

    /// Sends up to [`MAX_BATCH`] wakes in one request, and fails if SQS refuses any of them.
    pub(crate) async fn send_batch(&self, bodies: &[String]) -> Result<(), WakeError> {
        if let [body] = bodies {
            return self.send(body, Duration::ZERO).await;
        }
        let entries = bodies.iter().enumerate().filter_map(|(index, body)| {
            let entry = SendMessageBatchRequestEntry::builder().id(index.to_string());
            entry.message_body(body).build().ok()
        });
        let request = self.client.send_message_batch().queue_url(&self.url);
        let request = request.set_entries(Some(entries.collect())).customize();
        let request = request.mutate_request(|request| {
            request.headers_mut().remove(TRACE_HEADER);
        });
        let reply = tokio::time::timeout(TIME_LIMIT, Box::pin(request.send())).await?;
        let failed = reply.map_err(refusal)?.failed;
        failed.into_iter().next().map_or(Ok(()), |entry| Err(WakeError(entry.code)))
    }

    /// Waits up to 20 seconds for wakes, and returns their bodies. It deletes them at once, because
    /// no message depends on a wake.
    ///
    /// # Errors
    /// [`WakeError`], also if they could not be deleted.
    #[doc(hidden)]
    pub async fn take(&self) -> Result<Vec<String>, WakeError> {
        let receive = self.client.receive_message().queue_url(&self.url);
        let receive =
            receive.max_number_of_messages(10).wait_time_seconds(MAX_WAIT_SECONDS.into()).send();
        let time = Duration::from_secs(MAX_WAIT_SECONDS.into()) + TIME_LIMIT;
        let received = tokio::time::timeout(time, Box::pin(receive));
        let messages = received.await?.map_err(refusal)?.messages.unwrap_or_default();
        if messages.is_empty() {
            return Ok(Vec::new());
        }
        let entries = messages.iter().enumerate().filter_map(|(index, message)| {
            let entry = DeleteMessageBatchRequestEntry::builder().id(index.to_string());
            entry.set_receipt_handle(message.receipt_handle.clone()).build().ok()
        });
        let delete = self.client.delete_message_batch().queue_url(&self.url);
        let delete = delete.set_entries(Some(entries.collect())).send();
        tokio::time::timeout(TIME_LIMIT, Box::pin(delete)).await?.map_err(refusal)?;
        Ok(messages.into_iter().filter_map(|message| message.body).collect())
    }
}

fn refusal<E: ProvideErrorMetadata>(error: SdkError<E>) -> WakeError {
    WakeError(match error {
        SdkError::DispatchFailure(_) => "connection".to_owned(),
        SdkError::TimeoutError(_) => "timeout".to_owned(),
        error => error.code().unwrap_or("unknown").to_owned(),
    })
}
