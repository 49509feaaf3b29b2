//! Waits for probes in the stack's own queue.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::time::{Duration, Instant};

use outbox_publish::stack::StackQueues;

/// The probes of this command. One of them at a time reads the queue for all, because a receive
/// hides the others' messages.
#[derive(Default)]
pub(super) struct AwaitedProbes {
    /// By payload: when the queue accepted it.
    probes: RefCell<HashMap<String, Option<i64>>>,
    is_receiving: Cell<bool>,
}

impl AwaitedProbes {
    /// When the queue accepted the probe with that payload. `None` if it doesn't arrive in time.
    pub(super) async fn arrival(
        &self,
        queues: &StackQueues,
        url: &str,
        payload: &str,
        patience: Duration,
    ) -> Result<Option<i64>, String> {
        let deadline = Instant::now() + patience;
        let Self { probes, is_receiving } = self;
        probes.borrow_mut().insert(payload.to_owned(), None);
        loop {
            if is_receiving.replace(true) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            } else {
                let taken = queues.take_any(url, |body| probes.borrow().contains_key(body)).await;
                is_receiving.set(false);
                probes.borrow_mut().extend(taken?.into_iter().map(|(body, ms)| (body, Some(ms))));
            }
            let sent_ms = probes.borrow()[payload];
            if sent_ms.is_some() || Instant::now() >= deadline {
                return Ok(sent_ms);
            }
        }
    }
}
