//! A batch's progress, whatever the driver: which message is next, and what is reported, logged
//! and recorded.

use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio::time::timeout_at;

use crate::driver::Driver;
use crate::expiry::Expiry;
use crate::failure::Failure;
use crate::order::HeldGroups;
use crate::pointer::Fetch;
use crate::subject::Subject;
use crate::{BatchResponse, BusEvents, Counts, DEADLINE_MARGIN, Message, SqsEvent, SqsRecord};

/// A crash records nothing. So from this delivery on, a message is recorded before it is tried.
const SUSPECT_DELIVERY: i32 = 3;

const LONGEST_NOTE: Duration = Duration::from_secs(1);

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

/// A message that is ready for its transaction.
pub(crate) struct Delivery<C> {
    pub(crate) message: Message,
    pub(crate) connection: C,
    /// The deadline, less the margin.
    pub(crate) until: Instant,
    /// An earlier failure is not the message's: the database is away, or another delivery has it.
    pub(crate) has_reached_handler: bool,
    record: SqsRecord,
}

pub(crate) struct Batch<'a, D: Driver> {
    driver: &'a D,
    consumer: &'a Consumer,
    /// The deadline, less the margin.
    until: Instant,
    records: std::vec::IntoIter<SqsRecord>,
    connection: Option<D::Connection>,
    is_stopped: bool,
    held: HeldGroups,
    response: BatchResponse,
}

impl<'a, D: Driver> Batch<'a, D> {
    pub(crate) fn of_queue(
        driver: &'a D,
        consumer: &'a Consumer,
        event: SqsEvent,
        deadline: Instant,
    ) -> Self {
        Self {
            driver,
            consumer,
            until: deadline.checked_sub(consumer.margin).unwrap_or(deadline),
            records: event.records.into_iter(),
            connection: None,
            is_stopped: false,
            held: HeldGroups::default(),
            response: BatchResponse::default(),
        }
    }

    pub(crate) fn of_bus(
        driver: &'a D,
        consumer: &'a Consumer,
        events: BusEvents,
        deadline: Instant,
    ) -> Self {
        let held = HeldGroups::Unknown { has_failure: false };
        let event = SqsEvent { records: events.records };
        Self { held, ..Self::of_queue(driver, consumer, event, deadline) }
    }

    /// The next message to handle. The caller must pass it to `end`.
    pub(crate) async fn next(&mut self) -> Option<Delivery<D::Connection>> {
        while let Some(record) = self.records.next() {
            if self.held.holds(&record) || !self.connect().await {
                self.skip(record);
                continue;
            }
            if self.note_suspect(&record).await {
                self.response.counts.copies += 1;
                continue;
            }

            // A note that has failed may have cost the connection.
            let is_connected = self.connect().await;
            let Some(connection) = self.connection.take().filter(|_| is_connected) else {
                self.skip(record);
                continue;
            };
            match read_in_time(self.consumer, &record, self.until).await {
                Ok(message) => {
                    let until = self.until;
                    return Some(Delivery {
                        message,
                        connection,
                        until,
                        has_reached_handler: false,
                        record,
                    });
                }
                Err(failure) => {
                    self.connection = Some(connection);
                    self.end_unreadable(record, &failure).await;
                }
            }
        }
        None
    }

    pub(crate) async fn end(&mut self, delivery: Delivery<D::Connection>, outcome: Outcome) {
        let Delivery { message, connection, has_reached_handler, record, .. } = delivery;
        if matches!(outcome, Outcome::Disconnected(_)) {
            self.driver.discard(connection);
            self.is_stopped = true;
        } else {
            self.connection = Some(connection);
        }

        let failure = match outcome {
            Outcome::Handled => {
                self.response.counts.handled += 1;
                return self.purge_if_due().await;
            }
            Outcome::Duplicate => {
                self.response.counts.copies += 1;
                return;
            }
            Outcome::Failed(failure) | Outcome::Disconnected(failure) => failure,
        };
        let subject = Subject::of(&record, &message);
        subject.log(&self.consumer.name, &failure);
        if has_reached_handler {
            self.note(&subject, Some(&failure)).await;
        }
        self.fail(record);
    }

    /// Call this after `next` has returned `None`.
    pub(crate) fn finish(self) -> BatchResponse {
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

    fn fail(&mut self, record: SqsRecord) {
        self.held.hold_group_of(&record);
        self.response.counts.failed += 1;
        self.response.report(record.sqs_message_id);
    }

    /// Returns whether the batch has a connection, and time for another message.
    async fn connect(&mut self) -> bool {
        self.is_stopped |= Instant::now() >= self.until;
        if self.is_stopped || self.connection.is_some() {
            return !self.is_stopped;
        }
        let connecting = timeout_at(self.until.into(), self.driver.connect());
        match connecting.await.unwrap_or_else(|_| Err(Failure::timeout())) {
            Ok(connection) => self.connection = Some(connection),
            Err(failure) => {
                tracing::error!(
                    error.r#type = failure.code,
                    error = failure.error,
                    consumer = self.consumer.name,
                    "no connection to the database"
                );
                self.is_stopped = true;
            }
        }
        !self.is_stopped
    }

    fn discard_connection(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.driver.discard(connection);
        }
    }

    async fn purge_if_due(&mut self) {
        if let Some(purge) = self.consumer.expiry.as_ref().and_then(|it| it.count(self.until))
            && let Some(connection) = &mut self.connection
            && !purge.succeeds(self.driver.purge(connection, purge.limit)).await
        {
            self.discard_connection();
        }
    }

    /// An unreadable message never gets as far as its inbox row. Only the note finds that it was
    /// given up.
    async fn end_unreadable(&mut self, record: SqsRecord, failure: &Failure) {
        let subject = Subject::of_unread(&record);
        if self.note(&subject, Some(failure)).await {
            self.response.counts.copies += 1;
        } else {
            subject.log(&self.consumer.name, failure);
            self.fail(record);
        }
    }

    /// Records that a late delivery begins. Returns whether its message is finished or given up.
    async fn note_suspect(&mut self, record: &SqsRecord) -> bool {
        if record.n_deliveries() < Some(SUSPECT_DELIVERY) {
            return false;
        }
        let subject = Subject::of_unread(record);
        subject.has_message_id() && self.note(&subject, None).await
    }

    /// Updates the table of failures, and returns whether the message is finished or given up. It
    /// never fails a message, and may use half of the margin.
    async fn note(&mut self, subject: &Subject<'_>, failure: Option<&Failure>) -> bool {
        let Some(note) = subject.note(failure) else { return false };
        let until = (Instant::now() + LONGEST_NOTE).min(self.until + self.consumer.margin / 2);
        let (driver, slot) = (self.driver, &mut self.connection);
        let noting = async {
            let connection = match slot.take() {
                Some(connection) => connection,
                None => driver.connect().await?,
            };
            driver.note_failure(slot.insert(connection), &note).await
        };

        match timeout_at(until.into(), noting).await.unwrap_or_else(|_| Err(Failure::timeout())) {
            Ok(is_finished) => is_finished,
            Err(failure) => {
                tracing::warn!(
                    error.r#type = failure.code,
                    error = failure.error,
                    consumer = self.consumer.name,
                    outbox.message.id = note.message_id,
                    "could not record a failure"
                );
                if failure.is_of_connection() {
                    self.discard_connection();
                }
                false
            }
        }
    }
}

/// A fetch that hangs gets half of the time, which leaves the rest for the other messages.
async fn read_in_time(
    consumer: &Consumer,
    record: &SqsRecord,
    until: Instant,
) -> Result<Message, Failure> {
    let now = Instant::now();
    let half = now + until.saturating_duration_since(now) / 2;
    match timeout_at(half.into(), AssertUnwindSafe(read(consumer, record)).catch_unwind()).await {
        Ok(Ok(read)) => read,
        Ok(Err(_panic)) => Err(Failure::panicked()),
        Err(_) => Err(Failure::out_of_time()),
    }
}

/// Reads the message, and fetches its body if that is in S3.
async fn read(consumer: &Consumer, record: &SqsRecord) -> Result<Message, Failure> {
    let mut message = Message::read(record)
        .map_err(|unreadable| Failure::new(unreadable.code(), unreadable.to_string()))?;
    message.fetch_body(consumer.fetch.as_ref()).await?;
    Ok(message)
}
