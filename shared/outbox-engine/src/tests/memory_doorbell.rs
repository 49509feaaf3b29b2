//! A doorbell in memory, for one relay.

use std::sync::{Arc, Mutex, MutexGuard};

use outbox_store::{Error, Ring};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::time::sleep;

use super::memory_store::ROUND_TRIP;
use crate::store::{Listen, StoreResult};

#[derive(Clone, Default)]
pub(super) struct MemoryDoorbell(Arc<Mutex<BellState>>);

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches for tests")]
pub(super) struct BellState {
    /// Set while a session is open. Taking it cuts the session.
    pub(super) session: Option<UnboundedSender<Ring>>,
    pub(super) is_armed: bool,
    /// Simulates a producer's open transaction: nothing rings, and `arm` reports that.
    pub(super) has_open_producer: bool,
    /// Drops all rings without the relay noticing.
    pub(super) loses_rings: bool,
    pub(super) refuses_sessions: bool,
    pub(super) n_sessions: usize,
    pub(super) n_armings: usize,
}

pub(super) struct MemoryListener {
    doorbell: MemoryDoorbell,
    rings: UnboundedReceiver<Ring>,
}

impl MemoryDoorbell {
    pub(super) fn state(&self) -> MutexGuard<'_, BellState> {
        self.0.lock().unwrap()
    }

    pub(super) fn open(&self) -> StoreResult<MemoryListener> {
        if self.state().refuses_sessions {
            return Err(Error::Timeout(ROUND_TRIP));
        }
        let (session, rings) = mpsc::unbounded_channel();
        self.state().session = Some(session);
        self.state().n_sessions += 1;
        Ok(MemoryListener { doorbell: self.clone(), rings })
    }

    pub(super) fn ring(&self, ring: Ring) {
        let state = self.state();
        let is_heard = state.is_armed && !state.has_open_producer && !state.loses_rings;
        if let Some(session) = state.session.as_ref().filter(|_| is_heard) {
            session.send(ring).unwrap();
        }
    }
}

impl Listen for MemoryListener {
    async fn arm(&mut self) -> StoreResult<bool> {
        sleep(ROUND_TRIP).await;
        let mut state = self.doorbell.state();
        state.n_armings += usize::from(!state.is_armed);
        state.is_armed = true;
        Ok(!state.has_open_producer)
    }

    async fn disarm(&mut self) -> StoreResult<()> {
        sleep(ROUND_TRIP).await;
        self.doorbell.state().is_armed = false;
        Ok(())
    }

    async fn rings(&mut self) -> StoreResult<Vec<Ring>> {
        self.rings.recv().await.map(|ring| vec![ring]).ok_or(Error::Timeout(ROUND_TRIP))
    }

    async fn close(self) {
        sleep(ROUND_TRIP).await;
        drop(self.rings);
        let mut state = self.doorbell.state();
        state.session.take_if(|it| it.is_closed());
        state.is_armed = false;
    }
}
