//! Each promise, broken by hand in a history that is whole otherwise: the checker finds it, and nothing else.

mod cancels;
mod expiry;
mod groups;
mod sources;
mod support;
mod trials;

use std::collections::HashMap;

use super::*;
use crate::history::{Destination, Fault, Row, Transaction};

/// Two messages of one group at a FIFO queue, each in its own transaction, both delivered.
fn whole() -> History {
    let destination =
        Destination { target: "orders.fifo".into(), is_fifo: true, ..Destination::default() };
    let transaction = |ended_at| Transaction { ended: Ended::Committed, ended_at };
    History {
        transactions: [(1, transaction(110)), (2, transaction(210))].into(),
        messages: vec![message("a", 1, 100), message("b", 2, 200)],
        cancels: Vec::new(),
        receipts: vec![receipt("a", 300), receipt("b", 310)],
        requests: vec![request(300, &["a"], &[]), request(310, &["b"], &[])],
        faults: Vec::new(),
        journal: ["a", "b"].into_iter().flat_map(delivered).collect(),
        table: [row("a", "dispatched"), row("b", "dispatched")].into(),
        bookings: [(1, 105), (2, 205)].into(),
        deadlines: HashMap::new(),
        pulse: Vec::new(),
        destinations: HashMap::from([("orders".to_owned(), destination)]),
        ..History::default()
    }
}

fn message(id: &str, transaction: u64, enqueued_at: i64) -> Message {
    Message {
        message_id: id.into(),
        transaction,
        place: 0,
        enqueued_at,
        destination: "orders".into(),
        group: "customer-7".into(),
        sequence: Some(transaction),
        is_poison: false,
        digest: format!("digest of {id}"),
    }
}

fn receipt(id: &str, at: i64) -> Receipt {
    Receipt {
        at,
        message_id: id.into(),
        target: "orders.fifo".into(),
        group_id: "customer-7".into(),
        deduplication_id: id.into(),
        digest: format!("digest of {id}"),
        sender: "relay_1".into(),
        broker_message_id: format!("broker {id}"),
        is_answered: true,
        source: String::new(),
    }
}

fn request(at: i64, ids: &[&str], refused: &[&str]) -> Request {
    let owned = |ids: &[&str]| ids.iter().map(|&id| id.to_owned()).collect();
    Request {
        at,
        target: "orders.fifo".into(),
        sender: "relay_1".into(),
        message_ids: owned(ids),
        refused: owned(refused),
    }
}

fn change(id: &str, at: i64, kind: ChangeKind, who: &str) -> Change {
    Change {
        at,
        message_id: id.into(),
        destination: "orders".into(),
        kind,
        who: who.into(),
        was_leased: false,
        is_leased: true,
        broker_message_id: format!("broker {id}"),
        error_code: String::new(),
        lease_left: 9_000_000,
        claim_token: format!("claim of {who} at {at}"),
    }
}

fn delivered(id: &str) -> [Change; 2] {
    [
        change(id, 250, ChangeKind::Claimed, "relay_1"),
        change(id, 400, ChangeKind::Dispatched, "relay_1"),
    ]
}

fn row(id: &str, status: &str) -> Row {
    Row { message_id: id.into(), status: status.into() }
}

/// What is not 0, after this was done to a history that is whole.
fn found(breaks: impl FnOnce(&mut History)) -> Vec<(&'static str, usize)> {
    let mut history = whole();
    breaks(&mut history);
    let findings = check(&history).unwrap();
    findings.violations().into_iter().filter(|(_, n)| *n > 0).collect()
}

#[test]
fn a_whole_history_is_clean() {
    assert!(found(|_| ()).is_empty());
    let findings = check(&whole()).unwrap();
    assert_eq!((findings.messages, findings.groups, findings.copies), (2, 1, 0));
}

#[test]
fn a_committed_message_that_never_arrived_is_lost() {
    let lost = found(|history| {
        history.receipts.pop();
        history.journal.truncate(2);
        history.table.pop();
    });
    assert_eq!(lost, [("lost", 1)]);
}

#[test]
fn a_message_whose_payload_is_missing_is_lost_even_if_it_arrived() {
    assert_eq!(found(|history| history.table[1] = row("b", "no_payload")), [("lost", 1)]);
}

#[test]
fn a_transaction_whose_commit_was_not_answered_is_judged_by_its_business_row() {
    let unknown = |history: &mut History| {
        history.transactions.get_mut(&2).unwrap().ended = Ended::Unknown;
    };
    assert!(found(unknown).is_empty());
    let phantom = found(|history| {
        unknown(history);
        history.bookings.remove(&2);
    });
    assert_eq!(phantom, [("phantom", 1)]);
}

#[test]
fn a_message_of_a_transaction_that_was_rolled_back_is_a_phantom_and_so_is_one_that_nobody_knows() {
    let rolled_back = found(|history| {
        history.transactions.get_mut(&2).unwrap().ended = Ended::RolledBack;
        history.bookings.remove(&2);
    });
    assert_eq!(rolled_back, [("phantom", 1)]);
    assert_eq!(found(|history| history.receipts.push(receipt("c", 500))), [("phantom", 1)]);
}

#[test]
fn another_body_group_or_deduplication_id_is_altered() {
    for alter in [
        |receipt: &mut Receipt| receipt.digest = "another".into(),
        |receipt: &mut Receipt| receipt.group_id = "customer-8".into(),
        |receipt: &mut Receipt| receipt.deduplication_id = "another".into(),
    ] {
        assert_eq!(found(|history| alter(&mut history.receipts[1])), [("altered", 1)]);
    }
}

#[test]
fn another_queue_is_misrouted() {
    let misrouted = found(|history| history.receipts[1].target = "mail".into());
    assert_eq!(misrouted, [("misrouted", 1)]);
}

#[test]
fn the_order_of_a_locked_group_is_that_of_its_transactions() {
    // Even where the earlier one's commit was answered late.
    let reordered = found(|history| {
        history.transactions.get_mut(&1).unwrap().ended_at = 10_000;
        history.receipts.swap(0, 1);
    });
    assert_eq!(reordered, [("reordered", 1)]);
}

#[test]
fn without_a_lock_only_what_was_committed_before_comes_before() {
    let swapped = |first_ended_at: i64| {
        found(|history| {
            history.messages.iter_mut().for_each(|message| message.sequence = None);
            history.transactions.get_mut(&1).unwrap().ended_at = first_ended_at;
            history.receipts.swap(0, 1);
        })
    };
    assert_eq!(swapped(199), [("reordered", 1)]);
    assert!(swapped(201).is_empty(), "the one exception");
}

#[test]
fn within_one_transaction_order_is_that_of_the_inserts() {
    let reordered = found(|history| {
        history.messages[1] = Message { place: 1, ..message("b", 1, 100) };
        history.messages.iter_mut().for_each(|message| message.sequence = None);
        history.receipts.swap(0, 1);
    });
    assert_eq!(reordered, [("reordered", 1)]);
}

#[test]
fn a_message_that_was_dead_may_be_late_unless_it_holds_its_group() {
    let redriven = |holds_group: bool| {
        found(|history| {
            history.destinations.get_mut("orders").unwrap().holds_group = holds_group;
            history.messages[0].is_poison = true;
            history.journal.insert(1, change("a", 260, ChangeKind::Dead, "relay_1"));
            history.journal.insert(2, change("a", 265, ChangeKind::Redriven, "operator"));
            history.journal.insert(3, change("a", 270, ChangeKind::Claimed, "relay_1"));
            history.receipts.swap(0, 1);
        })
    };
    assert!(redriven(false).is_empty());
    assert_eq!(redriven(true), [("reordered", 1)]);
}

/// The message arrives again, and this lies between.
fn copied(answered: bool, fault: Option<(&str, &str, i64, i64)>, claims: &[(i64, &str)]) -> usize {
    let mut history = whole();
    history.receipts[0].is_answered = answered;
    history.receipts.push(Receipt { sender: "relay_2".into(), ..receipt("a", 900) });
    history.journal.retain(|change| change.message_id == "b");
    history.journal.push(change("a", 250, ChangeKind::Claimed, "relay_1"));
    for (at, who) in claims {
        history.journal.push(change("a", *at, ChangeKind::Claimed, who));
    }
    history.journal.push(change("a", 950, ChangeKind::Dispatched, "relay_2"));
    if let Some((kind, whom, from, until)) = fault {
        history.faults.push(Fault { kind: kind.into(), whom: whom.into(), from, until });
    }
    let findings = check(&history).unwrap();
    assert_eq!(findings.copies, 1);
    assert_eq!(findings.copies_by_window.values().sum::<usize>() + findings.copies_unexplained, 1);
    findings.copies_unexplained
}

#[test]
fn a_copy_is_explained_by_what_befell_its_sender_in_between_and_by_nothing_else() {
    let again = &[(800, "relay_2")][..];
    assert_eq!(copied(true, None, again), 1);
    assert_eq!(copied(false, None, again), 0, "the first was not answered");
    assert_eq!(copied(true, Some(("killed", "relay_1", 350, i64::MAX)), again), 0);
    assert_eq!(copied(true, Some(("killed", "relay_3", 350, i64::MAX)), again), 1);
    assert_eq!(copied(true, Some(("backend_terminated", "relay_1", 100, 200)), again), 1, "before");
    assert_eq!(copied(true, Some(("restarted", "*", 100, 320)), again), 0);
    assert_eq!(copied(true, Some(("throttled", "relay_1", 350, 350)), again), 1);
    assert_eq!(copied(true, Some(("long_snapshot", "*", 0, 9000)), again), 1);
    assert_eq!(copied(true, Some(("stalled", "relay_2", 400, 700)), again), 0);
}

#[test]
fn what_was_accepted_just_before_its_senders_end_may_stay_without_a_mark() {
    const S: i64 = 1_000_000;
    let unexplained_with = |deadline, lease_ended, warnings: &[(i64, &str)]| {
        let mut history = whole();
        let warnings = warnings.iter().map(|&(at, text)| (at, text.to_owned()));
        history.warnings.insert("relay_1".into(), warnings.collect());
        history.receipts[0].at = 5 * S;
        history.receipts.swap(0, 1);
        history.receipts.push(Receipt { sender: "relay_2".into(), ..receipt("a", 21 * S) });
        let lease_left = lease_ended - 20 * S;
        let again = Change { lease_left, ..change("a", 20 * S, ChangeKind::Claimed, "relay_2") };
        let marked = change("a", 22 * S, ChangeKind::Dispatched, "relay_2");
        history.journal.splice(1..2, [again, marked]);
        history.deadlines.insert("relay_1".into(), vec![deadline]);
        check(&history).unwrap().copies_unexplained
    };
    let unexplained = |deadline, lease_ended| unexplained_with(deadline, lease_ended, &[]);
    assert_eq!(unexplained(6 * S, 15 * S), 0);
    assert_eq!(unexplained(4 * S, 15 * S), 1, "an earlier invocation");
    assert_eq!(unexplained(9 * S, 15 * S), 1, "there was time");
    assert_eq!(unexplained(9 * S, 6 * S), 0, "its lease was about to end");

    let gave_up = r#""run failed" "timeout" "the database did not answer within 1.0 s; 1 messages are not marked and may be sent again""#;
    let refused = gave_up.replace("timeout", "42501");
    assert_eq!(unexplained_with(7 * S, 15 * S, &[(7 * S, gave_up)]), 0, "its marks were slow");
    assert_eq!(unexplained(7 * S, 15 * S), 1, "it reported nothing");
    assert_eq!(unexplained_with(7 * S, 15 * S, &[(7 * S, &refused)]), 1, "it was no timeout");
    assert_eq!(unexplained_with(7 * S, 15 * S, &[(4 * S, gave_up)]), 1, "an earlier invocation");
    assert_eq!(unexplained_with(7 * S, 15 * S, &[(9 * S, gave_up)]), 1, "a later invocation");
    let of_none = gave_up.replace("1 messages", "0 messages");
    assert_eq!(
        unexplained_with(7 * S, 15 * S, &[(7 * S, &of_none)]),
        1,
        "more copies than reported"
    );
}

#[test]
fn the_copies_that_a_fault_explains_use_up_its_report() {
    const S: i64 = 1_000_000;
    let unexplained = |n_reported: usize| {
        let mut history = whole();
        history.receipts.clear();
        history.journal.clear();
        for (id, at) in [("a", S), ("b", 8 * S)] {
            history.receipts.push(receipt(id, at));
            history.journal.push(change(id, at - 1, ChangeKind::Claimed, "relay_1"));
        }
        for id in ["a", "b"] {
            history.receipts.push(Receipt { sender: "relay_2".into(), ..receipt(id, 21 * S) });
            history.journal.push(change(id, 20 * S, ChangeKind::Claimed, "relay_2"));
        }
        let (kind, whom) = ("database_silent".into(), "relay_1".into());
        history.faults.push(Fault { kind, whom, from: 8 * S, until: 18 * S });
        let report =
            format!(r#""run failed" "timeout" "...; {n_reported} messages are not marked""#);
        history.warnings.insert("relay_1".into(), vec![(18 * S, report)]);
        check(&history).unwrap().copies_unexplained
    };
    assert_eq!([1, 2].map(unexplained), [1, 0]);
}

/// Nobody may have had anything to write: a pause of the relays that is their own explains nothing.
#[test]
fn a_machine_that_stood_still_explains_the_copies_of_what_was_not_marked_yet() {
    const S: i64 = 1_000_000;
    let unexplained = |stood_still: std::ops::Range<i64>| {
        let mut history = whole();
        history.receipts.push(Receipt { sender: "relay_2".into(), ..receipt("a", 62 * S) });
        let again = change("a", 61 * S, ChangeKind::Claimed, "relay_2");
        let marked = change("a", 63 * S, ChangeKind::Dispatched, "relay_2");
        history.journal.splice(1..2, [again, marked]);
        history.pulse = (0..70).filter(|at| !stood_still.contains(at)).map(|at| at * S).collect();
        let findings = check(&history).unwrap();
        (findings.copies_unexplained, findings.standstills)
    };
    assert_eq!(unexplained(1..60), (0, 1));
    assert_eq!(unexplained(1..10), (1, 0), "the leases outlasted it");
    assert_eq!(unexplained(20..60), (1, 1), "there was time for the mark before");
    assert_eq!(unexplained(0..0), (1, 0));
}

/// It would have been marked by then: whatever comes later is no excuse.
#[test]
fn a_fault_that_began_long_after_the_acceptance_explains_no_copy() {
    const S: i64 = 1_000_000;
    let unexplained = |from| {
        let mut history = whole();
        history.receipts.push(Receipt { sender: "relay_2".into(), ..receipt("a", 12 * S) });
        let again = change("a", 11 * S, ChangeKind::Claimed, "relay_2");
        let marked = change("a", 13 * S, ChangeKind::Dispatched, "relay_2");
        history.journal.splice(1..2, [again, marked]);
        let (kind, whom) = ("killed".into(), "relay_1".into());
        history.faults.push(Fault { kind, whom, from, until: i64::MAX });
        check(&history).unwrap().copies_unexplained
    };
    assert_eq!((unexplained(2 * S), unexplained(5 * S)), (0, 1));
}

/// A slow machine does that without any fault.
#[test]
fn a_copy_is_explained_if_its_sender_gave_up_near_its_own_end_and_not_earlier() {
    const S: i64 = 1_000_000;
    let unexplained = |given_up: Change, deadline: Option<i64>| {
        let mut history = whole();
        history.receipts.push(Receipt { sender: "relay_2".into(), ..receipt("a", 9 * S) });
        let again = change("a", 8 * S, ChangeKind::Claimed, "relay_2");
        let marked = change("a", 10 * S, ChangeKind::Dispatched, "relay_2");
        history.journal.splice(1..2, [given_up, again, marked]);
        history.deadlines.insert("relay_1".into(), deadline.into_iter().collect());
        let findings = check(&history).unwrap();
        assert_eq!((findings.copies, findings.stale_marks), (1, 0));
        findings.copies_unexplained
    };
    let given_up = |error_code: &str, lease_left| Change {
        error_code: error_code.into(),
        lease_left,
        is_leased: false,
        ..change("a", 7 * S, ChangeKind::Changed, "relay_1")
    };
    assert_eq!(unexplained(given_up("timeout", S / 2), None), 0);
    assert_eq!(unexplained(given_up("InternalError", S / 2), None), 1);
    assert_eq!(unexplained(given_up("timeout", 5 * S), None), 1);
    assert_eq!(unexplained(given_up("timeout", 5 * S), Some(7 * S + S / 2)), 0);
    assert_eq!(unexplained(given_up("timeout", 5 * S), Some(20 * S)), 1);
    assert_eq!(unexplained(given_up("timeout", 5 * S), Some(6 * S)), 1, "an earlier invocation");
}

/// The message is accepted from `relay_2`, and also at `at` from `relay_1`, which claimed it at the start.
fn unexplained_late(at: i64, gave_up: Option<&str>, fault: (&str, &str, i64, i64)) -> usize {
    const S: i64 = 1_000_000;
    let mut history = whole();
    history.receipts[0].at = at * S;
    history.receipts.push(Receipt { sender: "relay_2".into(), ..receipt("a", 12 * S) });
    history.receipts.sort_by_key(|receipt| receipt.at);
    let gave_up = gave_up.map(|code| Change {
        error_code: code.into(),
        is_leased: false,
        ..change("a", 3 * S, ChangeKind::Changed, "relay_1")
    });
    let claimed_at = if gave_up.is_some() { 4 * S } else { 10 * S + S / 2 };
    let again = change("a", claimed_at, ChangeKind::Claimed, "relay_2");
    let marked = change("a", 12 * S + S / 4, ChangeKind::Dispatched, "relay_2");
    history.journal.splice(1..2, gave_up.into_iter().chain([again, marked]));
    let (kind, whom, from, until) = fault;
    let (from, until) = (from * S, until * S - 1);
    history.faults.push(Fault { kind: kind.into(), whom: whom.into(), from, until });
    check(&history).unwrap().copies_unexplained
}

#[test]
fn a_request_that_the_network_held_past_its_timeout_explains_a_copy() {
    let silence = |whom, from, until| ("endpoint_silent", whom, from, until);
    let timeout = Some("timeout");
    assert_eq!(unexplained_late(13, timeout, silence("relay_1", 1, 13)), 0);
    assert_eq!(unexplained_late(13, timeout, silence("relay_3", 1, 13)), 1);
    assert_eq!(unexplained_late(13, timeout, silence("relay_1", 4, 13)), 1, "after the timeout");
    assert_eq!(unexplained_late(13, timeout, silence("relay_1", 1, 11)), 1, "long over");
    assert_eq!(unexplained_late(13, timeout, ("endpoint_slow", "relay_1", 1, 13)), 1);
    assert_eq!(unexplained_late(6, Some(""), silence("relay_1", 1, 6)), 1, "released, then sent");
}

#[test]
fn a_request_that_was_frozen_with_its_sender_explains_a_copy() {
    let freeze = |from, until| ("stalled_past_lease", "relay_1", from, until);
    assert_eq!(unexplained_late(11, None, freeze(1, 11)), 0);
    assert_eq!(unexplained_late(11, None, freeze(1, 9)), 1, "sent long after it resumed");
}

#[test]
fn a_copy_of_what_was_claimed_after_it_was_dispatched_is_never_explained() {
    let mut history = whole();
    history.receipts.push(Receipt { sender: "relay_2".into(), ..receipt("a", 900) });
    history.journal.push(change("a", 800, ChangeKind::Claimed, "relay_2"));
    history.faults.push(Fault { kind: "restarted".into(), whom: "*".into(), from: 0, until: 9000 });
    assert_eq!(check(&history).unwrap().copies_unexplained, 1);
}

#[test]
fn a_claim_of_what_is_held_and_a_mark_by_who_does_not_hold_are_stale() {
    let stale = [("stale_marks", 1)];
    let stolen = Change { was_leased: true, ..change("a", 320, ChangeKind::Claimed, "relay_1") };
    assert_eq!(found(|history| history.journal.insert(1, stolen)), stale);
    for kind in [ChangeKind::Dispatched, ChangeKind::Changed] {
        let by_another = change("b", 350, kind, "relay_2");
        assert_eq!(found(|history| history.journal.insert(3, by_another)), stale, "{kind:?}");
    }
    let retried = Change { is_leased: false, ..change("a", 320, ChangeKind::Changed, "relay_1") };
    assert_eq!(
        found(|history| history.journal.insert(1, retried)),
        stale,
        "given back, then marked"
    );
}

#[test]
fn dispatched_before_it_was_accepted_is_a_false_mark() {
    assert_eq!(found(|history| history.journal[1].at = 299), [("stale_marks", 1)]);
    let another_id = found(|history| history.journal[1].broker_message_id = "broker b".into());
    assert_eq!(another_id, [("stale_marks", 1)]);
}

#[test]
fn what_still_waits_is_stuck() {
    assert_eq!(found(|history| history.table[1] = row("b", "claimed")), [("stuck", 1)]);
}

#[test]
fn a_row_that_vanished_before_it_was_dispatched_was_purged() {
    let vanished = change("a", 500, ChangeKind::Vanished, "purge");
    assert_eq!(found(|history| history.journal.push(vanished)), [("purged_undispatched", 1)]);
}

#[test]
fn only_poison_may_die() {
    let dead = |is_poison: bool| {
        found(|history| {
            history.messages[1].is_poison = is_poison;
            history.journal[3].kind = ChangeKind::Dead;
            history.receipts.pop();
            history.table[1] = row("b", "dead");
        })
    };
    assert!(dead(true).is_empty());
    assert_eq!(dead(false), [("dead_without_cause", 1)]);
}

#[test]
fn what_was_redriven_may_not_die_again_for_the_endpoint_takes_it_now() {
    let dead_again = found(|history| {
        history.messages[1].is_poison = true;
        let dies = |at| Change { is_leased: false, ..change("b", at, ChangeKind::Dead, "relay_1") };
        let again = [
            dies(260),
            change("b", 265, ChangeKind::Redriven, "operator"),
            change("b", 270, ChangeKind::Claimed, "relay_1"),
            dies(280),
        ];
        history.journal.splice(3..4, again);
        history.receipts.pop();
        history.table[1] = row("b", "dead");
    });
    assert_eq!(dead_again, [("dead_without_cause", 1)]);
}

#[test]
fn a_history_that_contradicts_itself_is_refused() {
    let mut history = whole();
    history.bookings.remove(&1);
    assert!(check(&history).unwrap_err().to_string().contains("transaction 1"));
}
