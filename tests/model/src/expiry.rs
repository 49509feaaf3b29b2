//! Messages that pass their `max_age`, as `expire.sql` and `end_holds.sql` treat them.

use crate::scenario::Outbox;
use crate::world::{End, Holder, Lease, Progress, Row, World};

impl Row {
    /// Whether `expire.sql` marks it for a caller with that token. The expiry scan has no token.
    pub(crate) fn can_expire(&self, caller: Option<Holder>) -> bool {
        let is_held_by_caller = caller.is_some() && self.holder == caller;
        self.is_too_old && self.end.is_none() && (self.lease != Lease::Running || is_held_by_caller)
    }

    /// Whether `end_holds.sql` lets its group go on.
    pub(crate) fn holds_too_long(&self) -> bool {
        self.is_too_old && self.end == Some(End::Dead { holds_group: true })
    }
}

impl World {
    /// An expired message never holds its group, whatever `on_dead` says.
    pub(crate) fn mark_expired(&mut self, id: usize) {
        let row = &mut self.rows[id];
        (row.holder, row.lease) = (None, Lease::None);
        row.end = Some(End::Dead { holds_group: false });
        self.unblock_group(id);
    }

    pub(crate) fn end_holds(&mut self, outbox: &Outbox) {
        for id in outbox.ids() {
            if self.rows[id].holds_too_long() {
                self.rows[id].end = Some(End::Dead { holds_group: false });
                self.unblock_group(id);
            }
        }
    }

    /// Takes the expired messages out of a new claim, and queues the rest.
    pub(crate) fn check_ages(&mut self, outbox: &Outbox, relay: usize) {
        for id in outbox.ids() {
            if self.relays[relay].progress[id] != Progress::TooOld {
                continue;
            }
            self.relays[relay].progress[id] = Progress::Waiting;
            if self.rows[id].can_expire(Some(Holder::relay(relay))) {
                self.mark_expired(id);
                self.relays[relay].progress[id] = Progress::None;
            }
        }
    }
}
