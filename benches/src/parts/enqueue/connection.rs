//! What a producer's connection pays once for each outbox: the first call, and the memory that
//! Postgres keeps afterwards.

use std::time::Instant;

use outbox_store::{Schema, install_sql};

use super::{DATABASE, INSERT_ORDER, Message};
use crate::cluster::{Cluster, number};
use crate::numbers::median;

/// Postgres keeps a statement's plan only after its first five calls.
const CALLS_TO_AN_OUTBOX: usize = 8;

const MEGABYTES: &str = "SELECT sum(total_bytes)::float8 / 1e6 FROM pg_backend_memory_contexts";

/// Any customer will do. In a script, pgbench picks one.
fn outside_pgbench(statement: &str) -> String {
    statement.replace(":customer", "7")
}

/// The median microseconds of the textbook INSERT and of the enqueue, each on a new connection.
pub(super) async fn first_calls_us(
    cluster: &Cluster,
    message: &Message,
    n_connections: u64,
) -> anyhow::Result<[f64; 2]> {
    let statements = [message.insert(), outside_pgbench(&message.enqueue("outbox"))];
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..n_connections {
        for (statement, times) in statements.iter().zip(&mut times) {
            let client = cluster.client_of(DATABASE).await?;
            // The application's own INSERT fills the caches that every statement needs.
            client.batch_execute(&format!("BEGIN; {INSERT_ORDER}")).await?;
            let began = Instant::now();
            client.batch_execute(statement).await?;
            // The first commit compiles the check of a group's order.
            client.batch_execute("COMMIT").await?;
            times.push(began.elapsed().as_secs_f64() * 1e6);
        }
    }
    Ok(times.map(median))
}

/// What a connection keeps for each further outbox that it has enqueued to.
pub(super) async fn megabytes_for_each_outbox(
    cluster: &Cluster,
    message: &Message,
    n_outboxes: u64,
) -> anyhow::Result<f64> {
    let installer = cluster.client_of(DATABASE).await?;
    let schemas: Vec<String> = (0..n_outboxes).map(|n| format!("tenant_{n}")).collect();
    for schema in &schemas {
        installer.batch_execute(&install_sql(&Schema::new(schema)?)).await?;
    }

    let producer = cluster.client_of(DATABASE).await?;
    let mut megabytes = Vec::new();
    for schema in &schemas {
        for _ in 0..CALLS_TO_AN_OUTBOX {
            producer.batch_execute(&outside_pgbench(&message.enqueue(schema))).await?;
        }
        megabytes.push(number(&producer, MEGABYTES).await?);
    }
    // The first outbox also loads PL/pgSQL, so it doesn't count.
    let [first, .., last] = megabytes[..] else { anyhow::bail!("it takes two outboxes") };
    Ok((last - first) / (n_outboxes - 1) as f64)
}
