//! Measures the relay, and other systems that do its job, in one run on one machine. It writes each
//! part's tables to target/bench, and to the pages that publish them.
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

mod cluster;
mod endpoint;
mod figures;
mod link;
mod load;
mod machine;
mod numbers;
mod part;
mod parts;
mod peers;
mod pgbench;
mod pooler;
mod process;
mod programs;
mod report;
mod rounds;
mod spread;
mod table;
mod traffic;
mod wake;

use clap::{Parser, Subcommand};

/// The senders for `PgQ` and the poller are this program, so it has the relay's allocator.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(name = "bench", about = "Measures the relay and its peers, in one run")]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    options: parts::Options,
}

#[derive(Subcommand)]
enum Command {
    /// The peer `PgQ`.
    #[command(hide = true)]
    Pgq(peers::Args),
    /// The textbook poller.
    #[command(hide = true)]
    Poller(peers::Args),
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Args { command, options } = Args::parse();
    match command {
        Some(Command::Pgq(args)) => peers::pgq::run(args).await,
        Some(Command::Poller(args)) => peers::poller::run(args).await,
        None => parts::run(&options).await,
    }
}
