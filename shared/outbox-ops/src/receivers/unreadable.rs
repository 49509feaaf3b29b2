//! Advice for attributes that make SNS drop a message, shared by `doctor` and `show`.

use outbox::Destination;
use outbox_receivers::{Miss, Verdict};

use crate::advice::count_replay;

/// Whether a receiver's filter can't read an attribute. That needs `"binary_headers": []`.
pub(super) fn is_cause_of(verdict: &Verdict) -> bool {
    let Verdict::Misses(misses) = verdict else { return false };
    misses.iter().any(|miss| matches!(miss, Miss::Unreadable(_)))
}

/// Sentences without the last full stop.
pub(super) fn cure(destination: &Destination) -> String {
    format!(
        "Remove the destination's \"binary_headers\": [], so that such values go as Binary. Then \
         send the dropped messages again, starting with `{}`",
        count_replay(&destination.name)
    )
}
