//! Duplicates are sent, and the inbox skips them.

use anyhow::Result;

use crate::console::Console;
use crate::consumer::{Billing, Delivery};
use crate::order_service::Placed;
use crate::stage::Stage;
use crate::steps::relay::RunReport;

/// Simulates a relay that crashed between sending to SNS and marking, and whose lease has expired.
const FORGET_FIVE_MARKS: &str = "
    UPDATE outbox.message
    SET dispatched_at = NULL, broker_message_id = NULL, locked_until = now() - interval '1 second'
    WHERE id IN (
        SELECT id
        FROM outbox.message
        WHERE destination = 'events' AND dispatched_at IS NOT NULL
        ORDER BY id
        LIMIT 5
    )";

const N_COPIES: usize = 5;

pub(crate) async fn takes_copies_once(
    stage: &mut Stage<'_>,
    orders: &[Placed],
    console: &mut Console,
) -> Result<()> {
    console.step("A crash sends five messages twice, and billing counts each once");
    stage.client.execute(FORGET_FIVE_MARKS, &[]).await?;
    console.note("Five messages are reset, as if the relay had crashed right after sending.");
    let report: RunReport = stage.emulator.invoke(&mut stage.relay, console).await?;
    console.count(5, "sent a second time", report.dispatched)?;

    let mut billing = Billing::new(stage.scratch.connect().await?).await?;
    let (mut n_first, mut n_copies) = (0, 0);
    {
        let n_deliveries = orders.len() + N_COPIES;
        let bar = console.bar("billing reads messages", n_deliveries as u64);
        let take = async |message| {
            match billing.take(&message).await? {
                Delivery::First => n_first += 1,
                Delivery::Duplicate => n_copies += 1,
            }
            Ok(())
        };
        stage.billing.consume(n_deliveries, &bar, take).await?;
    }
    console.count(orders.len(), "messages processed by billing", n_first)?;
    console.count(N_COPIES, "duplicates skipped", n_copies)?;
    let n_orders: i64 = stage.value("SELECT sum(n_orders)::bigint FROM revenue").await?;
    console.count(stage.count("orders").await?, "orders in billing's totals", n_orders)?;
    let cents = orders.iter().map(|order| order.cents).sum();
    let summed: i64 = stage.value("SELECT sum(cents)::bigint FROM revenue").await?;
    console.count(cents, "cents in billing's totals, matching the orders", summed)?;
    let seen = format!("{} deliveries, {n_first} effects", n_first + n_copies);
    console.promise("With the inbox, a duplicate has no effect", &seen);
    Ok(())
}
