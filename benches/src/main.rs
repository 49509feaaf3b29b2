//! What the relay costs and how fast it is, against the limits of the database and of the wire, and against the design
//! that most would write. All of it in one run on one machine, for only ratios mean something there.
//!
//! ```text
//! make bench            everything, some 45 minutes          QUICK=1   the same with less data
//! ```
//!
//! Each part that is measured is a process of its own (`worker`), as is the endpoint (`null`), so that CPU and memory are
//! told apart.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program for people")]
#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "figures are told to three places"
)]

mod child;
mod cluster;
mod figures;
mod load;
mod null;
mod parts;
mod pgbench;
mod plot;
mod process;
mod producer;
mod report;
mod worker;

use std::path::PathBuf;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "bench", about = "Measures the relay against its limits, in one run")]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// The same shapes with less data: under ten minutes.
    #[arg(long)]
    quick: bool,
    /// Only these parts, such as `throughput` or `pinned`; the figures of the others stay as they are.
    #[arg(long, value_delimiter = ',', value_enum)]
    only: Vec<parts::Part>,
    /// Where the results and summary.json go.
    #[arg(long, default_value = "target/bench")]
    to: PathBuf,
    /// The page whose tables are written from them, with a plot beside it.
    #[arg(long)]
    page: Option<PathBuf>,
    /// A checkout of an earlier commit to compare with. Its `bench` must be built.
    #[arg(long)]
    baseline: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Command {
    /// A part that is measured; it tells its figures as JSON.
    #[command(hide = true)]
    Worker(worker::Args),
    /// The endpoint: it prints its address and takes whatever it is sent.
    #[command(hide = true)]
    Null,
    /// Installs the schema for the part `wake`.
    #[command(hide = true)]
    Migrate,
    /// Repeats the part `console` on a database that has `pg_stat_statements` and was filled by `console.sql`.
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
    let Args { command, quick, only, to, page, baseline } = Args::parse();
    match command {
        Some(Command::Worker(args)) => worker::run(args).await,
        Some(Command::Null) => null::serve().await,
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
        None => parts::run(quick, &only, &to, page.as_deref(), baseline.as_deref()).await,
    }
}
