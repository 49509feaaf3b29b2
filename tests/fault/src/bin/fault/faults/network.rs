//! Faults of the network: on the way from a relay to Postgres, or to SQS and SNS.

use std::time::Duration;

use fastrand::Rng;
use outbox_tests::proxy::{Proxy, Way};

use crate::log::now;
use crate::relays::Slot;
use crate::world::World;

/// Which way.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Database,
    Endpoint,
}

/// What a relay does after a way is open again takes a moment, in which it holds what it cannot mark.
const AFTERMATH_US: i64 = 2_000_000;

impl Side {
    fn of(self, slot: &Slot) -> &Proxy {
        match self {
            Self::Database => &slot.database,
            Self::Endpoint => &slot.endpoint,
        }
    }

    fn fault(self, what: &str) -> String {
        match self {
            Self::Database => format!("database_{what}"),
            Self::Endpoint => format!("endpoint_{what}"),
        }
    }
}

async fn login(slot: &Slot) -> Option<String> {
    slot.running().await.as_ref().map(|relay| relay.login.clone())
}

/// Every connection is closed.
pub(super) async fn cut(world: &World, slot: &Slot, side: Side) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    side.of(slot).cut();
    world.log.fault(&side.fault("cut"), &login, from, now() + AFTERMATH_US);
}

/// A black hole. What waits in it is lost at its end, but arrives late if another fault opens the way first.
pub(super) async fn silence(world: &World, slot: &Slot, side: Side, time: Duration) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    side.of(slot).way(Way::Silent);
    tokio::time::sleep(time).await;
    side.of(slot).cut();
    side.of(slot).way(Way::Open);
    note(world, slot, &side.fault("silent"), login, from).await;
}

pub(super) async fn slow(world: &World, slot: &Slot, side: Side, rng: &mut Rng) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    side.of(slot).way(Way::Slow(Duration::from_millis(rng.u64(5..120))));
    tokio::time::sleep(Duration::from_millis(rng.u64(500..4000))).await;
    side.of(slot).way(Way::Open);
    note(world, slot, &side.fault("slow"), login, from).await;
}

/// New connections are refused, and those that there are closed.
pub(super) async fn refuse(world: &World, slot: &Slot, time: Duration) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    slot.endpoint.way(Way::Closed);
    slot.endpoint.cut();
    tokio::time::sleep(time).await;
    slot.endpoint.way(Way::Open);
    note(world, slot, "endpoint_refused", login, from).await;
}

/// It hit whoever was there at its begin, and whoever is there at its end.
async fn note(world: &World, slot: &Slot, kind: &str, login: String, from: i64) {
    let until = now() + AFTERMATH_US;
    world.log.fault(kind, &login, from, until);
    if let Some(later) = self::login(slot).await.filter(|later| *later != login) {
        world.log.fault(kind, &later, from, until);
    }
}
