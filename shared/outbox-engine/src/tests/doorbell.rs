//! Whole runs with a doorbell: how long messages wait, and how many queries they cost.
//!
//! The *doorbell* notifies a running relay of commits, with `LISTEN`/`NOTIFY`. A run *lingers* when
//! it waits for new messages instead of ending.

use outbox_store::Ring;
use tokio::time::sleep;

use super::memory_doorbell::MemoryDoorbell;
use super::memory_store::StoreQuery;
use super::rig::{GOOD, Rig};
use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);

fn lingering(seconds: u32) -> (Rig, MemoryDoorbell) {
    let (mut rig, doorbell) = (Rig::default(), MemoryDoorbell::default());
    rig.policy.linger = seconds * SECOND;
    rig.store.tables().doorbell = Some(doorbell.clone());
    (rig, doorbell)
}

/// Runs the relay, and starts `meanwhile` a second later. Only queries from then on are counted.
async fn run_while<T>(rig: &Rig, meanwhile: impl Future<Output = T>) -> T {
    let meanwhile = async {
        sleep(SECOND).await;
        rig.store.tables().queries.clear();
        meanwhile.await
    };
    let (run, result) = tokio::join!(rig.run(), meanwhile);
    assert!(run.error.is_none() && run.report.counts.drained, "{run:?}");
    result
}

/// Enqueues at random moments, and returns how long each message waited, shortest first.
async fn traffic(rig: &Rig, per_second: u32, seconds: u32) -> Vec<Duration> {
    let mut rng = fastrand::Rng::with_seed(1);
    let start = Instant::now();
    let mut moments: Vec<_> =
        (0..per_second * seconds).map(|_| start + (seconds * SECOND).mul_f64(rng.f64())).collect();
    moments.sort();
    let mut enqueued = Vec::new();
    for moment in moments {
        tokio::time::sleep_until(moment).await;
        enqueued.push((rig.enqueue("a", GOOD), Instant::now()));
    }
    sleep(SECOND).await;
    let mut waits: Vec<_> = enqueued.into_iter().map(|(id, at)| rig.sent_at(id)[0] - at).collect();
    waits.sort();
    waits
}

#[tokio::test(start_paused = true)]
async fn at_light_load_a_message_is_claimed_at_once_with_few_extra_queries() {
    let (rig, doorbell) = lingering(22);
    let waits = run_while(&rig, traffic(&rig, 10, 20)).await;
    assert!(waits[100] == MILLISECOND && waits[199] <= 3 * MILLISECOND, "{waits:?}");
    let [n_claims, n_scans] =
        [StoreQuery::Claim, StoreQuery::Scan].map(|it| rig.store.n_queries(it));
    assert!(n_claims <= 205 && n_scans <= 90, "{n_claims} claims, {n_scans} scans");
    assert_eq!(doorbell.state().n_armings, 1);
}

#[tokio::test(start_paused = true)]
async fn under_load_a_run_turns_notifications_off_and_claims_at_a_limited_rate() {
    for (per_second, seconds) in [(100, 5), (800, 2)] {
        let (rig, doorbell) = lingering(seconds + 2);
        let waits = run_while(&rig, traffic(&rig, per_second, seconds)).await;
        assert!(waits[waits.len() / 2] <= 17 * MILLISECOND, "{:?}", waits[waits.len() / 2]);
        let [n_claims, n_scans] =
            [StoreQuery::Claim, StoreQuery::Scan].map(|it| rig.store.n_queries(it));
        let [most_claims, most_scans] = [36, 10].map(|n| n * seconds as usize + 25);
        assert!(
            n_claims <= most_claims && n_scans <= most_scans,
            "{n_claims} claims, {n_scans} scans"
        );
        assert_eq!(doorbell.state().n_armings, 2, "before the load, and after it");
    }
}

#[tokio::test(start_paused = true)]
async fn with_a_doorbell_an_empty_outbox_is_polled_a_quarter_as_often() {
    let (rig, _) = lingering(21);
    run_while(&rig, async {}).await;
    assert!((24..=26).contains(&rig.store.n_queries(StoreQuery::Scan)));
}

#[tokio::test(start_paused = true)]
async fn a_lost_notification_delays_a_message_until_the_next_poll_at_most() {
    let (rig, doorbell) = lingering(22);
    doorbell.state().loses_rings = true;
    let waits = run_while(&rig, traffic(&rig, 2, 20)).await;
    assert!(waits[39] <= 4 * rig.policy.poll + 5 * MILLISECOND, "{waits:?}");
}

#[tokio::test(start_paused = true)]
async fn while_a_producers_transaction_is_open_the_run_polls_as_if_it_had_no_doorbell() {
    let (rig, doorbell) = lingering(22);
    doorbell.state().has_open_producer = true;
    let waits = run_while(&rig, traffic(&rig, 10, 20)).await;
    assert!(waits[195] <= 45 * MILLISECOND, "{waits:?}");
}

#[tokio::test(start_paused = true)]
async fn a_message_committed_just_before_notifications_are_on_does_not_wait_for_a_poll() {
    let (mut rig, doorbell) = lingering(100);
    rig.policy.poll = 60 * SECOND;
    doorbell.state().has_open_producer = true;
    let (id, ended_at) = run_while(&rig, async {
        let id = rig.enqueue("a", GOOD);
        doorbell.state().has_open_producer = false;
        (id, Instant::now())
    })
    .await;
    assert!(rig.sent_at(id)[0] <= ended_at + SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_notifications_causes_a_limited_number_of_scans() {
    let (rig, doorbell) = lingering(12);
    run_while(&rig, async {
        for _ in 0..10_000 {
            doorbell.ring(Ring::Anything);
            sleep(MILLISECOND).await;
        }
    })
    .await;
    assert!(
        rig.store.n_queries(StoreQuery::Scan) <= 500,
        "{}",
        rig.store.n_queries(StoreQuery::Scan)
    );
}

/// The last session is closed when the run ends.
#[tokio::test(start_paused = true)]
async fn the_listen_session_is_replaced_when_it_is_old_or_lost() {
    let (rig, doorbell) = lingering(75);
    let waits = run_while(&rig, async {
        doorbell.state().session = None;
        traffic(&rig, 10, 4).await
    })
    .await;
    assert!(waits[39] <= rig.policy.poll + 5 * MILLISECOND, "{waits:?}");
    let state = doorbell.state();
    assert_eq!((state.n_sessions, state.is_armed, state.session.is_some()), (3, false, false));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_does_not_linger_opens_no_session() {
    let (rig, doorbell) = lingering(0);
    rig.enqueue("a", GOOD);
    assert_eq!(rig.run().await.report.counts.dispatched, 1);
    assert_eq!(doorbell.state().n_sessions, 0);
}

/// The run is not recorded as idle, because the message still needs a later run.
#[tokio::test(start_paused = true)]
async fn a_message_due_tomorrow_does_not_make_a_run_poll_more_often() {
    let (rig, _) = lingering(21);
    rig.store.tables().has_message_for_tomorrow = true;
    run_while(&rig, async {}).await;
    assert!((24..=26).contains(&rig.store.n_queries(StoreQuery::Scan)));
    assert!(!rig.store.tables().runs[0].0.is_idle);
}

#[tokio::test(start_paused = true)]
async fn the_listen_session_is_kept_if_a_replacement_cannot_be_opened() {
    let (rig, doorbell) = lingering(100);
    let waits = run_while(&rig, async {
        doorbell.state().refuses_sessions = true;
        traffic(&rig, 1, 90).await
    })
    .await;
    assert!(waits[89] <= 3 * MILLISECOND, "{waits:?}");
}

#[tokio::test(start_paused = true)]
async fn a_message_committed_while_another_relay_hands_the_doorbell_over_is_sent_at_once() {
    let (mut rig, doorbell) = lingering(30);
    rig.policy.poll = 60 * SECOND;
    let (id, committed_at) = run_while(&rig, async {
        doorbell.ring(Ring::Disarmed);
        doorbell.state().is_armed = false;
        (rig.enqueue("a", GOOD), Instant::now())
    })
    .await;
    assert!(rig.sent_at(id)[0] <= committed_at + 5 * MILLISECOND);
}
