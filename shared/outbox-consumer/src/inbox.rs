//! The inbox for tokio-postgres: each message in a transaction of its own, with its handler.
//!
//! ```text
//! BEGIN -> receive_for -> true:  handler -> COMMIT    an effect, once
//!                         false: ROLLBACK             a duplicate: reported as done, and so deleted
//!          any failure:          ROLLBACK             recorded and reported: SQS delivers it again
//! ```
//!
//! The server gets the deadline too, so it rolls back what a frozen function leaves open.

use std::error::Error;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use deadpool_postgres::{Object, Pool, PoolError};
use futures_util::FutureExt;
use outbox_producer::Schema;
use tokio::time::timeout_at;
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{IsolationLevel, Transaction};

use crate::batch::{Batch, Consumer, Delivery, Outcome};
use crate::bus::BusEvents;
use crate::driver::Driver;
use crate::event::SqsEvent;
use crate::expiry::Expiry;
use crate::failure::{Failure, HandlerError};
use crate::message::Message;
use crate::pointer::{Fetch, Pointer};
use crate::response::{BatchFailed, BatchResponse, Counts};
use crate::statements::{END_OF_HANDLER, Statements, milliseconds};
use crate::subject::Note;

/// This long before the deadline, nothing new starts and running work is abandoned. That leaves
/// time to respond.
pub const DEADLINE_MARGIN: Duration = Duration::from_secs(2);

/// A consumer's inbox, made once at cold start.
#[derive(Clone, Debug)]
pub struct Inbox {
    pool: Pool,
    consumer: Consumer,
    statements: Statements,
}

impl Inbox {
    /// The inbox of the consumer with this name, in the schema `outbox`. Each name handles a
    /// message once. So use one name for each effect, and share it among all processes that must
    /// not repeat that effect. The pool's login needs `outbox_consumer`, and `USAGE` on the schema.
    /// It doesn't connect yet.
    ///
    /// Make the pool with this crate's [`deadpool_postgres`]. A pool of another version won't fit.
    ///
    /// ```
    /// # fn inbox(url: &str) -> Result<outbox_consumer::Inbox, outbox_consumer::HandlerError> {
    /// use outbox_consumer::deadpool_postgres::{Manager, Pool, tokio_postgres::NoTls};
    /// use outbox_consumer::{Inbox, Schema};
    ///
    /// let pool = Pool::builder(Manager::new(url.parse()?, NoTls)).build()?;
    /// let inbox = Inbox::new(pool, "receipts").in_schema(&Schema::new("shop_outbox")?);
    /// # Ok(inbox)
    /// # }
    /// ```
    pub fn new(pool: Pool, consumer: impl Into<String>) -> Self {
        let statements = Statements::new(&Schema::default());
        Self { pool, consumer: Consumer::named(consumer.into()), statements }
    }

    /// The same with an outbox in another schema.
    #[must_use]
    pub fn in_schema(self, schema: &Schema) -> Self {
        Self { statements: Statements::new(schema), ..self }
    }

    /// The same, but the rows that it writes expire after this time. Without it, they stay forever.
    /// A duplicate that comes later may be handled again. Seventy days outlast a queue, its
    /// dead-letter queue and a redrive.
    ///
    /// The inbox deletes some expired rows after its first message, and then after every hundredth.
    /// If that fails, it only logs a warning.
    ///
    /// # Panics
    /// If the time is zero.
    #[must_use]
    pub fn keeping(mut self, keep: Duration) -> Self {
        self.consumer.expiry = Some(Expiry::after(keep));
        self
    }

    /// The same with another margin than [`DEADLINE_MARGIN`]. Raise it for a handler that doesn't
    /// end at once when it is dropped.
    #[must_use]
    pub fn with_margin(mut self, margin: Duration) -> Self {
        self.consumer.margin = margin;
        self
    }

    /// The same for a queue whose large bodies are in S3 (`claim_check`). This function fetches
    /// each body before the transaction begins, so the handler gets the whole body. Such a message
    /// fails if no function is set, or if it fails or panics.
    #[must_use]
    pub fn fetching_by<F, R>(mut self, get: F) -> Self
    where
        F: Fn(Pointer) -> R + Send + Sync + 'static,
        R: Future<Output = Result<String, HandlerError>> + Send + 'static,
    {
        self.consumer.fetch = Some(Fetch::by(get));
        self
    }

    /// Consumes a batch, one message after the other, and returns those that SQS must deliver
    /// again. [`BatchResponse`] says how to pass that on to Lambda.
    ///
    /// The handler is called for a message's first delivery, inside the transaction that records it
    /// in the inbox. It should write its effect there, and must not commit. Anything that it does
    /// elsewhere, such as an HTTP call, may happen again.
    ///
    /// Postgres refuses a `COMMIT` that the handler sends as SQL, and a `receive` of its own
    /// message.
    ///
    /// Behind a transaction pooler, use `query_typed` and `execute_typed`, which prepare nothing.
    /// Put work that may fail without failing the message into a savepoint:
    /// `transaction.transaction()`. The handler's error is a [`HandlerError`] or an
    /// `anyhow::Error`, and `?` converts any other.
    ///
    /// To limit a query's time, run `SET LOCAL statement_timeout` before it. A Tokio timeout leaves
    /// the query running, so the rollback and the rest of the batch would wait for it.
    ///
    /// A handler with state is a closure: `async move |transaction, message| { ... }`. If it only
    /// borrows its state, the compiler may refuse it inside `tokio::spawn`, with "implementation of
    /// `Send` is not general enough".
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
    /// timeout sets the pause.
    ///
    /// Each failure is also recorded for `outbox status`, and so is a crash from the third delivery
    /// on. A message that an operator has given up counts as a duplicate. To ignore a message,
    /// return `Ok` from the handler.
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
    /// is the time that was left when its transaction began, unless the connection's
    /// `statement_timeout` is lower.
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
        self.run(Batch::of_queue(self, &self.consumer, event, deadline), handler).await
    }

    /// Like [`Inbox::consume`], for a function that an event bus invokes. It stops at the first
    /// failure, because an event does not name its group and a later one could overtake it.
    ///
    /// # Errors
    /// [`BatchFailed`], unless every event was handled or was a duplicate. The function must fail
    /// with it, or the batch counts as delivered. When the batch comes again, the inbox skips the
    /// events that were handled.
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
        self.run(Batch::of_bus(self, &self.consumer, events, deadline), handler).await.into_result()
    }

    async fn run<H, E>(&self, mut batch: Batch<'_, Self>, handler: H) -> BatchResponse
    where
        H: AsyncFn(&mut Transaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        while let Some(mut delivery) = batch.next().await {
            let ended =
                timeout_at(delivery.until.into(), self.attempt(&mut delivery, &handler)).await;
            let outcome = match ended {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(error))
                    if delivery.connection.is_closed() || condemns_connection(&error) =>
                {
                    Outcome::Disconnected(Failure::of(&error))
                }
                Ok(Err(error)) => Outcome::Failed(Failure::of(&error)),
                Err(_) => Outcome::Disconnected(Failure::out_of_time()),
            };
            batch.end(delivery, outcome).await;
        }
        batch.finish()
    }

    /// Records the message, and returns false for a duplicate.
    async fn receive(
        &self,
        transaction: &Transaction<'_>,
        message: &Message,
        until: Instant,
    ) -> Result<bool, tokio_postgres::Error> {
        let params: [(&(dyn ToSql + Sync), Type); 4] = [
            (&self.consumer.name, Type::TEXT),
            (&message.inbox_id().to_string(), Type::TEXT),
            (&self.consumer.keep_seconds(), Type::FLOAT8),
            (&milliseconds(until.saturating_duration_since(Instant::now())), Type::INT4),
        ];
        transaction.query_typed_one(&self.statements.receive_for, &params).await?.try_get(0)
    }

    async fn attempt<H, E>(
        &self,
        delivery: &mut Delivery<Object>,
        handler: &H,
    ) -> Result<Outcome, tokio_postgres::Error>
    where
        H: AsyncFn(&mut Transaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        let Delivery { message, connection, until, has_reached_handler, .. } = delivery;
        let client: &mut tokio_postgres::Client = connection;
        let mut transaction = client.transaction().await?;
        if !self.receive(&transaction, message, *until).await? {
            transaction.rollback().await?;
            return Ok(Outcome::Duplicate);
        }
        *has_reached_handler = true;
        let ended = AssertUnwindSafe(handler(&mut transaction, message)).catch_unwind().await;
        let failure = match ended {
            // The handler may have ignored a failed statement. COMMIT would then roll back and
            // still report success. Or the handler may have ended the transaction, and with it the
            // guard.
            Ok(Ok(())) => match transaction.batch_execute(END_OF_HANDLER).await {
                Ok(()) => {
                    transaction.commit().await?;
                    return Ok(Outcome::Handled);
                }
                Err(error) => Failure::of_check(&error),
            },
            Ok(Err(error)) => Failure::of(error.as_ref()),
            Err(_panic) => Failure::panicked(),
        };

        // If this fails, the connection is gone, and the next messages would fail too.
        transaction.rollback().await?;
        Ok(Outcome::Failed(failure))
    }
}

impl Driver for Inbox {
    type Connection = Object;

    async fn connect(&self) -> Result<Object, Failure> {
        let client = self.pool.get().await;
        client.map_err(|error| {
            let code = match &error {
                PoolError::Backend(error) => error.code().map_or("connection", SqlState::code),
                PoolError::Timeout(_) => "timeout",
                _ => "connection",
            };
            Failure { code: code.to_owned(), ..Failure::without_payload(&error) }
        })
    }

    fn discard(&self, client: Object) {
        drop(Object::take(client));
        self.pool.retain(|_, _| false);
    }

    async fn purge(&self, client: &mut Object, limit: Duration) -> Result<(), Failure> {
        let purged = client.batch_execute(&self.statements.purge(limit)).await;
        purged.map_err(|error| Failure::without_payload(&error))
    }

    async fn note_failure(&self, client: &mut Object, note: &Note) -> Result<bool, Failure> {
        let client: &mut tokio_postgres::Client = client;
        let noting = async {
            let params: [(&(dyn ToSql + Sync), Type); 8] = [
                (&self.consumer.name, Type::TEXT),
                (&note.inbox_id, Type::TEXT),
                (&note.message_id, Type::TEXT),
                (&note.source, Type::TEXT),
                (&note.message_type, Type::TEXT),
                (&note.error_type, Type::TEXT),
                (&note.n_deliveries, Type::INT4),
                (&note.transport_id, Type::TEXT),
            ];
            let begin = client.build_transaction().isolation_level(IsolationLevel::ReadCommitted);
            let transaction = begin.start().await?;
            let row = transaction.query_typed_one(&self.statements.note_failure, &params).await?;
            transaction.commit().await?;
            row.try_get(0)
        };
        noting.await.map_err(|error: tokio_postgres::Error| Failure::without_payload(&error))
    }
}

/// Whether the connection is lost, or leads to a server that has become a replica.
fn condemns_connection(error: &tokio_postgres::Error) -> bool {
    error.as_db_error().is_none_or(|answer| {
        // Poolers may send only the severity that Postgres translates, and use class 08 for a lost
        // server.
        matches!(answer.parsed_severity(), Some(Severity::Fatal | Severity::Panic))
            || answer.severity() == "FATAL"
            || *answer.code() == SqlState::READ_ONLY_SQL_TRANSACTION
            || answer.code().code().starts_with("08")
    })
}
