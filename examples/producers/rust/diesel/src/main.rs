//! An order and its message in one transaction, with Diesel (diesel-async).

#![expect(missing_docs, reason = "`table!` makes public items")]

use diesel::insert_into;
use diesel::prelude::*;
use diesel::sql_types::{Text, Uuid};
use diesel_async::{AsyncConnection, AsyncPgConnection, RunQueryDsl};
use shop::Order;
use shop::wake::wake;

diesel::table! {
    shop_order (id) {
        id -> Uuid,
        customer -> Text,
        cents -> Integer,
    }
}

async fn place_order(connection: &mut AsyncPgConnection, order: &Order) -> anyhow::Result<()> {
    use shop_order::{cents, customer, id};
    connection
        .transaction(async |connection| {
            let inserted = insert_into(shop_order::table)
                .values((id.eq(order.id), customer.eq(&order.customer), cents.eq(order.cents)))
                .on_conflict_do_nothing()
                .execute(connection)
                .await?;
            // A retry inserts no order, and so enqueues no message.
            if inserted == 1 {
                diesel::sql_query(
                    "SELECT outbox.enqueue(
                         destination => 'orders', message_type => 'order.placed.v1', payload => $1,
                         message_group => $2, correlation_id => $3
                     )",
                )
                .bind::<Text, _>(order.event())
                .bind::<Uuid, _>(order.id)
                .bind::<Text, _>(format!("order-{}", order.id))
                .execute(connection)
                .await?;
            }
            order.charge()?; // An error rolls the transaction back.
            anyhow::Ok(())
        })
        .await?;
    wake();
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let mut connection = AsyncPgConnection::establish(&shop::database_url()?).await?;
    shop::run(async |order| place_order(&mut connection, order).await).await
}
