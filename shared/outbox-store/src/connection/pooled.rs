//! A connection in use, and what becomes of its statement if the caller stops waiting.
//!
//! Closing the socket doesn't end a session that waits for a synchronous standby, and neither does `statement_timeout`. Each try would
//! leave one more session behind, so the statement is cancelled.

use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use deadpool_postgres::{ClientWrapper, Object};
use futures_util::future::{self, BoxFuture};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_postgres::CancelToken;

use super::ANSWER_WITHIN;
use super::ping::{TRUSTED_FOR, is_alive};
use super::session::Session;
use crate::error::Error;
use crate::store::Store;

/// The server ignores a cancel that arrives between two statements, so it is repeated.
const CANCELS: usize = 4;
const BETWEEN_CANCELS: Duration = Duration::from_millis(250);

/// Sends a cancel request, in bounded time. That needs the pool's TLS settings, which the store doesn't know.
#[doc(hidden)]
pub type Cancel = Arc<dyn Fn(CancelToken) -> BoxFuture<'static, ()> + Send + Sync>;

/// Cancels a store's abandoned statements.
#[derive(Clone)]
pub(crate) struct Canceller {
    cancel: Cancel,
    /// Each cancel under way holds a receiver.
    under_way: watch::Sender<()>,
}

/// What to do with a statement that the caller no longer waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfAbandoned {
    Cancel,
    /// Cancel it only after the store's own time limit. A late mark still saves a duplicate.
    LetFinish,
}

#[doc(hidden)]
impl Store {
    /// Cancels abandoned statements with this. Other stores leave them to the server.
    #[must_use]
    pub fn cancelling_with(self, cancel: Cancel) -> Self {
        Self { canceller: Some(Canceller { cancel, under_way: watch::Sender::new(()) }), ..self }
    }

    /// Waits up to that long for the cancels under way. Call it before the process exits or is frozen.
    pub async fn finish_cancels(&self, within: Duration) {
        if let Some(canceller) = &self.canceller {
            _ = timeout(within, canceller.under_way.closed()).await;
        }
    }
}

/// A connection of the pool. It goes back only with an answer, because the next caller would wait behind an abandoned statement.
pub(super) struct PooledConnection<'a> {
    object: Option<Object>,
    pub(super) session: Session,
    store: &'a Store,
    if_abandoned: IfAbandoned,
    since: Instant,
}

impl<'a> PooledConnection<'a> {
    pub(super) async fn acquire(
        store: &'a Store,
        if_abandoned: IfAbandoned,
    ) -> Result<Self, Error> {
        loop {
            let connection = Self::acquire_without_ping(store, if_abandoned).await?;
            if !connection.needs_ping() || is_alive(&connection).await {
                return Ok(connection);
            }
            connection.close();
        }
    }

    pub(super) async fn acquire_without_ping(
        store: &'a Store,
        if_abandoned: IfAbandoned,
    ) -> Result<Self, Error> {
        let object = store.borrow().await?;
        let session = store.sessions.load(&object);
        Ok(Self { object: Some(object), session, store, if_abandoned, since: Instant::now() })
    }

    /// An application's pool pings its connections itself.
    pub(super) fn needs_ping(&self) -> bool {
        let is_recent = |at: SystemTime| at.elapsed().is_ok_and(|idle| idle <= TRUSTED_FOR);
        self.store.renewing_pool.is_some() && !self.session.used_at.is_none_or(is_recent)
    }

    pub(super) fn close(mut self) {
        drop(self.object.take().map(Object::take));
    }

    /// Returns the connection to its pool, or closes it if it must not be used again.
    pub(super) fn release<T>(mut self, answer: Result<T, Error>) -> Result<T, Error> {
        self.session.used_at = Some(SystemTime::now());
        self.store.sessions.save(&self, self.session);
        match &answer {
            Err(Error::Timeout(_)) => {} // The statement is abandoned, which `drop` handles.
            Err(error) if error.condemns_connection() => drop(self.object.take().map(Object::take)),
            _ => drop(self.object.take()),
        }
        if answer.as_ref().is_err_and(Error::is_read_only) {
            self.store.close_idle();
        }
        answer
    }
}

impl Deref for PooledConnection<'_> {
    type Target = Object;

    fn deref(&self) -> &Object {
        self.object.as_ref().expect("it is there until it is released")
    }
}

impl Drop for PooledConnection<'_> {
    fn drop(&mut self) {
        let abandoned = self.object.take().map(Object::take);
        if let Some(pool) = &self.store.renewing_pool {
            pool.released();
        }
        let Some(client) = abandoned else { return };
        let (false, Ok(runtime)) = (client.is_closed(), Handle::try_current()) else { return };
        let Some(Canceller { cancel, under_way }) = self.store.canceller.clone() else {
            // The connection stays open for a while, because a server may give up a statement whose client is gone.
            runtime.spawn(async move { timeout(ANSWER_WITHIN, client.batch_execute("")).await });
            return;
        };
        let (at, awaited) = match self.if_abandoned {
            IfAbandoned::Cancel => (Instant::now(), Some(under_way.subscribe())),
            IfAbandoned::LetFinish => (self.since + ANSWER_WITHIN, None),
        };
        runtime.spawn(async move {
            cancel_unless_done(&client, &cancel, at).await;
            drop(awaited);
        });
    }
}

async fn cancel_unless_done(client: &ClientWrapper, cancel: &Cancel, at: Instant) {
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
