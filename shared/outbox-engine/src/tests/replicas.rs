//! A relay that alone can't send rests. That must help a healthy relay beside it, and cost a single
//! relay little.

use tokio::time::sleep;

use super::memory_store::RowStatus;
use super::outage::{MINUTE, beside_a_relay, delay_of_a_good_message, rig};
use super::rig::{GOOD, Outage, Rig};
use super::*;

/// How the one process of a test runs.
#[derive(Clone, Copy, Debug)]
enum Host {
    Service,
    /// A warm function that gets a wake every second.
    Function,
}

const HOSTS: [Host; 2] = [Host::Service, Host::Function];

impl Host {
    async fn run_beside(self, rig: &Rig, scene: impl Future<Output = ()>) {
        let engine = rig.engine(&rig.stop);
        let (linger, pause) = match self {
            Self::Service => (MINUTE, Duration::ZERO),
            Self::Function => (Duration::ZERO, SECOND),
        };
        let runs = async {
            loop {
                let run = Box::pin(engine.run(linger, None, &rig.stop)).await;
                assert!(run.error.is_none(), "{run:?}");
                sleep(pause).await;
            }
        };
        tokio::select! {
            biased;
            () = runs => {}
            () = Box::pin(scene) => {}
        }
    }
}

fn healthy() -> Rig {
    let mut healthy = rig();
    healthy.policy.poll = outbox::RunPolicy::default().poll;
    healthy
}

fn broken_beside(healthy: &Rig, outage: Outage) -> Rig {
    let mut broken = Rig::default();
    broken.store = healthy.store.clone();
    broken.set_outage(Some(outage));
    broken
}

/// A single relay that is denied, and has messages to send.
fn denied() -> Rig {
    let rig = healthy();
    rig.set_outage(Some(Outage::NoPermission));
    rig.enqueue_many(100, GOOD);
    rig
}

async fn time_until(is_done: impl Fn() -> bool) -> Duration {
    let started = Instant::now();
    while !is_done() {
        assert!(started.elapsed() < 10 * MINUTE, "it never happened");
        sleep(SECOND / 20).await;
    }
    started.elapsed()
}

/// Enqueues four messages a second for a minute. Returns how many percent of them `healthy` sent
/// within three seconds.
async fn percent_on_time(healthy: &Rig, has_groups: bool) -> usize {
    let mut enqueued = Vec::new();
    for id in 1..=240 {
        let group = has_groups.then(|| (id % 10).to_string());
        healthy.store.insert(message(id, group.as_deref()));
        enqueued.push((id, Instant::now()));
        sleep(Duration::from_millis(fastrand::u64(200..300))).await;
    }
    time_until(|| healthy.store.count(RowStatus::Dispatched) == 240).await;
    let on_time = enqueued.iter().filter(|(id, at)| healthy.sent_at(*id)[0] < *at + 3 * SECOND);
    100 * on_time.count() / enqueued.len()
}

#[tokio::test(start_paused = true)]
async fn beside_a_relay_without_a_route_or_a_permission_nine_in_ten_messages_are_on_time() {
    for seed in 0..4 {
        for has_groups in [false, true] {
            for outage in [Outage::NoRoute, Outage::NoPermission] {
                let case = format!("seed {seed}, {outage:?}, groups: {has_groups}");
                let healthy = healthy();
                let broken = broken_beside(&healthy, outage);
                fastrand::seed(seed);
                let traffic = async {
                    let percent = percent_on_time(&healthy, has_groups).await;
                    assert!(percent >= 90, "{percent}% with {case}");
                };
                let scene = async {
                    sleep(Duration::from_millis(fastrand::u64(..250))).await;
                    Host::Service.run_beside(&healthy, traffic).await;
                };
                Host::Service.run_beside(&broken, scene).await;
                assert!((3..10).contains(&broken.take_n_requests()), "{case}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_message_that_a_relay_tries_after_a_rest_goes_to_the_other_at_once() {
    let healthy = healthy();
    let broken = broken_beside(&healthy, Outage::NoPermission);
    let quiet_traffic = async {
        let mut n_late = 0;
        for n in 0..60 {
            sleep(Duration::from_millis(fastrand::u64(5_000..10_000))).await;
            n_late += u32::from(delay_of_a_good_message(&healthy, n % 2 == 0).await > SECOND);
        }
        assert!(broken.take_n_requests() > 5);
        assert!(n_late < outbox::FAILURES_TO_OPEN, "{n_late} messages were late");
    };
    // Polls in step would always let the same relay win.
    let scene = async {
        sleep(SECOND / 8).await;
        Host::Service.run_beside(&healthy, quiet_traffic).await;
    };
    Host::Service.run_beside(&broken, scene).await;
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_has_opened_the_breaker_leaves_the_trial_to_a_healthy_one() {
    for joins_after_ms in [1_000, 1_060, 1_120, 1_180] {
        let healthy = healthy();
        let broken = broken_beside(&healthy, Outage::NoPermission);
        healthy.enqueue_many(100, GOOD);
        let scene = async {
            sleep(Duration::from_millis(joins_after_ms)).await;
            assert!(healthy.store.is_breaker_open("a"));
            let closes = async {
                assert!(time_until(|| !healthy.store.is_breaker_open("a")).await < 5 * SECOND);
            };
            Box::pin(beside_a_relay(&healthy, closes)).await;
        };
        Host::Service.run_beside(&broken, scene).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_has_used_up_its_head_starts_gives_them_again_at_the_next_opening() {
    for joins_after_ms in [1_000, 1_060, 1_120, 1_180] {
        let healthy = healthy();
        let broken = broken_beside(&healthy, Outage::NoPermission);
        healthy.enqueue_many(100, GOOD);
        let scene = async {
            sleep(5 * MINUTE).await;
            healthy.store.resume("a");
            time_until(|| healthy.store.is_breaker_open("a")).await;
            sleep(Duration::from_millis(joins_after_ms)).await;
            let closes = async {
                assert!(time_until(|| !healthy.store.is_breaker_open("a")).await < 5 * SECOND);
            };
            Box::pin(beside_a_relay(&healthy, closes)).await;
        };
        Host::Service.run_beside(&broken, scene).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_resting_relay_that_is_left_alone_sends_once_it_works_or_else_opens_the_breaker() {
    for is_repaired in [true, false] {
        let healthy = healthy();
        let broken = broken_beside(&healthy, Outage::NoPermission);
        let scene = async {
            let traffic = async {
                percent_on_time(&healthy, false).await;
            };
            Host::Service.run_beside(&healthy, traffic).await;
            healthy.enqueue_many(100, GOOD);
            if is_repaired {
                broken.set_outage(None);
                let took = time_until(|| broken.store.count(RowStatus::Dispatched) == 340).await;
                assert!(took <= MINUTE + SECOND, "{took:?}");
            } else {
                let took = time_until(|| broken.store.is_breaker_open("a")).await;
                assert!(took <= 3 * MINUTE + SECOND, "{took:?}");
            }
        };
        Host::Service.run_beside(&broken, scene).await;
    }
}

/// No rest may be added to the shared breaker's waits.
#[tokio::test(start_paused = true)]
async fn in_an_outage_a_single_relay_makes_each_trial_on_time_and_then_sends_everything() {
    for host in HOSTS {
        let rig = denied();
        let scene = async {
            time_until(|| rig.store.is_breaker_open("a")).await;
            rig.take_n_requests();
            for wait in [5, 10, 20, 40, 60, 60] {
                let took = time_until(|| rig.take_n_requests() > 0).await;
                assert!(took < wait * SECOND + 11 * SECOND / 10, "{host:?}: {took:?} for {wait} s");
            }
            sleep(SECOND).await;
            rig.set_outage(None);
            let took = time_until(|| rig.store.count(RowStatus::Dispatched) == 100).await;
            assert!(took < MINUTE + SECOND, "{host:?}: {took:?}");
        };
        host.run_beside(&rig, scene).await;
    }
}

/// A late trial delays all later ones, so the sum is what a recovery loses.
#[tokio::test(start_paused = true)]
async fn in_a_long_outage_the_delays_of_the_trials_do_not_add_up_even_in_new_processes() {
    for host in HOSTS {
        let rig = denied();
        // Any relay finds a trial only at its next scan.
        let between_scans = match host {
            Host::Service => rig.policy.poll,
            Host::Function => SECOND,
        };
        let mut waits = [5, 10, 20, 40].into_iter().chain(std::iter::repeat(60));
        let (mut last_trial, mut lost) = (None, Duration::ZERO);
        for _process in 0..5 {
            let scene = async {
                time_until(|| rig.store.is_breaker_open("a")).await;
                rig.take_n_requests();
                let last_trial = last_trial.get_or_insert_with(Instant::now);
                for wait in waits.by_ref().take(15) {
                    time_until(|| rig.take_n_requests() > 0).await;
                    lost += last_trial.elapsed().saturating_sub(wait * SECOND + between_scans);
                    *last_trial = Instant::now();
                }
                sleep(SECOND).await; // The relay records the failed trial.
            };
            host.run_beside(&rig, scene).await;
        }
        assert!(lost < 2 * SECOND, "{host:?}: {lost:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_repair_a_resume_sends_within_two_seconds() {
    for host in HOSTS {
        for outage_seconds in [1, 6, 17, 200] {
            let rig = denied();
            let scene = async {
                sleep(outage_seconds * SECOND).await;
                rig.set_outage(None);
                rig.store.resume("a");
                let took = time_until(|| rig.store.count(RowStatus::Dispatched) > 50).await;
                assert!(took < 2 * SECOND, "{host:?}: {took:?} after {outage_seconds} s");
            };
            host.run_beside(&rig, scene).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_resume_that_came_too_soon_the_next_one_sends_within_twelve_seconds() {
    for host in HOSTS {
        for seconds_between in 1..25 {
            let rig = denied();
            let scene = async {
                sleep(20 * SECOND).await;
                rig.store.resume("a");
                sleep(seconds_between * SECOND).await;
                rig.set_outage(None);
                rig.store.resume("a");
                let took = time_until(|| rig.store.count(RowStatus::Dispatched) > 50).await;
                assert!(took < 12 * SECOND, "{host:?}: {took:?} after {seconds_between} s");
            };
            host.run_beside(&rig, scene).await;
        }
    }
}
