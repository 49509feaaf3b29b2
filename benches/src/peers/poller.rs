//! The outbox of a textbook: at a fixed interval it claims a batch, sends it and marks it. It keeps
//! no order.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::MissedTickBehavior;

use super::wire::{self, Outgoing};
use super::{About, Args};
use crate::cluster::connect;

const INTERVAL: Duration = Duration::from_millis(25);

pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let (client, sqs) = (connect(&args.database).await?, wire::client(&args.queue));
    client.batch_execute(include_str!("poller/schema.sql")).await?;
    let about = About { name: format!("Textbook poller, every {} ms", INTERVAL.as_millis()) };
    println!("{}", serde_json::to_string(&about)?);
    std::io::stdin().read_line(&mut String::new())?;

    let claim = client.prepare(include_str!("poller/claim.sql")).await?;
    let mark = client.prepare(include_str!("poller/mark.sql")).await?;
    let mut polls = tokio::time::interval(INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        polls.tick().await;
        let rows = client.query(&claim, &[]).await?;
        if rows.is_empty() {
            continue;
        }
        let requests = rows.chunks(10).map(|ten| {
            let messages = ten.iter().map(|row| Outgoing {
                message_id: row.get("message_id"),
                body: row.get("payload"),
                group: None,
            });
            wire::send_batch(&sqs, &args.queue, messages)
        });
        try_join_all(requests).await?;
        let ids: Vec<i64> = rows.iter().map(|row| row.get("id")).collect();
        client.execute(&mark, &[&ids]).await?;
    }
}
