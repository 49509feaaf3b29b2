//! The rules that depend on the destination: where order holds, commit order, and how full a
//! request must be.

use super::*;

const CLEAN: [(&str, usize); 0] = [];
const REORDERED: [(&str, usize); 1] = [("reordered", 1)];

fn orders(history: &mut History) -> &mut Destination {
    history.destinations.get_mut("orders").unwrap()
}

fn fifo(_: &mut Destination) {}

fn batched_fifo(destination: &mut Destination) {
    destination.has_batch_groups = true;
}

fn standard(destination: &mut Destination) {
    destination.is_fifo = false;
}

fn unordered(destination: &mut Destination) {
    standard(destination);
    destination.is_unordered = true;
}

fn held_standard(destination: &mut Destination) {
    standard(destination);
    destination.holds_group = true;
}

/// Replaces what the endpoint saw with these requests, each as its entries and the refused ones.
/// They arrive in order.
fn send(history: &mut History, requests: &[(&[&str], &[&str])]) {
    history.requests.clear();
    history.receipts.clear();
    for (at, (ids, refused)) in (300..).zip(requests) {
        history.requests.push(request(at, ids, refused));
        let accepted = ids.iter().filter(|id| !refused.contains(id));
        history.receipts.extend(accepted.map(|id| receipt(id, at)));
    }
}

/// The first message is claimed once more, alone.
fn claim_again(history: &mut History) {
    history.journal.insert(1, change("a", 260, ChangeKind::Claimed, "relay_1"));
}

/// Groups are *held* if the destination has `on_dead: hold`.
#[test]
fn order_is_checked_on_fifo_targets_and_where_groups_are_held() {
    let swapped = |kind: fn(&mut Destination)| {
        violations(|history| {
            kind(orders(history));
            claim_again(history);
            send(history, &[(&["b"], &[]), (&["a"], &[])]);
        })
    };
    assert_eq!(swapped(fifo), REORDERED);
    assert_eq!(swapped(batched_fifo), REORDERED);
    assert_eq!(swapped(held_standard), REORDERED);
    assert_eq!(swapped(standard), CLEAN);
}

#[test]
fn with_batch_groups_a_message_may_overtake_one_that_failed_in_the_same_request() {
    let mut history = valid_history();
    claim_again(&mut history);
    send(&mut history, &[(&["a", "b"], &["a"]), (&["a"], &[])]);
    let findings = check(&history).unwrap();
    assert_eq!((findings.reordered, findings.overfilled, findings.overtaking), (1, 1, 0));

    batched_fifo(orders(&mut history));
    let findings = check(&history).unwrap();
    assert_eq!((findings.is_clean(), findings.overtaking), (true, 1));
}

#[test]
fn batch_groups_allows_no_other_change_of_order() {
    let sent = |requests: &[(&[&str], &[&str])]| {
        violations(|history| {
            batched_fifo(orders(history));
            claim_again(history);
            send(history, requests);
        })
    };
    assert_eq!(sent(&[(&["b", "a"], &[])]), REORDERED, "swapped within the request");
    assert_eq!(
        sent(&[(&["b", "a"], &["a"]), (&["a"], &[])]),
        REORDERED,
        "the failed one came later"
    );
    let in_a_later_request = sent(&[(&["a", "b"], &["a", "b"]), (&["b"], &[]), (&["a"], &[])]);
    assert_eq!(in_a_later_request, REORDERED);
}

#[test]
fn with_commit_order_a_message_comes_after_all_that_committed_before_it() {
    // Both transactions lock nothing and are open at once. The messages arrive in the order of
    // their enqueueing.
    let judge = |has_commit_order: bool, first_committed_at: i64| {
        let mut history = valid_history();
        orders(&mut history).has_commit_order = has_commit_order;
        history.messages.iter_mut().for_each(|message| message.sequence = None);
        history.transactions.get_mut(&1).unwrap().ended_at = 220;
        history.bookings.insert(1, first_committed_at);
        let findings = check(&history).unwrap();
        (findings.reordered, findings.contended)
    };
    assert_eq!(judge(true, 206), (1, 1));
    assert_eq!(judge(true, 204), (0, 1));
    assert_eq!(judge(true, 150), (0, 0));
    assert_eq!(judge(false, 206), (0, 0));
}

#[test]
fn two_messages_of_a_group_may_not_share_a_request_where_order_is_kept() {
    let together = |kind: fn(&mut Destination)| {
        violations(|history| {
            kind(orders(history));
            send(history, &[(&["a", "b"], &[])]);
        })
    };
    assert_eq!(together(fifo), [("overfilled", 1)]);
    assert_eq!(together(held_standard), [("overfilled", 1)]);
    assert_eq!(together(batched_fifo), CLEAN);
    assert_eq!(together(standard), CLEAN);
}

#[test]
fn two_messages_of_a_batched_group_must_share_a_request_if_claimed_together() {
    let apart = |kind: fn(&mut Destination), second_token: Option<&str>| {
        violations(|history| {
            kind(orders(history));
            if let Some(token) = second_token {
                history.journal[2].claim_token = token.to_owned();
            }
        })
    };
    assert_eq!(apart(standard, None), [("underfilled", 1)]);
    assert_eq!(apart(batched_fifo, None), [("underfilled", 1)]);
    assert_eq!(apart(standard, Some("another claim")), CLEAN);
    assert_eq!(apart(fifo, None), CLEAN);
    assert_eq!(apart(unordered, None), CLEAN);
}

#[test]
fn the_messages_of_a_failed_request_may_go_alone_but_only_in_the_same_claim() {
    let n_underfilled = |first: &[&str], is_claimed_again: bool| {
        let mut history = valid_history();
        standard(orders(&mut history));
        send(&mut history, &[(first, first), (&["a"], &[]), (&["b"], &[])]);
        history.requests[0].at = 260;
        if is_claimed_again {
            let claimed = |id| change(id, 270, ChangeKind::Claimed, "relay_1");
            history.journal.insert(3, claimed("b"));
            history.journal.insert(1, claimed("a"));
        }
        check(&history).unwrap().underfilled
    };
    assert_eq!(n_underfilled(&["a", "b"], false), 0);
    assert_eq!(n_underfilled(&["a", "b"], true), 1);
    assert_eq!(n_underfilled(&["a"], false), 2);
}

#[test]
fn a_request_with_ten_entries_counts_as_full_unless_the_target_is_a_bus() {
    let ids = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k"];
    let judge = |n_first: usize, is_bus: bool| {
        let mut history = valid_history();
        standard(orders(&mut history));
        orders(&mut history).is_bus = is_bus;
        let of_one_transaction = |(place, id)| Message { place, ..message(id, 1, 100) };
        history.messages = (0..).zip(ids).map(of_one_transaction).collect();
        history.journal = ids.into_iter().flat_map(delivered).collect();
        send(&mut history, &[(&ids[..n_first], &[]), (&ids[n_first..], &[])]);
        let findings = check(&history).unwrap();
        (findings.underfilled, findings.full_requests["orders"])
    };
    assert_eq!(judge(10, false), (0, 1));
    assert_eq!(judge(9, false), (1, 0));
    assert_eq!(judge(10, true), (1, 1));
}
