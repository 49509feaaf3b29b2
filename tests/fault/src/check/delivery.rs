//! Checks that every committed message arrived unchanged at the right target, and that nothing else
//! arrived.

use std::collections::HashMap;

use super::{Findings, Traces};
use crate::history::{ChangeKind, History, Receipt, split_source};

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    for trace in traces.values().filter(|trace| trace.is_committed) {
        let id = &trace.message.message_id;
        let is_waiting = matches!(trace.status, Some("pending" | "claimed"));
        let is_given_up =
            trace.status == Some("dead") || trace.has(ChangeKind::Discarded) || trace.is_cancelled;
        if is_waiting {
            findings.stuck += 1;
            findings.example("stuck", format!("{id} at {}", trace.message.destination));
        } else if trace.status == Some("no_payload") || (trace.receipts.is_empty() && !is_given_up)
        {
            findings.lost += 1;
            findings.example("lost", format!("{id}, in the table: {:?}", trace.status));
        }
    }
    for receipt in &history.receipts {
        let id = &receipt.message_id;
        let Some(trace) = traces.get(id.as_str()).filter(|trace| trace.is_committed) else {
            findings.phantom += 1;
            findings.example("phantom", format!("{id} from {}", receipt.sender));
            continue;
        };
        if !is_as_enqueued(history, trace, receipt) {
            findings.altered += 1;
            findings.example("altered", format!("{id} at {}", receipt.target));
        }
        let target = history.destinations.get(&trace.message.destination).map(|d| &d.target);
        if target != Some(&receipt.target) {
            findings.misrouted += 1;
            findings.example("misrouted", format!("{id}: {} and not {target:?}", receipt.target));
        }
    }
}

fn is_as_enqueued(history: &History, trace: &Traces<'_>, receipt: &Receipt) -> bool {
    let message = trace.message;
    let destination = history.destinations.get(&message.destination);
    let (_, own_id) = split_source(&message.message_id);
    let group = if message.group.is_empty() { own_id } else { &message.group };
    // The deduplication id has the source in front, as the history's ids have.
    let has_ids = destination.is_none_or(|destination| !destination.is_fifo)
        || (receipt.group_id == group && receipt.deduplication_id == message.message_id);
    message.digest == receipt.digest && has_ids
}
