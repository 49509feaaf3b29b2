//! The peer `PgQ`. It is only SQL, so this program is its consumer, and also does the ticks and
//! rotations of its daemon `pgqd`.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use futures_util::TryStreamExt;
use futures_util::stream::FuturesUnordered;
use tokio_postgres::Client;
use uuid::Uuid;

use super::wire::{self, Outgoing};
use super::{About, Args};
use crate::cluster::connect;

/// `benches/peers/install` writes these two.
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
    let about = About { name: format!("PgQ {}", std::fs::read_to_string(VERSION_FILE)?.trim()) };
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

/// Empties the oldest of the queue's tables, when its period is over. The two steps need separate
/// transactions.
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
        send(&sqs, queue, Unsent::new(messages)).await?;
        client.execute(&finish, &[&batch]).await?;
    }
}

/// Sends the batch. A request starts as soon as a slot is free and a message is ready.
async fn send(
    sqs: &aws_sdk_sqs::Client,
    queue: &str,
    mut unsent: Unsent<'_>,
) -> anyhow::Result<()> {
    let mut in_flight = FuturesUnordered::new();
    loop {
        while in_flight.len() < REQUESTS
            && let Some(request) = unsent.next_request()
        {
            in_flight.push(async move {
                wire::send_batch(sqs, queue, request.iter().copied()).await?;
                anyhow::Ok(request)
            });
        }
        let Some(request) = in_flight.try_next().await? else { return Ok(()) };
        unsent.accepted(&request);
    }
}

/// The rest of a batch. As with the relay, a message waits until the one before it in its group
/// has been accepted.
#[derive(Default)]
struct Unsent<'a> {
    ready: VecDeque<Outgoing<'a>>,
    waiting: HashMap<&'a str, VecDeque<Outgoing<'a>>>,
}

impl<'a> Unsent<'a> {
    fn new(messages: impl Iterator<Item = Outgoing<'a>>) -> Self {
        let mut unsent = Self::default();
        for message in messages {
            match message.group.map(|group| unsent.waiting.entry(group)) {
                Some(Entry::Occupied(group)) => group.into_mut().push_back(message),
                Some(Entry::Vacant(group)) => {
                    group.insert(VecDeque::new());
                    unsent.ready.push_back(message);
                }
                None => unsent.ready.push_back(message),
            }
        }
        unsent
    }

    fn next_request(&mut self) -> Option<Vec<Outgoing<'a>>> {
        let n = self.ready.len().min(10);
        (n > 0).then(|| self.ready.drain(..n).collect())
    }

    fn accepted(&mut self, request: &[Outgoing<'a>]) {
        let successor = |sent: &Outgoing<'a>| self.waiting.get_mut(sent.group?)?.pop_front();
        self.ready.extend(request.iter().filter_map(successor));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_waits_only_for_its_own_group() {
        let message = |body: &'static str| Outgoing {
            message_id: Uuid::nil(),
            body,
            group: Some(&body[..1]),
        };
        let mut unsent = Unsent::new(["a1", "a2", "b1", "a3", "b2"].into_iter().map(message));
        let mut after = |accepted: Option<&'static str>| -> Vec<&str> {
            unsent.accepted(accepted.map(message).as_slice());
            unsent.next_request().into_iter().flatten().map(|it| it.body).collect()
        };
        assert_eq!(after(None), ["a1", "b1"]);
        assert!(after(None).is_empty());
        assert_eq!(after(Some("a1")), ["a2"]);
        assert_eq!(after(Some("a2")), ["a3"]);
        assert_eq!(after(Some("b1")), ["b2"]);
    }
}
