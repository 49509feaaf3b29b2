//! Measures the relay, and other systems that do its job, in one run on one machine. It writes each
//! part's table to target/bench, and the published ones also to docs/reference/performance.md. From
//! those, benches/overview.py writes the comparison with peers.
//!
//! ```text
//! make bench         every part but the hour      QUICK=1   the same with less data
//! make bench ONLY=hour    an hour under one open snapshot
//! ```
//!
//! The program that is measured is always a process of its own, so that its CPU time and memory can
//! be read.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool")]
#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "figures are rounded to three decimal places"
)]

mod child;
mod cluster;
mod endpoint;
mod figures;
mod link;
mod load;
mod part;
mod parts;
mod peers;
mod pgbench;
mod plot;
mod pooler;
mod process;
mod producer;
mod programs;
mod report;
mod traffic;
mod worker;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "bench", about = "Measures the relay against its limits, in one run")]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    options: parts::Options,
}

#[derive(Subcommand)]
enum Command {
    /// Runs one measured workload, and prints its figures as JSON.
    #[command(hide = true)]
    Worker(worker::Args),
    /// The peer `PgQ`.
    #[command(hide = true)]
    Pgq(peers::Args),
    /// The textbook poller.
    #[command(hide = true)]
    Poller(peers::Args),
    /// Installs the schema for the part `wake`.
    #[command(hide = true)]
    Migrate,
    /// Repeats the part `console` on a database that has `pg_stat_statements` and was filled by
    /// `console.sql`.
    Console { url: String },
    /// Commits 1,000 messages a second for the part `wake`.
    #[command(hide = true)]
    Produce {
        seconds: u64,
        #[arg(long)]
        wake_queue: Option<String>,
    },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Args { command, options } = Args::parse();
    match command {
        Some(Command::Worker(args)) => worker::run(args).await,
        Some(Command::Pgq(args)) => peers::pgq::run(args).await,
        Some(Command::Poller(args)) => peers::poller::run(args).await,
        Some(Command::Migrate) => producer::migrate().await,
        Some(Command::Console { url }) => {
            let results = parts::console::measure(&url).await?;
            for row in std::iter::once(results.head).chain(results.rows) {
                println!("{}", row.join("\t"));
            }
            Ok(())
        }
        Some(Command::Produce { seconds, wake_queue }) => {
            producer::produce(seconds, wake_queue).await
        }
        None => parts::run(&options).await,
    }
}
