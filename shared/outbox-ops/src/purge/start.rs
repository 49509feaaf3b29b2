//! Whether a purge is deployed or run by hand.

use std::time::Instant;

use outbox_runtime::advice::Failure;

use super::pass::Pass;

/// Who starts a purge.
#[derive(Clone, Copy)]
pub enum Start<'a> {
    /// The function or the service. It records its settings in each outbox.
    Deployed {
        /// It fails once this many runs in a row have run out of time in the same outbox.
        behind_after: u32,
    },
    /// An operator. It follows those records, and never changes them.
    ByHand {
        /// The only source to purge.
        only: Option<&'a str>,
        /// When the count began that the operator has confirmed. Messages whose retention has
        /// ended since then stay.
        counted_at: Option<Instant>,
        /// Gets each failure that the purge retries, with its source if there are many outboxes.
        on_retry: &'a dyn Fn(Option<&str>, &Failure),
    },
}

impl Start<'_> {
    pub(super) fn is_deployed(self) -> bool {
        matches!(self, Self::Deployed { .. })
    }

    /// Whether it purges the source of that name.
    pub(super) fn wants(self, name: &str) -> bool {
        !matches!(self, Self::ByHand { only: Some(only), .. } if only != name)
    }

    /// A run that starts now takes the messages whose retention had ended at this time.
    pub(super) fn cutoff(self) -> Instant {
        match self {
            Self::ByHand { counted_at: Some(counted_at), .. } => counted_at,
            _ => Instant::now(),
        }
    }

    /// A new pass through an outbox.
    pub(super) fn pass(self) -> Pass {
        match self {
            Self::Deployed { behind_after } => Pass::new(Some(behind_after)),
            Self::ByHand { .. } => Pass::new(None),
        }
    }
}
