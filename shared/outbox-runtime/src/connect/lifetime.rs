//! A connection's life. **Never give up one that works until its successor does.**
//!
//! After a switchover, the old database may stay up and writable. Only a new connection finds out
//! that the host name has moved. So a pool that is used after [`LIFETIME`] opens a successor in the
//! background, and goes on with the connections that it has.
//!
//! - Once the successor has answered a query, all older connections retire together. Otherwise a
//!   relay would go on claiming in one database and marking in another.
//! - If the sign-in fails, they stay. The pool logs why and tries again, and a relay reports it.
//! - At the login's own limit, one of two connections makes room. At any other limit both stay,
//!   because the application would take the free slot.
//! - A running relay waits for no sign-in while it has a connection (`relay_pool.rs`). A thawed
//!   relay function waits briefly for the successor. An application's pool waits for it after a
//!   pause.
//!
//! Within a run, the doorbell's session follows the same rule (`outbox-engine/src/doorbell.rs`).
//! Sources keep no connections (`closable.rs`). Operators' commands and the purge never use an old
//! one, because they must not report success from the wrong database.

use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use deadpool_postgres::{Connect, Metrics, Pool, WeakPool};
use outbox_store::Unrenewed;
use outbox_store::ping::{TRUSTED_FOR, is_alive};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tokio_postgres::Config;

use crate::connect::classify::{Answer, classify};
use crate::connect::connector::{CLOSE_WITHIN, Connector, OpenResult, Opened};
use crate::connect::error::Error;
use crate::connect::explain::{explain_failure, no_session};
use crate::settings::{CONNECTIONS, Database};

/// A switchover is followed within 30 seconds. This leaves two for the sign-in and the next poll.
///
/// Less than a function's shortest timer, so that each of its timer runs has a new connection.
pub(super) const LIFETIME: Duration = Duration::from_secs(28);

const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// How often to look for an idle connection that can make room.
const BETWEEN_TRIES: Duration = Duration::from_millis(5);
const MAX_TRIES: usize = 200;

/// Opens the connections of one pool, and retires them.
pub(super) struct Lifetime {
    database: Database,
    connector: Connector,
    pool: OnceLock<WeakPool>,
    state: Mutex<State>,
    /// Notified when a sign-in ends, or a relay returns a connection.
    pub(super) changed: Notify,
}

#[derive(Default)]
struct State {
    generation: Generation,
    /// The sign-in that runs in the background.
    sign_in: Option<AbortHandle>,
    /// Its connection and when it answered, until the pool takes it.
    spare: Option<(Opened, SystemTime)>,
    failed_at: Option<SystemTime>,
    unrenewed: Option<Unrenewed>,
}

/// When the oldest current connection was ready, and when its sign-in had started.
#[derive(Default)]
struct Generation(Option<(Instant, SystemTime)>);

struct Refusal {
    error: Error,
    is_own_limit: bool,
}

/// What the pool calls for a new connection.
pub(super) struct Supplier(pub(super) Arc<Lifetime>);

impl Lifetime {
    pub(super) fn new(database: &Database, connector: Connector) -> Arc<Self> {
        let (pool, state, changed) = Default::default();
        Arc::new(Self { database: database.clone(), connector, pool, state, changed })
    }

    pub(super) fn attach(&self, pool: &Pool) {
        self.pool.get_or_init(|| pool.weak());
    }

    pub(super) fn has_retired(&self, connection: &Metrics) -> bool {
        self.state().generation.has_retired(connection.created)
    }

    pub(super) fn has_spare(&self) -> bool {
        self.state().spare.is_some()
    }

    /// Returns whether there was one.
    pub(super) fn close_spare(&self) -> bool {
        self.state().spare.take().is_some()
    }

    pub(super) fn unrenewed(&self) -> Option<Unrenewed> {
        self.state().unrenewed.clone()
    }

    pub(super) fn is_due(&self) -> bool {
        self.state().generation.is_due(SystemTime::now())
    }

    pub(super) fn renew_if_due(self: &Arc<Self>) {
        if self.is_due() {
            self.start_sign_in();
        }
    }

    /// Opens a connection in the background, unless a sign-in is under way or has just failed.
    pub(super) fn start_sign_in(self: &Arc<Self>) {
        let mut state = self.state();
        let has_just_failed = state.failed_at.is_some_and(|at| is_within(at, PAUSE_AFTER_FAILURE));
        if state.sign_in.is_none() && !has_just_failed {
            state.sign_in = Some(tokio::spawn(Arc::clone(self).sign_in()).abort_handle());
        }
    }

    /// Waits until no sign-in runs in the background.
    pub(super) async fn settled(&self) {
        loop {
            let changed = self.changed.notified();
            if self.state().sign_in.is_none() {
                return;
            }
            changed.await;
        }
    }

    async fn sign_in(self: Arc<Self>) {
        let started = SystemTime::now();
        let mut opened = self.open_and_query().await;
        if opened.as_ref().is_err_and(|it| it.is_own_limit) && self.make_room().await {
            sleep(CLOSE_WITHIN).await;
            opened = self.open_and_query().await;
        }
        let mut state = self.state();
        state.sign_in = None;
        match opened {
            Ok(opened) => {
                state.note_success(started);
                state.spare = Some((opened, SystemTime::now()));
            }
            Err(refusal) => state.note_failure(&refusal.error),
        }
        self.changed.notify_waiters();
    }

    /// A pooler accepts a sign-in even if the login's pool is full. Only a query shows that.
    async fn open_and_query(&self) -> Result<Opened, Refusal> {
        let Self { database, connector, .. } = self;
        let refusal = |error| Refusal {
            error: explain_failure(database, &error),
            is_own_limit: classify(&error).is(Answer::LoginLimit),
        };
        let opened = Opened::from(connector.open_for_pool().await.map_err(refusal)?);
        match timeout(database.connect_timeout, opened.client.batch_execute("")).await {
            Ok(answer) => answer.map(|()| opened).map_err(refusal),
            Err(_) => Err(Refusal { error: no_session(database), is_own_limit: true }),
        }
    }

    /// Closes one of two connections as soon as it is idle. Returns whether it has.
    async fn make_room(&self) -> bool {
        let Some(pool) = self.pool.get().and_then(WeakPool::upgrade) else { return false };
        if pool.status().size < CONNECTIONS {
            return pool.status().size > 0 && self.close_spare();
        }
        // Both may be held by callers that wait for this sign-in.
        for _ in 0..MAX_TRIES {
            let mut has_closed_one = false;
            pool.retain(|_, _| std::mem::replace(&mut has_closed_one, true));
            if pool.status().size < CONNECTIONS {
                return true;
            }
            sleep(BETWEEN_TRIES).await;
        }
        false
    }

    /// The spare, or else a new connection for which the caller waits.
    async fn supply(&self) -> Result<Opened, tokio_postgres::Error> {
        let spare = self.state().spare.take();
        if let Some((spare, answered_at)) = spare
            && !spare.client.is_closed()
            && (is_within(answered_at, TRUSTED_FOR) || is_alive(&spare.client).await)
        {
            return Ok(spare);
        }
        // This sign-in takes the other's place, because the caller needs its error.
        if let Some(other) = self.state().sign_in.take() {
            other.abort();
            self.changed.notify_waiters();
        }
        let started = SystemTime::now();
        let opened = self.connector.open_for_pool().await?;
        self.state().note_success(started);
        Ok(opened.into())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connect for Supplier {
    fn connect(&self, _: &Config) -> Pin<Box<dyn Future<Output = OpenResult> + Send + '_>> {
        Box::pin(async { self.0.supply().await.map(Opened::for_pool) })
    }
}

impl State {
    fn note_success(&mut self, started: SystemTime) {
        self.generation.opened(Instant::now(), started..SystemTime::now());
        self.failed_at = None;
        if self.unrenewed.take().is_some() {
            tracing::info!("renewed the database connections");
        }
    }

    fn note_failure(&mut self, error: &Error) {
        let (now, code, reason) = (SystemTime::now(), error.code(), error.to_string());
        self.failed_at = Some(now);
        if !self.generation.is_due(now) {
            tracing::warn!(
                error.r#type = code,
                error = reason,
                "could not open a second connection"
            );
            return;
        }
        tracing::warn!(
            error.r#type = code,
            error = reason,
            "could not renew the database connections, so a switchover would go unnoticed"
        );
        let since = self.unrenewed.as_ref().map_or(now, |it| it.since);
        self.unrenewed = Some(Unrenewed { since, code, reason });
    }
}

impl Generation {
    /// A connection is as old as the start of its sign-in, which may have been before a freeze.
    fn opened(&mut self, now: Instant, sign_in: Range<SystemTime>) {
        if self.is_due(sign_in.start) && self.is_due(sign_in.end) {
            self.0 = Some((now, sign_in.start));
        }
    }

    /// If the clock was set back, the age is unknown.
    fn is_due(&self, clock: SystemTime) -> bool {
        self.0
            .and_then(|(_, began)| clock.duration_since(began).ok())
            .is_none_or(|age| age >= LIFETIME)
    }

    fn has_retired(&self, opened_at: Instant) -> bool {
        self.0.is_some_and(|(began, _)| opened_at < began)
    }
}

/// Ages come from the wall clock, because the monotonic one may stand still in a frozen function.
pub(super) fn is_within(time: SystemTime, limit: Duration) -> bool {
    time.elapsed().is_ok_and(|age| age < limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn connections_retire_together_and_only_once_they_have_a_successor() {
        let (start, clock) = (Instant::now(), SystemTime::now());
        let (now, clock) = (|at: u32| start + at * SECOND, |at: u32| clock + at * SECOND);
        let mut generation = Generation::default();
        generation.opened(now(101), clock(100)..clock(101));
        generation.opened(now(135), clock(125)..clock(135));
        assert!(!generation.is_due(clock(127)) && generation.is_due(clock(128)));
        assert!(!generation.has_retired(now(101)));
        generation.opened(now(141), clock(140)..clock(141));
        assert!(generation.has_retired(now(135)) && !generation.has_retired(now(141)));
        assert!(!generation.is_due(clock(167)) && generation.is_due(clock(168)));
    }

    #[test]
    fn connections_are_due_for_replacement_if_the_clock_was_set_back() {
        let clock = SystemTime::now();
        assert!(Generation(Some((Instant::now(), clock))).is_due(clock - SECOND));
    }
}
