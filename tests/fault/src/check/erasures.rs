//! Checks that a successful erasure removed all its messages and their replayed copies, and nothing
//! else.

use std::collections::HashMap;

use super::{Findings, Traces};
use crate::history::{ChangeKind, Ended, Erasure, History};

const REMOVALS: [ChangeKind; 4] =
    [ChangeKind::Erased, ChangeKind::Purged, ChangeKind::Discarded, ChangeKind::Vanished];

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    for (id, trace) in traces {
        let original = trace.original.unwrap_or(trace.message);
        let erasures: Vec<_> = history.erasures.iter().filter(|it| it.selects(original)).collect();
        let erased = trace.changes.iter().find(|change| change.kind == ChangeKind::Erased);
        findings.erased += usize::from(erased.is_some() && erasures.iter().any(|it| it.is_done));

        let transaction = history.transactions.get(&original.transaction);
        let committed = transaction.filter(|it| it.ended == Ended::Committed);
        let has_missed_it = |erasure: &&Erasure| {
            erasure.is_done
                && committed.is_some_and(|it| it.ended_at < erasure.from)
                && !REMOVALS.iter().any(|&kind| trace.had(kind, erasure.until))
        };
        let problem = if erasures.iter().any(has_missed_it) {
            "still had its payload after its erasure succeeded"
        } else if erased.is_some_and(|change| erasures.iter().all(|it| change.at < it.from)) {
            "erased, though no erasure selected it"
        } else {
            continue;
        };
        findings.wrong_erasures += 1;
        findings.example("wrong_erasures", format!("{id}: {problem}"));
    }
}
