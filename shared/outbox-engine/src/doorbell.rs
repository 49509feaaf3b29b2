//! Keeps the doorbell's session beside a lingering run, and tells the run what it hears.
//!
//! `outbox-store/src/relay/doorbell.rs` explains the doorbell. The run never waits for this session, and no message depends on it.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use outbox_store::Ring;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::store::{Listen, RelayStore, StoreResult};

/// A session is replaced this often, so that it follows the host name. Until it has, messages wait for a poll.
const LIFETIME: Duration = Duration::from_mins(1);

/// The server ends a session that is idle for five seconds.
const KEEP_ALIVE: Duration = Duration::from_secs(2);

/// While a producer is in the way, the pause between tries doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// Which producers the run would hear.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Hearing {
    /// There is no session.
    #[default]
    Nobody,
    /// A producer may commit without ringing.
    Some,
    Everybody,
}

#[derive(Default)]
pub(crate) struct DoorbellWatch {
    state: Mutex<Heard>,
    changed: Notify,
    is_awaited: Notify,
}

#[derive(Default)]
struct Heard {
    hearing: Hearing,
    rings: BTreeSet<Ring>,
    muted_until: Option<Instant>,
}

/// The run's side.
impl DoorbellWatch {
    pub(crate) fn hearing(&self) -> Hearing {
        self.state().hearing
    }

    pub(crate) fn has_rung(&self) -> bool {
        !self.state().rings.is_empty()
    }

    /// Call it before the query that will find their messages.
    pub(crate) fn take_rings(&self) -> BTreeSet<Ring> {
        std::mem::take(&mut self.state().rings)
    }

    /// Lets producers stop ringing until then.
    pub(crate) fn mute_until(&self, until: Option<Instant>) {
        self.state().muted_until = until;
    }

    /// Waits for a ring, or for a change of [`Hearing`].
    pub(crate) async fn changed(&self) {
        self.is_awaited.notify_one();
        self.changed.notified().await;
    }

    fn state(&self) -> MutexGuard<'_, Heard> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The session's side.
impl DoorbellWatch {
    /// Listens until `run` ends. It closes the session before it returns, because a function is frozen after that.
    pub(crate) async fn listen_during<T>(
        &self,
        store: &impl RelayStore,
        run: impl Future<Output = T>,
    ) -> T {
        let mut session = None;
        let ended = tokio::select! {
            biased;
            ended = run => ended,
            never = self.keep_open(store, &mut session) => match never {},
        };
        if let Some(session) = session {
            session.close().await;
        }
        ended
    }

    async fn keep_open<S: RelayStore>(
        &self,
        store: &S,
        session: &mut Option<S::Listener>,
    ) -> Infallible {
        // Opening needs a query on the pool. Beside the first scan, that would cost a second connection.
        self.is_awaited.notified().await;
        let mut was_lost = false;
        loop {
            let pause = match store.open_doorbell().await {
                Ok(Some(opened)) => {
                    if was_lost {
                        tracing::info!("the doorbell is on again");
                    }
                    self.listen(session.insert(opened)).await.map(|()| Duration::ZERO)
                }
                Ok(None) => Ok(LIFETIME),
                Err(error) => Err(error),
            };
            self.hear(Hearing::Nobody);
            if let Some(session) = session.take() {
                session.close().await;
            }
            was_lost = pause.is_err();
            let pause = pause.unwrap_or_else(|error| {
                tracing::info!(error.r#type = error.code(), "lost the doorbell, polling for now");
                PAUSE_AFTER_FAILURE
            });
            sleep(pause).await;
        }
    }

    /// Listens for one [`LIFETIME`]. The doorbell is armed again after each ring, which shows whether other producers stayed silent.
    async fn listen(&self, session: &mut impl Listen) -> StoreResult<()> {
        let end = Instant::now() + LIFETIME;
        let mut pause = FIRST_PAUSE;
        while Instant::now() < end {
            let now = Instant::now();
            let muted_until = self.state().muted_until.filter(|&until| now < until);
            if let Some(until) = muted_until {
                self.hear(Hearing::Some);
                session.disarm().await?;
                // Another relay may keep the producers ringing.
                while self.wait_for_ring(session, until.min(now + KEEP_ALIVE)).await? {}
            } else if session.arm().await? {
                self.hear(Hearing::Everybody);
                self.wait_for_ring(session, now + KEEP_ALIVE).await?;
                pause = FIRST_PAUSE;
            } else {
                self.hear(Hearing::Some);
                self.wait_for_ring(session, now + pause).await?;
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
        }
        Ok(())
    }

    /// Returns whether it rang in time.
    async fn wait_for_ring(&self, session: &mut impl Listen, until: Instant) -> StoreResult<bool> {
        let Ok(rings) = timeout_at(until, session.rings()).await else { return Ok(false) };
        let rings = rings?;
        self.state().rings.extend(rings);
        self.changed.notify_one();
        Ok(Instant::now() < until)
    }

    fn hear(&self, hearing: Hearing) {
        let mut state = self.state();
        if std::mem::replace(&mut state.hearing, hearing) == hearing {
            return;
        }
        if hearing == Hearing::Everybody {
            // One more scan must find what the silent producers have committed.
            state.rings.insert(Ring::Anything);
        }
        self.changed.notify_one();
    }
}
