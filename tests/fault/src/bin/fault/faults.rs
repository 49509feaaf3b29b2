//! Schedules the faults. The seed decides their kinds, their victims and their timing.

mod database;
mod long;
mod network;
mod process;

use std::sync::Arc;
use std::time::{Duration, Instant};

use fastrand::Rng;
use tokio::task::JoinSet;

use crate::broker::Outage;
use crate::log::now;
use crate::operator::outbox;
use crate::outbox::Outbox;
use crate::relays::Slot;
use crate::world::World;

pub(crate) use long::Long;

/// The kinds of faults. The endpoint (`broker.rs`), the operator and the purge (`operator.rs`) add
/// their own.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Kill,
    KillAtStep,
    Stall,
    StallAtStep,
    StallPastLease,
    ShiftClock,
    TerminateBackend,
    Restart,
    ReadOnly,
    ExhaustConnections,
    LockRows,
    CutDatabase,
    SilenceDatabase,
    SlowDatabase,
    PoolerFatal,
    CutEndpoint,
    SilenceEndpoint,
    SlowEndpoint,
    RefuseEndpoint,
    TakeDestinationDown,
    FailMostEntries,
    Pause,
}

/// The relative frequency of each kind.
const WEIGHTS: [(Kind, u32); 22] = [
    (Kind::Kill, 50),
    (Kind::KillAtStep, 90),
    (Kind::Stall, 30),
    (Kind::StallAtStep, 50),
    (Kind::StallPastLease, 8),
    (Kind::ShiftClock, 12),
    (Kind::TerminateBackend, 80),
    (Kind::Restart, 4),
    (Kind::ReadOnly, 6),
    (Kind::ExhaustConnections, 8),
    (Kind::LockRows, 20),
    (Kind::CutDatabase, 60),
    (Kind::SilenceDatabase, 10),
    (Kind::SlowDatabase, 20),
    (Kind::PoolerFatal, 25),
    (Kind::CutEndpoint, 50),
    (Kind::SilenceEndpoint, 8),
    (Kind::SlowEndpoint, 20),
    (Kind::RefuseEndpoint, 15),
    (Kind::TakeDestinationDown, 10),
    (Kind::FailMostEntries, 10),
    (Kind::Pause, 15),
];

/// The longest pause between the starts of two faults.
const PACE_MS: u64 = 700;

/// Once a minute, random faults stop for a while, also at the endpoint. A bug that causes
/// duplicates can't hide behind them then.
const BETWEEN_CALMS: Duration = Duration::from_secs(45);
const CALM: Duration = Duration::from_secs(15);

/// Injects faults until the load stops, and returns when all of them are over.
pub(crate) async fn inject(world: Arc<World>) {
    let mut rng = world.rng("faults");
    let mut under_way = JoinSet::new();
    for long in Long::ALL {
        under_way.spawn(long.repeat(Arc::clone(&world)));
    }
    let mut calmed = Instant::now();
    loop {
        if calmed.elapsed() > BETWEEN_CALMS {
            world.broker.responder.stop_failing();
            tokio::select! {
                () = world.stop_load.cancelled() => break,
                () = tokio::time::sleep(CALM) => {}
            }
            world.broker.responder.resume_failing();
            calmed = Instant::now();
        }
        let pause = Duration::from_millis(rng.u64(..PACE_MS));
        tokio::select! {
            () = world.stop_load.cancelled() => break,
            () = tokio::time::sleep(pause) => {}
        }
        let kind = draw(&mut rng);
        let slot = Arc::clone(&world.slots[rng.usize(..world.slots.len())]);
        let fault_rng = rng.fork();
        under_way.spawn(inject_one(Arc::clone(&world), kind, slot, fault_rng));
        while let Some(ended) = under_way.try_join_next() {
            ended.expect("a fault's task does not panic");
        }
    }
    while let Some(ended) = under_way.join_next().await {
        ended.expect("a fault's task does not panic");
    }
}

fn draw(rng: &mut Rng) -> Kind {
    let mut at = rng.u32(..WEIGHTS.iter().map(|(_, weight)| weight).sum::<u32>());
    for (kind, weight) in WEIGHTS {
        match at.checked_sub(weight) {
            None => return kind,
            Some(rest) => at = rest,
        }
    }
    unreachable!("the number is below the sum of the weights")
}

/// Runs one fault from start to end. It is skipped if its victim isn't running, and ends early if
/// another fault makes its statements fail.
async fn inject_one(world: Arc<World>, kind: Kind, slot: Arc<Slot>, mut rng: Rng) {
    let (world, slot, rng) = (&*world, &*slot, &mut rng);
    let seconds =
        |rng: &mut Rng, from: f64, to: f64| Duration::from_secs_f64(from + rng.f64() * (to - from));
    match kind {
        Kind::Kill => process::kill(world, slot).await,
        Kind::KillAtStep => process::kill_at_step(world, slot, rng).await,
        Kind::Stall => process::stall(world, slot, "stalled", seconds(rng, 0.05, 3.0)).await,
        Kind::StallAtStep => process::stall_at_step(world, slot, rng).await,
        Kind::StallPastLease => {
            let time = crate::relays::LEASE + seconds(rng, 1.0, 4.0);
            process::stall(world, slot, "stalled_past_lease", time).await;
        }
        Kind::ShiftClock => process::shift_clock(world, slot, rng).await,
        Kind::TerminateBackend => database::terminate_backend(world, rng).await,
        Kind::Restart => database::restart(world).await,
        Kind::ReadOnly => database::read_only(world, seconds(rng, 0.5, 3.0)).await,
        Kind::ExhaustConnections => {
            database::exhaust_connections(world, seconds(rng, 0.5, 3.0)).await;
        }
        Kind::LockRows => {
            database::lock_rows(world, &world.outboxes.any(rng), seconds(rng, 0.3, 3.5)).await;
        }
        Kind::CutDatabase => network::cut(world, slot, network::Side::Database).await,
        Kind::SilenceDatabase => {
            network::silence(world, slot, network::Side::Database, seconds(rng, 1.0, 12.0)).await;
        }
        Kind::SlowDatabase => {
            network::slow(world, slot, network::Side::Database, rng).await;
        }
        Kind::PoolerFatal => network::answer_fatal(world, slot, seconds(rng, 0.2, 2.0)).await,
        Kind::CutEndpoint => network::cut(world, slot, network::Side::Endpoint).await,
        Kind::SilenceEndpoint => {
            network::silence(world, slot, network::Side::Endpoint, seconds(rng, 1.0, 8.0)).await;
        }
        Kind::SlowEndpoint => {
            network::slow(world, slot, network::Side::Endpoint, rng).await;
        }
        Kind::RefuseEndpoint => network::refuse(world, slot, seconds(rng, 0.2, 2.0)).await,
        Kind::TakeDestinationDown if world.broker.rejects_poison() => {
            take_down(world, Outage::Missing, seconds(rng, 0.5, 3.0), rng).await;
        }
        Kind::FailMostEntries if world.broker.rejects_poison() => {
            let outage = Outage::Partial { accepted_percent: [1, 10, 50][rng.usize(..3)] };
            take_down(world, outage, seconds(rng, 0.5, 3.0), rng).await;
        }
        // LocalStack can't be scripted to go down, so pause a destination instead.
        Kind::TakeDestinationDown | Kind::FailMostEntries | Kind::Pause => pause(world, rng).await,
    }
}

async fn take_down(world: &World, outage: Outage, time: Duration, rng: &mut Rng) {
    let of = world.outboxes.any(rng);
    let target = world.destinations[rng.usize(..world.destinations.len())].target(&of.source);
    let from = now();
    world.broker.responder.take_down(&target, outage, time);
    tokio::time::sleep(time).await;
    let kind = match outage {
        Outage::Missing => "destination_down",
        Outage::Partial { .. } => "partial_outage",
    };
    world.log.fault(kind, &target, from, now());
}

/// The operator pauses a destination, and resumes it.
async fn pause(world: &World, rng: &mut Rng) {
    let name = world.destinations[rng.usize(..world.destinations.len())].name;
    let (of, from) = (world.outboxes.any(rng), now());
    let reason = ["--reason", "a fault campaign"];
    if outbox(world, &of, "operator", &[&["pause", name, "--yes"], &reason[..]].concat()).await {
        tokio::time::sleep(Duration::from_millis(rng.u64(200..2000))).await;
        resume(world, &of, name).await;
        world.log.fault("paused", name, from, now());
    }
}

/// Retries `resume` until the destination is no longer paused. An open breaker must close by
/// itself.
pub(crate) async fn resume(world: &World, of: &Outbox, name: &str) {
    let reason = ["--reason", "a fault campaign"];
    while is_paused(world, of, name).await.unwrap_or(true) {
        if !outbox(world, of, "operator", &[&["resume", name], &reason[..]].concat()).await {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

async fn is_paused(world: &World, of: &Outbox, name: &str) -> anyhow::Result<bool> {
    let sql =
        format!("SELECT 1 FROM outbox.destination WHERE name = '{name}' AND paused_at IS NOT NULL");
    Ok(!of.query(&world.cluster, &sql).await?.is_empty())
}
