//! The sources that had more to send after their turn. They take turns among themselves, and leave one slot of their server free,
//! and two of the process's turns. Otherwise a hundred of them would put a hundred turns before every wake and every step of a sweep.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use outbox_sources::{Place, TURNS_AT_ONCE};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) struct Backlogs {
    n_at_once: usize,
    names: RefCell<HashSet<String>>,
    by_server: RefCell<HashMap<String, Arc<Semaphore>>>,
    of_all_servers: Arc<Semaphore>,
}

impl Backlogs {
    pub(super) fn new(n_slots: usize) -> Self {
        Self {
            n_at_once: (n_slots - 1).max(1),
            names: RefCell::default(),
            by_server: RefCell::default(),
            of_all_servers: Arc::new(Semaphore::new(usize::from(TURNS_AT_ONCE) - 2)),
        }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.names.borrow().contains(name)
    }

    pub(super) fn set(&self, name: &str, has_backlog: bool) {
        let mut names = self.names.borrow_mut();
        if has_backlog {
            names.insert(name.to_owned());
        } else {
            names.remove(name);
        }
    }

    /// A source without a backlog doesn't wait.
    pub(super) async fn wait_for_turn(&self, place: &Place) -> Option<[OwnedSemaphorePermit; 2]> {
        if !self.has(place.name()) {
            return None;
        }
        let new = || Arc::new(Semaphore::new(self.n_at_once));
        let turns = Arc::clone(
            self.by_server.borrow_mut().entry(place.database.server()).or_insert_with(new),
        );
        let on_its_server = turns.acquire_owned().await.ok()?;
        Some([on_its_server, Arc::clone(&self.of_all_servers).acquire_owned().await.ok()?])
    }
}
