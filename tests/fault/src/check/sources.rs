//! Checks that sources stayed apart: no message went out as another source's, and no row was
//! changed for another source's message.

use std::collections::{HashMap, HashSet};

use super::{Findings, Traces};
use crate::history::{ChangeKind, History, split_source};

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    let (mut sources, mut n_uses) = (HashSet::new(), HashMap::<&str, usize>::new());
    let committed = traces.iter().filter(|(_, trace)| trace.is_committed);
    for (source, id) in committed.map(|(id, _)| split_source(id)).filter(|it| !it.0.is_empty()) {
        sources.insert(source);
        *n_uses.entry(id).or_default() += 1;
    }
    findings.sources = sources.len();
    findings.shared_ids = n_uses.values().filter(|&&n| n > 1).count();
    check_receipts(history, findings);
    check_marks(history, findings);
}

fn source_of(name: &str) -> &str {
    split_source(name).0
}

fn check_receipts(history: &History, findings: &mut Findings) {
    let mut owners: HashMap<&str, HashSet<&str>> = HashMap::new();
    for (name, destination) in &history.destinations {
        owners.entry(&destination.target).or_default().insert(source_of(name));
    }
    for receipt in &history.receipts {
        let (id, target, named) = (&receipt.message_id, &*receipt.target, &receipt.source);
        let is_foreign = owners.get(target).is_some_and(|it| !it.contains(source_of(id)));
        if is_foreign || named != source_of(id) {
            findings.sent_as_other_source += 1;
            findings.example("sent_as_other_source", format!("{id} at {target}, as {named:?}"));
        }
    }
}

/// A broker's id belongs to the source whose message got it, and a claim's token to the source that
/// it was first written in.
fn check_marks(history: &History, findings: &mut Findings) {
    let accepted: HashMap<&str, &str> = (history.receipts.iter())
        .map(|receipt| (&*receipt.broker_message_id, source_of(&receipt.message_id)))
        .collect();
    let mut claims: HashMap<&str, &str> = HashMap::new();
    for change in &history.journal {
        let source = source_of(&change.message_id);
        let owner = match change.kind {
            ChangeKind::Claimed if !change.claim_token.is_empty() => {
                Some(*claims.entry(&change.claim_token).or_insert(source))
            }
            ChangeKind::Dispatched => accepted.get(&*change.broker_message_id).copied(),
            _ => None,
        };
        if let Some(owner) = owner.filter(|owner| *owner != source) {
            findings.marked_in_other_source += 1;
            let text =
                format!("{}: {:?} for {owner} by {}", change.message_id, change.kind, change.who);
            findings.example("marked_in_other_source", text);
        }
    }
}
