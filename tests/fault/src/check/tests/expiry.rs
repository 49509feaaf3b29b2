//! How the fault tests' checker judges hand-written histories with a `max_age`. The messages `a`
//! and `b` are committed at 105 and 205, and claimed at 250.

use super::*;

fn set_max_age(history: &mut History, max_age: Option<i64>) {
    history.destinations.get_mut("orders").unwrap().max_age = max_age;
}

#[test]
fn a_message_expires_only_past_its_max_age_and_outside_another_relays_lease() {
    let expired = |max_age, was_leased| {
        violations(|history| {
            set_max_age(history, max_age);
            history.receipts.pop();
            history.requests.pop();
            history.table[1] = row("b", "dead");
            history.journal[3] =
                Change { was_leased, ..change("b", 400, ChangeKind::Expired, "relay_2") };
        })
    };
    assert_eq!(expired(Some(200), false), []);
    assert_eq!(expired(Some(201), false), [("wrong_expiries", 1)]);
    assert_eq!(expired(None, false), [("wrong_expiries", 1)]);
    assert_eq!(expired(Some(200), true), [("stale_marks", 1)]);
}

#[test]
fn a_message_may_arrive_after_its_max_age_only_if_it_was_claimed_in_time() {
    let with = |max_age| violations(|history| set_max_age(history, Some(max_age)));
    assert_eq!(with(145), []);
    assert_eq!(with(144), [("wrong_expiries", 1)]);
}

#[test]
fn a_group_may_pass_its_dead_message_only_once_that_is_past_its_max_age() {
    let passed = |max_age| {
        violations(|history| {
            set_max_age(history, max_age);
            history.destinations.get_mut("orders").unwrap().holds_group = true;
            history.messages[0].is_poison = true;
            history.journal.insert(1, change("a", 260, ChangeKind::Dead, "relay_1"));
            history.journal.insert(2, change("a", 262, ChangeKind::HoldEnded, "relay_2"));
            history.journal.insert(3, change("a", 265, ChangeKind::Redriven, "operator"));
            history.journal.insert(4, change("a", 270, ChangeKind::Claimed, "relay_1"));
            history.receipts.swap(0, 1);
        })
    };
    assert_eq!(passed(Some(162)), []);
    assert_eq!(passed(Some(163)), [("wrong_expiries", 1)]);
    assert_eq!(passed(None), [("wrong_expiries", 1)]);
}
