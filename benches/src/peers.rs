//! Other systems that do the relay's job. `benches/peers/install` installs them, and
//! benches/peers/README.md describes their programs.

pub(crate) mod pgq;
pub(crate) mod poller;
mod wire;

use std::path::Path;
use std::process::Stdio;

use anyhow::Context;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};

const OUTBOX_CORE: &str = "benches/peers/outbox-core/target/release/outbox-core-peer";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    PgBoss,
    GraphileWorker,
    OutboxCore,
    Pgq,
    /// The reference for the part `load`. It is not a real product, so it is not in [`Self::ALL`].
    Poller,
}

/// The arguments of the peers that are part of this program.
#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    database: String,
    queue: String,
    /// Ignored, because these peers use the same settings for every workload.
    workload: Workload,
    purge_seconds: u64,
}

/// The workload that a peer tunes its settings for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    /// Messages without groups.
    Day,
    /// Messages with order in each group.
    Groups,
}

impl Peer {
    pub(crate) const ALL: [Self; 4] =
        [Self::PgBoss, Self::GraphileWorker, Self::OutboxCore, Self::Pgq];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::PgBoss => "pg-boss",
            Self::GraphileWorker => "graphile-worker",
            Self::OutboxCore => "outbox-core",
            Self::Pgq => "PgQ",
            Self::Poller => "poller",
        }
    }

    pub(crate) fn has_groups(self) -> bool {
        !matches!(self, Self::OutboxCore | Self::Poller)
    }

    fn is_installed(self) -> bool {
        match self {
            Self::PgBoss | Self::GraphileWorker => {
                let package = Path::new("benches/peers/node_modules").join(self.name());
                package.exists()
            }
            Self::OutboxCore => Path::new(OUTBOX_CORE).exists(),
            Self::Pgq => Path::new(pgq::SCHEMA_FILE).exists(),
            Self::Poller => true,
        }
    }

    /// Lets the peer install its schema and `bench_enqueue` in an empty database. It sends nothing
    /// yet.
    pub(crate) async fn prepare(
        self,
        database_url: &str,
        queue_url: &str,
        workload: Workload,
        purge_seconds: u64,
    ) -> anyhow::Result<Process> {
        let (program, argument) = match self {
            Self::PgBoss | Self::GraphileWorker => {
                ("node".into(), Some(format!("benches/peers/{}.mjs", self.name())))
            }
            Self::OutboxCore => (OUTBOX_CORE.into(), None),
            Self::Pgq | Self::Poller => {
                (std::env::current_exe()?, Some(self.name().to_lowercase()))
            }
        };
        let workload = workload.to_possible_value().context("a workload has a name")?;
        let mut command = Command::new(program);
        command.args(argument).args([database_url, queue_url, workload.get_name()]);
        command.arg(purge_seconds.to_string());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().with_context(|| format!("starting {}", self.name()))?;
        let stdin = child.stdin.take().context("standard input is piped")?;
        let stdout = child.stdout.take().context("standard output is piped")?;
        let line = BufReader::new(stdout).lines().next_line().await?;
        let line = line.with_context(|| format!("{} ended during its setup", self.name()))?;
        Ok(Process { about: serde_json::from_str(&line)?, child, stdin })
    }
}

/// Fails unless every peer is installed.
pub(crate) fn require_all() -> anyhow::Result<()> {
    for peer in Peer::ALL {
        anyhow::ensure!(
            peer.is_installed(),
            "a full run needs {}, which is not installed: run benches/peers/install",
            peer.name()
        );
    }
    Ok(())
}

pub(crate) fn installed() -> Vec<Peer> {
    Peer::ALL.into_iter().filter(|peer| peer.is_installed()).collect()
}

/// A sentence for each peer that is not installed. It goes to the terminal too.
pub(crate) fn report_missing() -> Vec<String> {
    let mut notes = Vec::new();
    for peer in Peer::ALL.into_iter().filter(|peer| !peer.is_installed()) {
        let note =
            format!("{} was not measured. Install it with `benches/peers/install`.", peer.name());
        eprintln!("  {note}");
        notes.push(note);
    }
    notes
}

/// What a peer prints when it is ready.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct About {
    /// With its version.
    pub(crate) name: String,
}

/// A peer's program. It is killed when dropped.
pub(crate) struct Process {
    pub(crate) about: About,
    child: Child,
    stdin: ChildStdin,
}

impl Process {
    pub(crate) async fn start_sending(&mut self) -> anyhow::Result<()> {
        Ok(self.stdin.write_all(b"start\n").await?)
    }

    pub(crate) fn id(&self) -> anyhow::Result<String> {
        Ok(self.child.id().context("the peer has ended")?.to_string())
    }

    /// Kills the peer. Fails if it had already exited, which would make its figures invalid.
    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        if let Some(status) = self.child.try_wait()? {
            anyhow::bail!("{} ended with {status}", self.about.name);
        }
        Ok(self.child.kill().await?)
    }
}
