//! How many queries a run makes.

use tokio::time::sleep;

use super::memory_store::StoreQuery;
use super::rig::{GOOD, Rig};
use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);

/// Runs a relay while a message arrives every five milliseconds. Returns how long each waited.
async fn steady_traffic(rig: &Rig, destinations: impl Iterator<Item = &str>) -> Vec<Duration> {
    let produce = async {
        let mut enqueued = Vec::new();
        for destination in destinations {
            enqueued.push((rig.enqueue(destination, GOOD), Instant::now()));
            sleep(5 * MILLISECOND).await;
        }
        enqueued
    };
    let (enqueued, _) = tokio::join!(produce, rig.run());
    enqueued.into_iter().map(|(id, at)| rig.sent_at(id)[0] - at).collect()
}

#[tokio::test(start_paused = true)]
async fn a_run_for_one_message_scans_twice_and_does_not_wait() {
    use StoreQuery::{CheckVersion, Claim, Mark, RecordRun, RecordTargets, Scan};
    let rig = Rig::default();
    rig.enqueue("a", GOOD);
    let counts = rig.run().await.report.counts;
    assert!(counts.drained && counts.duration_ms < 20, "{counts:?}");
    assert_eq!(counts.oldest_due_seconds, Some(0.0));
    assert_eq!(
        rig.store.tables().queries,
        [CheckVersion, Scan, Claim, Mark, Scan, RecordRun, RecordTargets]
    );
}

#[tokio::test(start_paused = true)]
async fn under_steady_traffic_a_run_claims_in_batches_and_most_claims_need_no_scan() {
    let rig = Rig::default();
    let waits = steady_traffic(&rig, std::iter::repeat_n("a", 1_000)).await;
    assert!(waits.iter().all(|&wait| wait < 50 * MILLISECOND));
    let [n_claims, n_scans] =
        [StoreQuery::Claim, StoreQuery::Scan].map(|it| rig.store.n_queries(it));
    assert!(n_claims <= 125 && n_scans < 60, "{n_claims} claims, {n_scans} scans");
}

#[tokio::test(start_paused = true)]
async fn a_busy_destination_delays_a_low_traffic_one_by_about_one_poll_at_most() {
    let rig = Rig::default();
    let destinations = (1..=1_000).map(|n| if n % 137 == 0 { "b" } else { "a" });
    let longest = steady_traffic(&rig, destinations).await.into_iter().max().unwrap();
    assert!(longest < rig.policy.poll + 60 * MILLISECOND, "{longest:?}");
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_drained_without_pauses_between_claims() {
    let mut rig = Rig::default();
    rig.policy.batch_size = 10;
    rig.enqueue_many(1_000, GOOD);
    let counts = rig.run().await.report.counts;
    assert!(counts.dispatched == 1_000 && counts.duration_ms < 500, "{counts:?}");
}
