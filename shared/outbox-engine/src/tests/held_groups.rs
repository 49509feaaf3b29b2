//! Whole runs beside many held groups, which make the search for free groups slow.

use tokio::time::sleep;

use super::memory_doorbell::MemoryDoorbell;
use super::memory_store::StoreQuery;
use super::rig::Rig;
use super::*;

/// The store counts that many groups as held. In each, a message waits until tomorrow.
fn beside_held_groups(n_groups: i64, n_reported: i64) -> Rig {
    let mut rig = Rig::default();
    rig.policy.linger = 3 * SECOND;
    let to = ["a"].map(|name| Destination { on_dead: outbox::OnDead::Hold, ..destination(name) });
    rig.destinations = Some(to.into_iter().collect());
    for id in 1..=n_groups {
        rig.store.schedule(message(id, Some(&format!("held {id}"))), Duration::from_hours(24));
    }
    rig.store.tables().n_held_groups = n_reported;
    rig.store.tables().doorbell = Some(MemoryDoorbell::default());
    rig
}

/// Enqueues a message in a new group at each interval, and returns how long each one waited.
async fn traffic(rig: &Rig, n_messages: i64, interval: Duration) -> Vec<Duration> {
    let mut enqueued = Vec::new();
    for id in 100_000..100_000 + n_messages {
        sleep(interval).await;
        rig.store.insert(message(id, Some(&format!("new {id}"))));
        enqueued.push((id, Instant::now()));
    }
    sleep(SECOND).await;
    enqueued.into_iter().map(|(id, at)| rig.sent_at(id)[0] - at).collect()
}

/// A search has ten pages here, and a fruitless one is followed by a pause of a second.
#[tokio::test(start_paused = true)]
async fn a_new_message_waits_neither_for_the_search_nor_for_the_pause_after_it() {
    let rig = beside_held_groups(20_000, 1_000);
    let (_, waits) = tokio::join!(rig.run(), traffic(&rig, 5, Duration::from_millis(330)));
    assert!(waits.iter().all(|&wait| wait <= Duration::from_millis(5)), "{waits:?}");
}

#[tokio::test(start_paused = true)]
async fn a_steady_stream_of_new_messages_does_not_keep_the_search_from_a_delayed_one() {
    let rig = beside_held_groups(300, 300);
    rig.store.schedule(message(301, Some("delayed")), SECOND);
    let due_at = Instant::now() + SECOND;
    let (run, _) = tokio::join!(rig.run(), traffic(&rig, 400, Duration::from_millis(5)));
    assert!(run.error.is_none());
    let wait = rig.sent_at(301)[0] - due_at;
    assert!(wait <= Duration::from_millis(300), "{wait:?}");
}

#[tokio::test(start_paused = true)]
async fn a_few_held_groups_cost_no_extra_query() {
    let rig = beside_held_groups(100, 100);
    let (run, _) = tokio::join!(rig.run(), traffic(&rig, 5, Duration::from_millis(330)));
    assert!(run.error.is_none());
    let extra = [StoreQuery::NewestGroups, StoreQuery::EndHolds];
    assert_eq!(extra.map(|query| rig.store.n_queries(query)), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn holds_that_can_end_are_checked_once_a_second() {
    let mut rig = beside_held_groups(100, 100);
    let max_age = Some(Duration::from_hours(48));
    let to = Destination { on_dead: outbox::OnDead::Hold, max_age, ..destination("a") };
    rig.destinations = Some([to].into_iter().collect());
    assert!(rig.run().await.report.counts.drained);
    assert!((3..=4).contains(&rig.store.n_queries(StoreQuery::EndHolds)));
}
