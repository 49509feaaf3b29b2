//! `outbox bench`: what the database and the relay can do, measured in a schema of its own.
//!
//! ```text
//!   load.rs          what is sent through, its bounds, and what it costs the server
//!   rounds.rs        make the schema, fill, and take the time of both parts, in turns
//!     statements.rs    the database alone: claim and mark by the real statements
//!     null.rs          the relay with a publisher that accepts everything at once
//!   report.rs        medians, ratios, and their caveats
//! ```
//!
//! The schema is always dropped at the end, on a new connection if necessary.

mod load;
mod null;
mod progress;
mod report;
mod rounds;
mod statements;

use std::io::{self, Write};
use std::time::Duration;

use load::{BenchLoad, size};
use outbox_ops::{Bench, BenchServer, Failure, LeftOver};
use outbox_runtime::advice::Command;
use outbox_runtime::connect_directly;
use outbox_runtime::settings::SourceRole;
use outbox_sources::run_failure;
use outbox_store::Store;
use progress::BenchProgress;
use report::BenchReport;
use rounds::{BenchError, BenchSetup};

use crate::args;
use crate::context::Context;
use crate::exit::Exit;
use crate::output::Output;
use crate::prompt::{ask, can_ask};
use crate::signals::stop_at_signal;

/// The time limit for dropping the schema, which first waits for any abandoned statement.
const REMOVE_WITHIN: Duration = Duration::from_mins(1);

pub(crate) async fn run(args: &args::BenchArgs, output: Output) -> Result<Exit, Failure> {
    let context = Context { role: None, ..Context::open(SourceRole::Owner).await? };
    let load = BenchLoad::new(args, &context.settings.relay.policy)?;
    if !args.yes && !can_ask() {
        return Err(Failure::usage(format!(
            "not a terminal: pass --yes to confirm. The bench {}",
            load.cost()
        )));
    }
    let client = connect_directly(&context.settings.database).await?;
    let failed = |error: outbox_store::Error| context.store_failure(&error);
    let mut bench = Bench::new(client).await.map_err(failed)?;
    let server = bench.server().await.map_err(failed)?;
    check(&server)?;
    let left_over = bench.left_over().await.map_err(failed)?;
    report_left_over(&left_over);
    if !args.yes && !ask(&format!("The bench {}. Continue?", load.cost()))? {
        return Err(Failure::problem("nothing was measured"));
    }

    // From here on a signal must not end the process by itself.
    let stop = stop_at_signal()?;
    let pool = outbox_runtime::pool(&context.settings.database)?;
    let store = Store::new(pool, bench.schema().clone());
    let policy = load.policy(&context.settings.relay.policy);
    let progress = BenchProgress::new(4 * u64::from(load.rounds) * u64::from(load.messages));
    let bed = BenchSetup {
        bench: &mut bench,
        store,
        load,
        policy,
        stop: &stop,
        progress: progress.clone(),
    };
    let measured = bed.measure().await;
    progress.end();
    let removed = remove(&context, &mut bench).await;
    let measured = measured.map_err(|ended| {
        let failure = failure(&context, &load, &ended);
        match &removed {
            Ok(()) => failure.and(&format!("the schema {} was dropped", bench.schema().name())),
            Err(still_there) => failure.and(&still_there.message),
        }
    })?;
    removed?;

    let report = BenchReport::new(server, &load, &measured, left_over);
    output.show(&report, || report.text())?;
    Ok(Exit::Ok)
}

/// Refuses now what would fail later with a less helpful error.
fn check(server: &BenchServer) -> Result<(), Failure> {
    if !server.takes_writes {
        return Err(Failure::problem(outbox_store::Error::ReadOnly.to_string()));
    }
    if !server.may_create {
        let grant = &server.grant_create;
        return Err(Failure::problem(format!(
            "this login needs CREATE on the database. Have the owner run {grant}"
        )));
    }
    if !server.missing_roles.is_empty() && !server.may_create_roles {
        let create: Vec<_> =
            server.missing_roles.iter().map(|role| format!("CREATE ROLE {role} NOLOGIN")).collect();
        return Err(Failure::problem(format!(
            "the outbox roles don't exist, and this login can't create them. Run {} \
             first, or have an administrator run {}",
            Command::new("migrate"),
            create.join("; ")
        )));
    }
    Ok(())
}

/// Names the schemas that killed benches have left, so that the operator can drop them.
fn report_left_over(left_over: &[LeftOver]) {
    for LeftOver { name, bytes, drop_statement } in left_over {
        let bytes = size(*bytes);
        // A closed standard error is no failure.
        _ = writeln!(
            io::stderr(),
            "a killed bench left the schema {name} behind ({bytes}); drop it with {drop_statement}"
        );
    }
}

/// Drops the schema, and tries again on a new connection if the first one is lost.
async fn remove(context: &Context, bench: &mut Bench) -> Result<(), Failure> {
    let within = |removed| tokio::time::timeout(REMOVE_WITHIN, removed);
    if let Ok(Ok(())) = within(bench.remove()).await {
        return Ok(());
    }

    let again = async {
        let client = connect_directly(&context.settings.database).await?;
        let again = async {
            bench.reconnect(client).await?;
            bench.remove().await
        };
        again.await.map_err(|error| context.store_failure(&error))
    };
    let removed = match tokio::time::timeout(REMOVE_WITHIN, again).await {
        Ok(removed) => removed,
        Err(_) => Err(Failure::problem("the database does not answer")),
    };

    removed.map_err(|failure| {
        let still_there = format!(
            "the schema {} may still exist: drop it with {}",
            bench.schema().name(),
            bench.drop_statement()
        );
        failure.and(&still_there)
    })
}

/// Explains why the bench ended early.
fn failure(context: &Context, load: &BenchLoad, ended: &BenchError) -> Failure {
    match ended {
        BenchError::Store(error) => context.store_failure(error),
        BenchError::Relay(error) => run_failure(&context.settings.database, &context.schema, error),
        BenchError::Stopped => Failure::problem("stopped by a signal, so there are no results"),
        BenchError::Incomplete { dispatched, what } => Failure::problem(format!(
            "{what} dispatched only {dispatched} of {} messages, so there are no results",
            load.messages
        )),
    }
}
