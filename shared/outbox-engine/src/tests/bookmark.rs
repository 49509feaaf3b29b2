//! When a run starts, moves and checks the bookmark.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows. The
//! *check* looks for unsent messages that it hides. A *woken* run was not started by the timer.

use outbox_store::Bookmark;
use tokio_util::sync::CancellationToken;

use super::memory_store::{Fault, RowStatus, StoreQuery};
use super::rig::{GOOD, Rig};
use super::*;

fn rig_with(bookmark: Bookmark) -> Rig {
    let rig = Rig::default();
    rig.store.tables().bookmark = bookmark;
    rig
}

fn n_moves(rig: &Rig) -> usize {
    rig.store.n_queries(StoreQuery::MoveBookmark)
}

/// A scan that has to read past many finished messages reports `Bookmark::Wanted`.
#[tokio::test(start_paused = true)]
async fn a_run_whose_scan_is_slow_starts_the_bookmark_before_it_claims() {
    let rig = rig_with(Bookmark::Wanted);
    rig.enqueue("a", GOOD);
    assert!(rig.run().await.report.counts.drained);
    assert_eq!(
        rig.store.tables().queries[1..4],
        [StoreQuery::Scan, StoreQuery::MoveBookmark, StoreQuery::Claim]
    );
}

/// A fast backlog makes scans look slow, although no bookmark is needed.
#[tokio::test(start_paused = true)]
async fn a_costly_test_for_the_bookmark_is_repeated_only_every_five_seconds() {
    for (test_ms, expected) in [(2, 12), (57, 3), (500, 3)] {
        let mut rig = rig_with(Bookmark::Wanted);
        rig.policy.linger = 11 * SECOND + 9 * SECOND / 10;
        rig.policy.poll = SECOND / 50;
        rig.store.tables().futile_move_takes = Some(Duration::from_millis(test_ms));
        assert!(rig.run().await.error.is_none());
        assert_eq!(n_moves(&rig), expected, "{test_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_run_moves_the_bookmark_only_once_a_second() {
    let mut rig = rig_with(Bookmark::InUse);
    rig.policy.linger = 3 * SECOND + SECOND / 2;
    assert!(rig.run().await.error.is_none());
    assert_eq!(n_moves(&rig), 4);
}

#[tokio::test(start_paused = true)]
async fn a_lagging_bookmark_catches_up_without_delaying_messages() {
    let mut rig = rig_with(Bookmark::InUse);
    rig.policy.linger = 20 * SECOND;
    rig.store.tables().n_moves_behind = 50;
    let id = rig.enqueue("a", GOOD);
    let started = Instant::now();
    assert!(rig.run().await.error.is_none());
    assert!(rig.sent_at(id)[0] - started < Duration::from_millis(10));
    assert_eq!(rig.store.tables().n_moves_behind, 0);
}

/// The run does not retry the move within 30 seconds.
#[tokio::test(start_paused = true)]
async fn a_run_still_sends_messages_if_moving_the_bookmark_fails() {
    let mut rig = rig_with(Bookmark::InUse);
    rig.policy.linger = 30 * SECOND;
    rig.store.fail_always(StoreQuery::MoveBookmark, Fault::Rejected);
    let id = rig.enqueue("a", GOOD);
    assert!(rig.run().await.error.is_none());
    assert_eq!(rig.store.status(id), RowStatus::Dispatched);
    assert_eq!(n_moves(&rig), 1);
}

#[tokio::test(start_paused = true)]
async fn a_move_that_cannot_reach_the_database_fails_the_run() {
    let rig = rig_with(Bookmark::InUse);
    rig.enqueue("a", GOOD);
    rig.store.fail_always(StoreQuery::MoveBookmark, Fault::Unreachable);
    assert!(matches!(rig.run().await.error, Some(crate::Error::Claim(_))));
    assert!(!rig.store.tables().queries.contains(&StoreQuery::Claim));
}

#[tokio::test(start_paused = true)]
async fn a_run_sends_messages_hidden_by_the_bookmark_before_it_reports_drained() {
    let rig = rig_with(Bookmark::InUse);
    rig.store.tables().is_bookmark_wrong = true;
    rig.store.tables().check_takes = 3 * SECOND;
    let id = rig.enqueue("a", GOOD);
    assert!(rig.run().await.report.counts.drained);
    assert_eq!(rig.store.status(id), RowStatus::Dispatched);
}

#[tokio::test(start_paused = true)]
async fn a_run_does_not_report_drained_if_the_check_for_hidden_messages_fails() {
    let rig = rig_with(Bookmark::InUse);
    rig.store.fail_always(StoreQuery::CheckTable, Fault::Rejected);
    let finished = rig.run().await;
    assert!(finished.error.is_none() && !finished.report.counts.drained);
}

#[tokio::test(start_paused = true)]
async fn a_slow_check_delays_no_message_and_is_repeated_after_five_minutes() {
    let mut rig = rig_with(Bookmark::InUse);
    rig.policy.linger = 400 * SECOND;
    rig.store.tables().check_takes = 14 * SECOND;
    let id = rig.enqueue("a", GOOD);
    let started = Instant::now();
    assert!(rig.run().await.error.is_none());
    assert!(rig.sent_at(id)[0] - started < Duration::from_millis(10));
    assert_eq!(rig.store.n_queries(StoreQuery::CheckTable), 2);
}

#[tokio::test(start_paused = true)]
async fn a_quick_check_of_many_delayed_messages_is_repeated_rarely_but_within_five_minutes() {
    for (n_delayed, n_checks) in [(60_000, 7), (10_000_000, 2)] {
        let mut rig = rig_with(Bookmark::InUse);
        rig.policy.linger = 400 * SECOND;
        rig.store.tables().n_delayed = n_delayed;
        assert!(rig.run().await.error.is_none());
        assert_eq!(rig.store.n_queries(StoreQuery::CheckTable), n_checks, "{n_delayed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_table_that_is_too_large_for_one_check_is_checked_in_parts() {
    let mut rig = rig_with(Bookmark::InUse);
    rig.policy.linger = 90 * SECOND;
    rig.store.tables().is_bookmark_wrong = true;
    rig.store.tables().check_takes = 15 * SECOND;
    rig.store.fail_always(StoreQuery::CheckTable, Fault::Rejected);
    let id = rig.enqueue("a", GOOD);
    assert!(rig.run().await.error.is_none());
    assert_eq!(rig.store.status(id), RowStatus::Dispatched);
    assert_eq!(rig.store.n_queries(StoreQuery::CheckPart), 12);
}

/// A run that skips the check does not report `drained`.
#[tokio::test(start_paused = true)]
async fn only_a_woken_run_may_skip_the_check_for_hidden_messages() {
    let rig = rig_with(Bookmark::InUse);
    let engine = rig.engine(&CancellationToken::new());
    for (is_woken, n_checks, drained) in [(true, 1, true), (true, 1, false), (false, 2, true)] {
        rig.store.tables().is_woken = is_woken;
        let finished = engine.run(Duration::ZERO, None, &rig.stop).await;
        assert_eq!(rig.store.n_queries(StoreQuery::CheckTable), n_checks);
        assert_eq!(finished.report.counts.drained, drained);
    }
}
