//! The violations that the checker reports when a producer cancels a message, here `b`.

use super::*;
use crate::history::Cancel;

fn answered(history: &mut History, outcome: CancelOutcome, is_committed: bool) {
    history.cancels.push(Cancel { message_id: "b".into(), transaction: 3, outcome });
    history.bookings.extend(is_committed.then_some((3, 240)));
}

fn deleted_unsent(history: &mut History) {
    history.receipts.pop();
    history.requests.pop();
    history.table.pop();
    history.journal.truncate(2);
    history.journal.push(change("b", 230, ChangeKind::Vanished, "producer"));
}

#[test]
fn a_message_deleted_unsent_is_a_violation_unless_its_cancel_committed() {
    let after = |outcome, is_committed| {
        violations(|history| {
            deleted_unsent(history);
            answered(history, outcome, is_committed);
        })
    };
    let (lost, deleted) = (("lost", 1), ("purged_undispatched", 1));
    assert_eq!(after(CancelOutcome::Cancelled, true), []);
    assert_eq!(after(CancelOutcome::Cancelled, false), [lost, deleted]);
    assert_eq!(after(CancelOutcome::TooLate, true), [lost, deleted, ("wrong_cancels", 1)]);
}

#[test]
fn a_message_that_was_sent_must_not_have_been_cancelled() {
    let after =
        |outcome, is_committed| violations(|history| answered(history, outcome, is_committed));
    assert_eq!(after(CancelOutcome::TooLate, true), []);
    assert_eq!(after(CancelOutcome::Cancelled, false), []);
    assert_eq!(after(CancelOutcome::Cancelled, true), [("wrong_cancels", 1)]);
    assert_eq!(after(CancelOutcome::NotFound, true), [("wrong_cancels", 1)]);
}

#[test]
fn a_cancelled_message_must_not_arrive_even_if_its_row_is_gone() {
    let wrong = violations(|history| {
        deleted_unsent(history);
        answered(history, CancelOutcome::Cancelled, true);
        history.receipts.push(receipt("b", 310));
    });
    assert_eq!(wrong, [("wrong_cancels", 1)]);
}
