//! Cancels a statement that its caller has abandoned.
//!
//! Closing the socket doesn't end a session that waits for a synchronous standby, and neither does
//! `statement_timeout`. Each try would leave one more session behind, so the statement is
//! cancelled.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::ClientWrapper;
use futures_util::future::{self, BoxFuture};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_postgres::CancelToken;

/// The server ignores a cancel that arrives between two statements, so it is repeated.
const CANCELS: usize = 4;
const BETWEEN_CANCELS: Duration = Duration::from_millis(250);

/// Sends a cancel request, in bounded time. That needs the pool's TLS settings, which the store
/// doesn't know.
pub type Cancel = Arc<dyn Fn(CancelToken) -> BoxFuture<'static, ()> + Send + Sync>;

/// Cancels a store's abandoned statements.
#[derive(Clone)]
pub(crate) struct Canceller {
    pub(super) cancel: Cancel,
    /// Each cancel under way holds a receiver.
    pub(super) under_way: watch::Sender<()>,
}

pub(super) async fn cancel_unless_done(client: &ClientWrapper, cancel: &Cancel, at: Instant) {
    let mut done = pin!(async {
        // The server answers in order. A lost connection doesn't show that the statement has ended.
        if client.batch_execute("").await.is_err() {
            future::pending::<()>().await;
        }
    });
    if timeout_at(at, &mut done).await.is_ok() {
        return;
    }
    for _ in 0..CANCELS {
        cancel(client.cancel_token()).await;
        if timeout(BETWEEN_CANCELS, &mut done).await.is_ok() {
            return;
        }
    }
}
