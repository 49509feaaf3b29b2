//! An order and its message in one transaction, by sqlx.

use shop::Order;
use shop::wake::wake;
use sqlx::{Connection, PgConnection};

async fn place_order(connection: &mut PgConnection, order: &Order) -> anyhow::Result<()> {
    let mut transaction = connection.begin().await?;
    sqlx::query(
        "INSERT INTO shop_order (id, customer, cents) VALUES ($1, $2, $3)
         ON CONFLICT (id) DO NOTHING",
    )
    .persistent(false) // Without a name, so that it may go through a transaction pooler.
    .bind(order.id)
    .bind(&order.customer)
    .bind(order.cents)
    .execute(&mut *transaction)
    .await?;
    // The message id comes from the event's type and the order's id, so a retry inserts nothing.
    sqlx::query(
        "SELECT outbox.enqueue(
             destination => 'orders', message_type => 'order.placed.v1', payload => $1,
             message_group => $2, message_id => outbox.message_id_for('order.placed.v1', $2),
             correlation_id => $3
         )",
    )
    .persistent(false)
    .bind(order.event())
    .bind(order.id)
    .bind(format!("order-{}", order.id))
    .execute(&mut *transaction)
    .await?;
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
