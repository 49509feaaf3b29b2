//! Network faults between a relay and Postgres, or between a relay and AWS.

use std::time::Duration;

use fastrand::Rng;
use outbox_tests::proxy::{Proxy, Way};

use crate::log::now;
use crate::relays::Slot;
use crate::world::World;

/// Which of a relay's two proxies a fault hits.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Database,
    Endpoint,
}

/// A fault is recorded as lasting this much longer, because a relay needs time to recover before it
/// can mark.
const RECOVERY_US: i64 = 2_000_000;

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

/// Closes every connection.
pub(super) async fn cut(world: &World, slot: &Slot, side: Side) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    side.of(slot).cut();
    world.log.fault(&side.fault("cut"), &login, from, now() + RECOVERY_US);
}

/// Holds back all traffic, and drops it at the end. If another fault reopens the proxy first, the
/// traffic arrives late instead.
pub(super) async fn silence(world: &World, slot: &Slot, side: Side, time: Duration) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    side.of(slot).way(Way::Silent);
    tokio::time::sleep(time).await;
    side.of(slot).cut();
    side.of(slot).way(Way::Open);
    record(world, slot, &side.fault("silent"), login, from).await;
}

pub(super) async fn slow(world: &World, slot: &Slot, side: Side, rng: &mut Rng) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    side.of(slot).way(Way::Slow(Duration::from_millis(rng.u64(5..120))));
    tokio::time::sleep(Duration::from_millis(rng.u64(500..4000))).await;
    side.of(slot).way(Way::Open);
    record(world, slot, &side.fault("slow"), login, from).await;
}

/// Ends each session at its next statement, as a pooler does that has lost its server.
pub(super) async fn answer_fatal(world: &World, slot: &Slot, time: Duration) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    slot.database.way(Way::Fatal);
    tokio::time::sleep(time).await;
    slot.database.way(Way::Open);
    record(world, slot, "pooler_fatal", login, from).await;
}

/// Refuses new connections to the endpoint, and closes the open ones.
pub(super) async fn refuse(world: &World, slot: &Slot, time: Duration) {
    let Some(login) = login(slot).await else { return };
    let from = now();
    slot.endpoint.way(Way::Closed);
    slot.endpoint.cut();
    tokio::time::sleep(time).await;
    slot.endpoint.way(Way::Open);
    record(world, slot, "endpoint_refused", login, from).await;
}

/// Records the fault for the relay that ran at its start, and for a successor that runs at its end.
async fn record(world: &World, slot: &Slot, kind: &str, login: String, from: i64) {
    let until = now() + RECOVERY_US;
    world.log.fault(kind, &login, from, until);
    if let Some(later) = self::login(slot).await.filter(|later| *later != login) {
        world.log.fault(kind, &later, from, until);
    }
}
