//! Checks each row's changes. A row may be claimed only while it is free, marked only by its
//! holder, and marked dispatched only after it was accepted. No message may die or be deleted
//! without a cause.

use std::collections::HashMap;

use super::{Findings, Traces};
use crate::history::{Change, ChangeKind};

pub(super) fn check(traces: &HashMap<&str, Traces<'_>>, findings: &mut Findings) {
    for trace in traces.values() {
        let mut holder: Option<&str> = None;
        let mut is_cured = false;
        for change in &trace.changes {
            if let Some(problem) = problem_of(trace, change, holder) {
                findings.stale_marks += 1;
                let id = &change.message_id;
                findings.example("stale_marks", format!("{id}: {problem} by {}", change.who));
            }
            holder = match change.kind {
                ChangeKind::Claimed => Some(&change.who),
                _ if change.is_leased => holder,
                _ => None,
            };
            match change.kind {
                // The endpoint accepts a poison message once it is redriven.
                ChangeKind::Redriven => is_cured = true,
                ChangeKind::Dead if is_cured || !trace.message.is_poison => {
                    findings.dead_without_cause += 1;
                    findings.example("dead_without_cause", change.message_id.clone());
                }
                ChangeKind::Vanished if !trace.is_cancelled => {
                    findings.purged_undispatched += 1;
                    findings.example("purged_undispatched", change.message_id.clone());
                }
                _ => {}
            }
        }
    }
}

fn problem_of(trace: &Traces<'_>, change: &Change, holder: Option<&str>) -> Option<&'static str> {
    let is_holder = holder == Some(change.who.as_str());
    match change.kind {
        ChangeKind::Claimed if change.was_leased => Some("claimed though held"),
        ChangeKind::Dispatched if !is_holder => Some("marked dispatched though not held"),
        ChangeKind::Dispatched if !was_accepted(trace, change) => {
            Some("marked dispatched though not accepted")
        }
        ChangeKind::Dead if !is_holder => Some("marked dead though not held"),
        ChangeKind::Expired if change.was_leased && !is_holder => Some("expired though held"),
        ChangeKind::Changed if !is_holder => Some("changed though not held"),
        ChangeKind::Undispatched => Some("no longer dispatched"),
        _ => None,
    }
}

/// Whether the endpoint had accepted the message before the mark, under the broker id in that mark.
/// Ids are not compared for `LocalStack`, whose receipts have no sender, because it gives a
/// deduplicated message another id.
fn was_accepted(trace: &Traces<'_>, change: &Change) -> bool {
    let mut receipts = trace.receipts.iter().map(|(_, receipt)| receipt);
    receipts.any(|receipt| {
        let is_same = receipt.broker_message_id == change.broker_message_id;
        receipt.at <= change.at && (is_same || receipt.sender.is_empty())
    })
}
