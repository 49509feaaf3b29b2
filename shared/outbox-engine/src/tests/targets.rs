//! Which destinations a relay serves, and when it records their targets in the database.
//!
//! A run *lingers* when it waits for new messages instead of ending.

use std::time::UNIX_EPOCH;

use outbox::Destinations;
use outbox_store::RefusedTarget;
use tokio::time::sleep;

use super::memory_doorbell::MemoryDoorbell;
use super::memory_store::{Fault, MemoryStore, RowStatus, StoreQuery};
use super::rig::{GOOD, Rig};
use super::*;
use crate::targets::Targets;

fn n_recordings(store: &MemoryStore) -> usize {
    store.tables().queries.iter().filter(|query| **query == StoreQuery::RecordTargets).count()
}

#[tokio::test(start_paused = true)]
async fn targets_are_recorded_hourly_and_sooner_after_a_failure() {
    let (store, recorder) = (MemoryStore::default(), Targets::default());
    recorder.record_if_due(&store, UNIX_EPOCH, None).await;
    assert_eq!(n_recordings(&store), 0, "no poll has checked the targets");
    recorder.on_poll(&Destinations::default(), Vec::new(), UNIX_EPOCH);
    store.fail_once(StoreQuery::RecordTargets, Fault::Unreachable);
    for (minute, n_expected) in [(0, 1), (4, 1), (5, 2), (64, 2), (65, 3)] {
        let now = UNIX_EPOCH + Duration::from_mins(minute);
        recorder.record_if_due(&store, now, None).await;
        assert_eq!(n_recordings(&store), n_expected, "minute {minute}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_succeeds_although_its_targets_can_not_be_recorded() {
    for fault in [Fault::Refused, Fault::Hangs] {
        let rig = Rig::default();
        rig.store.fail_always(StoreQuery::RecordTargets, fault);
        rig.enqueue("a", GOOD);
        let run = rig.run().await;
        assert!(run.error.is_none());
        assert_eq!((run.report.counts.dispatched, n_recordings(&rig.store)), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lingering_run_records_its_targets_within_its_first_seconds() {
    let mut rig = Rig::default();
    rig.policy.linger = 60 * SECOND;
    assert!(tokio::time::timeout(3 * SECOND, rig.run()).await.is_err());
    assert_eq!(n_recordings(&rig.store), 1);
}

fn refusal_of_a() -> Vec<RefusedTarget> {
    let (target, kept_target) = ("staging".to_owned(), "production".to_owned());
    vec![RefusedTarget { destination: "a".to_owned(), target, kept_target, is_emulated: false }]
}

#[tokio::test(start_paused = true)]
async fn a_refused_destination_is_neither_claimed_nor_expired_nor_recorded() {
    let mut rig = Rig::default();
    let expiring = Destination { max_age: Some(SECOND), ..destination("a") };
    rig.destinations = Some([expiring, destination("b")].into_iter().collect());
    rig.store.tables().refused = refusal_of_a();
    let old = rig.enqueue("a", GOOD);
    sleep(2 * SECOND).await;
    let ids = [old, rig.enqueue("a", GOOD), rig.enqueue("b", GOOD)];

    let report = rig.run().await.report;
    let expected = [RowStatus::Pending, RowStatus::Pending, RowStatus::Dispatched];
    assert_eq!((ids.map(|id| rig.store.status(id)), report.counts.claimed), (expected, 1));
    assert_eq!(rig.store.tables().recorded, ["b"]);
    assert_eq!(report.unknown_destinations, [""; 0], "it would outlast the refusal in status");
    assert_eq!(report.refused_targets, refusal_of_a());
}

#[tokio::test(start_paused = true)]
async fn an_idle_run_with_a_doorbell_follows_a_refusal_and_an_acceptance_within_seconds() {
    let mut rig = Rig::default();
    rig.policy.linger = 60 * SECOND;
    rig.store.tables().doorbell = Some(MemoryDoorbell::default());
    let meanwhile = async {
        sleep(10 * SECOND).await;
        rig.store.tables().refused = refusal_of_a();
        sleep(2 * SECOND).await;
        let id = rig.enqueue("a", GOOD);
        sleep(10 * SECOND).await;
        assert_eq!(rig.store.status(id), RowStatus::Pending);

        rig.store.tables().refused.clear();
        sleep(2 * SECOND).await;
        assert_eq!(rig.store.status(id), RowStatus::Dispatched);
    };
    assert_eq!(tokio::join!(rig.run(), meanwhile).0.report.refused_targets, []);
}
