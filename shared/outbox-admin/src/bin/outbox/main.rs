//! The program `outbox`: the operator's verbs on a command line.
//!
//! The database and everything else come from the same settings as the functions'. An answer goes to
//! standard output in the form asked for, everything else to standard error. However it ends, it ends
//! with one of four exit codes, and an error is one sentence.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod args;
mod aws;
mod backend;
mod bench;
mod colour;
mod context;
mod discard;
mod doctor;
mod drain;
mod engine;
mod enqueue;
mod exit;
mod health;
mod list;
mod manual;
mod migrate;
mod operation;
mod output;
mod pause;
mod purge;
mod redrive;
mod relay;
mod settings;
mod show;
mod status;
mod tail;
mod ui;
mod via;
mod wake;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};

use crate::args::{Args, Verb};
use crate::exit::{Exit, Failure};
use crate::output::Output;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    // The commit is added here, so that pages generated from `Args` don't change with it.
    let matches = Args::command().version(env!("OUTBOX_VERSION")).get_matches();
    let Args { output, via, verb } =
        Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    match carry_out(verb, via, Output(output)).await {
        Ok(exit) => exit.into(),
        Err(failure) => {
            failure.tell();
            failure.exit.into()
        }
    }
}

async fn carry_out(verb: Verb, via: Option<String>, output: Output) -> Result<Exit, Failure> {
    let via = via::choose(&verb, via)?;
    let via = via.as_deref();
    // These stop gracefully, with their own handlers.
    if !matches!(verb, Verb::Relay(_) | Verb::Bench(_) | Verb::Tail(_)) && std::process::id() == 1 {
        engine::exit_at_signal()?;
    }
    match verb {
        Verb::Migrate(args) => migrate::run(&args, via, output).await,
        Verb::Enqueue(args) => enqueue::run(args, output).await,
        Verb::Relay(args) => relay::run(&args, output).await,
        Verb::Purge(args) => purge::run(&args, output).await,
        Verb::Doctor(args) => doctor::run(args, via, output).await,
        Verb::Status(args) => status::run(&args, via, output).await,
        Verb::Health(args) => health::run(&args, output),
        Verb::List(args) => list::run(args, via, output).await,
        Verb::Show(args) => show::run(&args, via, output).await,
        Verb::Tail(args) => tail::run(&args, via, output).await,
        Verb::Redrive(args) => redrive::run(args, via, output).await,
        Verb::Discard(args) => discard::run(args, via, output).await,
        Verb::Pause(args) => pause::pause(args, via, output).await,
        Verb::Resume(args) => pause::resume(args, via, output).await,
        Verb::Ui(args) => ui::run(args, via).await,
        Verb::Bench(args) => bench::run(&args, output).await,
        Verb::Settings => settings::run(output),
        Verb::Completions(args) => manual::completions(&args),
        Verb::Man(args) => manual::pages(&args),
    }
}
