//! The inbox for sqlx, with the feature `sqlx`. It runs the same statements as [`crate::Inbox`].

use std::error::Error;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
pub use outbox_producer::{Schema, SchemaError};
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Connection, Executor, PgConnection, PgPool, PgTransaction, Postgres};
use tokio::time::timeout_at;
use tokio_postgres::error::SqlState;

use crate::batch::{Batch, Consumer, Delivery, Outcome};
use crate::driver::Driver;
use crate::expiry::Expiry;
use crate::failure::Failure;
use crate::pointer::Fetch;
use crate::statements::{END_OF_HANDLER, Statements, milliseconds};
use crate::subject::Note;
use crate::{
    BatchFailed, BatchResponse, BusEvents, Counts, HandlerError, Message, Pointer, SqsEvent,
};

/// A consumer's inbox on a pool of sqlx. It needs Tokio.
#[derive(Clone, Debug)]
pub struct Inbox {
    pool: PgPool,
    consumer: Consumer,
    statements: Statements,
}

impl Inbox {
    /// The inbox of the consumer with this name. See [`crate::Inbox::new`].
    pub fn new(pool: PgPool, consumer: impl Into<String>) -> Self {
        let statements = Statements::new(&Schema::default());
        Self { pool, consumer: Consumer::named(consumer.into()), statements }
    }

    /// The same with an outbox in another schema.
    #[must_use]
    pub fn in_schema(self, schema: &Schema) -> Self {
        Self { statements: Statements::new(schema), ..self }
    }

    /// The same, but its rows expire after this time. See [`crate::Inbox::keeping`].
    ///
    /// # Panics
    /// If the time is zero.
    #[must_use]
    pub fn keeping(mut self, keep: Duration) -> Self {
        self.consumer.expiry = Some(Expiry::after(keep));
        self
    }

    /// The same with another margin than [`crate::DEADLINE_MARGIN`].
    #[must_use]
    pub fn with_margin(mut self, margin: Duration) -> Self {
        self.consumer.margin = margin;
        self
    }

    /// The same for a queue whose large bodies are in S3. See [`crate::Inbox::fetching_by`].
    #[must_use]
    pub fn fetching_by<F, R>(mut self, get: F) -> Self
    where
        F: Fn(Pointer) -> R + Send + Sync + 'static,
        R: Future<Output = Result<String, HandlerError>> + Send + 'static,
    {
        self.consumer.fetch = Some(Fetch::by(get));
        self
    }

    /// Consumes a batch, and returns the messages that SQS must deliver again. See
    /// [`crate::Inbox::consume`].
    ///
    /// The handler runs its queries on `&mut **transaction`, which also records the message. Put
    /// work that may fail without failing the message into a savepoint: `transaction.begin()`.
    ///
    /// **Return every error of that `begin()`, and put no timeout around it.** If it fails or is
    /// cancelled, sqlx 0.9.1 also rolls back the inbox's transaction. The handler's later writes
    /// then commit one by one. The message fails, so each delivery repeats those writes.
    pub async fn consume<H, E>(
        &self,
        event: SqsEvent,
        deadline: Instant,
        handler: H,
    ) -> BatchResponse
    where
        H: AsyncFn(&mut PgTransaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        self.run(Batch::of_queue(self, &self.consumer, event, deadline), handler).await
    }

    /// The same for a function that an event bus invokes. See [`crate::Inbox::consume_events`].
    pub async fn consume_events<H, E>(
        &self,
        events: BusEvents,
        deadline: Instant,
        handler: H,
    ) -> Result<Counts, BatchFailed>
    where
        H: AsyncFn(&mut PgTransaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        self.run(Batch::of_bus(self, &self.consumer, events, deadline), handler).await.into_result()
    }

    async fn run<H, E>(&self, mut batch: Batch<'_, Self>, handler: H) -> BatchResponse
    where
        H: AsyncFn(&mut PgTransaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        while let Some(mut delivery) = batch.next().await {
            let until = delivery.until;
            let ended = timeout_at(until.into(), self.attempt(&mut delivery, &handler)).await;
            let outcome = match ended {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(error)) => {
                    after_error(&mut delivery.connection, Failure::of(&error), until).await
                }
                Err(_) => Outcome::Disconnected(Failure::out_of_time()),
            };
            batch.end(delivery, outcome).await;
        }
        batch.finish()
    }

    /// Records the message, and returns false for a duplicate.
    async fn receive(
        &self,
        transaction: &mut PgConnection,
        message: &Message,
        until: Instant,
    ) -> Result<bool, sqlx::Error> {
        sqlx::query_scalar(AssertSqlSafe(&*self.statements.receive_for))
            .persistent(false)
            .bind(&self.consumer.name)
            .bind(message.inbox_id().to_string())
            .bind(self.consumer.keep_seconds())
            .bind(milliseconds(until.saturating_duration_since(Instant::now())))
            .fetch_one(transaction)
            .await
    }

    async fn attempt<H, E>(
        &self,
        delivery: &mut Delivery<PoolConnection<Postgres>>,
        handler: &H,
    ) -> Result<Outcome, sqlx::Error>
    where
        H: AsyncFn(&mut PgTransaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        let Delivery { message, connection, until, has_reached_handler, .. } = delivery;
        let connection: &mut PgConnection = connection;
        let mut transaction = connection.begin().await?;
        if !self.receive(&mut transaction, message, *until).await? {
            transaction.rollback().await?;
            return Ok(Outcome::Duplicate);
        }

        *has_reached_handler = true;
        let ended = AssertUnwindSafe(handler(&mut transaction, message)).catch_unwind().await;
        let failure = match ended {
            Ok(Ok(())) => match transaction.execute(END_OF_HANDLER).await {
                Ok(_) => {
                    transaction.commit().await?;
                    return Ok(Outcome::Handled);
                }
                Err(error) => Failure::of_check(&error),
            },
            Ok(Err(error)) => Failure::of(error.as_ref()),
            Err(_panic) => Failure::panicked(),
        };

        transaction.rollback().await?;
        Ok(Outcome::Failed(failure))
    }
}

impl Driver for Inbox {
    type Connection = PoolConnection<Postgres>;

    async fn connect(&self) -> Result<PoolConnection<Postgres>, Failure> {
        self.pool.acquire().await.map_err(|error| match error {
            sqlx::Error::Database(_) => Failure::without_payload(&error),
            sqlx::Error::PoolTimedOut => Failure::new("timeout", error.to_string()),
            _ => Failure::new("connection", error.to_string()),
        })
    }

    fn discard(&self, connection: PoolConnection<Postgres>) {
        drop(connection.detach());
        for _ in 0..self.pool.num_idle() {
            drop(self.pool.try_acquire().map(PoolConnection::detach));
        }
    }

    async fn purge(
        &self,
        connection: &mut Self::Connection,
        limit: Duration,
    ) -> Result<(), Failure> {
        let connection: &mut PgConnection = connection;
        let purged = connection.execute(AssertSqlSafe(self.statements.purge(limit))).await;
        purged.map(drop).map_err(|error| Failure::without_payload(&error))
    }

    async fn note_failure(
        &self,
        connection: &mut Self::Connection,
        note: &Note,
    ) -> Result<bool, Failure> {
        let connection: &mut PgConnection = connection;
        let noting = async {
            let mut transaction =
                connection.begin_with("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
            let is_finished: bool =
                sqlx::query_scalar(AssertSqlSafe(&*self.statements.note_failure))
                    .persistent(false)
                    .bind(&self.consumer.name)
                    .bind(&note.inbox_id)
                    .bind(&note.message_id)
                    .bind(&note.source)
                    .bind(&note.message_type)
                    .bind(&note.error_type)
                    .bind(note.n_deliveries)
                    .bind(&note.transport_id)
                    .fetch_one(&mut *transaction)
                    .await?;
            transaction.commit().await?;
            Ok(is_finished)
        };
        noting.await.map_err(|error: sqlx::Error| Failure::without_payload(&error))
    }
}

/// sqlx only queues a dropped transaction's ROLLBACK. The ping sends it, and shows whether the
/// connection still works.
async fn after_error(connection: &mut PgConnection, failure: Failure, until: Instant) -> Outcome {
    let is_usable = failure.code != SqlState::READ_ONLY_SQL_TRANSACTION.code()
        && matches!(timeout_at(until.into(), connection.ping()).await, Ok(Ok(())));
    if is_usable { Outcome::Failed(failure) } else { Outcome::Disconnected(failure) }
}
