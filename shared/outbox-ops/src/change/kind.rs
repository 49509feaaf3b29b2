//! What an operator's redrive or discard does, and which messages it takes. The options are read
//! here, once. Everything else matches on the result.
//!
//! | Options | Change | Statement |
//! | --- | --- | --- |
//! | `redrive` | [`Change::Redrive`] | `redrive.sql` |
//! | `redrive --to` | [`Change::Move`] of dead messages | `reroute.sql`, then `redrive.sql` |
//! | `redrive --pending --to` | [`Change::Move`] of waiting messages | `reroute.sql` |
//! | `redrive --status scheduled`, or `retrying` | [`Change::SendNow`] | `send_now.sql` |
//! | `discard` | [`Change::Discard`] of dead messages | `discard.sql` |
//! | `discard --pending` | [`Change::Discard`] of waiting messages | `discard_pending.sql` |

use std::num::NonZeroU32;

use serde::Deserialize;
use serde_json::Value;
use uuid::Uuid;

use crate::selection::criteria::{Criteria, State};

/// Extends a redrive or a discard to pending messages or another destination. The default does
/// neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Reach {
    /// Pending messages instead of dead ones: those that no relay has tried to send since they were
    /// enqueued or redriven.
    pub pending: bool,
    /// With `pending`: also those that a relay has tried, once their lease is over. Their
    /// destination may have them.
    pub tried: bool,
    /// For a redrive: the destination to move them to.
    pub to: Option<String>,
}

/// Which of the matching messages a change takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
    /// The dead ones.
    Dead,
    /// The waiting ones that no relay has tried, so their target can't have them.
    Untried,
    /// All waiting ones that no relay holds right now.
    Unclaimed,
}

impl From<&Reach> for Takes {
    fn from(reach: &Reach) -> Self {
        match (reach.pending, reach.tried) {
            (false, _) => Self::Dead,
            (true, false) => Self::Untried,
            (true, true) => Self::Unclaimed,
        }
    }
}

/// What happens to the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Dead messages become pending again.
    Redrive,
    /// Messages go to the destination [`Reach::to`]. Dead ones are also redriven.
    Move(Takes),
    /// Scheduled or retrying messages become due.
    SendNow,
    /// Messages are deleted.
    Discard(Takes),
}

impl Change {
    /// What a redrive with these options does. The verb has three meanings.
    pub fn for_redrive(reach: &Reach, status: Option<State>) -> Self {
        match (Takes::from(reach), &reach.to, status) {
            (_, None, Some(State::Scheduled | State::Retrying)) => Self::SendNow,
            (Takes::Dead, None, _) => Self::Redrive,
            // Without a new destination, waiting messages stay where they are. The commands refuse
            // that.
            (takes, ..) => Self::Move(takes),
        }
    }

    /// Which messages it takes.
    pub fn takes(self) -> Takes {
        match self {
            Self::Redrive => Takes::Dead,
            // A retrying message has been tried, and an earlier attempt loses nothing.
            Self::SendNow => Takes::Unclaimed,
            Self::Move(takes) | Self::Discard(takes) => takes,
        }
    }

    /// Whether it reports claimed messages as skipped, because they may come back into a selection
    /// with that status.
    pub fn reports_claimed(self, status: Option<State>) -> bool {
        match self {
            // A claimed message is neither dead, nor needs a command that makes it due.
            Self::Redrive
            | Self::Move(Takes::Dead)
            | Self::Discard(Takes::Dead)
            | Self::SendNow => false,
            // A claimed message never becomes scheduled again.
            Self::Move(_) | Self::Discard(_) => status != Some(State::Scheduled),
        }
    }
}

/// All that [`Store::run_change`](crate::Store::run_change) needs.
pub struct ChangeRequest {
    /// What happens.
    pub change: Change,
    /// To which messages.
    pub criteria: Criteria,
    /// The options that `change` came from. The audit records them as they were given.
    pub reach: Reach,
    /// How many messages of each destination a redrive makes due per second. With `None`, all are
    /// due at once.
    pub rate: Option<NonZeroU32>,
    /// Whether a redrive gives each message a new message id. The audit keeps both ids.
    pub new_dedup_id: bool,
    /// Who requested it.
    pub actor: String,
    /// The reason, which `outbox.audit` records.
    pub reason: String,
}

impl ChangeRequest {
    /// The requested selection and the operation's id, for the audit. Every batch but the last also
    /// has `next_id`, the id of a message of the next batch. `stopped_operations.sql` reads that.
    pub fn for_audit(&self, operation: Uuid, next_id: Option<i64>) -> Value {
        let Reach { pending, tried, to } = &self.reach;
        let mut selection = self.criteria.for_audit();
        selection["operation"] = operation.to_string().into();
        for (name, is_set) in [("pending", *pending), ("tried", *tried)] {
            if is_set {
                selection[name] = true.into();
            }
        }
        if let Some(to) = to.as_deref() {
            selection["to"] = to.into();
        }
        if let Some(id) = next_id {
            selection["next_id"] = id.into();
        }
        selection
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redrive_sends_now_only_if_it_selects_later_messages_and_names_no_destination() {
        for (status, pending, tried, to, expected) in [
            (None, false, false, None, Change::Redrive),
            (None, false, false, Some("orders"), Change::Move(Takes::Dead)),
            (None, true, false, Some("orders"), Change::Move(Takes::Untried)),
            (Some(State::Due), true, true, None, Change::Move(Takes::Unclaimed)),
            (Some(State::Scheduled), true, false, None, Change::SendNow),
            (Some(State::Retrying), true, true, None, Change::SendNow),
            (Some(State::Scheduled), true, false, Some("orders"), Change::Move(Takes::Untried)),
        ] {
            let reach = Reach { pending, tried, to: to.map(str::to_owned) };
            assert_eq!(Change::for_redrive(&reach, status), expected, "{reach:?}, {status:?}");
        }
    }
}
