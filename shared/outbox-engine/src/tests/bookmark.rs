use super::memory_store::{Fault, Query, Status};
use super::rig::{GOOD, Rig};
use super::*;

fn n_moves(rig: &Rig) -> usize {
    rig.store.tables().queries.iter().filter(|query| **query == Query::MoveBookmark).count()
}

#[tokio::test(start_paused = true)]
async fn a_run_moves_the_bookmark_before_its_first_scan() {
    let rig = Rig::default();
    assert!(rig.run().await.error.is_none());
    assert_eq!(rig.store.tables().queries[1..3], [Query::MoveBookmark, Query::Scan]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_run_moves_it_only_once_a_second() {
    let mut rig = Rig::default();
    rig.policy.linger = 3 * SECOND + SECOND / 2;
    assert!(rig.run().await.error.is_none());
    assert_eq!(n_moves(&rig), 4);
}

#[tokio::test(start_paused = true)]
async fn a_bookmark_far_behind_delays_no_message_and_catches_up_afterwards() {
    let mut rig = Rig::default();
    rig.policy.linger = 20 * SECOND;
    rig.store.tables().n_moves_behind = 50;
    let id = rig.enqueue("a", GOOD);
    let started = Instant::now();
    assert!(rig.run().await.error.is_none());
    assert!(rig.sent_at(id)[0] - started < Duration::from_millis(10));
    assert_eq!(rig.store.tables().n_moves_behind, 0);
}

#[tokio::test(start_paused = true)]
async fn a_move_that_fails_stops_no_message_and_is_not_repeated_soon() {
    let mut rig = Rig::default();
    rig.policy.linger = 30 * SECOND;
    rig.store.fail_always(Query::MoveBookmark, Fault::Rejected);
    let id = rig.enqueue("a", GOOD);
    assert!(rig.run().await.error.is_none());
    assert_eq!(rig.store.status(id), Status::Dispatched);
    assert_eq!(n_moves(&rig), 1);
}

#[tokio::test(start_paused = true)]
async fn a_move_that_finds_the_database_away_fails_like_a_scan() {
    let rig = Rig::default();
    rig.store.fail_always(Query::MoveBookmark, Fault::Unreachable);
    assert!(matches!(rig.run().await.error, Some(crate::Error::Claim(_))));
    assert!(!rig.store.tables().queries.contains(&Query::Scan));
}
