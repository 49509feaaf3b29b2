//! How the fault tests' checker judges hand-written histories with two sources that use the same
//! message id and the same group.
//!
//! A *source* is one of many outboxes that a relay serves.

use super::*;

/// Each source has delivered its message `a`, to a target of its own.
fn with_sources(history: &mut History) {
    let shared = history.destinations["orders"].clone();
    *history = History {
        transactions: history.transactions.clone(),
        bookings: history.bookings.clone(),
        ..History::default()
    };
    for (source, transaction) in [("acme", 1), ("globex", 2)] {
        let (id, destination) = (format!("{source}:a"), format!("{source}:orders"));
        let target = format!("orders-{source}.fifo");
        let own = Destination { target: target.clone(), ..shared.clone() };
        history.destinations.insert(destination.clone(), own);
        history.messages.push(Message { destination, ..message(&id, transaction, 100) });
        history.receipts.push(Receipt { target, source: source.into(), ..receipt(&id, 300) });
        let claimed = |change| Change { claim_token: source.into(), ..change };
        history.journal.extend(delivered(&id).map(claimed));
        history.table.push(row(&id, "dispatched"));
    }
}

fn violations_with_sources(breaks: impl FnOnce(&mut History)) -> Vec<(&'static str, usize)> {
    violations(|history| {
        with_sources(history);
        breaks(history);
    })
}

#[test]
fn equal_ids_and_groups_in_two_sources_are_independent() {
    let mut history = valid_history();
    with_sources(&mut history);
    history.receipts.reverse();
    let findings = check(&history).unwrap();
    assert!(findings.is_clean(), "{findings:?}");
    assert_eq!((findings.sources, findings.shared_ids, findings.copies), (2, 1, 0));
}

#[test]
fn sources_may_share_a_target() {
    let shared = violations_with_sources(|history| {
        for destination in history.destinations.values_mut() {
            destination.target = "orders.fifo".into();
        }
        for receipt in &mut history.receipts {
            receipt.target = "orders.fifo".into();
        }
    });
    assert_eq!(shared, []);
}

#[test]
fn a_message_at_the_target_of_another_source_is_a_violation() {
    let astray = violations_with_sources(|it| it.receipts[0].target = "orders-globex.fifo".into());
    assert_eq!(astray, [("misrouted", 1), ("sent_as_other_source", 1)]);
}

#[test]
fn a_message_must_name_its_source_if_and_only_if_it_has_one() {
    for name in ["globex", ""] {
        let misnamed = violations_with_sources(|history| history.receipts[0].source = name.into());
        assert_eq!(misnamed, [("sent_as_other_source", 1)]);
    }
    let named = violations(|history| history.receipts[0].source = "acme".into());
    assert_eq!(named, [("sent_as_other_source", 1)]);
}

#[test]
fn a_deduplication_id_that_omits_the_source_is_a_violation() {
    let bare = violations_with_sources(|history| history.receipts[0].deduplication_id = "a".into());
    assert_eq!(bare, [("altered", 1)]);
}

#[test]
fn marking_a_row_with_the_broker_id_from_another_source_is_a_violation() {
    let marked =
        violations_with_sources(|it| it.journal[3].broker_message_id = "broker acme:a".into());
    assert_eq!(marked, [("marked_in_other_source", 1), ("stale_marks", 1)]);
}

#[test]
fn a_claim_that_spans_two_sources_is_a_violation() {
    let claimed = violations_with_sources(|history| history.journal[2].claim_token = "acme".into());
    assert_eq!(claimed, [("marked_in_other_source", 1)]);
}
