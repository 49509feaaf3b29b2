//! The program `outbox`: the operator's verbs and the console.
//!
//! **This crate is internal, and any release may change it.** The package `outbox-admin` installs the program.
//!
//! It reads the same settings as the functions. An answer goes to standard output, and everything else to standard error. It
//! ends with one of four exit codes, and an error is one sentence.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod all_sources;
mod archive;
mod args;
mod backend;
mod colour;
mod console;
mod context;
mod exit;
mod output;
mod prompt;
mod signals;
mod source;
mod verbs;
mod via;
mod wake;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use outbox_ops::Failure;

use crate::args::{Args, Verb};
use crate::exit::Exit;
use crate::output::Output;
use crate::verbs::{
    bench, commit_order, doctor, enqueue, erase, health, list, manual, migrate, operation, pause,
    purge, relay, replay, settings, show, status, tail, verify,
};

pub use crate::args::VERB_GROUPS;

/// The verbs, their options and their help.
pub fn definition() -> clap::Command {
    args::with_grouped_help(Args::command())
}

/// Runs the program with the process's arguments. `version` is what `--version` prints.
#[tokio::main(flavor = "current_thread")]
pub async fn run(version: &'static str) -> ExitCode {
    let matches = definition().version(version).get_matches();
    let Args { output, via, source, verb } =
        Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let exit =
        Box::pin(carry_out(verb, via, source, Output(output))).await.unwrap_or_else(|failure| {
            exit::report(&failure);
            failure.kind().into()
        });
    exit.into()
}

async fn carry_out(
    verb: Verb,
    via: Option<String>,
    source: Option<String>,
    output: Output,
) -> Result<Exit, Failure> {
    let via = via::choose(&verb, via)?;
    let via = via.as_deref();
    source::choose(&verb, source, via.is_some())?;
    // These stop gracefully, with their own handlers.
    if !matches!(verb, Verb::Relay(_) | Verb::Bench(_) | Verb::Tail(_) | Verb::Enqueue(_))
        && std::process::id() == 1
    {
        signals::exit_at_signal()?;
    }
    match verb {
        Verb::Migrate(args) => migrate::run(&args, via, output).await,
        Verb::Enqueue(args) => Box::pin(enqueue::run(args, output)).await,
        Verb::Relay(args) => Box::pin(relay::run(&args, output)).await,
        Verb::Purge(args) => purge::run(&args, output).await,
        Verb::Doctor(args) => doctor::run(args, via, output).await,
        Verb::Verify(args) => verify::run(&args, output).await,
        Verb::Status(args) => status::run(args, via, output).await,
        Verb::Health(args) => health::run(&args, output),
        Verb::List(args) => list::run(args, via, output).await,
        Verb::Show(args) => show::run(&args, via, output).await,
        Verb::Tail(args) => tail::run(&args, via, output).await,
        Verb::Redrive(args) => operation::redrive(args, via, output).await,
        Verb::Discard(args) => operation::discard(args, via, output).await,
        Verb::Replay(args) => replay::run(*args, via, output).await,
        Verb::Erase(args) => erase::run(*args, via, output).await,
        Verb::Pause(args) => pause::pause(args, via, output).await,
        Verb::Resume(args) => pause::resume(args, via, output).await,
        Verb::CommitOrder(args) => commit_order::run(args, via, output).await,
        Verb::Ui(args) => console::run(args, via).await,
        Verb::Bench(args) => bench::run(&args, output).await,
        Verb::Settings { for_deploy: false } => settings::run(output),
        Verb::Settings { for_deploy: true } => settings::check(output),
        Verb::Completions(args) => manual::completions(&args),
        Verb::Man(args) => manual::pages(&args),
    }
}
