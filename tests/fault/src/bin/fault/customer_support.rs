//! Customer support: replays and erases messages that were just sent, while the purge deletes them
//! and faults hit the commands.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use tokio::time::{sleep, timeout};

use crate::log::{flag, now};
use crate::operator::outbox;
use crate::outbox::{InUse, Outbox};
use crate::world::World;

/// Finds the transaction with the latest sent message. It skips destinations with commit order,
/// because the checker doesn't know when a replayed copy was committed.
const JUST_SENT: &str = "
    SELECT correlation_id, message_group, array_agg(message_id::text)
    FROM outbox.message
    WHERE dispatched_at IS NOT NULL AND replay_id IS NULL AND erased_at IS NULL
      AND destination NOT IN (SELECT name FROM outbox.destination WHERE commit_order)
    GROUP BY correlation_id, message_group
    ORDER BY max(dispatched_at) DESC
    LIMIT 1";

/// After this many failures, a replay is left unfinished.
const MAX_ATTEMPTS: usize = 2;

/// The dispatched messages of one transaction.
struct Sent {
    correlation_id: String,
    group: Option<String>,
    message_ids: Vec<String>,
}

/// Cycles through a replay, an erasure and both at once, until the load stops.
pub(crate) async fn replay_and_erase(world: Arc<World>) {
    let mut rng = world.rng("support");
    let mut chosen = HashSet::new();
    let mut turn = 0;
    while !world.stop_load.is_cancelled() {
        sleep(Duration::from_millis(500)).await;
        // A replay adds messages, so its source must not be removed meanwhile.
        let in_use = world.outboxes.take(&mut rng, 1);
        let InUse { outbox: of, .. } = &in_use[0];
        let Some(sent) = just_sent(&world, of).await else { continue };
        if !chosen.insert(sent.correlation_id.clone()) {
            continue;
        }
        let transaction = ["--correlation-id", sent.correlation_id.as_str()];
        let is_done = match turn % 3 {
            0 => replay(&world, of, &sent, &mut rng).await,
            1 => erase(&world, of, transaction).await,
            _ => {
                // Every source has a group of that name.
                let whose = sent.group.as_deref().map_or(transaction, |it| ["--group", it]);
                tokio::join!(replay(&world, of, &sent, &mut rng), erase(&world, of, whose));
                true
            }
        };
        // Each phase needs a replay and an erasure that succeed, so the first two turns repeat
        // until they do.
        if is_done || turn >= 2 {
            turn += 1;
        }
    }
}

async fn just_sent(world: &World, of: &Outbox) -> Option<Sent> {
    let row = of.query(&world.cluster, JUST_SENT).await.ok()?.pop()?;
    Some(Sent { correlation_id: row.get(0), group: row.get(1), message_ids: row.get(2) })
}

/// Kills half of the replays once, and resumes them with the same command. Returns whether the
/// replay succeeded.
async fn replay(world: &World, of: &Outbox, sent: &Sent, rng: &mut Rng) -> bool {
    let how = ["replay", "--ids", "new", "--rate", "50", "--yes", "--reason", "a consumer's bug"];
    let args = [&how[..], &["--correlation-id", &sent.correlation_id]].concat();
    let run = || outbox(world, of, "operator", &args);
    let from = now();
    if rng.bool() && timeout(Duration::from_millis(rng.u64(50..800)), run()).await.is_err() {
        world.log.fault("replay_killed", "operator", from, now());
    }
    for _ in 0..MAX_ATTEMPTS {
        if run().await {
            let originals: Vec<_> = sent.message_ids.iter().map(|id| of.qualified(id)).collect();
            world.log.replay(&[&now(), &originals.join(" ")]);
            return true;
        }
    }
    false
}

/// Returns whether it succeeded.
async fn erase(world: &World, of: &Outbox, [option, value]: [&str; 2]) -> bool {
    let args = ["erase", option, value, "--yes", "--reason", "a customer's request"];
    let from = now();
    let is_done = outbox(world, of, "operator", &args).await;
    world.log.erasure(&[&of.qualified(value), &from, &now(), &flag(is_done)]);
    is_done
}
