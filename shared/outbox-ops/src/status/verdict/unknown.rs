//! Finds the destinations that no relay has in its settings, such as misspelt ones.
//!
//! A run reports them, but only when it ends, and at most ten. The destinations that relays have
//! recorded fill those gaps. A missing record alone is only a note: the relay that has the
//! destination may not have run yet.

use outbox_store::LastRun;

use super::{Facts, exceeds, refused};
use crate::meaning::if_misspelt;
use crate::status::backlog::Backlog;
use crate::status::code::Code;
use crate::status::counted::Counted;
use crate::status::problem::Problem;
use crate::words::name_in_words;

/// A running relay usually claims a due message, and records its destinations, within this time.
const GRACE_SECONDS: f64 = 5.0;

/// Further notes would bury the rest of the status.
const MOST_NOTES: usize = 10;

/// The destinations that are a problem. A relay that listens to the doorbell has sent all it can.
pub(in crate::status) fn find(
    counted: &Counted,
    last_run: Option<&LastRun>,
    is_relay_listening: bool,
    limit: f64,
) -> Vec<String> {
    let backlogs = counted.destinations.iter().map(|of| &of.backlog);
    let unknown = backlogs.filter(|of| {
        let age = of.oldest_due_seconds;
        let is_unreported =
            last_run.is_none_or(|run| run.ended_seconds_ago > age || names_ten(run));
        let is_skipped = is_relay_listening && !of.paused && exceeds(age, GRACE_SECONDS);
        let has_waited = is_unreported && (is_skipped || exceeds(age, limit));
        counted.unknown.contains(&of.destination)
            || (has_waited && is_suspect(of, &counted.unrecorded))
    });
    unknown.map(|of| of.destination.clone()).collect()
}

/// A note for each destination that may still turn out to be known.
pub(super) fn notes(facts: &Facts) -> impl Iterator<Item = Problem> {
    let backlogs = facts.destinations.iter().map(|of| &of.backlog);
    let suspects = backlogs
        .filter(|of| is_suspect(of, &facts.unrecorded) && !facts.unknown.contains(&of.destination))
        .filter(|of| !refused::stops(&of.destination, facts));
    suspects.take(MOST_NOTES).map(|Backlog { destination, .. }| {
        let shown = name_in_words(destination);
        let text =
            format!("messages wait for {shown}, which no relay has recorded in its settings");
        Problem::note(Code::UnknownDestination, text)
            .about(destination)
            .advise(if_misspelt!("check that it is in OUTBOX_DESTINATIONS"))
    })
}

/// A run records only the first ten unknown destinations.
pub(super) fn names_ten(run: &LastRun) -> bool {
    run.report["unknown_destinations"].as_array().is_some_and(|names| names.len() >= 10)
}

/// Whether messages wait for a destination that no relay has recorded or tried.
fn is_suspect(of: &Backlog, unrecorded: &[String]) -> bool {
    let is_tried = of.claimed + of.retrying > 0 || of.breaker_open;
    of.due + of.scheduled > 0 && !is_tried && unrecorded.contains(&of.destination)
}
