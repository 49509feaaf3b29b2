//! The sources that had more to send after their turn. They take turns among themselves, and leave one slot of their server free,
//! and two of the process's turns. Otherwise a hundred of them would put a hundred turns before every wake and every step of a sweep.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use outbox_sources::{OVERRUN, TURNS_AT_ONCE};
use tokio::sync::Semaphore;

pub(super) struct Backlogs {
    n_at_once: usize,
    names: RefCell<HashSet<String>>,
    by_server: RefCell<HashMap<String, Arc<Semaphore>>>,
    of_all_servers: Semaphore,
}

impl Backlogs {
    pub(super) fn new(n_slots: usize) -> Self {
        Self {
            n_at_once: (n_slots - 1).max(1),
            names: RefCell::default(),
            by_server: RefCell::default(),
            of_all_servers: Semaphore::new(usize::from(TURNS_AT_ONCE) - 2),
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

    /// Runs the visit when it is the source's turn. A source without a backlog doesn't wait.
    pub(super) async fn in_turn(
        &self,
        name: &str,
        server: String,
        visit: impl Future<Output = ()>,
    ) {
        let mut visit = Box::pin(visit);
        if !self.has(name) {
            return visit.await;
        }
        let new = || Arc::new(Semaphore::new(self.n_at_once));
        let turns = Arc::clone(self.by_server.borrow_mut().entry(server).or_insert_with(new));
        let _on_its_server = turns.acquire().await;
        let on_any_server = self.of_all_servers.acquire().await;
        if tokio::time::timeout(OVERRUN, &mut visit).await.is_err() {
            drop(on_any_server);
            visit.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;
    use futures_util::future::{join_all, pending};

    use super::*;

    #[tokio::test]
    async fn backlogs_on_many_servers_leave_two_turns_and_those_that_hang_make_way() {
        let (backlogs, n_started) = (Backlogs::new(4), Cell::new(0));
        backlogs.set("busy", true);
        let hang = async || {
            n_started.update(|n| n + 1);
            pending::<()>().await;
        };
        let mut all = join_all((0..10).map(|n| backlogs.in_turn("busy", n.to_string(), hang())));
        (&mut all).now_or_never();
        assert_eq!(n_started.get(), 6);
        assert!(backlogs.in_turn("quiet", "0".to_owned(), async {}).now_or_never().is_some());
        tokio::time::sleep(OVERRUN).await;
        (&mut all).now_or_never();
        assert_eq!(n_started.get(), 10);
    }
}
