//! A *bad* message, which AWS always fails, holds up no other group: it can't take every trial of
//! an open breaker, and the other messages of its request go on without it.

use tokio::time::sleep;

use super::memory_store::RowStatus;
use super::outage::{
    MINUTE, beside_a_relay, delay_of_a_good_message, enqueue, rig, run_each_minute,
};
use super::rig::{
    DENIED, DENIES_REQUEST, FAILS_REQUEST, GOOD, INTERNAL_ERROR, NOT_CONNECTED, Outage, Rig,
};
use super::*;

const WAYS_TO_FAIL: [&str; 4] = [INTERNAL_ERROR, DENIED, FAILS_REQUEST, DENIES_REQUEST];
const N_SEEDS: u64 = 10;

#[derive(Clone, Copy, Debug)]
enum Host {
    Timer,
    Service,
}

#[derive(Clone, Copy, Debug)]
enum Traffic {
    Quiet,
    Steady,
}

/// Enqueues a bad message among up to nine good ones, and then more good ones for four minutes.
/// Returns the longest that a good one waited, which is over 15 minutes if one was never sent.
async fn longest_wait(bad: &str, host: Host, traffic: Traffic, seed: u64) -> Duration {
    let rig = rig();
    fastrand::seed(seed);
    let mut random = fastrand::Rng::with_seed(seed);
    let percent_with_group = random.choice([0, 50, 100]).unwrap();
    let pauses_ms = match traffic {
        Traffic::Quiet => 30_000..400_000,
        Traffic::Steady => 0..random.u64(4_000..20_000),
    };

    let mut good = Vec::new();
    let scene = async {
        sleep(Duration::from_millis(random.u64(..60_000))).await;
        let n_together = random.u32(1..=10);
        let place_of_bad = random.u32(..n_together);
        let end = Instant::now() + 4 * MINUTE;
        for place in 0.. {
            if place >= n_together {
                sleep(Duration::from_millis(random.u64(pauses_ms.clone()))).await;
            }
            if Instant::now() >= end {
                break;
            }
            let has_group = random.u32(..100) < percent_with_group;
            if place == place_of_bad {
                enqueue(&rig, bad, has_group);
            } else {
                good.push((enqueue(&rig, GOOD, has_group), Instant::now()));
            }
        }
        let end = Instant::now() + 16 * MINUTE;
        while rig.store.count(RowStatus::Dispatched) < good.len() as u64 && Instant::now() < end {
            sleep(SECOND).await;
        }
    };
    match host {
        Host::Service => beside_a_relay(&rig, scene).await,
        Host::Timer => tokio::select! {
            biased;
            () = run_each_minute(&rig, usize::MAX, Duration::ZERO) => {}
            () = scene => {}
        },
    }

    let wait = |&(id, enqueued_at): &(i64, Instant)| match rig.store.status(id) {
        RowStatus::Dispatched => *rig.sent_at(id).last().unwrap() - enqueued_at,
        _ => enqueued_at.elapsed(),
    };
    good.iter().map(wait).max().unwrap_or_default()
}

async fn assert_other_groups_go_on(host: Host, traffic: Traffic) {
    for bad in WAYS_TO_FAIL {
        let mut late = Vec::new();
        for seed in 0..N_SEEDS {
            let wait = Box::pin(longest_wait(bad, host, traffic, seed)).await;
            assert!(wait <= 15 * MINUTE, "{bad}, seed {seed}: {wait:?}");
            if wait > 5 * MINUTE {
                late.push((seed, wait));
            }
        }
        assert!(late.len() as u64 <= N_SEEDS / 10, "{bad}: {late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn on_a_timer_quiet_traffic_gets_past_a_bad_message_within_five_minutes() {
    assert_other_groups_go_on(Host::Timer, Traffic::Quiet).await;
}

#[tokio::test(start_paused = true)]
async fn on_a_timer_steady_traffic_gets_past_a_bad_message_within_five_minutes() {
    assert_other_groups_go_on(Host::Timer, Traffic::Steady).await;
}

#[tokio::test(start_paused = true)]
async fn in_the_service_quiet_traffic_gets_past_a_bad_message_within_five_minutes() {
    assert_other_groups_go_on(Host::Service, Traffic::Quiet).await;
}

#[tokio::test(start_paused = true)]
async fn in_the_service_steady_traffic_gets_past_a_bad_message_within_five_minutes() {
    assert_other_groups_go_on(Host::Service, Traffic::Steady).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_message_gets_the_next_trial_however_many_bad_ones_wait() {
    for (bad_have_groups, good_has_group) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let rig = rig();
        for _ in 0..25 {
            enqueue(&rig, FAILS_REQUEST, bad_have_groups);
        }
        let scene = async {
            sleep(10 * MINUTE).await;
            assert!(rig.store.is_breaker_open("a"));
            let delay = delay_of_a_good_message(&rig, good_has_group).await;
            assert!(delay <= MINUTE + 3 * SECOND, "{bad_have_groups}, {good_has_group}: {delay:?}");
        };
        beside_a_relay(&rig, scene).await;
    }
}

/// Enqueues ten good messages, and then ten that have failed before, with these payloads.
fn enqueue_new_and_retried(rig: &Rig, retried: [&str; 10]) {
    rig.enqueue_many(10, GOOD);
    for (id, payload) in (11..).zip(retried) {
        let message = message(id, None);
        rig.store.insert(Message { payload: payload.into(), has_failed: true, ..message });
    }
}

#[tokio::test(start_paused = true)]
async fn the_messages_of_a_failed_request_are_sent_alone_once_and_use_no_attempt() {
    for bad in [FAILS_REQUEST, DENIES_REQUEST] {
        let rig = rig();
        let retried = [GOOD, bad, bad, bad, bad, GOOD, GOOD, GOOD, GOOD, GOOD];
        enqueue_new_and_retried(&rig, retried);
        let report = rig.run().await.report.counts;

        assert_eq!((report.dispatched, report.retried, report.released), (16, 4, 0), "{bad}");
        assert_eq!(rig.take_n_requests(), 2 + 10, "{bad}");
        assert_eq!(rig.store.tables().rows[&12].message.attempts, message(12, None).attempts);
        assert!(!rig.store.is_breaker_open("a"), "{bad}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_request_is_not_split_while_the_destination_accepts_nothing() {
    let rig = rig();
    rig.set_outage(Some(Outage::OfRequests));
    enqueue_new_and_retried(&rig, [GOOD; 10]);
    let report = rig.run().await.report.counts;
    assert_eq!((rig.take_n_requests(), report.retried, report.released), (2, 20, 0));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_got_no_connection_is_not_split() {
    let rig = rig();
    enqueue_new_and_retried(&rig, [NOT_CONNECTED; 10]);
    let report = rig.run().await.report.counts;
    assert_eq!((rig.take_n_requests(), report.dispatched, report.retried), (2, 10, 10));
}

#[tokio::test(start_paused = true)]
async fn the_request_that_opens_the_breaker_keeps_its_retries() {
    let rig = rig();
    rig.enqueue_many(10, GOOD);
    for id in 11..=40 {
        let payload = FAILS_REQUEST.into();
        rig.store.insert(Message { payload, has_failed: true, ..message(id, None) });
    }
    let report = rig.run().await.report.counts;
    assert!(rig.store.is_breaker_open("a"));
    for id in 31..=40 {
        assert!(rig.store.tables().rows[&id].due_at > Instant::now(), "{id}: {report:?}");
    }
}
