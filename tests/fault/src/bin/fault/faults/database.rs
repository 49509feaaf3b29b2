//! Database faults: terminated sessions, a crash, a failover, exhausted connections and locked
//! rows.

use std::time::Duration;

use fastrand::Rng;

use crate::cluster::{CONNECTIONS, MAIN};
use crate::log::now;
use crate::outbox::Outbox;
use crate::world::World;

/// All sessions except those that inject faults or hold the long transactions.
const OTHERS: &str = "FROM pg_stat_activity WHERE backend_type = 'client backend' AND usename NOT IN ('postgres', 'hog', 'batch_job')";

/// A fault is recorded as lasting this much longer, because a relay can't mark until it has
/// reconnected.
const RECOVERY_US: i64 = 2_000_000;

pub(super) async fn terminate_backend(world: &World, rng: &mut Rng) {
    let Ok(client) = world.cluster.superuser().await else { return };
    let from = now();
    let Ok(rows) =
        client.query(&format!("SELECT pid, usename::text {OTHERS} ORDER BY pid"), &[]).await
    else {
        return;
    };
    if rows.is_empty() {
        return;
    }
    let row = &rows[rng.usize(..rows.len())];
    let (pid, login): (i32, String) = (row.get(0), row.get(1));
    if client.query_one("SELECT pg_terminate_backend($1)", &[&pid]).await.is_ok() {
        world.log.fault("backend_terminated", &login, from, now() + RECOVERY_US);
    }
}

pub(super) async fn restart(world: &World) {
    let from = world.cluster.crash().await.expect("the server starts again");
    world.log.fault("restarted", "*", from, now() + RECOVERY_US);
}

/// Simulates a failover: the server is read-only like a replica, and then writable again.
pub(super) async fn read_only(world: &World, time: Duration) {
    let from = now();
    let set = "ALTER SYSTEM SET default_transaction_read_only = on";
    let reload = "SELECT pg_reload_conf()";
    _ = world.cluster.run(set).await;
    _ = world.cluster.run(&format!("{reload}; SELECT pg_terminate_backend(pid) {OTHERS}")).await;
    tokio::time::sleep(time).await;
    let reset = "ALTER SYSTEM RESET default_transaction_read_only";
    world.cluster.run(reset).await.expect("the server becomes writable again");
    world.cluster.run(reload).await.expect("the server becomes writable again");
    world.log.fault("read_only", "*", from, now() + RECOVERY_US);
}

pub(super) async fn exhaust_connections(world: &World, time: Duration) {
    let from = now();
    let mut hogs = Vec::new();
    while hogs.len() < CONNECTIONS {
        match world.cluster.connect("hog", MAIN).await {
            Ok(client) => hogs.push(client),
            Err(_) => break,
        }
    }
    if let Ok(client) = world.cluster.superuser().await {
        // Disconnect the others, so that they find the server full when they reconnect.
        _ = client.query(&format!("SELECT pg_terminate_backend(pid) {OTHERS}"), &[]).await;
    }
    while hogs.len() < CONNECTIONS {
        match world.cluster.connect("hog", MAIN).await {
            Ok(client) => hogs.push(client),
            Err(_) => break,
        }
    }
    tokio::time::sleep(time).await;
    drop(hogs);
    world.log.fault("connections_exhausted", "*", from, now() + RECOVERY_US);
}

/// Locks some unsent rows with `FOR UPDATE`, and leaves the transaction idle.
pub(super) async fn lock_rows(world: &World, of: &Outbox, time: Duration) {
    let Ok(client) = world.cluster.superuser_in(of.database).await else { return };
    let from = now();
    let lock = "BEGIN; SELECT FROM outbox.message
                WHERE dispatched_at IS NULL AND dead_at IS NULL AND id % 7 = 0 ORDER BY id LIMIT 40 FOR UPDATE SKIP LOCKED";
    if client.batch_execute(&of.sql(lock)).await.is_ok() {
        tokio::time::sleep(time).await;
        world.log.fault("rows_locked", "*", from, now() + RECOVERY_US);
    }
}
