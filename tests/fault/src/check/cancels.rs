//! Checks that each cancel returned the right result. A message that was not cancelled must arrive,
//! which `delivery.rs` checks.

use std::collections::HashMap;

use super::{Findings, Traces};
use crate::history::{CancelOutcome, ChangeKind, History};

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    findings.cancelled = traces.values().filter(|trace| trace.is_cancelled).count();
    for cancel in &history.cancels {
        findings.cancelled_too_late += usize::from(cancel.outcome == CancelOutcome::TooLate);
        let is_committed = history.bookings.contains_key(&cancel.transaction);
        let problem = match traces.get(cancel.message_id.as_str()) {
            Some(trace) => problem_of(trace, cancel.outcome, is_committed),
            None => Some("never enqueued"),
        };
        if let Some(problem) = problem {
            findings.wrong_cancels += 1;
            findings.example("wrong_cancels", format!("{}: {problem}", cancel.message_id));
        }
    }
}

fn problem_of(
    trace: &Traces<'_>,
    outcome: CancelOutcome,
    is_committed: bool,
) -> Option<&'static str> {
    let was_claimed = trace.has(ChangeKind::Claimed);
    let was_sent = !trace.requests.is_empty() || !trace.receipts.is_empty();
    let is_in_table = trace.status.is_some();
    match outcome {
        CancelOutcome::Cancelled if !is_committed => None,
        CancelOutcome::Cancelled if was_sent || was_claimed => {
            Some("cancelled, but a relay had it")
        }
        CancelOutcome::Cancelled if is_in_table => Some("cancelled, but still in the table"),
        CancelOutcome::TooLate if !was_claimed && !trace.has(ChangeKind::Expired) => {
            Some("too late, but never claimed")
        }
        CancelOutcome::NotFound if is_in_table => Some("not found, but still in the table"),
        _ => None,
    }
}
