//! The order and the scenario that all Rust examples share. Their check verifies the stored rows.

#![expect(clippy::print_stdout, reason = "the check reads the orders' ids")]

pub mod wake;

use std::env;
use std::error::Error;
use std::fmt;

use anyhow::{Context, ensure};
use serde_json::json;
use uuid::Uuid;

/// An order as a customer sends it.
#[derive(Clone, Debug)]
pub struct Order {
    /// The application creates it once, and reuses it in every retry.
    pub id: Uuid,
    /// Who orders.
    pub customer: String,
    /// What it costs.
    pub cents: i32,
}

impl Order {
    /// The payload of its event.
    pub fn event(&self) -> String {
        json!({"order_id": self.id, "customer": self.customer, "cents": self.cents}).to_string()
    }

    /// Charges the customer: the last step of placing an order, and one that can fail.
    pub fn charge(&self) -> Result<(), Declined> {
        if self.cents > 100_000 { Err(Declined) } else { Ok(()) }
    }
}

/// The customer can't pay.
#[derive(Clone, Copy, Debug)]
pub struct Declined;

impl fmt::Display for Declined {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the payment was declined")
    }
}

impl Error for Declined {}

/// The address of the database.
pub fn database_url() -> anyhow::Result<String> {
    env::var("DATABASE_URL")
        .context("DATABASE_URL is not set, as to postgres://shop@localhost/shop")
}

/// Places an order twice and has another one declined; prints the ids of both.
pub async fn run(place: impl AsyncFnMut(&Order) -> anyhow::Result<()>) -> anyhow::Result<()> {
    wake::start().await;
    let result = place_orders(place).await;
    wake::flush().await;
    result
}

async fn place_orders(
    mut place: impl AsyncFnMut(&Order) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let order = Order { id: Uuid::new_v4(), customer: "Zoë \"½\" O'Neill".into(), cents: 1250 };
    if env::var_os("SHOP_ONLY_DECLINED").is_none() {
        place(&order).await?;
        // A retry, as after a COMMIT whose response was lost, creates no duplicate.
        place(&order).await?;
    }

    let dear = Order { id: Uuid::new_v4(), cents: 125_000, ..order.clone() };
    let error = place(&dear).await.err().context("an order that costs too much was placed")?;
    ensure!(error.is::<Declined>(), error);
    println!("{} {}", order.id, dear.id);
    Ok(())
}
