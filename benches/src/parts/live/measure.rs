//! Takes one system through a run: live traffic on a clean database, then with a snapshot held
//! open, then after its end.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, number};
use crate::load::Groups;
use crate::parts::system::{DATABASE, Setup, System};
use crate::peers::About;
use crate::traffic::{Deliveries, Producers};

pub(super) const PER_SECOND: u64 = 800;

/// The size of all tables and their indexes.
const TABLE_BYTES: &str =
    "SELECT sum(pg_total_relation_size(relid))::float8 FROM pg_stat_user_tables";

/// The phases of a run, in seconds from its start. The time before `before` is for warming up.
pub(super) struct Schedule {
    pub(super) before: Range<u64>,
    pub(super) snapshot: Range<u64>,
    /// The end of the recovery, and of the run.
    pub(super) after: Range<u64>,
    /// The interval of the purge and of autovacuum.
    pub(super) purge_seconds: u64,
    /// The seconds between two points of the plot.
    pub(super) step: u64,
}

impl Schedule {
    /// The end of each step.
    pub(super) fn steps(&self) -> impl Iterator<Item = u64> {
        (self.step..=self.after.end).step_by(self.step as usize)
    }
}

/// One system's run.
pub(super) struct Run<'a> {
    pub(super) system: System<'a>,
    pub(super) about: About,
    pub(super) groups: Groups,
    pub(super) deliveries: Deliveries,
    /// The size of its tables after each step.
    pub(super) megabytes: Vec<f64>,
    pub(super) n_failed_purges: u32,
}

/// The server makes checkpoints as Postgres does by default.
pub(super) async fn measure<'a>(
    schedule: &Schedule,
    system: System<'a>,
    groups: Groups,
) -> anyhow::Result<Run<'a>> {
    let naptime = format!("autovacuum_naptime={}", schedule.purge_seconds);
    let cluster = Cluster::start(&[&naptime]).await;
    let mut setup = Setup::new(&cluster, system, groups, schedule.purge_seconds).await?;
    let producers = Producers::connect(&cluster.url(DATABASE), PER_SECOND, groups).await?;
    setup.start().await?;
    let began = Instant::now();
    let until = |second| tokio::time::sleep_until((began + Duration::from_secs(second)).into());

    let hold_snapshot = async {
        until(schedule.snapshot.start).await;
        let client = cluster.hold_snapshot(DATABASE).await?;
        until(schedule.snapshot.end).await;
        anyhow::Ok(client.batch_execute("COMMIT").await?)
    };
    let purge = async {
        let mut n_failed = 0;
        while began.elapsed().as_secs() + schedule.purge_seconds < schedule.after.end {
            tokio::time::sleep(Duration::from_secs(schedule.purge_seconds)).await;
            n_failed += u32::from(!setup.purge().await?);
        }
        anyhow::Ok(n_failed)
    };
    let watch_size = async {
        let mut megabytes = Vec::new();
        for second in schedule.steps() {
            until(second).await;
            let size = number(&setup.client, TABLE_BYTES).await? / 1e6;
            if second % 300 == 0 {
                eprintln!("  minute {}: the tables have {size:.0} MB", second / 60);
            }
            megabytes.push(size);
        }
        anyhow::Ok(megabytes)
    };
    let traffic = producers.run(began, schedule.after.end, &setup.endpoint);
    let (deliveries, (), n_failed_purges, megabytes) =
        tokio::try_join!(traffic, hold_snapshot, purge, watch_size)?;

    let about = setup.about.clone();
    setup.stop().await?;
    Ok(Run { system, about, groups, deliveries, megabytes, n_failed_purges })
}
