//! Process faults: a relay is killed, frozen, or restarted with a wrong clock.

use std::sync::atomic::Ordering;
use std::time::Duration;

use fastrand::Rng;
use outbox_tests::proxy::{Side, Trap};
use rustix::process::Signal;

use crate::log::now;
use crate::relays::{LEASE, Slot};
use crate::world::World;

/// The steps of a run at which a proxy can hold back the request or the response.
const STEPS: [&str; 15] = [
    "connect",
    "check_version",
    "due",
    "groups",
    "claim",
    "claim_groups",
    "publish",
    "publish",
    "mark_dispatched",
    "mark_dispatched",
    "mark_retry",
    "mark_dead",
    "isolate",
    "release",
    "record_run",
];

/// How long to wait for the relay to reach a step.
const TIMEOUT: Duration = Duration::from_secs(6);

pub(super) async fn kill(world: &World, slot: &Slot) {
    let running = slot.running().await;
    let Some(relay) = &*running else { return };
    let from = now();
    if relay.signal(Signal::KILL) {
        world.log.fatal_fault("killed", &relay.login, from);
    }
}

pub(super) async fn kill_at_step(world: &World, slot: &Slot, rng: &mut Rng) {
    let Some(trap) = trap(slot, rng).await else { return };
    let running = slot.running().await;
    let Some(relay) = &*running else { return };
    let from = now();
    if relay.signal(Signal::KILL) {
        world.log.fatal_fault("killed_at_step", &relay.login, from);
    }
    trap.cut();
}

pub(super) async fn stall(world: &World, slot: &Slot, kind: &str, time: Duration) {
    let running = slot.running().await;
    let Some(relay) = &*running else { return };
    let from = now();
    if !relay.signal(Signal::STOP) {
        return;
    }
    tokio::time::sleep(time).await;
    relay.signal(Signal::CONT);
    world.log.fault(kind, &relay.login, from, now());
}

pub(super) async fn stall_at_step(world: &World, slot: &Slot, rng: &mut Rng) {
    let time = if rng.u32(..8) == 0 {
        LEASE + Duration::from_millis(rng.u64(500..3000))
    } else {
        Duration::from_millis(rng.u64(50..2000))
    };
    let Some(trap) = trap(slot, rng).await else { return };
    let running = slot.running().await;
    let Some(relay) = &*running else { return };
    let from = now();
    if !relay.signal(Signal::STOP) {
        return;
    }
    trap.go_on();
    tokio::time::sleep(time).await;
    relay.signal(Signal::CONT);
    world.log.fault("stalled_at_step", &relay.login, from, now());
}

/// Kills the slot's relay. Its successor starts with a clock that is off by up to 15 minutes.
pub(super) async fn shift_clock(world: &World, slot: &Slot, rng: &mut Rng) {
    let seconds = rng.i64(10..900) * if rng.bool() { 1 } else { -1 };
    slot.clock.store(seconds, Ordering::Relaxed);
    let running = slot.running().await;
    let Some(relay) = &*running else { return };
    let from = now();
    if relay.signal(Signal::KILL) {
        world.log.fatal_fault("killed", &relay.login, from);
    }
    world.log.fault("clock_shifted", &relay.login, from, now());
}

/// Picks a random step, and holds the relay when it gets there.
async fn trap(slot: &Slot, rng: &mut Rng) -> Option<Trap> {
    let step = STEPS[rng.usize(..STEPS.len())];
    let side = if rng.bool() { Side::Request } else { Side::Answer };
    let proxy = if step == "publish" { &slot.endpoint } else { &slot.database };
    let trap = proxy.trap(step, rng.usize(1..4), side);
    tokio::time::timeout(TIMEOUT, trap.sprung()).await.ok()?;
    Some(trap)
}
