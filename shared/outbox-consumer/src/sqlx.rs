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

use crate::batch::{Batch, Consumer, Outcome};
use crate::expiry::Expiry;
use crate::failure::Failure;
use crate::pointer::Fetch;
use crate::statements::{END_OF_HANDLER, Statements, milliseconds};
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
        self.run(Batch::of_queue(&self.consumer, event, deadline), handler).await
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
        self.run(Batch::of_bus(&self.consumer, events, deadline), handler).await.into_result()
    }

    async fn run<H, E>(&self, mut batch: Batch<'_>, handler: H) -> BatchResponse
    where
        H: AsyncFn(&mut PgTransaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        let Some(mut connection) = batch.connect(self.connect()).await else {
            return batch.finish();
        };
        while let Some((record, message)) = batch.next().await {
            let attempt = self.attempt(&mut connection, &message, batch.until, &handler);
            let outcome = match timeout_at(batch.until.into(), attempt).await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(error)) => {
                    after_error(&mut connection, Failure::of(&error), batch.until).await
                }
                Err(_) => Outcome::Disconnected(Failure::out_of_time()),
            };
            batch.note(record, &outcome);
            if matches!(outcome, Outcome::Disconnected(_)) {
                self.discard(connection);
                break;
            }

            if let Some(purge) = batch.purge_after(&outcome)
                && let sql = self.statements.purge(purge.limit)
                && !purge.succeeds(connection.execute(AssertSqlSafe(sql))).await
            {
                self.discard(connection);
                let Some(another) = batch.connect(self.connect()).await else { break };
                connection = another;
            }
        }
        batch.finish()
    }

    async fn connect(&self) -> Result<PoolConnection<Postgres>, Failure> {
        self.pool.acquire().await.map_err(|error| match error {
            sqlx::Error::Database(_) => Failure::without_payload(&error),
            sqlx::Error::PoolTimedOut => Failure::new("timeout", error.to_string()),
            _ => Failure::new("connection", error.to_string()),
        })
    }

    /// Closes the connection, and the idle ones too. After a failover they lead to a replica.
    fn discard(&self, connection: PoolConnection<Postgres>) {
        drop(connection.detach());
        for _ in 0..self.pool.num_idle() {
            drop(self.pool.try_acquire().map(PoolConnection::detach));
        }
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
        connection: &mut PgConnection,
        message: &Message,
        until: Instant,
        handler: &H,
    ) -> Result<Outcome, sqlx::Error>
    where
        H: AsyncFn(&mut PgTransaction<'_>, &Message) -> Result<(), E>,
        E: AsRef<dyn Error + Send + Sync>,
    {
        let mut transaction = connection.begin().await?;
        if !self.receive(&mut transaction, message, until).await? {
            transaction.rollback().await?;
            return Ok(Outcome::Duplicate);
        }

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

/// sqlx only queues a dropped transaction's ROLLBACK. The ping sends it, and shows whether the
/// connection still works.
async fn after_error(connection: &mut PgConnection, failure: Failure, until: Instant) -> Outcome {
    let is_usable = failure.code != SqlState::READ_ONLY_SQL_TRANSACTION.code()
        && matches!(timeout_at(until.into(), connection.ping()).await, Ok(Ok(())));
    if is_usable { Outcome::Failed(failure) } else { Outcome::Disconnected(failure) }
}
