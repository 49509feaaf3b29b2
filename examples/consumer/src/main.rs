//! A consumer on Lambda: it adds each order to its customer's revenue, once, however often its
//! message comes.
//!
//! A sum is not idempotent by itself. The inbox makes it so: `Inbox::consume` remembers the message
//! in the transaction that `add_order` writes in. `template.yaml` deploys it; the table is in
//! `schema.sql`.

use std::time::Duration;

use lambda_runtime::{Error, LambdaEvent, service_fn};
use outbox_consumer::{HandlerError, Inbox, Message, Reason, SqsEvent, Transaction};
use outbox_lambda::{Invocation, Program, Settings, deadline, logs};
use outbox_store::Schema;
use serde::Deserialize;
use tokio_postgres::types::Type;

#[derive(Deserialize)]
struct OrderPlaced {
    customer: String,
    cents: i64,
}

/// Handles one message, in the inbox's transaction.
async fn add_order(
    transaction: &mut Transaction<'_>,
    message: &Message,
) -> Result<(), HandlerError> {
    // Returning Ok would record the message, so a later release of this function would skip it.
    if message.attribute("message_type") != Some("order.placed.v1") {
        return Err(Reason("no handler for this type").into());
    }
    let order: OrderPlaced = serde_json::from_str(&message.body)?;
    let sql = "INSERT INTO revenue (customer, n_orders, cents) VALUES ($1, 1, $2)
               ON CONFLICT (customer) DO UPDATE
               SET n_orders = revenue.n_orders + 1, cents = revenue.cents + excluded.cents";
    let params = [(&order.customer as _, Type::TEXT), (&order.cents as _, Type::INT8)];
    transaction.execute_typed(sql, &params).await?;
    Ok(())
}

/// Reads the `OUTBOX_*` settings, starts the log, and makes the pool.
fn connect() -> anyhow::Result<Inbox> {
    let settings = Settings::from_env(Program::Consumer)?;
    logs::init(&settings.logs, logs::Stream::Stdout);
    let pool = outbox_lambda::pool(&settings.database)?;
    Ok(Inbox::new(pool, "revenue").in_schema(&Schema::new(&settings.schema)?))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let inbox = &connect()?.keeping(Duration::from_hours(70 * 24));
    let handler = service_fn(|LambdaEvent::<SqsEvent> { payload, context }| async move {
        let _invocation = Invocation::begin(&context.request_id);
        let response = inbox.consume(payload, deadline(context.deadline), add_order).await;
        // The trigger in template.yaml has this setting. Without it, call `into_result`.
        Ok::<_, Error>(response.report_batch_item_failures())
    });
    lambda_runtime::run(handler).await.map_err(anyhow::Error::from_boxed)
}
