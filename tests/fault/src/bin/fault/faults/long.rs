//! Long transactions: a report that keeps its snapshot, and jobs that enqueue and commit late.
//!
//! They are not chosen at random like the other faults. Each kind has its own schedule, so that
//! every campaign has them all.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;

use crate::log::now;
use crate::producer::commit_late;
use crate::world::World;

#[derive(Clone, Copy)]
pub(crate) enum Long {
    Snapshot,
    GroupedCommit,
    UngroupedCommit,
}

impl Long {
    pub(crate) const ALL: [Self; 3] = [Self::Snapshot, Self::GroupedCommit, Self::UngroupedCommit];

    /// The kind of fault in the history.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Snapshot => "long_snapshot",
            Self::GroupedCommit => "late_commit_grouped",
            Self::UngroupedCommit => "late_commit_ungrouped",
        }
    }

    /// Repeats this fault until the load stops. The pauses are long, so that there are times
    /// without any of the three.
    pub(super) async fn repeat(self, world: Arc<World>) {
        let mut rng = world.rng(self.name());
        let mut pause = Duration::from_secs(rng.u64(2..10));
        while world.stop_load.run_until_cancelled(tokio::time::sleep(pause)).await.is_some() {
            let from = now();
            if self.inject_one(&world, &mut rng).await {
                world.log.fault(self.name(), "*", from, now());
                pause = Duration::from_secs(rng.u64(20..50));
            } else {
                pause = Duration::from_secs(1);
            }
        }
    }

    /// Returns whether it lasted to its end, which another fault can prevent.
    async fn inject_one(self, world: &World, rng: &mut Rng) -> bool {
        let time = Duration::from_secs(rng.u64(8..25));
        match self {
            Self::Snapshot => hold_snapshot(world, rng, time).await.is_ok(),
            Self::GroupedCommit => commit_late(world, rng, true, time).await,
            Self::UngroupedCommit => commit_late(world, rng, false, time).await,
        }
    }
}

async fn hold_snapshot(world: &World, rng: &mut Rng, time: Duration) -> anyhow::Result<()> {
    let of = world.outboxes.any(rng);
    let client = world.cluster.superuser_in(of.database).await?;
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM outbox.message LIMIT 1";
    client.batch_execute(&of.sql(begin)).await?;
    world.stop_load.run_until_cancelled(tokio::time::sleep(time)).await;
    Ok(client.batch_execute("COMMIT").await?)
}
