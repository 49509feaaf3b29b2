//! Checks that a replay copied each of its messages once. A copy then counts as a message, so all
//! other rules apply to it.
//!
//! A campaign replays whole transactions with new ids, and none of them twice.

use std::collections::{HashMap, HashSet};

use super::{Findings, Traces};
use crate::history::{ChangeKind, History, Message, ReplayedRow, split_source};

/// A row that a replay inserted, as the message that must arrive.
pub(super) struct Replayed<'a> {
    pub(super) original: &'a Message,
    pub(super) copy: Message,
}

/// Finds the original of each copy in the copy's own source. A copy without one is a phantom when
/// it arrives.
pub(super) fn with_originals(history: &History) -> Vec<Replayed<'_>> {
    let originals: HashMap<_, _> = (history.messages.iter())
        .map(|it| ((split_source(&it.message_id).0, it.transaction, it.place), it))
        .collect();
    let mut replayed = Vec::new();
    for ReplayedRow { at, message_id, transaction, place } in &history.replayed {
        let key = (split_source(message_id).0, *transaction, *place);
        let Some(&original) = originals.get(&key) else { continue };
        let copy = Message {
            message_id: message_id.clone(),
            // The copies keep their order among themselves, like the messages of a further
            // transaction.
            transaction: u64::MAX - transaction,
            enqueued_at: *at,
            sequence: None,
            ..original.clone()
        };
        replayed.push(Replayed { original, copy });
    }
    replayed
}

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    let mut problems = Vec::new();
    let mut copied = HashSet::new();
    for original in traces.values().filter_map(|trace| trace.original) {
        let id = original.message_id.as_str();
        if !copied.insert(id) {
            problems.push(format!("{id}: copied twice"));
        }
    }
    for replay in &history.replays {
        for trace in replay.originals.iter().filter_map(|id| traces.get(id.as_str())) {
            let id = trace.message.message_id.as_str();
            let was_purged = trace.had(ChangeKind::Purged, replay.until);
            let mut erasures = history.erasures.iter().filter(|it| it.from <= replay.until);
            if copied.contains(id) {
                findings.replayed += 1;
            } else if !was_purged && !erasures.any(|it| it.selects(trace.message)) {
                problems.push(format!("{id}: not copied, though its replay succeeded"));
            }
        }
    }
    findings.wrong_replays = problems.len();
    for problem in problems {
        findings.example("wrong_replays", problem);
    }
}
