//! The function's response, which makes SQS or an event bus deliver failed messages again.

use serde::Serialize;
use thiserror::Error;

/// What happened to a batch. Call [`into_result`](Self::into_result) on it, or
/// [`report_batch_item_failures`](Self::report_batch_item_failures).
///
/// A function can't return it as it is, because a default trigger would delete the failed messages:
///
/// ```compile_fail,E0277
/// fn respond(response: outbox_consumer::BatchResponse) -> impl serde::Serialize {
///     response
/// }
/// ```
#[must_use = "call `into_result` and return its error, or Lambda deletes the failed messages"]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BatchResponse {
    /// The messages to deliver again, in the batch's order; empty if all went well.
    pub batch_item_failures: Vec<BatchItemFailure>,
    /// The batch's outcomes, for your own metrics.
    pub counts: Counts,
}

/// A function's response for a trigger that has `ReportBatchItemFailures`.
#[must_use = "return it to Lambda, or Lambda deletes the failed messages"]
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FailureReport {
    batch_item_failures: Vec<BatchItemFailure>,
}

/// One message that must be delivered again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct BatchItemFailure {
    /// The id that SQS gave it.
    pub item_identifier: String,
}

/// How many messages of a batch ended in each way. They add up to the batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// First deliveries whose effect was committed.
    pub handled: usize,
    /// Duplicates and messages that an operator has given up. Both were skipped.
    pub copies: usize,
    /// Failed messages, including unreadable ones.
    pub failed: usize,
    /// Messages that were not tried, because an earlier one of their group failed, time ran out,
    /// or the database was unavailable.
    pub not_tried: usize,
}

/// Some messages of a batch were not handled. Return this as the function's error, so that the
/// batch is delivered again.
// Never derive Serialize: a function could then return this as its result, which Lambda counts as
// a success.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error(
    "the batch must be delivered again ({} failed, {} not tried)",
    .counts.failed,
    .counts.not_tried
)]
#[non_exhaustive]
pub struct BatchFailed {
    /// What happened to the batch's messages.
    pub counts: Counts,
}

impl BatchResponse {
    /// Fails the whole batch if any message is unfinished. That is safe with or without
    /// `ReportBatchItemFailures`. When the batch comes again, the inbox skips the finished messages.
    ///
    /// # Errors
    /// [`BatchFailed`], unless every message was handled or was a duplicate. The function must fail
    /// with it.
    pub fn into_result(self) -> Result<Counts, BatchFailed> {
        let counts = self.counts;
        if self.batch_item_failures.is_empty() { Ok(counts) } else { Err(BatchFailed { counts }) }
    }

    /// Lists the unfinished messages, so that SQS delivers only those again. By calling this, you
    /// say that the trigger has `ReportBatchItemFailures`. Any other trigger deletes them.
    pub fn report_batch_item_failures(self) -> FailureReport {
        FailureReport { batch_item_failures: self.batch_item_failures }
    }

    pub(crate) fn report(&mut self, sqs_message_id: String) {
        self.batch_item_failures.push(BatchItemFailure { item_identifier: sqs_message_id });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_response_has_the_format_that_lambda_expects() {
        let mut response = BatchResponse::default();
        let json =
            |it: BatchResponse| serde_json::to_string(&it.report_batch_item_failures()).unwrap();
        assert_eq!(json(response.clone()), r#"{"batchItemFailures":[]}"#);
        response.report("sqs-1".to_owned());
        assert_eq!(json(response), r#"{"batchItemFailures":[{"itemIdentifier":"sqs-1"}]}"#);
    }
}
