//! The batch: each message in a transaction of its own, with the inbox and the handler in it.
//!
//! ```text
//! BEGIN -> outbox.receive -> true:  handler -> COMMIT    an effect, once
//!                            false: ROLLBACK             a copy: reported as done, and so deleted
//!          any failure:             ROLLBACK             reported: SQS delivers it again
//! ```
//!
//! The server gets the deadline too, so it rolls back what a frozen function leaves open.

use std::error::Error;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use deadpool_postgres::{Object, Pool};
use futures_util::{FutureExt, future};
use outbox_store::{Producer, Schema};
use tokio_postgres::Transaction;

use crate::bus::{BatchFailed, BusEvents};
use crate::event::{SqsEvent, SqsRecord};
use crate::failure::{HandlerError, Told};
use crate::message::Message;
use crate::order::HeldGroups;
use crate::pointer::{Fetch, Pointer};
use crate::response::{BatchResponse, Counts};

/// This long before the deadline, nothing new starts and running work is abandoned. That leaves
/// time to respond.
pub const DEADLINE_MARGIN: Duration = Duration::from_secs(2);

/// A consumer's inbox, made once at cold start.
#[derive(Clone, Debug)]
pub struct Inbox {
    pool: Pool,
    consumer: String,
    calls: Producer,
    margin: Duration,
    fetch: Option<Fetch>,
}

/// What became of one message.
enum Fate {
    Handled,
    Copy,
    Failed(Told),
}

impl Inbox {
    /// The inbox of the consumer with this name, in the schema `outbox`. Each name handles a
    /// message once. So use one name for each effect, and share it among all processes that must
    /// not repeat that effect. The pool's role needs `outbox_consumer`. It doesn't connect yet.
    pub fn new(pool: Pool, consumer: impl Into<String>) -> Self {
        let calls = Producer::new(&Schema::default());
        let margin = DEADLINE_MARGIN;
        let fetch = None;
        Self { pool, consumer: consumer.into(), calls, margin, fetch }
    }

    /// The same with an outbox in another schema.
    #[must_use]
    pub fn in_schema(self, schema: &Schema) -> Self {
        Self { calls: Producer::new(schema), ..self }
    }

    /// The same with another margin than [`DEADLINE_MARGIN`]. Raise it for a handler that doesn't
    /// end at once when it is dropped.
    #[must_use]
    pub fn with_margin(self, margin: Duration) -> Self {
        Self { margin, ..self }
    }

    /// The same for a queue whose large bodies are in S3 (`claim_check`). This function fetches
    /// each body before the transaction begins, so the handler gets the whole body. Such a message
    /// fails if no function is set, or if it fails or panics.
    #[must_use]
    pub fn fetching_by<F, R>(self, get: F) -> Self
    where
        F: Fn(Pointer) -> R + Send + Sync + 'static,
        R: Future<Output = Result<String, HandlerError>> + Send + 'static,
    {
        Self { fetch: Some(Fetch::by(get)), ..self }
    }

    /// Consumes a batch, one message after the other, and returns those that SQS must deliver
    /// again. Return the result to Lambda.
    ///
    /// The handler is called for a message's first delivery, inside the transaction that records it
    /// in the inbox. It should write its effect there, and must not commit. Anything that it does
    /// elsewhere, such as an HTTP call, may happen again.
    ///
    /// Behind a transaction pooler, use `query_typed` and `execute_typed`, which prepare nothing.
    /// Put work that may fail without failing the message into a savepoint:
    /// `transaction.transaction()`. The handler's error is a [`HandlerError`] or an
    /// `anyhow::Error`, and `?` converts any other.
    ///
    /// If a [`Message`] has a `pointer`, its body is fetched first ([`Inbox::fetching_by`]).
    ///
    /// # Errors
    /// It never fails. The response lists each failed record, and one log line gives the cause
    /// without the payload. A record fails if the handler fails or panics, or if it is
    /// [`Unreadable`](crate::Unreadable). On a FIFO queue, the rest of its group fails too. So does
    /// the rest of the batch when time runs out or the database is gone.
    ///
    /// Only the queue retries, even after a serialization failure or a deadlock. Its visibility
    /// timeout sets the pause, and its redrive policy ends the retries.
    ///
    /// # Duplicates
    /// A duplicate succeeds without calling the handler, even within one batch. If another
    /// container is still handling the first copy, the duplicate waits, and is handled if that one
    /// rolls back. A commit whose response is lost is reported as failed, and the next delivery
    /// counts as a duplicate. Messages of two sources are never duplicates of each other, even with
    /// the same id ([`Message::inbox_id`]).
    ///
    /// # Cancellation
    /// Dropping the future rolls back the current message, and leaves the earlier ones committed.
    /// SQS then delivers the whole batch again, and those count as duplicates.
    ///
    /// The handler's future is also dropped when time runs out, so it must hold nothing that needs
    /// releasing by hand. The server ends a statement that is still running. Each statement's limit
    /// is the time that was left when its transaction began, whatever the role's
    /// `statement_timeout` is.
    pub async fn consume<H, E>(
        &self,
        event: SqsEvent,
        deadline: Instant,
        handler: H,
    ) -> BatchResponse
    where
        H: AsyncFn(&mut Transaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        self.consume_records(event.records, HeldGroups::default(), deadline, handler).await
    }

    /// Like [`Inbox::consume`], for a function that an event bus invokes. It stops at the first failure, because an event does
    /// not name its group and a later one could overtake it.
    ///
    /// # Errors
    /// [`BatchFailed`], unless every event was handled or was a duplicate. The function must fail with it, or the batch counts
    /// as delivered. When the batch comes again, the inbox skips the events that were handled.
    pub async fn consume_events<H, E>(
        &self,
        events: BusEvents,
        deadline: Instant,
        handler: H,
    ) -> Result<Counts, BatchFailed>
    where
        H: AsyncFn(&mut Transaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        let held = HeldGroups::Unknown { has_failure: false };
        let BatchResponse { batch_item_failures, counts } =
            self.consume_records(events.records, held, deadline, handler).await;
        if batch_item_failures.is_empty() { Ok(counts) } else { Err(BatchFailed { counts }) }
    }

    async fn consume_records<H, E>(
        &self,
        records: Vec<SqsRecord>,
        mut held: HeldGroups,
        deadline: Instant,
        handler: H,
    ) -> BatchResponse
    where
        H: AsyncFn(&mut Transaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        let until = deadline.checked_sub(self.margin).unwrap_or(deadline);
        let mut response = BatchResponse::default();
        let mut client = None;
        let n_records = records.len();
        let mut records = records.into_iter();
        while let Some(record) = records.next() {
            if held.holds(&record) {
                response.counts.not_tried += 1;
                response.report(record.sqs_message_id);
                continue;
            }
            if client.is_none() && Instant::now() < until {
                client = self.connect(until).await;
            }
            let Some(connected) = client.as_mut().filter(|_| Instant::now() < until) else {
                leave(&mut response, std::iter::once(record).chain(records));
                break;
            };
            let (fate, is_usable) = self.take(connected, &record, until, &handler).await;
            match fate {
                Fate::Handled => response.counts.handled += 1,
                Fate::Copy => response.counts.copies += 1,
                Fate::Failed(told) => {
                    log(&record, &told);
                    held.hold_group_of(&record);
                    response.counts.failed += 1;
                    response.report(record.sqs_message_id);
                }
            }
            if !is_usable {
                self.give_up(client.take());
                leave(&mut response, records);
                break;
            }
        }
        tracing::info!(
            consumer = self.consumer,
            received = n_records,
            handled = response.counts.handled,
            copies = response.counts.copies,
            failed = response.counts.failed,
            not_tried = response.counts.not_tried,
            "batch consumed"
        );
        response
    }

    async fn connect(&self, until: Instant) -> Option<Object> {
        let connected = tokio::time::timeout_at(until.into(), self.pool.get()).await;
        let failure = match connected {
            Ok(Ok(client)) => return Some(client),
            Ok(Err(source)) => outbox_store::Error::Connection { source }.code().to_owned(),
            Err(_) => "timeout".to_owned(),
        };
        tracing::error!(
            error.r#type = failure,
            consumer = self.consumer,
            "no connection to the database"
        );
        None
    }

    /// Closes a connection instead of returning it to the pool, because a statement may still be
    /// running on it, or its server has become a replica. The idle connections are closed too.
    /// After a failover they lead to the same server, and pass every probe.
    fn give_up(&self, client: Option<Object>) {
        drop(client.map(Object::take));
        self.pool.retain(|_, _| false);
    }

    /// Handles one message. Also returns whether the connection can be used for the next.
    async fn take<H, E>(
        &self,
        client: &mut Object,
        record: &SqsRecord,
        until: Instant,
        handler: &H,
    ) -> (Fate, bool)
    where
        H: AsyncFn(&mut Transaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        let read = AssertUnwindSafe(self.read(record)).catch_unwind();
        // A fetch that hangs gets half of the time, so that its neighbours don't follow it to the
        // dead-letter queue.
        let now = Instant::now();
        let half = now + until.saturating_duration_since(now) / 2;
        let message = match tokio::time::timeout_at(half.into(), read).await {
            Ok(Ok(Ok(message))) => message,
            Ok(Ok(Err(told))) => return (Fate::Failed(told), true),
            Ok(Err(_panic)) => return (Fate::Failed(Told::panicked()), true),
            Err(_) => return (Fate::Failed(Told::out_of_time()), true),
        };
        let attempt = self.attempt(client, &message, until, handler);
        match tokio::time::timeout_at(until.into(), attempt).await {
            Ok(Ok(fate)) => (fate, true),
            Ok(Err(error)) => {
                let is_usable = !client.is_closed() && !error.condemns_connection();
                (Fate::Failed(Told::of(&error)), is_usable)
            }
            Err(_) => (Fate::Failed(Told::out_of_time()), false),
        }
    }

    /// Reads the message, and fetches its body if that is in S3.
    async fn read(&self, record: &SqsRecord) -> Result<Message, Told> {
        let mut message = Message::read(record).map_err(|unreadable| Told {
            code: unreadable.code().to_owned(),
            error: unreadable.to_string(),
        })?;
        message.fetch_body(self.fetch.as_ref()).await?;
        Ok(message)
    }

    async fn attempt<H, E>(
        &self,
        client: &mut Object,
        message: &Message,
        until: Instant,
        handler: &H,
    ) -> Result<Fate, outbox_store::Error>
    where
        H: AsyncFn(&mut Transaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        let client: &mut tokio_postgres::Client = client;
        let mut transaction = client.transaction().await?;
        let limits = limits(until.saturating_duration_since(Instant::now()));
        // Both are sent at once, in this order.
        let (limited, received) = future::join(
            transaction.batch_execute(&limits),
            self.calls.receive(&transaction, &self.consumer, message.inbox_id()),
        )
        .await;
        limited?;
        if !received? {
            transaction.rollback().await?;
            return Ok(Fate::Copy);
        }
        let ended = AssertUnwindSafe(handler(&mut transaction, message)).catch_unwind().await;
        let told = match ended {
            // The handler may have ignored a failed statement. COMMIT would then roll back and
            // still report success. Or the handler may have ended the transaction, and with it the
            // savepoint.
            Ok(Ok(())) => match transaction.batch_execute(END_OF_HANDLER).await {
                Ok(()) => {
                    transaction.commit().await?;
                    return Ok(Fate::Handled);
                }
                Err(error) => Told::of(&error),
            },
            Ok(Err(error)) => Told::of(error.as_ref()),
            Err(_panic) => Told::panicked(),
        };
        // If this fails, the connection is gone, and the next messages would fail too.
        transaction.rollback().await?;
        Ok(Fate::Failed(told))
    }
}

/// The server's time limits for a transaction with this much time left. The server doesn't notice
/// when a client abandons a statement. That would keep running and lock the message's inbox row,
/// and every further delivery would wait behind it.
fn limits(left: Duration) -> String {
    // Zero is no limit.
    let left_ms = left.as_millis().clamp(2, i32::MAX.unsigned_abs().into());
    format!(
        "SET LOCAL statement_timeout = {left_ms}; \
         SET LOCAL idle_in_transaction_session_timeout = {left_ms}; \
         SET LOCAL lock_timeout = {}; \
         SAVEPOINT outbox_consumer",
        left_ms / 2 // Who waits for another's copy leaves time for its neighbours.
    )
}

/// Fails if the handler has ended or aborted the transaction.
const END_OF_HANDLER: &str = "RELEASE SAVEPOINT outbox_consumer";

/// Reports the rest of a batch as not tried.
fn leave(response: &mut BatchResponse, records: impl Iterator<Item = SqsRecord>) {
    for record in records {
        response.counts.not_tried += 1;
        response.report(record.sqs_message_id);
    }
}

fn log(record: &SqsRecord, told: &Told) {
    tracing::error!(
        error.r#type = told.code,
        error = told.error,
        messaging.message.id = record.sqs_message_id,
        queue = record.queue_arn,
        receive_count = record.attributes.approximate_receive_count,
        "message failed"
    );
}
