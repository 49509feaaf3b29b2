//! An order and its message in one transaction, with sqlx and the crate `outbox-producer`.

use outbox_producer::NewMessage;
use shop::Order;
use shop::wake::wake;
use sqlx::{Connection, PgConnection};

async fn place_order(connection: &mut PgConnection, order: &Order) -> anyhow::Result<()> {
    let mut transaction = connection.begin().await?;
    let inserted = sqlx::query(
        "INSERT INTO shop_order (id, customer, cents) VALUES ($1, $2, $3)
         ON CONFLICT (id) DO NOTHING",
    )
    .persistent(false) // Without a name, so that it may go through a transaction pooler.
    .bind(order.id)
    .bind(&order.customer)
    .bind(order.cents)
    .execute(&mut *transaction)
    .await?
    .rows_affected();
    // A retry inserts no order, and so enqueues no message.
    if inserted == 1 {
        let message = NewMessage::new("orders", "order.placed.v1", order.event())
            .in_group(order.id.to_string())
            .with_correlation_id(format!("order-{}", order.id));
        outbox_producer::sqlx::enqueue(&mut transaction, &message).await?;
    }
    order.charge()?; // If this fails the transaction is dropped, and so rolled back.
    transaction.commit().await?;
    wake();
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let mut connection = PgConnection::connect(&shop::database_url()?).await?;
    shop::run(async |order| place_order(&mut connection, order).await).await
}
