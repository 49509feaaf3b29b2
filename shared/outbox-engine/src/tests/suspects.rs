//! Suspects: messages whose relays crashed, and which may therefore be poison messages.

use tokio::time::sleep;

use super::memory_store::{Fault, RowStatus, StoreQuery};
use super::rig::{CALL_LIMIT, GOOD, HANGS, POISON, Rig, SLOW, SLOW_POISON};
use super::*;
use crate::Error;

/// *Isolation* means sending a suspect alone, so that a crash can be blamed on it.
#[tokio::test(start_paused = true)]
async fn a_suspect_is_released_for_the_next_run_if_its_isolation_cannot_be_recorded() {
    for fault in [Fault::Refused, Fault::AnswerLost, Fault::Hangs] {
        let rig = Rig::default();
        let id = rig.enqueue_after_crashes("a", GOOD, 12);
        rig.store.fail_once(StoreQuery::Isolate, fault);
        let run = rig.run().await;
        assert!(matches!(run.error, Some(Error::Claim(_))), "{fault:?}: {run:?}");
        assert_eq!(run.report.counts.released, 1, "{fault:?}");
        assert!(rig.sent_at(id).is_empty(), "{fault:?}");
        assert_eq!(rig.run().await.report.counts.dispatched, 1, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_suspect_that_hangs_delays_other_destinations_by_a_second_at_most() {
    for n_lost in 2..=8 {
        let rig = Rig::default();
        let suspect = rig.enqueue_after_crashes("a", HANGS, n_lost);
        let started = Instant::now();
        let producer = async {
            sleep(SECOND / 10).await;
            rig.enqueue("b", GOOD)
        };
        let (_, other) = tokio::join!(rig.run_until(Some(started + 30 * SECOND)), producer);
        assert!(rig.sent_at(suspect)[0] < started + SECOND / 10, "{n_lost}");
        assert!(rig.sent_at(other)[0] < started + SECOND + SECOND / 10, "{n_lost}");
        let lost_claims = rig.store.tables().rows[&suspect].message.lost_claims;
        assert_eq!(lost_claims, 0, "the timeout clears the suspect");
    }
}

#[tokio::test(start_paused = true)]
async fn a_suspect_that_hangs_does_not_hold_back_the_suspects_of_other_destinations() {
    let rig = Rig::default();
    rig.enqueue_after_crashes("a", HANGS, 4);
    let next_to_hang = rig.enqueue_after_crashes("a", HANGS, 3);
    let other = rig.enqueue_after_crashes("b", GOOD, 2);
    let started = Instant::now();
    assert!(rig.run_until(Some(started + 20 * SECOND)).await.is_some());
    assert!(rig.sent_at(other)[0] < started + 6 * SECOND);
    assert!(rig.sent_at(next_to_hang).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_suspect_with_a_slow_response_is_dispatched_once() {
    let rig = Rig::default();
    let id = rig.enqueue_after_crashes("a", SLOW, 4);
    assert_eq!(rig.run().await.report.counts.dispatched, 1);
    assert_eq!(rig.sent_at(id).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_suspect_is_not_sent_until_earlier_requests_have_ended() {
    let rig = Rig::default();
    rig.enqueue("a", HANGS);
    let suspect = rig.enqueue_after_crashes("b", GOOD, 2);
    let started = Instant::now();
    let run = rig.run_until(Some(started + 40 * SECOND)).await.unwrap();
    assert!(run.report.counts.released > 0);
    assert!(rig.sent_at(suspect)[0] >= started + CALL_LIMIT);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_crashed_its_last_attempt_is_dead_even_while_the_relay_is_busy() {
    let rig = Rig::default();
    rig.enqueue("a", HANGS);
    let id = rig.enqueue_after_crashes("b", POISON, 10);
    rig.store.tables().rows.get_mut(&id).unwrap().message.was_alone = true;
    let run = rig.run_until(Some(Instant::now() + 20 * SECOND)).await.unwrap();
    assert_eq!(run.report.counts.dead, 1);
}

/// Runs relays for a minute each, while a producer enqueues a message a second. Stops after the
/// first relay that ends with that message dead. Returns how many relays crashed.
async fn crashes_until_dead(rig: &Rig, id: i64) -> u32 {
    let mut n_crashes = 0;
    for _ in 0..40 {
        let producer = async {
            loop {
                sleep(SECOND).await;
                rig.enqueue("b", GOOD);
            }
        };
        let run = tokio::select! {
            run = rig.run_until(Some(Instant::now() + 60 * SECOND)) => run,
            never = producer => never,
        };
        if run.is_none() {
            n_crashes += 1;
            sleep(rig.policy.lease).await;
        } else if rig.store.status(id) == RowStatus::Dead {
            return n_crashes;
        }
    }
    panic!("the message is still alive after {n_crashes} crashes");
}

#[tokio::test(start_paused = true)]
async fn a_poison_message_is_dead_after_max_attempts_and_all_others_are_sent() {
    for payload in [POISON, SLOW_POISON] {
        let mut rig = Rig::default();
        rig.policy.linger = 30 * SECOND;
        rig.enqueue_many(30, GOOD);
        let poison = rig.enqueue("a", payload);
        rig.enqueue_many(30, GOOD);
        assert_eq!(crashes_until_dead(&rig, poison).await, rig.policy.max_attempts, "{payload}");
        assert!(rig.run().await.report.counts.drained, "{payload}");
        assert_eq!(rig.store.count(RowStatus::Dead), 1, "{payload}");
        assert_eq!(rig.store.count(RowStatus::Pending) + rig.store.count(RowStatus::Claimed), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_suspect_that_hangs_is_not_blamed_when_another_message_kills_the_relay() {
    for n_lost in 2..=12 {
        let mut rig = Rig::default();
        rig.policy.max_attempts = 3;
        let innocent = rig.enqueue_after_crashes("a", HANGS, n_lost);
        let producer = async {
            sleep(2 * SECOND).await;
            rig.enqueue("b", POISON)
        };
        let (run, poison) = tokio::join!(rig.run_until(None), producer);
        assert!(run.is_none(), "{n_lost}");
        sleep(rig.policy.lease).await;
        crashes_until_dead(&rig, poison).await;
        assert_ne!(rig.store.status(innocent), RowStatus::Dead, "{n_lost}");
    }
}
