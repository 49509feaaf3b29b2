//! A source's turn can't end before its requests have, and its next turn starts only then. So one
//! slow destination would hold up the source's others. Instead, they go on sending meanwhile.
//!
//! A destination that is late claims no more in this turn, so the turn does end.

use std::time::Duration;

use outbox_publish::Publish;
use tokio::time::Instant;

use super::RunLoop;
use crate::sender::Sender;
use crate::store::RelayStore;

/// A destination is late if its requests last this long after the time to start them has ended.
const LATE_AFTER: Duration = Duration::from_millis(100);

/// Each extension is short, because it can outlast the late requests.
const EXTENSION: Duration = Duration::from_millis(250);

impl<P: Publish, S: RelayStore> RunLoop<'_, P, S> {
    /// Extends a turn whose time is up, if it must wait anyway. Returns whether it did.
    pub(super) async fn extend_turn(&mut self) -> bool {
        if self.times.extended_to(Instant::now() + EXTENSION).is_too_late_to_claim() {
            return false;
        }
        let only_late_ones_send = |sender: &Sender<'_, P, S>| {
            sender.destinations.all.iter().all(|it| it.is_late || it.queue.is_empty())
        };
        self.sender.work_until(only_late_ones_send, Some(Instant::now() + LATE_AFTER)).await;

        let all = &mut self.sender.destinations.all;
        for destination in all.iter_mut() {
            destination.is_late |= !destination.queue.is_empty();
        }
        let n_late = all.iter().filter(|it| it.is_late).count();
        if n_late == 0 || n_late == self.calls.destinations.iter().count() {
            return false;
        }
        self.is_in_overtime = true;
        self.times = self.times.extended_to(Instant::now() + EXTENSION);
        self.sender.times = self.times;
        !self.is_over()
    }

    /// Whether an extended turn has no late request left to wait for.
    pub(super) fn has_overtime_ended(&self) -> bool {
        self.is_in_overtime
            && !self.sender.destinations.any(|it| it.is_late && !it.queue.is_empty())
    }
}
