//! `outbox relay`: the engine of the relay function as a process of its own.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use outbox_engine::{Error, FullReport};
use outbox_ops::{Failure, address};
use outbox_runtime::{Program, describe};
use tokio_util::sync::CancellationToken;
use tracing::level_filters::LevelFilter;

use crate::args::Relay;
use crate::aws::{may_pass, own_fault};
use crate::context::Context;
use crate::exit::Exit;
use crate::output::Output;
use crate::service::drain::drain;
use crate::service::engine::{Engine, engine, run_failure, wait};
use crate::service::health::{self, Heartbeat};
use crate::signals::stop_at_signal;

/// A run is stopped after this, so that there is a report a minute.
const RUN: Duration = Duration::from_mins(1);

/// Destinations that the first line names.
const MOST_NAMED: usize = 20;

/// Between tries while the database is away; the pause doubles from the first to the last.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(30);

pub(crate) async fn run(args: &Relay, output: Output) -> Result<Exit, Failure> {
    let level = if args.until_drained { LevelFilter::ERROR } else { LevelFilter::INFO };
    let context = Context::new(Program::Relay, level)?;
    let stop = stop_at_signal()?;
    match (args.until_drained, context.settings.relay.enabled) {
        (true, true) => drain(&context, &stop, output).await,
        (true, false) => Err(Failure::problem("nothing is sent, because OUTBOX_ENABLED is false")),
        (false, true) => serve(&context, args.health_port, &stop).await,
        (false, false) => {
            tracing::warn!("nothing is sent, because OUTBOX_ENABLED is false");
            if let Some(port) = args.health_port {
                health::listen(port, || "disabled")?;
            }
            stop.cancelled().await;
            Ok(Exit::Ok)
        }
    }
}

/// Runs again and again until stopped, whether the database is there or not.
async fn serve(
    context: &Context,
    health_port: Option<u16>,
    stop: &CancellationToken,
) -> Result<Exit, Failure> {
    let store = context.store()?;
    let heartbeat = Heartbeat::new(context.settings.relay.policy.lease);
    if let Some(port) = health_port {
        let heartbeat = heartbeat.clone();
        health::listen(port, move || heartbeat.state(Instant::now()))?;
    }
    // Fetching AWS credentials can hang.
    let engine = tokio::select! {
        engine = engine(context, store.clone(), RUN, ProgressBar::hidden()) => engine?,
        () = stop.cancelled() => return Ok(Exit::Ok),
    };
    log_start(context);
    if health_port.is_some() {
        tokio::spawn(heartbeat.clone().wait_for_database(store));
    }
    let mut pause = FIRST_PAUSE;
    while !stop.is_cancelled() {
        heartbeat.beat(Instant::now());
        let (failure, may_pass) = match run_for_a_minute(&engine, stop).await {
            Ok(FullReport { own_fault: None, .. }) => {
                pause = FIRST_PAUSE;
                continue;
            }
            Ok(FullReport { own_fault: Some(fault), .. }) => {
                (own_fault(&fault).await, may_pass(&fault))
            }
            Err(error) => (run_failure(context, &error), is_away(context, &error)),
        };
        if !may_pass {
            return Err(failure);
        }
        let error = failure.message;
        tracing::warn!(error, pause_seconds = pause.as_secs(), "run failed, retrying");
        wait(pause, stop).await;
        pause = (pause * 2).min(LAST_PAUSE);
    }
    Ok(Exit::Ok)
}

/// Says what is relayed, where to and how often: the settings come from many places.
fn log_start(context: &Context) {
    let relay = &context.settings.relay;
    let mut to: Vec<String> = relay
        .destinations
        .iter()
        .map(|it| format!("{} -> {}", it.name, address(&it.target)))
        .collect();
    let n_more = to.len().saturating_sub(MOST_NAMED);
    to.truncate(MOST_NAMED);
    to.extend((n_more > 0).then(|| format!("{n_more} more")));
    tracing::info!(
        database = %context.settings.database,
        schema = %context.settings.schema,
        destinations = %to.join(", "),
        poll_ms = u64::try_from(relay.policy.poll.as_millis()).unwrap_or(u64::MAX),
        "relay started"
    );
}

/// One run, which constant load would not let end by itself.
///
/// It is stopped and not given a deadline: that would cut off a claim about to be answered, whose messages
/// would then wait for their lease. What is in hand at a stop is marked or handed back.
async fn run_for_a_minute(engine: &Engine, stop: &CancellationToken) -> Result<FullReport, Error> {
    let stop = stop.child_token();
    let run = engine.run_for(RUN, None, &stop);
    tokio::pin!(run);
    tokio::select! {
        ended = &mut run => ended,
        () = tokio::time::sleep(RUN) => {
            stop.cancel();
            run.await
        }
    }
}

/// Whether the database may be back in a moment, without anybody changing anything.
fn is_away(context: &Context, error: &Error) -> bool {
    describe(&context.settings.database, error.store()).is_transient()
}
