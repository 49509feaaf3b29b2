//! A batch's progress, whatever the driver: which message is next, and what is reported and logged.

use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio::time::timeout_at;

use crate::expiry::{Expiry, Purge};
use crate::failure::Failure;
use crate::order::HeldGroups;
use crate::pointer::Fetch;
use crate::{BatchResponse, BusEvents, Counts, DEADLINE_MARGIN, Message, SqsEvent, SqsRecord};

/// An inbox's options.
#[derive(Clone, Debug)]
pub(crate) struct Consumer {
    pub(crate) name: String,
    pub(crate) margin: Duration,
    pub(crate) fetch: Option<Fetch>,
    pub(crate) expiry: Option<Expiry>,
}

impl Consumer {
    pub(crate) fn named(name: String) -> Self {
        Self { name, margin: DEADLINE_MARGIN, fetch: None, expiry: None }
    }

    /// `None` keeps the rows forever.
    pub(crate) fn keep_seconds(&self) -> Option<f64> {
        self.expiry.as_ref().map(|expiry| expiry.keep_seconds)
    }
}

/// The result of handling one message.
pub(crate) enum Outcome {
    Handled,
    Duplicate,
    Failed(Failure),
    /// It failed, and its connection must not be used again.
    Disconnected(Failure),
}

pub(crate) struct Batch<'a> {
    /// The deadline, less the margin.
    pub(crate) until: Instant,
    consumer: &'a Consumer,
    records: std::vec::IntoIter<SqsRecord>,
    held: HeldGroups,
    response: BatchResponse,
}

impl<'a> Batch<'a> {
    pub(crate) fn of_queue(consumer: &'a Consumer, event: SqsEvent, deadline: Instant) -> Self {
        Self {
            until: deadline.checked_sub(consumer.margin).unwrap_or(deadline),
            consumer,
            records: event.records.into_iter(),
            held: HeldGroups::default(),
            response: BatchResponse::default(),
        }
    }

    pub(crate) fn of_bus(consumer: &'a Consumer, events: BusEvents, deadline: Instant) -> Self {
        let held = HeldGroups::Unknown { has_failure: false };
        Self { held, ..Self::of_queue(consumer, SqsEvent { records: events.records }, deadline) }
    }

    /// Connects, if there is a message and time for it.
    pub(crate) async fn connect<C>(
        &self,
        connecting: impl Future<Output = Result<C, Failure>>,
    ) -> Option<C> {
        if self.records.as_slice().is_empty() || Instant::now() >= self.until {
            return None;
        }
        let failure = match timeout_at(self.until.into(), connecting).await {
            Ok(Ok(connection)) => return Some(connection),
            Ok(Err(failure)) => failure,
            Err(_) => Failure::timeout(),
        };
        tracing::error!(
            error.r#type = failure.code,
            error = failure.error,
            consumer = self.consumer.name,
            "no connection to the database"
        );
        None
    }

    /// The next message to handle. The caller must pass its record to `note`.
    pub(crate) async fn next(&mut self) -> Option<(SqsRecord, Message)> {
        while Instant::now() < self.until {
            let record = self.records.next()?;
            if self.held.holds(&record) {
                self.skip(record);
                continue;
            }
            match self.read_in_time(&record).await {
                Ok(message) => return Some((record, message)),
                Err(failure) => self.note(record, &Outcome::Failed(failure)),
            }
        }
        None
    }

    pub(crate) fn note(&mut self, record: SqsRecord, outcome: &Outcome) {
        match outcome {
            Outcome::Handled => self.response.counts.handled += 1,
            Outcome::Duplicate => self.response.counts.copies += 1,
            Outcome::Failed(failure) | Outcome::Disconnected(failure) => {
                log(&record, failure);
                self.held.hold_group_of(&record);
                self.response.counts.failed += 1;
                self.response.report(record.sqs_message_id);
            }
        }
    }

    /// The purge to run after a message with this outcome, if one is due.
    pub(crate) fn purge_after(&self, outcome: &Outcome) -> Option<Purge> {
        let expiry =
            self.consumer.expiry.as_ref().filter(|_| matches!(outcome, Outcome::Handled))?;
        expiry.count(self.until)
    }

    /// Reports the remaining messages as not tried.
    pub(crate) fn finish(mut self) -> BatchResponse {
        while let Some(record) = self.records.next() {
            self.skip(record);
        }
        let Counts { handled, copies, failed, not_tried } = self.response.counts;
        tracing::info!(
            consumer = self.consumer.name,
            received = handled + copies + failed + not_tried,
            handled,
            copies,
            failed,
            not_tried,
            "batch consumed"
        );
        self.response
    }

    fn skip(&mut self, record: SqsRecord) {
        self.response.counts.not_tried += 1;
        self.response.report(record.sqs_message_id);
    }

    /// A fetch that hangs gets half of the time, so that its neighbours don't follow it to the
    /// dead-letter queue.
    async fn read_in_time(&self, record: &SqsRecord) -> Result<Message, Failure> {
        let now = Instant::now();
        let half = now + self.until.saturating_duration_since(now) / 2;
        match timeout_at(half.into(), AssertUnwindSafe(self.read(record)).catch_unwind()).await {
            Ok(Ok(read)) => read,
            Ok(Err(_panic)) => Err(Failure::panicked()),
            Err(_) => Err(Failure::out_of_time()),
        }
    }

    /// Reads the message, and fetches its body if that is in S3.
    async fn read(&self, record: &SqsRecord) -> Result<Message, Failure> {
        let mut message = Message::read(record).map_err(|unreadable| Failure {
            code: unreadable.code().to_owned(),
            error: unreadable.to_string(),
        })?;
        message.fetch_body(self.consumer.fetch.as_ref()).await?;
        Ok(message)
    }
}

fn log(record: &SqsRecord, failure: &Failure) {
    tracing::error!(
        error.r#type = failure.code,
        error = failure.error,
        messaging.message.id = record.sqs_message_id,
        queue = record.queue_arn,
        receive_count = record.attributes.approximate_receive_count,
        "message failed"
    );
}
