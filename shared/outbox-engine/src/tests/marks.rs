//! Marks that fail, as a whole or in part.
//!
//! A *mark* writes the result of a send to the message's row.

use outbox::{Mark, RunPolicy};
use outbox_store::{Quota, Tally, Terms, Wanted};

use super::memory_store::{Fault, RowStatus, StoreQuery};
use super::rig::{GOOD, INVALID, Rig};
use super::*;
use crate::Error;
use crate::deadlines::RunDeadlines;
use crate::mark::{WrittenMarks, write};
use crate::store::RelayStore;

fn n_unmarked(error: Option<&Error>) -> usize {
    match error {
        Some(Error::Mark { n_messages, .. }) => *n_messages,
        other => panic!("not a failed mark: {other:?}"),
    }
}

fn lock(rig: &Rig, id: i64) {
    rig.store.tables().rows.get_mut(&id).unwrap().is_locked = true;
}

/// Claims three messages. Marks the first as dispatched, and releases the others.
async fn dispatch_one_and_release_two(rig: &Rig) -> WrittenMarks {
    let policy = RunPolicy::default();
    let quota = Quota { destination: "a".into(), n_messages: 3, after: 0, with_groups: false };
    let wanted = Wanted { ungrouped: vec![quota], ..Wanted::default() };
    let terms =
        Terms { lease: policy.lease, claimed_by: "test", max_bytes: 100, for_envelopes: false };
    let claim = rig.store.claim(&wanted, 0..=0, terms).await.unwrap();
    let deadlines =
        RunDeadlines::new(Instant::now(), None, &policy).for_claim(claim.leased_until.into());
    let dispatched = Mark::Dispatched { broker_message_id: "b".into() };
    let marks = vec![(1, dispatched), (2, Mark::Released), (3, Mark::Released)];
    write(&rig.store, claim.token, marks, deadlines).await
}

#[tokio::test(start_paused = true)]
async fn a_failed_mark_is_retried_and_counted_once() {
    for fault in [Fault::Unreachable, Fault::AnswerLost, Fault::Hangs] {
        let rig = Rig::default();
        let id = rig.enqueue("a", GOOD);
        rig.store.fail_once(StoreQuery::Mark, fault);
        let run = rig.run().await;
        assert!(run.error.is_none(), "{fault:?}: {run:?}");
        assert_eq!(run.report.counts.dispatched, 1, "{fault:?}");
        assert_eq!(rig.sent_at(id).len(), 1, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_stays_locked_fails_the_run_but_the_other_marks_count() {
    let rig = Rig::default();
    rig.enqueue_many(4, GOOD);
    rig.enqueue("a", INVALID);
    lock(&rig, 1);
    let run = rig.run_until(Some(Instant::now() + 30 * SECOND)).await.unwrap();
    assert_eq!(n_unmarked(run.error.as_ref()), 1);
    assert_eq!(run.report.counts.dispatched, 3);
    assert_eq!(run.report.counts.dead, 1);
}

#[tokio::test(start_paused = true)]
async fn after_a_refused_mark_the_unsent_messages_are_released_and_counted() {
    let rig = Rig::default();
    rig.enqueue_many(3, GOOD);
    rig.store.fail_always(StoreQuery::Mark, Fault::Refused);
    let written = dispatch_one_and_release_two(&rig).await;
    assert_eq!(written.tally, Tally { released: 2, ..Tally::default() });
    assert_eq!(n_unmarked(written.error.as_ref()), 1);
    assert_eq!(rig.store.count(RowStatus::Pending), 2);
}

#[tokio::test(start_paused = true)]
async fn released_messages_are_counted_once_when_a_locked_row_fails_the_mark() {
    let rig = Rig::default();
    rig.enqueue_many(3, GOOD);
    lock(&rig, 1);
    let written = dispatch_one_and_release_two(&rig).await;
    assert_eq!(written.tally, Tally { released: 2, ..Tally::default() });
    assert_eq!(n_unmarked(written.error.as_ref()), 1);
}
