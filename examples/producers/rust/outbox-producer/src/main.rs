//! An order and its message in one transaction, with tokio-postgres and the project's own crate
//! `outbox-producer`.

use outbox_producer::NewMessage;
use shop::Order;
use shop::wake::wake;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, NoTls};

async fn place_order(client: &mut Client, order: &Order) -> anyhow::Result<()> {
    let transaction = client.transaction().await?;
    // A typed statement has no name, so that it may go through a transaction pooler.
    let (id, customer, cents) = (&order.id, &order.customer, &order.cents);
    let inserted = transaction
        .execute_typed(
            "INSERT INTO shop_order (id, customer, cents) VALUES ($1, $2, $3)
             ON CONFLICT (id) DO NOTHING",
            &[(id, Type::UUID), (customer, Type::TEXT), (cents, Type::INT4)],
        )
        .await?;
    // A retry inserts no order, and so enqueues no message.
    if inserted == 1 {
        let message = NewMessage::new("orders", "order.placed.v1", order.event())
            .in_group(order.id.to_string())
            .with_correlation_id(format!("order-{}", order.id));
        outbox_producer::enqueue(&transaction, &message).await?;
    }
    order.charge()?; // If this fails the transaction is dropped, and so rolled back.
    transaction.commit().await?;
    wake();
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let (mut client, connection) = tokio_postgres::connect(&shop::database_url()?, NoTls).await?;
    tokio::spawn(connection);
    shop::run(async |order| place_order(&mut client, order).await).await
}
