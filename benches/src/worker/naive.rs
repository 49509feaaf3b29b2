//! A typical hand-written outbox, which claims and marks in batches. Its partial index depends on
//! the status column, so each status change adds an entry to every index.

use std::time::Instant;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio_postgres::{Client, Statement};
use uuid::Uuid;

use super::wire::{Outgoing, client, send_batch};
use super::{Args, BATCH, CONCURRENCY, Figures, Stopwatch};

/// The table has the message's own columns, and those for a lease.
pub(crate) const TABLE: &str = "
    CREATE SCHEMA IF NOT EXISTS naive;
    DROP TABLE IF EXISTS naive.message;
    CREATE TABLE naive.message (
        id                bigint      GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        message_id        uuid        NOT NULL DEFAULT gen_random_uuid(),
        created_at        timestamptz NOT NULL DEFAULT now(),
        destination       text        NOT NULL,
        message_type      text        NOT NULL,
        payload           text        NOT NULL,
        status            smallint    NOT NULL DEFAULT 0,
        attempts          integer     NOT NULL DEFAULT 0,
        locked_until      timestamptz,
        claimed_by        text,
        dispatched_at     timestamptz,
        broker_message_id text
    );
    CREATE INDEX ON naive.message (id) WHERE status <= 1";

const CLAIM: &str = "
    UPDATE naive.message AS m
    SET status = 1, attempts = m.attempts + 1, locked_until = now() + interval '2 minutes', claimed_by = 'bench'
    WHERE m.id IN (
        SELECT id FROM naive.message
        WHERE status <= 1 AND (status = 0 OR locked_until < now())
        ORDER BY id LIMIT $1 FOR UPDATE SKIP LOCKED)
    RETURNING m.id, m.message_id, m.payload";

const MARK: &str = "
    UPDATE naive.message AS m
    SET status = 2, dispatched_at = now(), broker_message_id = sent.broker_message_id
    FROM unnest($1::bigint[], $2::text[]) AS sent (id, broker_message_id)
    WHERE m.id = sent.id AND m.status = 1";

struct Claimer {
    client: Client,
    claim: Statement,
    mark: Statement,
}

struct Row {
    id: i64,
    message_id: Uuid,
    payload: String,
}

impl Claimer {
    async fn connect(url: &str) -> anyhow::Result<Self> {
        let client = crate::cluster::connect(url).await?;
        let (claim, mark) = (client.prepare(CLAIM).await?, client.prepare(MARK).await?);
        Ok(Self { client, claim, mark })
    }

    async fn claim(&self) -> anyhow::Result<Vec<Row>> {
        let rows = self.client.query(&self.claim, &[&i64::from(BATCH)]).await?;
        anyhow::ensure!(!rows.is_empty(), "there are too few messages");
        let row = |row: tokio_postgres::Row| Row {
            id: row.get(0),
            message_id: row.get(1),
            payload: row.get(2),
        };
        Ok(rows.into_iter().map(row).collect())
    }

    async fn mark(&self, rows: &[Row], broker_message_ids: &[String]) -> anyhow::Result<u64> {
        let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();
        Ok(self.client.execute(&self.mark, &[&ids, &broker_message_ids]).await?)
    }
}

/// Claims a batch, sends it in requests of ten and marks it, and then does the same with the next.
pub(super) async fn run(args: &Args) -> anyhow::Result<Figures> {
    let (claimer, sqs) = (Claimer::connect(&args.database).await?, client(&args.queue));
    let mut n_done = 0;
    let mut claims = Vec::new();
    let watch = Stopwatch::start(args).await?;
    while n_done < args.messages {
        let started = Instant::now();
        let rows = claimer.claim().await?;
        claims.push(started.elapsed());
        let requests = rows.chunks(10).map(|rows| {
            let messages = rows.iter().map(|row| Outgoing {
                message_id: row.message_id,
                body: &row.payload,
                group: None,
            });
            send_batch(&sqs, &args.queue, messages)
        });
        let sent: Vec<Vec<String>> =
            stream::iter(requests).buffered(CONCURRENCY).try_collect().await?;
        n_done += claimer.mark(&rows, &sent.concat()).await?;
    }
    watch.stop(n_done, &claims).await
}
