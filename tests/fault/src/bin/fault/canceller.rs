//! A producer that cancels messages which the relays are about to claim, or have just claimed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fastrand::Rng;
use tokio_postgres::Client;
use uuid::Uuid;

use crate::outbox::Outbox;
use crate::world::World;

/// The latest message of a destination that was claimed, and the two after it.
const AT_THE_FRONT: &str = "
    SELECT message_id FROM outbox.message
    WHERE destination = $1
      AND id >= (SELECT coalesce(max(id), 0) FROM outbox.message WHERE destination = $1 AND claim_token IS NOT NULL)
    ORDER BY id
    LIMIT 3";

/// With sources, it moves on to another one after this many transactions.
const TRANSACTIONS_PER_SOURCE: usize = 20;

/// Cancels messages until the load stops. It reconnects after each fault that hits it.
pub(crate) async fn cancel(world: Arc<World>) {
    let mut rng = world.rng("canceller");
    while !world.stop_load.is_cancelled() {
        _ = cancel_while_connected(&world, &mut rng).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn cancel_while_connected(world: &World, rng: &mut Rng) -> anyhow::Result<()> {
    let outbox = world.outboxes.any(rng);
    let observer = world.cluster.superuser_in(outbox.database).await?;
    let producer = world.cluster.connect("producer", outbox.database).await?;
    let n_transactions = if world.has_sources { TRANSACTIONS_PER_SOURCE } else { usize::MAX };
    for _ in (0..n_transactions).take_while(|_| !world.stop_load.is_cancelled()) {
        tokio::time::sleep(Duration::from_millis(rng.u64(..200))).await;
        let destination = world.destinations[rng.usize(..world.destinations.len())].name;
        let rows = observer.query(&outbox.sql(AT_THE_FRONT), &[&destination]).await?;
        let mut message_ids: Vec<Uuid> = rows.iter().map(|row| row.get(0)).collect();
        rng.shuffle(&mut message_ids);
        message_ids.truncate(rng.usize(1..=3));
        cancel_in_transaction(world, rng, &producer, &outbox, destination, &message_ids).await?;
    }
    Ok(())
}

/// The transaction stays open for a while, so that claims meet its locks. Its booking shows the
/// checker whether it committed.
async fn cancel_in_transaction(
    world: &World,
    rng: &mut Rng,
    producer: &Client,
    outbox: &Outbox,
    destination: &str,
    message_ids: &[Uuid],
) -> anyhow::Result<()> {
    let transaction = world.n_transactions.fetch_add(1, Ordering::Relaxed);
    producer.batch_execute("BEGIN").await?;
    let booking = "INSERT INTO fault.booking VALUES ($1)";
    producer.execute(booking, &[&i64::try_from(transaction)?]).await?;
    for message_id in message_ids {
        let cancel = outbox.sql("SELECT outbox.cancel($1, $2)");
        let outcome: String =
            producer.query_one(&cancel, &[&destination, message_id]).await?.get(0);
        world.log.cancel(&[&outbox.qualified(message_id), &transaction, &outcome]);
    }
    tokio::time::sleep(Duration::from_millis(rng.u64(..100))).await;
    let end = if rng.u32(..4) == 0 { "ROLLBACK" } else { "COMMIT" };
    producer.batch_execute(end).await?;
    world.wakes.note_commit(&outbox.source);
    Ok(())
}
