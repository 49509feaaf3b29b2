//! How the fault tests' checker judges hand-written histories with replays and erasures.

use super::*;
use crate::history::{Erasure, Replay, ReplayedRow};

fn replay(history: &mut History, copies: &[&str]) {
    history.replays.push(Replay { until: 600, originals: vec!["b".into()] });
    for &id in copies {
        let copy = ReplayedRow { at: 500, message_id: id.into(), transaction: 2, place: 0 };
        history.replayed.push(copy);
        history.receipts.push(Receipt { digest: "digest of b".into(), ..receipt(id, 550) });
    }
}

fn erase(history: &mut History, selector: &str, is_done: bool, erased: &[&str]) {
    history.erasures.push(Erasure { selector: selector.into(), from: 410, until: 430, is_done });
    history.journal.extend(erased.iter().map(|id| change(id, 420, ChangeKind::Erased, "operator")));
}

#[test]
fn a_replay_copies_a_message_exactly_once() {
    assert_eq!(violations(|history| replay(history, &["c"])), []);
    assert_eq!(violations(|history| replay(history, &[])), [("wrong_replays", 1)]);
    assert_eq!(violations(|history| replay(history, &["c", "d"])), [("wrong_replays", 1)]);
}

#[test]
fn a_replay_may_miss_a_message_only_if_it_was_purged_in_the_meantime() {
    let purged_at = |at| {
        violations(|history| {
            replay(history, &[]);
            history.journal.push(change("b", at, ChangeKind::Purged, "purge"));
        })
    };
    assert_eq!(purged_at(600), []);
    assert_eq!(purged_at(601), [("wrong_replays", 1)]);
}

#[test]
fn a_replayed_message_must_arrive_like_its_original() {
    let after = |breaks: fn(&mut History)| {
        violations(|history| {
            replay(history, &["c"]);
            breaks(history);
        })
    };
    assert_eq!(after(|history| history.receipts.truncate(2)), [("lost", 1)]);
    assert_eq!(after(|history| history.receipts[2].digest.clear()), [("altered", 1)]);
}

#[test]
fn an_erasure_that_succeeds_erases_its_messages_and_no_others() {
    let after = |selector: &str, is_done, erased: &[&str]| {
        violations(|it| erase(it, selector, is_done, erased))
    };
    assert_eq!(after("transaction-2", true, &["b"]), []);
    assert_eq!(after("customer-7", true, &["a", "b"]), []);
    assert_eq!(after("customer-7", false, &["b"]), []);
    assert_eq!(after("customer-7", true, &["b"]), [("wrong_erasures", 1)]);
    assert_eq!(after("transaction-2", true, &["a", "b"]), [("wrong_erasures", 1)]);
    assert_eq!(after("other_source:customer-7", true, &["b"]), [("wrong_erasures", 1)]);
}

#[test]
fn a_replay_must_not_bring_an_erased_message_back() {
    let after = |copies: &[&str]| {
        violations(|history| {
            erase(history, "transaction-2", true, &["b"]);
            replay(history, copies);
        })
    };
    assert_eq!(after(&[]), []);
    assert_eq!(after(&["c"]), [("wrong_erasures", 1)]);
}
