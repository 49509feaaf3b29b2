//! The parts of the benchmark, and how they are run.

mod catch_up;
mod commit_order;
mod counts;
mod database_load;
mod earlier;
mod enqueue;
mod lambda;
mod live;
mod pinned;
mod storage;
mod system;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::ValueEnum;

use crate::cluster::{Cluster, LITTLE_WAL, NO_CHECKPOINTS};
use crate::endpoint::Endpoint;
use crate::figures::Results;
use crate::part::Part;
use crate::{machine, peers, report};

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
    /// Also write the tables into the pages of the checkout in the current folder.
    #[arg(long)]
    publish: bool,
    /// A checkout of an earlier commit to compare with. Its `outbox` and `relay` must be
    /// built. Comparisons go only into summary.json.
    #[arg(long)]
    baseline: Option<PathBuf>,
}

/// The options, server and endpoint that a part uses.
pub(crate) struct Bench {
    quick: bool,
    baseline: Option<PathBuf>,
    cluster: Cluster,
    /// It answers at once.
    endpoint: Endpoint,
}

impl Bench {
    /// Picks a number of messages, repetitions or seconds, for a full or a quick run.
    fn size(&self, whole: u64, quick: u64) -> u64 {
        if self.quick { quick } else { whole }
    }
}

/// Runs the parts and writes what they measured. A part that fails doesn't stop the others.
pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    if options.only.is_empty() && !options.quick {
        peers::require_all()?;
    }
    std::fs::create_dir_all(&options.to)?;
    let commit = report::commit();
    let (mut failed, mut warnings) = (Vec::new(), Vec::new());
    for part in options.parts() {
        eprintln!("bench: {}", part.name());
        let began = Instant::now();
        report::forget(&options.to, part)?;
        match Box::pin(measure(part, options)).await {
            Ok(results) => {
                for (name, value) in &results.summary {
                    eprintln!("  {name} {value}");
                }
                let results = Results { commit: commit.clone(), quick: options.quick, ..results };
                report::save(&options.to, part, &results)?;
                if options.publish {
                    report::publish(Path::new("."), part, &results)?;
                }
                if let Some(reason) = &results.unpublished {
                    warnings.push(format!("{} keeps its old table, because {reason}", part.name()));
                }
            }
            Err(error) => {
                eprintln!("  failed: {error:#}");
                failed.push(part.name());
            }
        }
        eprintln!("  took {} s", began.elapsed().as_secs());
    }
    for warning in warnings {
        eprintln!("bench: {warning}. Run it again on an idle machine.");
    }
    anyhow::ensure!(failed.is_empty(), "these parts failed: {}", failed.join(", "));
    Ok(())
}

impl Options {
    fn parts(&self) -> Vec<Part> {
        let is_wanted = |part: &Part| self.only.is_empty() || self.only.contains(part);
        Part::value_variants().iter().copied().filter(is_wanted).collect()
    }
}

/// Each part has a new server, so that the disk never holds the data of two.
async fn measure(part: Part, options: &Options) -> anyhow::Result<Results> {
    let settings = match part {
        Part::Counts => counts::SERVER,
        Part::Load => database_load::SERVER,
        Part::Pinned => LITTLE_WAL,
        Part::Lambda => lambda::SERVER,
        _ => NO_CHECKPOINTS,
    };
    let bench = &Bench {
        quick: options.quick,
        baseline: options.baseline.clone(),
        cluster: Cluster::start(settings).await,
        endpoint: Endpoint::start(Duration::ZERO)?,
    };
    let machine = machine::describe(&bench.cluster).await?;
    let results = match part {
        Part::Counts => counts::run(bench).await,
        Part::Lambda => lambda::run(bench).await,
        Part::LambdaPurge => lambda::purge::run(bench).await,
        Part::Live => live::run(bench).await,
        Part::CatchUp => catch_up::run(bench).await,
        Part::Load => database_load::run(bench).await,
        Part::Pinned => pinned::run(bench).await,
        Part::Enqueue => enqueue::run(bench).await,
        Part::CommitOrder => commit_order::run(bench).await,
        Part::Storage => storage::run(bench).await,
    };
    Ok(Results { machine, ..results? })
}
