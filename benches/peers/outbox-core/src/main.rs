//! outbox-core with outbox-postgres: a worker fetches a batch, publishes its events one after the
//! other and marks them together.
//!
//! Each worker waits for its own event, so many work side by side, and their events share requests
//! of ten.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::{BehaviorVersion, Credentials, Region};
use aws_sdk_sqs::types::{MessageAttributeValue, SendMessageBatchRequestEntry};
use outbox_core::prelude::OutboxProcessor;
use outbox_core::{Event, OutboxConfig, OutboxError, OutboxManagerBuilder, OutboxStorage, Transport};
use outbox_postgres::PostgresOutbox;
use serde_json::{Value, json};
use sqlx::postgres::PgPoolOptions;
use tokio::sync::{mpsc, oneshot, watch};

/// Enough workers to fill 64 requests. A large batch would wait for its one worker.
const WORKERS_AND_BATCH: (u32, u32) = (640, 10);

const CONNECTIONS: u32 = 42;

/// The schema of the crate's own migration. Its queries depend on these names.
const SCHEMA: &str = "
    CREATE TYPE status AS ENUM ('Pending', 'Processing', 'Sent');
    CREATE TABLE outbox_events (
        id                uuid        PRIMARY KEY DEFAULT gen_random_uuid(),
        idempotency_token text,
        event_type        text        NOT NULL,
        payload           jsonb       NOT NULL,
        status            status      NOT NULL DEFAULT 'Pending',
        created_at        timestamptz NOT NULL DEFAULT now(),
        locked_until      timestamptz NOT NULL DEFAULT '-infinity'
    );
    CREATE INDEX ON outbox_events (locked_until, status) WHERE status IN ('Pending', 'Processing');
    CREATE UNIQUE INDEX ON outbox_events (idempotency_token);
    CREATE FUNCTION notify_outbox_event() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN PERFORM pg_notify('outbox_event', 'ping'); RETURN new; END $$;
    CREATE TRIGGER outbox_events_notify AFTER INSERT OR UPDATE ON outbox_events
        FOR EACH ROW EXECUTE FUNCTION notify_outbox_event();";

/// The row that the crate's writer inserts.
const ENQUEUE: &str = "
    CREATE FUNCTION bench_enqueue(body text, group_name text) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        INSERT INTO outbox_events (event_type, payload) VALUES ('bench', json_build_object('body', body));
    END $$";

struct Sent {
    id: String,
    body: String,
    accepted: oneshot::Sender<()>,
}

/// Hands an event to the sender and waits until it is accepted.
struct Gathered(mpsc::UnboundedSender<Sent>);

#[async_trait::async_trait]
impl Transport<Value> for Gathered {
    async fn publish(&self, event: Event<Value>) -> Result<(), OutboxError> {
        let body = event.payload.as_value()["body"].as_str().unwrap_or_default().to_owned();
        let id = event.id.as_uuid().to_string();
        let (accepted, is_accepted) = oneshot::channel();
        let refused = || OutboxError::BrokerError("not accepted".to_owned());
        self.0.send(Sent { id, body, accepted }).map_err(|_| refused())?;
        is_accepted.await.map_err(|_| refused())
    }
}

/// Batches the events that arrive within a millisecond into requests of up to ten.
async fn gather(client: Client, queue: String, mut events: mpsc::UnboundedReceiver<Sent>) {
    while let Some(first) = events.recv().await {
        let mut batch = vec![first];
        let until = tokio::time::Instant::now() + Duration::from_millis(1);
        while batch.len() < 10 {
            match tokio::time::timeout_at(until, events.recv()).await {
                Ok(Some(event)) => batch.push(event),
                _ => break,
            }
        }
        tokio::spawn(send(client.clone(), queue.clone(), batch));
    }
}

async fn send(client: Client, queue: String, batch: Vec<Sent>) -> anyhow::Result<()> {
    let entries = batch.iter().enumerate().map(|(index, event)| {
        SendMessageBatchRequestEntry::builder()
            .id(index.to_string())
            .message_body(&event.body)
            .message_attributes("message_id", text(&event.id)?)
            .message_attributes("message_type", text("bench.made.v1")?)
            .message_attributes("content_type", text("application/json")?)
            .build()
    });
    let entries = entries.collect::<Result<Vec<_>, _>>()?;
    let answer = client.send_message_batch().queue_url(queue).set_entries(Some(entries)).send().await?;
    anyhow::ensure!(answer.successful.len() == batch.len(), "not every entry was accepted");
    for event in batch {
        _ = event.accepted.send(());
    }
    Ok(())
}

fn text(value: &str) -> Result<MessageAttributeValue, aws_sdk_sqs::error::BuildError> {
    MessageAttributeValue::builder().data_type("String").string_value(value).build()
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let mut next = || arguments.next().context("usage: DATABASE_URL QUEUE_URL WORKLOAD PURGE_SECONDS");
    let (database, queue, _workload, purge_seconds) = (next()?, next()?, next()?, next()?.parse()?);
    let pool = PgPoolOptions::new().max_connections(CONNECTIONS).connect(&database).await?;
    sqlx::raw_sql(SCHEMA).execute(&pool).await?;
    sqlx::raw_sql(ENQUEUE).execute(&pool).await?;

    let origin = queue.split("/000000000000").next().unwrap_or(&queue);
    let config = aws_sdk_sqs::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new("us-east-1"))
        .endpoint_url(origin)
        .credentials_provider(Credentials::new("bench", "bench", None, None, "bench"))
        .build();
    let (sender, events) = mpsc::unbounded_channel();
    tokio::spawn(gather(Client::from_conf(config), queue.clone(), events));
    let (_stop, stopped) = watch::channel(false);
    let (n_workers, batch) = WORKERS_AND_BATCH;
    let mut settings = OutboxConfig::<Value>::default();
    (settings.batch_size, settings.poll_interval_secs) = (batch, 1);
    (settings.retention_days, settings.gc_interval_secs) = (0, purge_seconds);
    let settings = Arc::new(settings);

    println!("{}", json!({ "name": "outbox-core 0.6" }));
    std::io::stdin().read_line(&mut String::new())?;

    // With one storage the workers share a listener, so that a notification wakes one of them and
    // not all.
    let storage = Arc::new(PostgresOutbox::new(pool, Arc::clone(&settings)));
    let publisher = Arc::new(Gathered(sender));
    for _ in 1..n_workers {
        let processor = OutboxProcessor::new(Arc::clone(&storage), Arc::clone(&publisher), Arc::clone(&settings));
        let storage = Arc::clone(&storage);
        tokio::spawn(async move {
            if let Err(error) = work(&processor, &storage).await {
                eprintln!("outbox-core: {error}");
                std::process::exit(1);
            }
        });
    }
    // The last worker is the crate's manager, which also polls and deletes sent events.
    let manager = OutboxManagerBuilder::new().storage(storage).publisher(publisher).config(settings).shutdown_rx(stopped);
    Ok(manager.build()?.run().await?)
}

async fn work(
    processor: &OutboxProcessor<PostgresOutbox<Value>, Gathered, Value>,
    storage: &PostgresOutbox<Value>,
) -> Result<(), OutboxError> {
    loop {
        while processor.process_pending_events().await? > 0 {}
        storage.wait_for_notification("outbox_event").await?;
    }
}
