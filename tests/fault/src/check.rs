//! Checks a campaign's history against the guarantees. [`Findings::violations`] lists the counts
//! that must be 0.

mod cancels;
mod delivery;
mod duplicates;
mod erasures;
mod expiry;
mod health;
mod journal;
mod order;
mod replays;
mod requests;
mod sources;
#[cfg(test)]
mod tests;
mod trials;
mod unmarked;

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::ensure;
use serde::Serialize;

use self::replays::Replayed;
use crate::history::{
    CancelOutcome, Change, ChangeKind, Ended, History, Message, Receipt, Request, Transaction,
};

/// The most examples that are reported for each kind of violation.
const EXAMPLES: usize = 5;

/// Heartbeats come twice a second. A longer gap than this means that the machine was suspended.
const MAX_HEARTBEAT_GAP: i64 = 2_000_000;

/// What the checker found.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Findings {
    /// Committed messages, which are to be published.
    pub messages: usize,
    /// Transactions that had enqueued, and were rolled back or lost.
    pub rolled_back: usize,
    /// Relay slots that marked at least one message as dispatched.
    pub relays: usize,
    /// Pairs of a destination and a message group.
    pub groups: usize,
    /// Sources with committed messages. 0 for a single outbox.
    pub sources: usize,
    /// Message ids that were committed in several sources.
    pub shared_ids: usize,
    /// Faults that were injected.
    pub faults: usize,
    /// The number of different kinds of faults.
    pub fault_kinds: usize,
    /// The number of faults of each kind.
    pub faults_by_kind: BTreeMap<String, usize>,
    /// Committed, and neither received, nor dead for a cause, nor discarded, nor cancelled. Also a
    /// row whose payload is missing.
    pub lost: usize,
    /// Received, though not committed, or never enqueued.
    pub phantom: usize,
    /// Received with other bytes, attributes or ids than enqueued.
    pub altered: usize,
    /// Received at another queue or topic than that of its destination.
    pub misrouted: usize,
    /// Received at another source's target, or under another source's name or none.
    pub sent_as_other_source: usize,
    /// Changes of a row with the claim or the broker's id of another source's message.
    pub marked_in_other_source: usize,
    /// First received before a message of its group that should have come first.
    pub reordered: usize,
    /// First received before an earlier message of its group that the same request failed, as
    /// `batch_groups` allows.
    pub overtaking: usize,
    /// Transactions that began before the previous one of their group had committed, where commit
    /// order is on.
    pub contended: usize,
    /// Requests with several messages of one group, to a destination that keeps its groups in
    /// order.
    pub overfilled: usize,
    /// Requests that had room for the next claimed message of a group, to a destination that
    /// batches its groups.
    pub underfilled: usize,
    /// Requests with ten or more messages of one group, for each destination that batches groups
    /// and was sent any.
    pub full_requests: BTreeMap<String, usize>,
    /// Requests with more than ten entries, which only a bus takes.
    pub large_requests: usize,
    /// Duplicates: receipts of a message after its first.
    pub copies: usize,
    /// Duplicates by the documented window that explains them.
    pub copies_by_window: BTreeMap<&'static str, usize>,
    /// Duplicates that no fault explains.
    pub copies_unexplained: usize,
    /// Claims of a leased row, marks by a relay that didn't hold the row, and rows marked
    /// dispatched before they were accepted.
    pub stale_marks: usize,
    /// Neither dispatched nor dead long after the last fault.
    pub stuck: usize,
    /// Deleted before they were dispatched, and neither by an operator nor by a cancel.
    pub purged_undispatched: usize,
    /// Dead, though the endpoint would have accepted them.
    pub dead_without_cause: usize,
    /// Messages that a committed cancel deleted.
    pub cancelled: usize,
    /// Cancels that returned "too late".
    pub cancelled_too_late: usize,
    /// Cancels with a wrong result, such as "cancelled" for a message that was sent.
    pub wrong_cancels: usize,
    /// Messages that a successful replay copied.
    pub replayed: usize,
    /// Messages that a replay copied twice, or that a successful one left out.
    pub wrong_replays: usize,
    /// Messages that expired.
    pub expired: usize,
    /// Messages with a `max_age` that arrived.
    pub sent_in_time: usize,
    /// Messages that expired too early, or were sent too late.
    pub wrong_expiries: usize,
    /// Messages that a successful erasure emptied.
    pub erased: usize,
    /// Messages that a successful erasure left, or that were erased without being selected.
    pub wrong_erasures: usize,
    /// How often `status` and `/readyz` gave each answer.
    pub probes: BTreeMap<String, usize>,
    /// Answers of `status` that said "healthy" while a message was overdue.
    pub false_healthy: usize,
    /// Answers of `/readyz` that still passed long after the database had become read-only.
    pub false_ready: usize,
    /// How many messages had to follow each kind of switchover, and how many commands ran on
    /// staging copies.
    pub trials: BTreeMap<String, usize>,
    /// Messages in the new database of a switchover that were sent too late, or never.
    pub left_behind: usize,
    /// Commands on a staging copy that changed the original's bucket.
    pub changed_by_copy: usize,
    /// How often the machine was suspended for longer than a lease.
    pub standstills: usize,
    /// Some of the messages behind the counts.
    pub examples: BTreeMap<&'static str, Vec<String>>,
}

impl Findings {
    /// Whether every promise was kept.
    pub fn is_clean(&self) -> bool {
        self.violations().iter().all(|(_, n)| *n == 0)
    }

    /// The counts that must be 0, with their names in summary.json.
    pub fn violations(&self) -> [(&'static str, usize); 22] {
        [
            ("lost", self.lost),
            ("phantom", self.phantom),
            ("altered", self.altered),
            ("misrouted", self.misrouted),
            ("sent_as_other_source", self.sent_as_other_source),
            ("marked_in_other_source", self.marked_in_other_source),
            ("reordered", self.reordered),
            ("overfilled", self.overfilled),
            ("underfilled", self.underfilled),
            ("copies_unexplained", self.copies_unexplained),
            ("stale_marks", self.stale_marks),
            ("stuck", self.stuck),
            ("purged_undispatched", self.purged_undispatched),
            ("dead_without_cause", self.dead_without_cause),
            ("wrong_cancels", self.wrong_cancels),
            ("wrong_replays", self.wrong_replays),
            ("wrong_expiries", self.wrong_expiries),
            ("wrong_erasures", self.wrong_erasures),
            ("false_healthy", self.false_healthy),
            ("false_ready", self.false_ready),
            ("left_behind", self.left_behind),
            ("changed_by_copy", self.changed_by_copy),
        ]
    }

    fn example(&mut self, of: &'static str, text: String) {
        let examples = self.examples.entry(of).or_default();
        if examples.len() < EXAMPLES {
            examples.push(text);
        }
    }
}

/// Everything that the history records about one message.
struct Traces<'a> {
    message: &'a Message,
    /// The original, if a replay created this message.
    original: Option<&'a Message>,
    is_committed: bool,
    /// Whether a cancel returned "cancelled", and committed.
    is_cancelled: bool,
    /// Its receipts, each with its position in the order of acceptance.
    receipts: Vec<(usize, &'a Receipt)>,
    /// The requests that carried it, in order of arrival.
    requests: Vec<&'a Request>,
    changes: Vec<&'a Change>,
    status: Option<&'a str>,
}

impl Traces<'_> {
    fn has(&self, kind: ChangeKind) -> bool {
        self.changes.iter().any(|change| change.kind == kind)
    }

    fn had(&self, kind: ChangeKind, by: i64) -> bool {
        self.changes.iter().any(|change| change.kind == kind && change.at <= by)
    }

    fn first_receipt(&self) -> Option<usize> {
        self.receipts.first().map(|(place, _)| *place)
    }
}

/// Checks a campaign's history.
///
/// # Errors
/// If the history contradicts itself: a transaction whose COMMIT was answered and whose business
/// row is missing, or one that was rolled back and left its row.
pub fn check(history: &History) -> anyhow::Result<Findings> {
    let replayed = replays::with_originals(history);
    let traces = traces(history, &replayed)?;
    let mut findings = Findings { faults: history.faults.len(), ..Findings::default() };
    for fault in &history.faults {
        *findings.faults_by_kind.entry(fault.kind.clone()).or_default() += 1;
    }
    findings.fault_kinds = findings.faults_by_kind.len();
    let was_rolled_back = |(number, transaction): &(&u64, &Transaction)| {
        transaction.ended != Ended::BrokenOff && !history.bookings.contains_key(number)
    };
    findings.rolled_back = history.transactions.iter().filter(was_rolled_back).count();
    let marks = history.journal.iter().filter(|change| change.kind == ChangeKind::Dispatched);
    let places = marks.filter_map(|change| Some(change.who.rsplit_once('_')?.0));
    findings.relays = places.collect::<HashSet<_>>().len();
    let groups = traces.values().filter(|traces| !traces.message.group.is_empty());
    let groups: HashSet<_> =
        groups.map(|traces| (&traces.message.destination, &traces.message.group)).collect();
    findings.groups = groups.len();
    findings.messages = traces.values().filter(|traces| traces.is_committed).count();

    delivery::check(history, &traces, &mut findings);
    sources::check(history, &traces, &mut findings);
    cancels::check(history, &traces, &mut findings);
    replays::check(history, &traces, &mut findings);
    expiry::check(history, &traces, &mut findings);
    erasures::check(history, &traces, &mut findings);
    order::check(history, &traces, &mut findings);
    requests::check(history, &traces, &mut findings);
    journal::check(&traces, &mut findings);
    duplicates::check(history, &traces, &mut findings);
    health::check(history, &traces, &mut findings);
    trials::check(history, &mut findings);
    Ok(findings)
}

/// The time between two moments, minus the time in which the machine was suspended.
fn running_time(history: &History, from: i64, until: i64) -> i64 {
    let gaps =
        history.heartbeats.windows(2).filter(|beats| beats[1] - beats[0] > MAX_HEARTBEAT_GAP);
    let stood_still = gaps.map(|beats| (beats[1].min(until) - beats[0].max(from)).max(0));
    until - from - stood_still.sum::<i64>()
}

/// The traces of each message, by its id.
fn traces<'a>(
    history: &'a History,
    replayed: &'a [Replayed<'a>],
) -> anyhow::Result<HashMap<&'a str, Traces<'a>>> {
    for (number, transaction) in &history.transactions {
        let is_booked = history.bookings.contains_key(number);
        let is_possible = match transaction.ended {
            Ended::Committed => is_booked,
            Ended::RolledBack | Ended::BrokenOff => !is_booked,
            Ended::Unknown => true,
        };
        ensure!(
            is_possible,
            "transaction {number} is {:?}, but is_booked is {is_booked}",
            transaction.ended
        );
    }
    let mut traces: HashMap<&str, Traces<'_>> = HashMap::with_capacity(history.messages.len());
    let copies = replayed.iter().map(|it| (&it.copy, Some(it.original)));
    for (message, original) in history.messages.iter().map(|it| (it, None)).chain(copies) {
        let is_committed = history.bookings.contains_key(&original.unwrap_or(message).transaction);
        let (receipts, requests, changes) = (Vec::new(), Vec::new(), Vec::new());
        let trace = Traces {
            message,
            original,
            is_committed,
            is_cancelled: false,
            receipts,
            requests,
            changes,
            status: None,
        };
        traces.insert(&message.message_id, trace);
    }
    for cancel in history.cancels.iter().filter(|it| it.outcome == CancelOutcome::Cancelled) {
        if let Some(trace) = traces.get_mut(cancel.message_id.as_str()) {
            trace.is_cancelled |= history.bookings.contains_key(&cancel.transaction);
        }
    }
    for (place, receipt) in history.receipts.iter().enumerate() {
        if let Some(trace) = traces.get_mut(receipt.message_id.as_str()) {
            trace.receipts.push((place, receipt));
        }
    }
    for request in &history.requests {
        for id in &request.message_ids {
            if let Some(trace) = traces.get_mut(id.as_str()) {
                trace.requests.push(request);
            }
        }
    }
    for change in &history.journal {
        if let Some(trace) = traces.get_mut(change.message_id.as_str()) {
            trace.changes.push(change);
        }
    }
    for row in &history.table {
        if let Some(trace) = traces.get_mut(row.message_id.as_str()) {
            trace.status = Some(&row.status);
        }
    }
    Ok(traces)
}
