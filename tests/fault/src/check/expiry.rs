//! Checks that only messages past their `max_age` expired or stopped holding their group, and that
//! no relay sent a message that was too old at its claim.
//!
//! A fault can delay a request for any time, so its arrival proves nothing.

use std::collections::HashMap;

use super::{Findings, Traces};
use crate::history::{Change, ChangeKind, History, Request};

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    for (id, trace) in traces {
        let message = trace.message;
        let max_age = history.destinations.get(&message.destination).and_then(|it| it.max_age);
        let expired = trace.changes.iter().find(|change| change.kind == ChangeKind::Expired);
        findings.expired += usize::from(expired.is_some());
        findings.sent_in_time += usize::from(max_age.is_some() && !trace.receipts.is_empty());

        // Its age starts between the start and the commit of its transaction.
        let earliest_end = max_age.map(|age| message.enqueued_at + age);
        let committed_at = history.bookings.get(&message.transaction);
        let latest_end = max_age.zip(committed_at).map(|(age, at)| at + age);
        let is_early = |it: &&Change| earliest_end.is_none_or(|end| it.at < end);
        let hold_ended = trace.changes.iter().find(|change| change.kind == ChangeKind::HoldEnded);
        let problem = if expired.is_some_and(is_early) {
            "expired too early"
        } else if hold_ended.is_some_and(is_early) {
            "stopped holding its group too early"
        } else if latest_end.is_some_and(|end| was_sent_after(trace, end)) {
            "sent, though it was too old when it was claimed"
        } else {
            continue;
        };
        findings.wrong_expiries += 1;
        findings.example("wrong_expiries", format!("{id}: {problem}"));
    }
}

/// Whether a relay sent the message without having claimed it by `end`. A redrive restarts the age.
fn was_sent_after(trace: &Traces<'_>, end: i64) -> bool {
    let is_late = |request: &&Request| {
        let is_its_claim =
            |it: &&Change| it.kind == ChangeKind::Claimed && it.who == request.sender;
        !trace.changes.iter().any(|it| is_its_claim(it) && it.at <= end)
            && !trace.had(ChangeKind::Redriven, request.at)
    };
    trace.requests.iter().any(is_late)
}
