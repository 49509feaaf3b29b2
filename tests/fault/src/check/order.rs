//! Checks that each message group went out in the order that guarantee 4 promises.
//!
//! The checker never looks at row ids. A message must come after these messages of its group:
//!
//! - those that its own transaction enqueued before it;
//! - those that were known to be committed before it was enqueued;
//! - those whose transaction had the lock on the aggregate's row before, if producers take that
//!   lock;
//! - those that Postgres committed before it, if the destination has commit order.
//!
//! That holds for FIFO targets, and for destinations that hold a group at a dead message. There are
//! three exceptions. A message that was ever dead may be late, unless it held its group. With
//! `batch_groups`, a message may pass one that stood before it in the same request and was refused
//! there. A message that expired never holds its group, so its delayed request may be late.

use std::collections::{BTreeSet, HashMap};

use super::{Findings, Traces};
use crate::history::{ChangeKind, Destination, Ended, History};

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    let mut groups: HashMap<(&str, &str), Vec<&Traces<'_>>> = HashMap::new();
    for trace in traces.values() {
        let message = trace.message;
        if trace.is_committed && !message.group.is_empty() && trace.first_receipt().is_some() {
            groups.entry((&message.destination, &message.group)).or_default().push(trace);
        }
    }
    for ((name, group), mut members) in groups {
        let destination = history.destinations.get(name);
        let Some(destination) = destination.filter(|it| it.is_fifo || it.holds_group) else {
            continue;
        };
        members.retain(|trace| destination.holds_group || !trace.has(ChangeKind::Dead));
        members
            .retain(|trace| !trace.has(ChangeKind::Expired) && !trace.has(ChangeKind::HoldEnded));
        members.sort_by_key(|trace| trace.first_receipt());
        let early = Early::in_group(history, destination, &members);
        findings.overtaking += early.allowed.len();
        for id in early.forbidden {
            findings.reordered += 1;
            findings.example("reordered", format!("{id} of {group} at {name}"));
        }
        if destination.has_commit_order {
            findings.contended += n_contended(history, members);
        }
    }
}

/// The messages of a group that were received before one that should have come first.
#[derive(Default)]
struct Early<'a> {
    may_overtake: bool,
    allowed: BTreeSet<&'a str>,
    forbidden: BTreeSet<&'a str>,
}

impl<'a> Early<'a> {
    /// Takes the members in order of their first receipts.
    fn in_group(history: &History, destination: &Destination, members: &[&Traces<'a>]) -> Self {
        let mut early = Self { may_overtake: !destination.keeps_order(), ..Self::default() };

        let mut transactions: HashMap<u64, Vec<&Traces<'a>>> = HashMap::new();
        for trace in members {
            transactions.entry(trace.message.transaction).or_default().push(trace);
        }
        let place = |trace: &Traces<'_>| Some(trace.message.place);
        for of_transaction in transactions.values() {
            early.find(of_transaction, place, place);
        }

        let known_committed_at = |trace: &Traces<'_>| {
            let transaction = history.transactions.get(&trace.message.transaction)?;
            (transaction.ended == Ended::Committed).then_some(transaction.ended_at)
        };
        early.find(members, known_committed_at, |trace| Some(trace.message.enqueued_at));

        let sequence = |trace: &Traces<'_>| trace.message.sequence;
        early.find(members, sequence, sequence);

        if destination.has_commit_order {
            let committed_at = |trace: &Traces<'_>| Some(committed_at(history, trace));
            early.find(members, committed_at, committed_at);
        }
        early
    }

    /// Applies one rule: a message must come after each one whose `rank` is below its own `bound`.
    fn find<K: Ord + Copy>(
        &mut self,
        members: &[&Traces<'a>],
        rank: impl Fn(&Traces<'_>) -> Option<K>,
        bound: impl Fn(&Traces<'_>) -> Option<K>,
    ) {
        // Walking back from the last receipt, these are the ranks and places of the messages
        // received later.
        let mut later: BTreeSet<(K, usize)> = BTreeSet::new();
        for (place, trace) in members.iter().enumerate().rev() {
            let owed = bound(trace).into_iter().flat_map(|bound| later.range(..(bound, 0)));
            for &(_, passed) in owed {
                if !(self.may_overtake && was_refused_before(members[passed], trace)) {
                    self.forbidden.insert(&trace.message.message_id);
                    break;
                }
                self.allowed.insert(&trace.message.message_id);
            }
            later.extend(rank(trace).map(|rank| (rank, place)));
        }
    }
}

/// Whether the request in which `early` was first accepted had `passed` before it, and refused it.
fn was_refused_before(passed: &Traces<'_>, early: &Traces<'_>) -> bool {
    let (passed_id, early_id) = (&passed.message.message_id, &early.message.message_id);
    let first = early.requests.iter().find(|request| !request.refused.contains(early_id));
    first.is_some_and(|request| {
        let mut before = request.message_ids.iter().take_while(|id| *id != early_id);
        before.any(|id| id == passed_id) && request.refused.contains(passed_id)
    })
}

fn committed_at(history: &History, trace: &Traces<'_>) -> i64 {
    history.bookings[&trace.message.transaction]
}

/// Counts the transactions that began before the previous one of their group had committed. Only
/// these test commit order.
fn n_contended(history: &History, mut members: Vec<&Traces<'_>>) -> usize {
    members.sort_by_key(|trace| committed_at(history, trace));
    members.dedup_by_key(|trace| trace.message.transaction);
    let overlaps =
        |pair: &&[&Traces<'_>]| pair[1].message.enqueued_at < committed_at(history, pair[0]);
    members.windows(2).filter(overlaps).count()
}
