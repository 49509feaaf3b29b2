//! The part of the doorbell that a store holds between the sessions of `doorbell.rs`.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::BoxFuture;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, Row};

/// Opens a connection outside the pool, in bounded time. Its task passes on the payloads of its
/// notifications.
pub type Connect = Arc<
    dyn Fn(UnboundedSender<String>) -> BoxFuture<'static, Result<Opened, tokio_postgres::Error>>
        + Send
        + Sync,
>;

type Opened = (Client, JoinHandle<()>);

/// What a store needs to open the doorbell, and what it remembers about it.
pub(crate) struct Doorbell {
    pub(super) connect: Connect,
    pub(super) has_met_pooler: AtomicBool,
    logged_obstacle: Mutex<Option<String>>,
}

impl Doorbell {
    pub(super) fn new(connect: Connect) -> Self {
        Self { connect, has_met_pooler: AtomicBool::new(false), logged_obstacle: Mutex::default() }
    }

    pub(super) fn table_unless_obstacle(&self, rows: &[Row]) -> Option<u32> {
        let obstacle: Option<&str> = rows[0].get("obstacle");
        if obstacle.is_some() {
            self.log(obstacle);
            return None;
        }
        Some(rows[0].get("table_oid"))
    }

    /// Logs why the doorbell is off, or that it is on again, once for each change.
    pub(super) fn log(&self, obstacle: Option<&str>) {
        let mut logged = self.logged_obstacle.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.as_deref() == obstacle {
            return;
        }
        *logged = obstacle.map(str::to_owned);
        if let Some(reason) = obstacle {
            tracing::info!(reason, "the doorbell is off, so new messages wait for a poll");
        } else {
            tracing::info!("the doorbell is on again");
        }
    }
}
