//! How a count reads: in a dry run, and above the question before a change.

use outbox_ops::{Preview, age_in_words};
use outbox_store::{Change, Takes};

use crate::output::{messages, table};
use crate::verbs::status::screen::dead_by_code;

/// Says how many of the counted messages are not late, but meant for later, and for when.
pub(super) fn scheduled_note<'a>(
    previews: impl IntoIterator<Item = &'a Preview>,
) -> Option<String> {
    let of_pending: Vec<_> =
        previews.into_iter().filter(|preview| !preview.pending.is_empty()).collect();
    // An older admin function sends no time, or not even the number.
    let last_at =
        of_pending.iter().filter_map(|preview| preview.last_scheduled_at.as_deref()).max();
    let due = |which| last_at.map(|at| format!(", {which} at {at}")).unwrap_or_default();
    match of_pending.iter().map(|preview| preview.scheduled).sum() {
        Some(0_u64) => None,
        Some(1) => Some(format!("1 of them is scheduled for later{}", due("and is due"))),
        Some(n) => {
            Some(format!("{n} of them are scheduled for later{}", due("and the last is due")))
        }
        None => Some("some of them may be scheduled for later".to_owned()),
    }
}

/// Names the waiting messages that match, but are not in the count.
pub(super) fn left_out_note(change: Change, preview: &Preview) -> Option<String> {
    let others = messages(preview.skipped.filter(|&n| n > 0)?);
    Some(if change.takes() == Takes::Unclaimed {
        format!("this leaves out {others} that a relay has claimed")
    } else {
        format!(
            "this leaves out {others} that a relay has claimed or tried: --tried includes those \
             that are no longer claimed"
        )
    })
}

/// The dead messages by destination and code, or the pending ones by destination.
pub(super) fn table_of_matches(preview: &Preview) -> String {
    if preview.pending.is_empty() {
        return dead_by_code(&preview.dead_letters, |_| false);
    }
    let rows = preview.pending.iter().map(|count| {
        let oldest = age_in_words(count.oldest_seconds);
        vec![count.destination.clone(), count.messages.to_string(), oldest]
    });
    table(&["pending", "messages", "oldest"], rows)
}
