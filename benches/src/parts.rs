//! The parts of the bench: what is run in turns with what, and which ratios are made of it.

mod baseline;
mod blocked;
pub(crate) mod console;
mod earlier;
mod enqueue;
mod history;
mod linger;
mod peers;
mod pinned;
mod purge;
mod relays;
mod start;
mod storage;
mod throughput;
mod wake;

use std::path::Path;

use clap::ValueEnum;

use crate::child;
use crate::cluster::Cluster;
use crate::figures::Results;
use crate::report;
use crate::worker::Figures;

/// A part, in the order in which they run and are told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    /// The relay, its two limits, pgbench, the naive design and the peers that are installed.
    Throughput,
    /// Disk and WAL per message, by payload size.
    Storage,
    /// Against an earlier commit, if one is given.
    Baseline,
    /// What `outbox.enqueue` adds to a transaction.
    Enqueue,
    /// Several relays at the same time.
    Relays,
    /// With a transaction that has been open all the while.
    Pinned,
    /// With many dispatched messages in the table.
    History,
    /// With a long group behind a message that fails.
    Blocked,
    /// Beside the purge.
    Purge,
    /// The console's commands on a large outbox.
    Console,
    /// How soon a message is out.
    Linger,
    /// How soon a message is out after a wake, with the template on an emulator.
    Wake,
    /// Cold start, size and memory of the function.
    Start,
}

/// What all parts share.
pub(crate) struct Bench {
    pub(crate) quick: bool,
    pub(crate) cluster: Cluster,
    pub(crate) endpoint: child::Endpoint,
}

impl Bench {
    /// A number of messages: the whole one, or that of the quick bench.
    pub(crate) fn size(&self, whole: u64, quick: u64) -> u64 {
        if self.quick { quick } else { whole }
    }

    /// Runs a worker on that database.
    pub(crate) async fn worker(
        &self,
        kind: &str,
        database: &str,
        n_messages: u64,
        further: &[&str],
    ) -> anyhow::Result<Figures> {
        let mut args = self.worker_args(kind, &self.cluster.url(database), n_messages);
        args.extend(further.iter().map(|&arg| arg.to_owned()));
        child::worker(None, &args).await
    }

    fn worker_args(&self, kind: &str, url: &str, n_messages: u64) -> Vec<String> {
        let (queue, n_messages) = (self.endpoint.queue_url(), n_messages.to_string());
        [kind, "--database", url, "--queue", &queue, "--messages", &n_messages]
            .map(str::to_owned)
            .into()
    }
}

/// Runs the parts and writes what they measured. Of the parts that are left out, what they measured last is told.
pub(crate) async fn run(
    quick: bool,
    only: &[Part],
    to: &Path,
    page: Option<&Path>,
    baseline: Option<&Path>,
) -> anyhow::Result<()> {
    std::fs::create_dir_all(to)?;
    let (cluster, endpoint) = (Cluster::start("replica").await?, child::Endpoint::start().await?);
    let bench = Bench { quick, cluster, endpoint };
    for &part in Part::value_variants().iter().filter(|part| only.is_empty() || only.contains(part))
    {
        eprintln!("bench: {part:?}");
        let mut results = match part {
            Part::Throughput => throughput::run(&bench).await?,
            Part::Storage => storage::run(&bench).await?,
            Part::Baseline => {
                let Some(checkout) = baseline else {
                    eprintln!("  skipped: pass BASELINE=COMMIT to make bench");
                    continue;
                };
                baseline::run(&bench, checkout).await?
            }
            Part::Enqueue => enqueue::run(&bench, baseline).await?,
            Part::Relays => relays::run(&bench).await?,
            Part::Pinned => pinned::run(&bench).await?,
            Part::History => history::run(&bench).await?,
            Part::Blocked => blocked::run(&bench).await?,
            Part::Purge => purge::run(&bench).await?,
            Part::Console => console::run(&bench).await?,
            Part::Linger => linger::run(&bench).await?,
            Part::Wake => wake::run(&bench).await?,
            Part::Start => start::run(&bench).await?,
        };
        (results.commit, results.quick) = (report::commit(), quick);
        for (name, value) in &results.summary {
            eprintln!("  {name} {value}");
        }
        std::fs::write(file(to, part), serde_json::to_vec_pretty(&results)?)?;
    }
    let measured =
        Part::value_variants().iter().filter_map(|&part| std::fs::read(file(to, part)).ok());
    let results = measured
        .map(|text| serde_json::from_slice::<Results>(&text))
        .collect::<Result<Vec<_>, _>>()?;
    report::summarize(to, &results)?;
    match page {
        Some(page) => report::write_page(page, &results),
        None => Ok(()),
    }
}

fn file(to: &Path, part: Part) -> std::path::PathBuf {
    to.join(format!("{part:?}.json").to_lowercase())
}
