//! One round: live traffic on a clean database, then with a snapshot held open, then after its end.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::load::Groups;
use crate::parts::system::{Setup, System};
use crate::traffic::{Deliveries, Producers};

/// Much more would leave a host with two slow cores too little CPU for the producers.
pub(super) const PER_SECOND: u64 = 400;

/// The phases of a round, in seconds from its start. The time before `before` is for warming up.
pub(super) struct Schedule {
    pub(super) before: Range<u64>,
    pub(super) snapshot: Range<u64>,
    /// The end of the recovery, and of the round.
    pub(super) after: Range<u64>,
    /// The interval of the purge and of autovacuum.
    pub(super) purge_seconds: u64,
}

/// The server makes checkpoints as Postgres does by default.
pub(super) async fn measure(
    schedule: &Schedule,
    system: System<'_>,
    groups: Groups,
) -> anyhow::Result<Deliveries> {
    let naptime = format!("autovacuum_naptime={}", schedule.purge_seconds);
    let cluster = Cluster::start(&[&naptime]).await;
    let mut setup = Setup::new(&cluster, system, groups).await?;
    let producers = Producers::connect(&cluster.url(&setup.database), PER_SECOND, groups).await?;
    setup.start().await?;
    let began = Instant::now();
    let until = |second| tokio::time::sleep_until((began + Duration::from_secs(second)).into());

    let hold_snapshot = async {
        until(schedule.snapshot.start).await;
        let client = cluster.hold_snapshot(&setup.database).await?;
        until(schedule.snapshot.end).await;
        anyhow::Ok(client.batch_execute("COMMIT").await?)
    };
    let purge = async {
        while began.elapsed().as_secs() + schedule.purge_seconds < schedule.after.end {
            tokio::time::sleep(Duration::from_secs(schedule.purge_seconds)).await;
            setup.purge().await?;
        }
        anyhow::Ok(())
    };
    let traffic = producers.run(began, schedule.after.end, &setup.endpoint);
    let (deliveries, (), ()) = tokio::try_join!(traffic, hold_snapshot, purge)?;
    setup.stop().await?;
    deliveries.require_all()?;
    Ok(deliveries)
}
