//! The program `outbox`: the operator's verbs and the console.
//!
//! **This crate is internal, and any release may change it.** The package `outbox-admin` installs
//! the program.
//!
//! It reads the same settings as the functions. An answer goes to standard output, and everything
//! else to standard error. It ends with one of four exit codes, and an error is one sentence.
//!
//! # Where the rules are
//!
//! ```text
//! args.rs                  the verbs and their help; verbs/ has a module for each
//! args/globals.rs          which verbs take --via and --source
//! exit.rs                  the exit codes (all_sources/summary.rs: for all sources at once)
//! backend.rs               runs a request here, or in the admin function
//! backend/erase/place.rs   which S3 locations an erasure may change
//! archive.rs               a source's folders in S3, and which outbox an object belongs to
//! console/routes.rs        what the console's user may run
//! ui/problems.js           the console's action for each problem
//! verbs/doctor.rs          the checks of doctor that call AWS
//! verbs/enqueue/chunks.rs  where the transactions of an enqueued file end
//! verbs/verify/alarms.rs   whether the alarms exist, and reach anybody
//! ```
//!
//! # What must stay true
//!
//! - Nothing in S3 is changed only because the database lists its location. A copy of the database
//!   lists the same locations.
//! - `discard --save` deletes a row only after its file is synced, and only if nothing has written
//!   to the row since it was read.
//! - A yes to a purge covers only the outboxes, the retention and the archive that were shown.
//! - A user's text never controls the terminal. Write through `Output`, `warn` or `ask`, which escape
//!   it.
//! - A verb's help lists no option that the verb always refuses.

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

use clap::FromArgMatches;
use futures_util::FutureExt;
use outbox_ops::Failure;

use crate::args::{Args, Verb, hints};
use crate::exit::Exit;
use crate::output::Output;
use crate::verbs::{
    bench, commit_order, doctor, enqueue, erase, give_up, health, list, manual, migrate, operation,
    pause, purge, relay, replay, settings, show, status, tail, verify,
};

pub use crate::args::VERB_GROUPS;

/// The verbs, their options and their help.
pub fn definition() -> clap::Command {
    args::with_grouped_help(args::program())
}

/// Runs the program with the process's arguments. `version` is what `--version` prints.
#[tokio::main(flavor = "current_thread")]
pub async fn run(version: &'static str) -> ExitCode {
    let program = definition().version(version);
    let matches = program.clone().try_get_matches().unwrap_or_else(|error| {
        let verb = std::env::args_os().skip(1).find_map(|word| program.find_subcommand(word));
        hints::improve(error, verb).exit()
    });
    let Args { output, via, source, verb } =
        Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let name = matches.subcommand_name().expect("clap requires a verb");
    let ended = execute(name, verb, via, source, Output(output)).await;
    let exit = ended.unwrap_or_else(|mut failure| {
        if let Some(verb) = program.find_subcommand(name).filter(|_| failure.code == "usage") {
            failure.message = hints::with_flags(failure.message, verb);
        }
        exit::report(&failure);
        failure.kind().into()
    });
    exit.into()
}

async fn execute(
    name: &str,
    verb: Verb,
    via: Option<String>,
    source: Option<String>,
    output: Output,
) -> Result<Exit, Failure> {
    let via = via::choose(name, &verb, via)?;
    let via = via.as_deref();
    source::choose(name, &verb, source, via.is_some())?;

    // These stop gracefully, with their own handlers.
    if !matches!(verb, Verb::Relay(_) | Verb::Bench(_) | Verb::Tail(_) | Verb::Enqueue(_))
        && std::process::id() == 1
    {
        signals::exit_at_signal()?;
    }

    // One future with all verbs in it would be slow to compile: see `backend.rs`.
    let work = match verb {
        Verb::Migrate(ref args) => migrate::run(args, via, output).boxed_local(),
        Verb::Enqueue(args) => enqueue::run(args, output).boxed_local(),
        Verb::Relay(ref args) => relay::run(args, output).boxed_local(),
        Verb::Purge(ref args) => purge::run(args, output).boxed_local(),
        Verb::Doctor(args) => doctor::run(args, via, output).boxed_local(),
        Verb::Verify(ref args) => verify::run(args, output).boxed_local(),
        Verb::Status(args) => status::run(args, via, output).boxed_local(),
        Verb::Health(args) => return health::run(&args, output),
        Verb::List(args) => list::run(args, via, output).boxed_local(),
        Verb::Show(ref args) => show::run(args, via, output).boxed_local(),
        Verb::Tail(ref args) => tail::run(args, via, output).boxed_local(),
        Verb::Redrive(args) => operation::redrive(args, via, output).boxed_local(),
        Verb::Discard(args) => operation::discard(args, via, output).boxed_local(),
        Verb::Replay(args) => replay::run(*args, via, output).boxed_local(),
        Verb::Erase(args) => erase::run(*args, via, output).boxed_local(),
        Verb::GiveUp(args) => give_up::run(args, via, output).boxed_local(),
        Verb::Pause(args) => pause::pause(args, via, output).boxed_local(),
        Verb::Resume(args) => pause::resume(args, via, output).boxed_local(),
        Verb::CommitOrder(args) => commit_order::run(args, via, output).boxed_local(),
        Verb::Ui(args) => console::run(args, via).boxed_local(),
        Verb::Bench(ref args) => bench::run(args, output).boxed_local(),
        Verb::Settings { for_deploy: false } => return settings::run(output),
        Verb::Settings { for_deploy: true } => return settings::check(output),
        Verb::Completions(args) => return manual::completions(&args),
        Verb::Man(args) => return manual::pages(&args),
    };
    work.await
}
