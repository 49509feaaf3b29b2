//! One order goes from its commit to its invoice, and nothing fails.

use anyhow::{Context, Result};

use crate::console::Console;
use crate::queues::Received;
use crate::stage::Stage;
use crate::steps::relay::RunReport;

const TABLES: &str = "
    CREATE TABLE shop_order (id bigint PRIMARY KEY, customer text NOT NULL, amount bigint NOT NULL);
    CREATE TABLE invoice (order_id bigint NOT NULL, amount bigint NOT NULL)";

const PAYLOAD: &str = r#"{"id": 1, "amount": 30}"#;

pub(crate) async fn gets_its_invoice(stage: &mut Stage<'_>, console: &mut Console) -> Result<()> {
    stage.client.batch_execute(TABLES).await?;
    place(stage, console).await?;
    let message = send(stage, console).await?;
    bill(stage, &message, console).await?;

    console.step("The operator sees that all is well");
    let is_healthy = stage.operator.is_healthy(console).await?;
    console.check("healthy", "true", &is_healthy.to_string())?;
    console.promise("A committed order gets its invoice", "1 order, 1 invoice");
    Ok(())
}

async fn place(stage: &Stage<'_>, console: &mut Console) -> Result<()> {
    console.step("Ada orders, and the shop saves her order and its message in one transaction");
    let sql = format!(
        "BEGIN;\n\
         INSERT INTO shop_order VALUES (1, 'Ada', 30);\n\
         SELECT outbox.enqueue('billing', 'order.placed.v1', '{PAYLOAD}');\n\
         COMMIT;"
    );
    console.note(&sql);
    stage.client.batch_execute(&sql).await?;
    console.count(1, "message waits in the outbox", stage.n_with_status("pending").await?)
}

async fn send(stage: &mut Stage<'_>, console: &mut Console) -> Result<Received> {
    console.step("The relay, a Lambda function, sends the message to billing's SQS queue");
    let report: RunReport = stage.emulator.invoke(&mut stage.relay, console).await?;
    console.count(1, "message sent", report.dispatched)?;
    let mut received = stage.new_orders.collect(1, &console.bar("receiving", 1)).await?;
    console.count(1, "message in the queue", received.len())?;
    let message = received.pop().context("the queue is empty")?;
    console.check("its body", PAYLOAD, &message.body)?;
    Ok(message)
}

async fn bill(stage: &mut Stage<'_>, message: &Received, console: &mut Console) -> Result<()> {
    console.step("Billing writes the invoice, and records the message's id in its inbox");
    console.note("Both are in one transaction, so a duplicate of the message would be skipped.");
    let transaction = stage.client.transaction().await?;
    if outbox_producer::receive(&transaction, "invoicing", message.message_id).await? {
        let sql = "INSERT INTO invoice
                   SELECT id, amount FROM json_to_record($1::text::json) AS body (id bigint, amount bigint)";
        transaction.execute(sql, &[&message.body]).await?;
    }
    transaction.commit().await?;

    let sql = "SELECT customer || ' owes ' || invoice.amount FROM invoice JOIN shop_order ON id = order_id";
    console.check("the invoice", "Ada owes 30", &stage.value::<String>(sql).await?)
}
