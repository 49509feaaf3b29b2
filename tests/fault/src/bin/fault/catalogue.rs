//! Changes the catalogue while the relays run: sources are added, removed, and taken off the list
//! for a while by mistake.
//!
//! The history records these changes as faults, but none of them can explain a duplicate.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use tokio::task::JoinSet;

use crate::log::now;
use crate::operator::UNSETTLED;
use crate::outbox::Outbox;
use crate::world::World;

/// The relays' `OUTBOX_SOURCES`.
pub(crate) const QUERY: &str = "SELECT name, database, schema FROM public.tenant";

/// The kinds of change, as the history names them.
pub(crate) const CHANGES: [&str; 3] = [ADDED, REMOVED, UNLISTED];
const ADDED: &str = "source_added";
const REMOVED: &str = "source_removed";
const UNLISTED: &str = "source_unlisted";

const INITIAL_SOURCES: usize = 9;

/// Adds the first sources, before any fault.
pub(crate) async fn fill(world: &World) -> anyhow::Result<()> {
    for outbox in (0..INITIAL_SOURCES).map(Outbox::source) {
        outbox.install(&world.cluster, world.destinations).await?;
        list(world, &outbox).await;
        world.outboxes.open(outbox);
    }
    Ok(())
}

/// Makes each kind of change in turn, until the load stops. A removal may go on after that.
pub(crate) async fn change(world: Arc<World>) {
    let mut rng = world.rng("catalogue");
    let mut removals = JoinSet::new();
    for number in INITIAL_SOURCES.. {
        if !add(&world, Outbox::source(number)).await {
            break;
        }
        if let Some(outbox) = world.outboxes.close_one(&mut rng) {
            removals.spawn(remove(Arc::clone(&world), outbox));
        }
        unlist_for_a_while(&world, &mut rng).await;
        let pause = Duration::from_millis(rng.u64(2_000..6_000));
        world.stop_load.run_until_cancelled(tokio::time::sleep(pause)).await;
    }
    removals.join_all().await;
}

/// Lists the source first, so that relays also see it before it is migrated. Returns false if the
/// load stops first.
async fn add(world: &World, outbox: Outbox) -> bool {
    let from = now();
    while !world.stop_load.is_cancelled() {
        list(world, &outbox).await;
        if outbox.install(&world.cluster, world.destinations).await.is_ok() {
            world.log.fault(ADDED, &outbox.source, from, now());
            world.outboxes.open(outbox);
            return true;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    false
}

/// Removes a source as docs/many-outboxes/tenants.md says: after its producers have finished and
/// all its messages are sent.
async fn remove(world: Arc<World>, outbox: Arc<Outbox>) {
    let from = now();
    outbox.unused().await;
    let unsent = format!("SELECT 1 FROM outbox.message WHERE {UNSETTLED} LIMIT 1");
    loop {
        let was_over = world.shutdown.is_cancelled();
        if outbox.query(&world.cluster, &unsent).await.is_ok_and(|rows| rows.is_empty()) {
            unlist(&world, &outbox).await;
            world.log.fault(REMOVED, &outbox.source, from, now());
            return;
        }
        if was_over {
            return; // The checker reports its messages as stuck.
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// The source's producers keep running, and relays may be sending its messages.
async fn unlist_for_a_while(world: &World, rng: &mut Rng) {
    let (outbox, from) = (world.outboxes.any(rng), now());
    unlist(world, &outbox).await;
    tokio::time::sleep(Duration::from_millis(rng.u64(1_000..4_000))).await;
    list(world, &outbox).await;
    world.log.fault(UNLISTED, &outbox.source, from, now());
}

async fn list(world: &World, Outbox { source, database, schema, .. }: &Outbox) {
    let sql = format!(
        "INSERT INTO public.tenant VALUES ('{source}', '{database}', '{schema}') ON CONFLICT DO NOTHING"
    );
    world.cluster.run(&sql).await.expect("the catalogue is writable");
}

async fn unlist(world: &World, Outbox { source, .. }: &Outbox) {
    let sql = format!("DELETE FROM public.tenant WHERE name = '{source}'");
    world.cluster.run(&sql).await.expect("the catalogue is writable");
}
