//! `make demo`: follows one order from its commit to its invoice, and then shows what happens
//! when things go wrong.
//!
//! It uses no mocks. The CLI installs the schema, the real functions run under Lambda's runtime
//! protocol, and the messages travel through the local stack's SQS and SNS. The demo checks every
//! result that it prints, and exits with status 1 at the first wrong one.
//!
//! [`run_steps`] lists the steps, whose code is in `steps`. Each run gives its resources unique
//! names and removes them at the end, so two demos can run at once.

mod console;
mod consumer;
mod database;
mod lambda;
mod operator;
mod order_service;
mod programs;
mod queues;
mod stage;
mod steps;

use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow};
use thiserror::Error;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use crate::console::Console;
use crate::operator::Operator;
use crate::stage::{Scratch, Stage};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let mut console = Console::new();
    let result = match Scratch::new().await {
        Ok(scratch) => run_and_clean_up(&scratch, &mut console).await,
        Err(error) => Err(error),
    };
    match result {
        Ok(()) => console.close(),
        Err(error) => console.fail(&error),
    }
}

/// Runs the demo. Then it always stops the processes, and removes the database, queues and topic.
async fn run_and_clean_up(scratch: &Scratch, console: &mut Console) -> Result<()> {
    let result = run_until_stopped(scratch, console).await;
    // Ctrl-C is ignored from here on, so the cleanup needs a timeout.
    let cleared = timeout(Duration::from_secs(20), scratch.clear()).await;
    let cleared = cleared.unwrap_or_else(|_| Err(anyhow!("timed out after 20 s")));
    match &result {
        Err(error) if !error.is::<Stopped>() => {
            if let Some(logs) = scratch.logs.kept() {
                console.note(&format!("logs of this run: {logs}"));
            }
        }
        _ => scratch.logs.close(),
    }
    match (result, cleared) {
        (Err(error), Err(left)) => Err(anyhow!("{error:#}\ncleanup failed too: {left:#}")),
        (Err(error), Ok(())) if error.is::<Stopped>() => {
            Err(anyhow!("{error}; the demo's database and queues were removed"))
        }
        (result, cleared) => result.and(cleared),
    }
}

async fn run_until_stopped(scratch: &Scratch, console: &mut Console) -> Result<()> {
    let mut stopped = pin!(stopped());
    let result = tokio::select! {
        stopped = &mut stopped => return Err(stopped.into()),
        result = run_steps(scratch, console) => result,
    };
    // A Ctrl-C stops the children too, and one of them may be seen to end first.
    let grace = Duration::from_millis(100);
    let mut arguments = std::env::args().skip(1);
    match result {
        Ok(operator) if arguments.next().as_deref() == Some("--ui") => tokio::select! {
            _ = &mut stopped => Ok(()),
            failed = operator.serve_ui(arguments) => timeout(grace, stopped).await.map_or(failed, |_| Ok(())),
        },
        Ok(_) => Ok(()),
        Err(error) => Err(timeout(grace, stopped).await.map_or(error, Into::into)),
    }
}

async fn run_steps(scratch: &Scratch, console: &mut Console) -> Result<Operator> {
    let mut stage = Stage::set(scratch, console).await?;
    console.title("One order, from its commit to its invoice");
    steps::first_order::gets_its_invoice(&mut stage, console).await?;

    console.title("A busy day, on which things go wrong");
    let orders = steps::orders::are_placed_with_their_events(&mut stage, console).await?;
    steps::orders::are_enqueued_once(&mut stage, &orders, console).await?;
    let waiting = steps::relay::publishes_what_is_due(&mut stage, console).await?;
    steps::relay::messages_arrive(&mut stage, &orders, console).await?;
    steps::dead_letter::is_redriven(&mut stage, &waiting, console).await?;
    steps::inbox::takes_copies_once(&mut stage, &orders, console).await?;
    steps::purge::deletes_what_is_old_and_sent(&mut stage, console).await?;
    Ok(stage.operator)
}

/// A signal has stopped the demo.
#[derive(Debug, Error)]
#[error("stopped by {0}")]
struct Stopped(&'static str);

async fn stopped() -> Stopped {
    let received = async |kind| match signal(kind) {
        Ok(mut signals) => signals.recv().await,
        // Without a handler, the signal ends the process as usual.
        Err(_) => std::future::pending().await,
    };
    tokio::select! {
        _ = received(SignalKind::interrupt()) => Stopped("Ctrl-C"),
        _ = received(SignalKind::terminate()) => Stopped("SIGTERM"),
        _ = received(SignalKind::hangup()) => Stopped("SIGHUP"),
    }
}
