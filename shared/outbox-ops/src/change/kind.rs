//! What an operator's redrive or discard does, and which messages it takes. `Operation::change`
//! reads the options. Everything else matches on the result.
//!
//! | Options | Change | Statement |
//! | --- | --- | --- |
//! | `redrive` | [`Change::Redrive`] | `redrive.sql` |
//! | `redrive --to` | [`Change::Move`] of dead messages | `reroute.sql`, then `redrive.sql` |
//! | `redrive --pending --to` | [`Change::Move`] of waiting messages | `reroute.sql` |
//! | `redrive --status scheduled`, or `retrying` | [`Change::SendNow`] | `send_now.sql` |
//! | `discard` | [`Change::Discard`] of dead messages | `discard.sql` |
//! | `discard --pending` | [`Change::Discard`] of waiting messages | `discard_pending.sql` |

use crate::selection::state::State;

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

/// What happens to the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Dead messages become pending again.
    Redrive,
    /// Messages go to another destination. Dead ones are also redriven.
    Move(Takes),
    /// Scheduled or retrying messages become due.
    SendNow,
    /// Messages are deleted.
    Discard(Takes),
}

impl Change {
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
