//! The peer `PgQ`. It is only SQL, so this program is its consumer, and also does the ticks and rotations of its daemon `pgqd`.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio_postgres::Client;
use uuid::Uuid;

use super::{About, Args};
use crate::cluster::connect;
use crate::worker::wire::{self, Outgoing};

/// `make bench-peers` writes these two.
pub(super) const SCHEMA_FILE: &str = ".local/bench/pgq.sql";
const VERSION_FILE: &str = ".local/bench/pgq-version";

const TICK: Duration = Duration::from_millis(50);
const POLL: Duration = Duration::from_millis(10);
const REQUESTS: usize = 64;

pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let client = connect(&args.database).await?;
    client.batch_execute(&std::fs::read_to_string(SCHEMA_FILE)?).await?;
    client.batch_execute(include_str!("pgq.sql")).await?;
    let period = format!("{} seconds", args.purge_seconds);
    client
        .execute("SELECT pgq.set_queue_config('bench', 'rotation_period', $1)", &[&period])
        .await?;
    let about = About {
        name: format!("PgQ {}", std::fs::read_to_string(VERSION_FILE)?.trim()),
        settings: format!("a tick every {} ms, one consumer in Rust", TICK.as_millis()),
    };
    println!("{}", serde_json::to_string(&about)?);
    std::io::stdin().read_line(&mut String::new())?;
    tokio::try_join!(tick(&args), rotate(&args), consume(&client, &args.queue))?;
    Ok(())
}

async fn tick(args: &Args) -> anyhow::Result<()> {
    let client = connect(&args.database).await?;
    let mut ticks = tokio::time::interval(TICK);
    loop {
        ticks.tick().await;
        client.batch_execute("SELECT pgq.ticker('bench')").await?;
    }
}

/// Empties the oldest of the queue's tables, when its period is over. The two steps need separate transactions.
async fn rotate(args: &Args) -> anyhow::Result<()> {
    let client = connect(&args.database).await?;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        client.batch_execute("SELECT pgq.maint_rotate_tables_step1('bench')").await?;
        client.batch_execute("SELECT pgq.maint_rotate_tables_step2()").await?;
    }
}

async fn consume(client: &Client, queue: &str) -> anyhow::Result<()> {
    let sqs = wire::client(queue);
    let next = client.prepare("SELECT pgq.next_batch('bench', 'sender')").await?;
    let read =
        client.prepare("SELECT ev_id, ev_data, ev_extra1 FROM pgq.get_batch_events($1)").await?;
    let finish = client.prepare("SELECT pgq.finish_batch($1)").await?;
    loop {
        let Some(batch) = client.query_one(&next, &[]).await?.get::<_, Option<i64>>(0) else {
            tokio::time::sleep(POLL).await;
            continue;
        };
        let events = client.query(&read, &[&batch]).await?;
        let messages = events.iter().map(|event| Outgoing {
            message_id: Uuid::from_u64_pair(0, event.get::<_, i64>(0).cast_unsigned()),
            body: event.get(1),
            group: event.get(2),
        });
        for wave in waves(messages) {
            let requests =
                wave.chunks(10).map(|ten| wire::send_batch(&sqs, queue, ten.iter().copied()));
            stream::iter(requests).buffer_unordered(REQUESTS).try_collect::<Vec<_>>().await?;
        }
        client.execute(&finish, &[&batch]).await?;
    }
}

/// Splits a batch so that a group's next message is sent only after its previous one was accepted, as the relay does it.
fn waves<'a>(messages: impl Iterator<Item = Outgoing<'a>>) -> Vec<Vec<Outgoing<'a>>> {
    let mut waves: Vec<Vec<Outgoing<'a>>> = Vec::new();
    let mut last_waves: HashMap<&str, usize> = HashMap::new();
    for message in messages {
        let wave = message
            .group
            .map_or(0, |group| *last_waves.entry(group).and_modify(|wave| *wave += 1).or_default());
        if wave == waves.len() {
            waves.push(Vec::new());
        }
        waves[wave].push(message);
    }
    waves
}
