//! Other systems that do the same job, as far as `make bench-peers` has installed them.

use std::path::Path;

use super::Bench;
use crate::child::{self, Peer};
use crate::cluster::Cluster;

/// The programs, from the top of the checkout: what runs them, and what they are.
const PROGRAMS: [&[&str]; 4] = [
    &["node", "benches/peers/graphile-worker.mjs"],
    &["node", "benches/peers/pg-boss.mjs"],
    &["node", "benches/peers/pg-transactional-outbox.mjs"],
    &["benches/peers/outbox-core/target/release/outbox-core-peer"],
];

/// Those that are installed.
pub(super) fn installed() -> Vec<&'static [&'static str]> {
    let is_installed = |program: &&[&str]| match **program {
        ["node", ..] => Path::new("benches/peers/node_modules/pg-boss").exists(),
        [program, ..] => Path::new(program).exists(),
        [] => false,
    };
    PROGRAMS.into_iter().filter(is_installed).collect()
}

/// A server for them. To drop a database writes a checkpoint, and what others write after that is longer.
pub(super) struct Peers(Cluster);

impl Peers {
    pub(super) async fn start() -> anyhow::Result<Self> {
        Ok(Self(Cluster::start("replica").await?))
    }

    /// Runs one on a database of its own.
    pub(super) async fn run(
        &self,
        bench: &Bench,
        program: &[&str],
        n_messages: u64,
    ) -> anyhow::Result<Peer> {
        self.0.empty("peer").await?;
        child::peer(program, &self.0.url("peer"), &bench.endpoint.queue_url(), n_messages).await
    }
}
