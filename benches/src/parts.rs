//! The parts of the benchmark, and how they are run.

mod baseline;
mod busy_group;
mod catch_up;
mod commit_order;
pub(crate) mod console;
mod database_load;
mod doorbell;
mod earlier;
mod enqueue;
mod lambda;
mod live;
mod pinned;
mod replay;
mod slowdowns;
mod sources;
mod start;
mod storage;
mod system;
mod throughput;
mod uneven;
mod wake;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::ValueEnum;

use crate::cluster::{Cluster, LITTLE_WAL, NO_CHECKPOINTS};
use crate::endpoint::Endpoint;
use crate::figures::Results;
use crate::part::Part;
use crate::worker::Figures;
use crate::{child, peers, report};

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Measure with less data, in about ten minutes.
    #[arg(long)]
    quick: bool,
    /// Measure only these parts. The other parts' figures stay in summary.json.
    #[arg(long, value_delimiter = ',', value_enum)]
    only: Vec<Part>,
    /// The folder for each part's figures and table, and for summary.json.
    #[arg(long, default_value = "target/bench")]
    to: PathBuf,
    /// Write the published tables into this page, and their plots into `../pictures` from there.
    #[arg(long)]
    page: Option<PathBuf>,
    /// A checkout of an earlier commit to compare with. Its `bench`, `outbox` and `relay` must be
    /// built. Comparisons go only into summary.json.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Also run the hour-long part for each peer, one after the other.
    #[arg(long)]
    hour_with_peers: bool,
}

/// The options, server and endpoint that a part uses.
pub(crate) struct Bench {
    quick: bool,
    baseline: Option<PathBuf>,
    hour_with_peers: bool,
    cluster: Cluster,
    /// It answers at once.
    endpoint: Endpoint,
}

impl Bench {
    /// Picks a number of messages, repetitions or seconds, for a full or a quick run.
    fn size(&self, whole: u64, quick: u64) -> u64 {
        if self.quick { quick } else { whole }
    }

    /// Runs a worker on that database.
    async fn worker(&self, kind: &str, database: &str, n_messages: u64) -> anyhow::Result<Figures> {
        child::worker(None, &self.worker_args(kind, &self.cluster.url(database), n_messages)).await
    }

    fn worker_args(&self, kind: &str, url: &str, n_messages: u64) -> Vec<String> {
        let (queue, n_messages) = (self.endpoint.queue_url(), n_messages.to_string());
        [kind, "--database", url, "--queue", &queue, "--messages", &n_messages]
            .map(str::to_owned)
            .into()
    }
}

/// Runs the parts and writes what they measured. A part that fails doesn't stop the others.
pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    if options.only.is_empty() && !options.quick {
        peers::require_all()?;
    }
    std::fs::create_dir_all(&options.to)?;
    let (commit, machine) = (report::commit(), report::machine());
    let mut failed = Vec::new();
    for part in options.parts() {
        eprintln!("bench: {}", part.name());
        let began = Instant::now();
        report::forget(&options.to, part)?;
        match Box::pin(measure(part, options)).await {
            Ok(results) => {
                for (name, value) in &results.summary {
                    eprintln!("  {name} {value}");
                }
                let (commit, machine, quick) = (commit.clone(), machine.clone(), options.quick);
                let results = Results { commit, machine, quick, ..results };
                report::save(&options.to, part, &results)?;
                if let Some(page) = &options.page
                    && Part::PUBLISHED.contains(&part)
                {
                    report::write_page(page, part, &results)?;
                }
            }
            Err(error) => {
                eprintln!("  failed: {error:#}");
                failed.push(part.name());
            }
        }
        eprintln!("  took {} s", began.elapsed().as_secs());
    }
    anyhow::ensure!(failed.is_empty(), "these parts failed: {}", failed.join(", "));
    Ok(())
}

impl Options {
    fn parts(&self) -> Vec<Part> {
        let is_wanted = |part: &Part| match part {
            _ if !self.only.is_empty() => self.only.contains(part),
            Part::Hour => false,
            Part::Baseline => self.baseline.is_some(),
            _ => true,
        };
        Part::value_variants().iter().copied().filter(is_wanted).collect()
    }
}

/// Each part has a new server, so that the disk never holds the data of two.
async fn measure(part: Part, options: &Options) -> anyhow::Result<Results> {
    let settings = match part {
        Part::Pinned | Part::Slowdowns | Part::Replay | Part::Console => LITTLE_WAL,
        Part::Lambda => lambda::SERVER,
        Part::Doorbell => doorbell::SERVER,
        Part::Sources => sources::SERVER,
        _ => NO_CHECKPOINTS,
    };
    let bench = &Bench {
        quick: options.quick,
        baseline: options.baseline.clone(),
        hour_with_peers: options.hour_with_peers,
        cluster: Cluster::start(settings).await,
        endpoint: Endpoint::start(Duration::ZERO)?,
    };
    match part {
        Part::Lambda => lambda::run(bench).await,
        Part::LambdaPurge => lambda::purge::run(bench).await,
        Part::Live => live::short(bench).await,
        Part::CatchUp => catch_up::run(bench).await,
        Part::Uneven => uneven::run(bench).await,
        Part::Load => database_load::run(bench).await,
        Part::Pinned => pinned::run(bench).await,
        Part::BusyGroup => busy_group::run(bench).await,
        Part::Wake => wake::run(bench).await,
        Part::Throughput => throughput::run(bench).await,
        Part::Slowdowns => slowdowns::run(bench).await,
        Part::Enqueue => enqueue::run(bench).await,
        Part::CommitOrder => commit_order::run(bench).await,
        Part::Doorbell => doorbell::run(bench).await,
        Part::Storage => storage::run(bench).await,
        Part::Start => start::run(bench).await,
        Part::Replay => replay::run(bench).await,
        Part::Sources => sources::run(bench).await,
        Part::Console => console::run(bench).await,
        Part::Baseline => {
            let checkout = bench.baseline.as_deref().context("pass BASELINE=COMMIT")?;
            baseline::run(bench, checkout).await
        }
        Part::Hour => live::hour(bench).await,
    }
}
