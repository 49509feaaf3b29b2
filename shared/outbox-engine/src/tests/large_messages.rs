//! Large messages stay within the memory limit, and cost other destinations nothing.

use outbox::{Envelope, Source};
use tokio::time::sleep;

use super::memory_store::{RowStatus, StoreQuery};
use super::rig::{GOOD, HANGS, Rig};
use super::*;

const LARGE: usize = 20_000;

fn with_room_for_16_large_messages(destinations: impl IntoIterator<Item = Destination>) -> Rig {
    let mut rig = Rig::default();
    rig.policy.claim_bytes = 8 * LARGE as u64;
    rig.policy.linger = 20 * SECOND;
    rig.destinations = Some(destinations.into_iter().collect());
    rig
}

#[tokio::test(start_paused = true)]
async fn after_large_messages_one_claim_still_reaches_forty_destinations() {
    let names: Vec<_> = (0..40).map(|n| format!("d{n}")).collect();
    let rig = with_room_for_16_large_messages(names.iter().map(|name| destination(name)));
    for _ in 0..20 {
        rig.enqueue("d0", &"x".repeat(LARGE));
    }
    let later = async {
        sleep(10 * SECOND).await;
        for name in &names {
            rig.enqueue(name, GOOD);
        }
        rig.store.n_queries(StoreQuery::Claim)
    };
    let (run, n_before) = tokio::join!(rig.run(), later);
    assert_eq!(run.report.counts.dispatched, 60);
    let n_claims = rig.store.n_queries(StoreQuery::Claim) - n_before;
    assert!(n_claims <= 2, "{n_claims} claims");
}

#[tokio::test(start_paused = true)]
async fn a_hanging_destination_with_envelopes_holds_half_as_many_messages_and_leaves_room() {
    let cloud_events = Envelope::CloudEvents { source: Source::parse("/shop").unwrap() };
    for (envelope, expected) in [(Envelope::Raw, 8..=12), (cloud_events, 4..=6)] {
        let hanging = Destination { envelope, ..destination("a") };
        let rig = with_room_for_16_large_messages([hanging, destination("b")]);
        for id in 1..=30 {
            rig.store.insert(Message {
                payload: format!("{HANGS:LARGE$}"),
                content_type: "text/plain".into(),
                created_at: Some(outbox::Timestamp::from_unix_micros(0)),
                ..message(id, None)
            });
        }
        let meanwhile = async {
            sleep(SECOND).await;
            let id = rig.enqueue("b", GOOD);
            sleep(SECOND).await;
            rig.stop.cancel();
            (rig.store.count(RowStatus::Claimed), rig.store.status(id))
        };
        let (_, (n_held, other)) = tokio::join!(rig.run(), meanwhile);
        assert!(expected.contains(&n_held), "{n_held} are held, instead of {expected:?}");
        assert_eq!(other, RowStatus::Dispatched);
    }
}
