//! When a relay records its destinations' targets in the database.
//!
//! A run *lingers* when it waits for new messages instead of ending.

use std::time::UNIX_EPOCH;

use outbox::Destinations;

use super::memory_store::{Fault, MemoryStore, StoreQuery};
use super::rig::{GOOD, Rig};
use super::*;
use crate::targets::TargetRecorder;

fn n_recordings(store: &MemoryStore) -> usize {
    store.tables().queries.iter().filter(|query| **query == StoreQuery::RecordTargets).count()
}

#[tokio::test(start_paused = true)]
async fn targets_are_recorded_hourly_and_sooner_after_a_failure() {
    let (store, recorder) = (MemoryStore::default(), TargetRecorder::default());
    store.fail_once(StoreQuery::RecordTargets, Fault::Unreachable);
    for (minute, n_expected) in [(0, 1), (4, 1), (5, 2), (64, 2), (65, 3)] {
        let now = UNIX_EPOCH + Duration::from_mins(minute);
        recorder.record_if_due(&store, &Destinations::default(), now, None).await;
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
