//! A connection in use, and what becomes of its statement if the caller stops waiting.

use std::ops::Deref;
use std::time::{Duration, SystemTime};

use deadpool_postgres::Object;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::cancel::{Cancel, Canceller, cancel_unless_done};
use super::ping::{TRUSTED_FOR, is_alive};
use super::session::Session;
use crate::error::Error;
use crate::store::Store;

/// Longer than any healthy call takes, and shorter than the default lease. The engine allows less
/// near a deadline.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// What to do with a statement that the caller no longer waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfAbandoned {
    Cancel,
    /// Cancel it only after the store's own time limit. A late mark still saves a duplicate.
    LetFinish,
}

impl Store {
    /// Cancels abandoned statements with this. Other stores leave them to the server.
    #[must_use]
    pub fn cancelling_with(self, cancel: Cancel) -> Self {
        Self { canceller: Some(Canceller { cancel, under_way: watch::Sender::new(()) }), ..self }
    }

    /// Waits up to that long for the cancels under way. Call it before the process exits or is
    /// frozen.
    pub async fn finish_cancels(&self, within: Duration) {
        if let Some(canceller) = &self.canceller {
            _ = timeout(within, canceller.under_way.closed()).await;
        }
    }
}

/// A connection of the pool. It goes back only with an answer, because the next caller would wait
/// behind an abandoned statement.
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
            // The connection stays open for a while, because a server may give up a statement whose
            // client is gone.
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
