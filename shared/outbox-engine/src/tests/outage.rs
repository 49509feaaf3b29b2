//! Whether an entry that AWS fails uses up an attempt.

use tokio::time::sleep;

use super::memory_store::{RowStatus, StoreQuery};
use super::rig::{GOOD, INTERNAL_ERROR, INVALID, Rig, UNKNOWN_CODE};
use super::*;

const MINUTE: Duration = Duration::from_mins(1);

/// Two relays take turns for that many minutes, as the instances of a function do.
async fn run_each_minute(rig: &Rig, n_minutes: usize, linger: Duration) {
    let engines = [rig.engine(&rig.stop), rig.engine(&rig.stop)];
    for engine in engines.iter().cycle().take(n_minutes) {
        let (run, ()) = tokio::join!(engine.run(linger, None, &rig.stop), sleep(MINUTE));
        assert!(run.error.is_none(), "{run:?}");
    }
}

async fn produce(rig: &Rig, n_messages: u32, payload: &str, pause: Duration) {
    for _ in 0..n_messages {
        rig.enqueue("a", payload);
        sleep(pause).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_uses_up_no_attempt_even_right_after_a_success() {
    let mut rig = Rig::default();
    rig.policy.max_attempts = 1;
    let producer = async {
        produce(&rig, 90, GOOD, SECOND).await;
        produce(&rig, 110, INTERNAL_ERROR, 5 * SECOND).await;
    };
    tokio::join!(run_each_minute(&rig, 11, MINUTE), producer);
    assert_eq!(rig.store.count(RowStatus::Pending), 110);
    assert!((30..120).contains(&rig.sent_at(91).len()), "it is retried every few seconds");
}

#[tokio::test(start_paused = true)]
async fn a_refused_entry_or_another_destination_does_not_prove_that_a_destination_works() {
    let mut rig = Rig::default();
    rig.policy.max_attempts = 1;
    let id = rig.enqueue("a", INTERNAL_ERROR);
    for _ in 0..3 {
        rig.enqueue("a", INVALID);
        rig.enqueue("b", GOOD);
        run_each_minute(&rig, 1, Duration::ZERO).await;
    }
    assert_eq!(rig.store.status(id), RowStatus::Pending);
}

#[tokio::test(start_paused = true)]
async fn bad_messages_die_beside_light_traffic_and_open_no_breaker() {
    for linger in [Duration::ZERO, MINUTE] {
        let mut rig = Rig::default();
        rig.policy.max_attempts = 3;
        rig.policy.batch_size = 1; // No request has both kinds of messages.
        rig.enqueue_many(5, INTERNAL_ERROR);
        tokio::join!(run_each_minute(&rig, 10, linger), produce(&rig, 7, GOOD, 77 * SECOND));
        assert_eq!(rig.store.count(RowStatus::Dead), 5, "{linger:?}");
        assert_eq!(rig.store.count(RowStatus::Dispatched), 7, "{linger:?}");
        assert_eq!(rig.store.n_queries(StoreQuery::Breakers), 0, "{linger:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_counts_at_once_beside_an_accepted_entry_or_with_an_unknown_code() {
    for payloads in [&[INTERNAL_ERROR, GOOD][..], &[UNKNOWN_CODE]] {
        let mut rig = Rig::default();
        rig.policy.max_attempts = 1;
        for payload in payloads {
            rig.enqueue("a", payload);
        }
        assert_eq!(rig.run().await.report.counts.dead, 1, "{payloads:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_retry_comes_quickly_although_its_attempt_is_free() {
    let rig = Rig::default();
    let id = rig.enqueue("a", INTERNAL_ERROR);
    run_each_minute(&rig, 1, MINUTE).await;
    let sent_at = rig.sent_at(id);
    assert!(sent_at[1] - sent_at[0] < 3 * SECOND / 2);
}
