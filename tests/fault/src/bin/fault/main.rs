//! Runs a fault campaign. The real relays, purge and operator commands work on a real Postgres and
//! a recording endpoint, while producers enqueue and faults are injected. Then `fault-check` checks
//! the recorded history.
//!
//! ```text
//! make fault                              two minutes, a fresh seed
//! make fault SEED=7 SECONDS=300           repeat a seed's faults, though timing varies
//! make fault SOURCES=1                    only a phase with many outboxes
//! ```
//!
//! `relays.rs` runs the relays, `producer.rs` the producers, `broker.rs` the endpoint,
//! `operator.rs` the operator and the purge, `canceller.rs` the cancels, `faults.rs` the faults,
//! `wakes.rs` the wake queue, and `catalogue.rs` the sources. `customer_support.rs` replays and
//! erases. `bookmark.rs` toggles the bookmark. `health.rs` polls `status` and `/readyz`. `log.rs`
//! writes the history.
//!
//! `damage.rs`, `doorbell.rs`, `switchover.rs`, `refusals.rs`, `staging.rs`, `freeze.rs` and
//! `outages.rs` are trials that run on separate servers.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool")]

mod bookmark;
mod broker;
mod canceller;
mod catalogue;
mod cluster;
mod customer_support;
mod damage;
mod destination;
mod doorbell;
mod event;
mod faults;
mod freeze;
mod health;
mod local;
mod log;
mod operator;
mod outages;
mod outbox;
mod phase;
mod producer;
mod refusals;
mod relays;
mod staging;
mod summary;
mod switchover;
mod wakes;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::ensure;
use clap::{Parser, ValueEnum};
use outbox_tests::ClockShift;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::broker::{Backend, Broker};
use crate::cluster::Cluster;
use crate::destination::Destination;
use crate::log::Log;
use crate::outbox::{Outbox, Outboxes};
use crate::phase::Phase;
use crate::producer::Work;
use crate::relays::Slot;
use crate::summary::Summary;
use crate::wakes::WakeQueue;
use crate::world::World;

/// The relays that can send. Half are Lambda functions, and half are services.
const RELAYS: usize = 4;

/// The number of producers for the mixed load. Each destination with commit order gets as many
/// again.
const PRODUCERS: u32 = 16;

/// With sources there are fewer, because each has a connection to every database.
const PRODUCERS_OF_SOURCES: u32 = 5;

/// Everything must be sent within this time after the last fault. An open breaker makes a trial
/// request at least once a minute.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(4);

#[derive(Parser)]
#[command(name = "fault", about = "Runs a seeded fault campaign and judges it")]
struct Args {
    /// The seed for all random choices. By default, a new one.
    #[arg(long)]
    seed: Option<u64>,
    /// How long producers produce and faults happen, in seconds.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(5..=86_400))]
    seconds: u64,
    /// Run until this many messages are committed, instead of for a fixed time.
    #[arg(long, conflicts_with = "seconds")]
    messages: Option<usize>,
    /// Run only a phase with sources. Without this, a campaign has one from 200 seconds on.
    #[arg(long, conflicts_with = "stack")]
    sources: bool,
    /// Also try switchovers, refused sessions, staging copies, freezes and outages, which takes
    /// over a minute. Without this, a campaign does from 120 seconds on.
    #[arg(long)]
    trials: bool,
    /// The service that receives the messages.
    #[arg(long, value_enum, default_value_t = Stack::Endpoint)]
    stack: Stack,
    /// Where the history and summary.json go.
    #[arg(long, default_value = "target/fault")]
    to: PathBuf,
    /// Only check the existing history again, for example after a change to the checker.
    #[arg(long)]
    again: bool,
    /// Accepted for older scripts. No page is written.
    #[arg(long, hide = true)]
    page: Option<PathBuf>,
}

impl Args {
    fn phases(&self) -> Vec<Phase> {
        if self.sources || self.messages.is_some() || self.stack == Stack::Localstack {
            return vec![Phase { has_sources: self.sources, seconds: self.seconds }];
        }
        Phase::share(self.seconds)
    }

    /// Whether the campaign is long enough to require full coverage.
    fn is_long(&self) -> bool {
        self.messages.is_some() || self.seconds >= summary::ENOUGH_SECONDS
    }

    fn has_trials(&self) -> bool {
        self.trials || self.is_long()
    }

    /// The variables that make `make fault` repeat these arguments.
    fn length(&self) -> String {
        let length = match self.messages {
            Some(messages) => format!("MESSAGES={messages}"),
            None => format!("SECONDS={}", self.seconds),
        };
        let length = if self.sources { length + " SOURCES=1" } else { length };
        let length = if self.trials { length + " TRIALS=1" } else { length };
        if self.stack == Stack::Localstack { length + " STACK=localstack" } else { length }
    }
}

/// The scripted endpoint can inject failures. `LocalStack` has an independent implementation of
/// SQS.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Stack {
    Endpoint,
    Localstack,
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    if args.again {
        return report(&Summary::again(&args.to)?, &args);
    }
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    println!(
        "seed {seed}, commit {}; make fault SEED={seed} {} repeats the same random choices",
        summary::commit(),
        args.length()
    );
    let began = Instant::now();
    for has_sources in [false, true] {
        _ = std::fs::remove_dir_all(phase::history(&args.to, has_sources));
    }
    let (mut counted, mut crashes) = (Value::Null, Vec::new());
    for phase in args.phases() {
        println!("a phase with {}", if phase.has_sources { "sources" } else { "one outbox" });
        let phase_began = Instant::now();
        let world = begin(seed, &args, phase).await?;
        let bookmark = tokio::spawn(bookmark::keep_toggling(Arc::clone(&world)));
        let damage = (args.is_long() && !phase.has_sources)
            .then(|| tokio::spawn(damage::run(world.rng("damage"), world.stop_load.clone())));
        let doorbell =
            (!phase.has_sources).then(|| tokio::spawn(doorbell::run(world.stop_load.clone())));
        run(&world, &args, phase, phase_began).await?;
        write(&world).await?;
        let n_transactions = world.n_transactions.load(Ordering::Relaxed);
        summary::add(
            &mut counted,
            json!({ "transactions": n_transactions, "wakes": world.wakes.counts() }),
        );
        let n_wrong = world.n_wrong_bookmarks.load(Ordering::Relaxed);
        let name = summary::BOOKMARKS[usize::from(phase.has_sources)];
        summary::add(&mut counted, json!({ name: bookmark.await?, "wrong_bookmarks": n_wrong }));
        if let Some(damage) = damage {
            match damage.await? {
                Ok(figures) => summary::add(&mut counted, figures),
                Err(error) => {
                    println!("a trial with a damaged bookmark failed: {error:#}");
                    summary::add(&mut counted, json!({ "failed_damage_trials": 1 }));
                }
            }
        }
        if let Some(doorbell) = doorbell {
            let tried = doorbell.await?.unwrap_or_else(|error| {
                println!("a trial of the doorbell failed: {error:#}");
                json!({ "failed": 1 })
            });
            summary::add(&mut counted, json!({ "doorbell": tried }));
        }
        crashes.append(&mut world.crashes.lock().unwrap_or_else(PoisonError::into_inner));
    }
    // The checker is a separate program that sees only the history's files.
    let verdict = report(&Summary::new(seed, began.elapsed(), counted, &args.to)?, &args)?;
    ensure!(crashes.is_empty(), "relays crashed or trials failed: {crashes:#?}");
    Ok(verdict)
}

fn report(summary: &Summary, args: &Args) -> anyhow::Result<ExitCode> {
    summary.write(&args.to)?;
    summary.print();
    let is_long = args.is_long();
    summary.ensure_enough(is_long)?;
    if summary.number("rounds_with_sources") > 0 {
        summary.ensure_sources()?;
    }
    if summary.number("rounds") > summary.number("rounds_with_sources") {
        summary.ensure_doorbell()?;
    }
    if args.has_trials() {
        summary.ensure_trials()?;
    }
    if is_long {
        summary.ensure_bookmarks()?;
    }
    if is_long && args.stack == Stack::Endpoint {
        summary.ensure_in_each_phase()?;
    }
    // Spread over many sources, no group is sure to be busy.
    if is_long && args.stack == Stack::Endpoint && !args.sources {
        summary.ensure_busy_groups()?;
    }
    if args.page.is_some() {
        println!("no page is written: the figures are in {}/summary.json", args.to.display());
    }
    Ok(if summary.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn begin(
    seed: u64,
    args: &Args,
    Phase { has_sources, .. }: Phase,
) -> anyhow::Result<Arc<World>> {
    let log = Arc::new(Log::begin(&phase::history(&args.to, has_sources))?);
    let cluster = Cluster::start(databases(has_sources)).await?;
    let (destinations, max_backlog, broker) = match args.stack {
        Stack::Endpoint => {
            (&destination::ALL[..], 15_000, Broker::scripted(seed, Arc::clone(&log)))
        }
        // LocalStack handles only about fifty requests a second.
        Stack::Localstack => {
            (&destination::LOCAL[..], 500, Broker::local(&destination::LOCAL).await)
        }
    };
    let mut slots = Vec::new();
    for number in 0..RELAYS {
        let is_function = number % 2 == 1;
        let slot = Slot::new(number, is_function, cluster.port, &broker.url()).await;
        slots.push(Arc::new(slot));
    }
    let world = World {
        seed,
        log,
        cluster,
        has_sources,
        outboxes: Outboxes::default(),
        broker,
        wakes: Arc::new(WakeQueue::new(seed)),
        destinations,
        max_backlog,
        slots,
        clock: ClockShift::build().await,
        crashes: Mutex::default(),
        n_wrong_bookmarks: AtomicUsize::new(0),
        n_committed: AtomicUsize::new(0),
        n_transactions: AtomicU64::new(0),
        backlog: AtomicUsize::new(0),
        stop_load: CancellationToken::new(),
        shutdown: CancellationToken::new(),
    };
    if has_sources {
        catalogue::fill(&world).await?;
    } else {
        let outbox = Outbox::single();
        outbox.install(&world.cluster, destinations).await?;
        world.outboxes.open(outbox);
    }
    Ok(Arc::new(world))
}

/// Runs load and faults for the phase's length. Then waits, without faults, until everything is
/// sent.
async fn run(world: &Arc<World>, args: &Args, phase: Phase, began: Instant) -> anyhow::Result<()> {
    let mut parts = JoinSet::new();
    let mut ending = JoinSet::new();
    for slot in &world.slots {
        parts.spawn(relays::keep_running(Arc::clone(world), Arc::clone(slot)));
    }
    // One more service never reaches the endpoint. It isn't among the victims of random faults,
    // because their end would open its route.
    let slot = Slot::new(RELAYS, false, world.cluster.port, &world.broker.url()).await;
    parts.spawn(relays::keep_running(Arc::clone(world), Arc::new(slot.without_route())));
    if let Backend::Local(_) = &world.broker.backend {
        for destination in world.destinations {
            parts.spawn(receive(Arc::clone(world), destination));
        }
    }
    parts.spawn(wakes::wake_after_commits(Arc::clone(world)));
    parts.spawn(heartbeat(Arc::clone(world)));
    parts.spawn(operator::watch(Arc::clone(world)));
    parts.spawn(operator::handle_dead_messages(Arc::clone(world)));
    parts.spawn(health::watch_status(Arc::clone(world)));
    parts.spawn(operator::purge(Arc::clone(world)));
    if phase.has_sources {
        parts.spawn(catalogue::change(Arc::clone(world)));
    }
    for number in 0..if phase.has_sources { PRODUCERS_OF_SOURCES } else { PRODUCERS } {
        ending.spawn(producer::produce(Arc::clone(world), number, Work::Mixed));
        for destination in world.destinations.iter().filter(|it| it.has_commit_order()) {
            ending.spawn(producer::produce(Arc::clone(world), number, Work::Racing(destination)));
        }
    }
    ending.spawn(canceller::cancel(Arc::clone(world)));
    ending.spawn(customer_support::replay_and_erase(Arc::clone(world)));
    ending.spawn(faults::inject(Arc::clone(world)));
    let trials = start_trials(world, args, phase);

    let mut reported_at = Instant::now();
    loop {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let n_committed = world.n_committed.load(Ordering::Relaxed);
        let is_enough = match args.messages {
            Some(n_messages) => n_committed >= n_messages,
            None => began.elapsed() >= Duration::from_secs(phase.seconds),
        };
        if reported_at.elapsed() > Duration::from_secs(10) {
            reported_at = Instant::now();
            progress(world, began);
        }
        if is_enough {
            break;
        }
    }
    world.stop_load.cancel();
    while let Some(ended) = ending.join_next().await {
        ended?;
    }
    world.broker.responder.stop_failing();
    for outbox in world.outboxes.all() {
        for destination in world.destinations {
            faults::resume(world, &outbox, destination.name).await;
        }
    }
    println!("no more faults; the backlog must be sent within {SETTLE_TIMEOUT:?}");
    settle(world).await;
    trials.join_all().await;
    progress(world, began);
    world.shutdown.cancel();
    while let Some(ended) = parts.join_next().await {
        ended?;
    }
    Ok(())
}

/// Each phase has switchovers, and the first has the other trials.
fn start_trials(world: &Arc<World>, args: &Args, phase: Phase) -> JoinSet<()> {
    let mut trials = JoinSet::new();
    if args.has_trials() {
        let switchovers = switchover::run(Arc::clone(world));
        trials.spawn(Arc::clone(world).try_beside("switchovers", switchovers));
        if phase == args.phases()[0] {
            let refusing = refusals::run(Arc::clone(world));
            trials.spawn(Arc::clone(world).try_beside("refused sessions", refusing));
            let copies = staging::run(Arc::clone(world));
            trials.spawn(Arc::clone(world).try_beside("staging copies", copies));
            trials.spawn(Arc::clone(world).try_beside("freezes", freeze::run()));
            let outages = outages::run(world.rng("outages"));
            trials.spawn(Arc::clone(world).try_beside("outages", outages));
        }
    }
    trials
}

/// Records heartbeats. A gap shows the checker that the whole machine was suspended.
async fn heartbeat(world: Arc<World>) {
    while !world.shutdown.is_cancelled() {
        world.log.heartbeat();
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

async fn receive(world: Arc<World>, destination: &'static Destination) {
    if let Backend::Local(local) = &world.broker.backend {
        local.receive(&world, destination).await;
    }
}

fn progress(world: &World, began: Instant) {
    println!(
        "{:>6.0} s  {:>9} committed  {:>9} accepted  {:>6} waiting  {:>6} faults",
        began.elapsed().as_secs_f64(),
        world.n_committed.load(Ordering::Relaxed),
        world.broker.responder.n_accepted.load(Ordering::Relaxed),
        world.backlog.load(Ordering::Relaxed),
        world.log.n_faults(),
    );
}

/// Waits until no message needs a relay or the operator, or until the timeout.
async fn settle(world: &World) {
    let began = Instant::now();
    while began.elapsed() < SETTLE_TIMEOUT {
        let is_clear = operator::is_settled(world).await.unwrap_or(false);
        if is_clear {
            return;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Completes the history with the databases' journals and tables.
async fn write(world: &World) -> anyhow::Result<()> {
    if let Backend::Local(local) = &world.broker.backend {
        local.write(world);
    }
    world.log.flush()?;
    let journal = "SELECT (extract(epoch FROM at) * 1000000)::bigint, message_id, destination, change, who, was_leased,
                          is_leased, coalesce(broker_message_id, ''), coalesce(error_code, ''),
                          coalesce((extract(epoch FROM lease_left) * 1000000)::bigint, 0),
                          coalesce(claim_token::text, '')
                   FROM fault.journal ORDER BY number";
    let table = "SELECT '{prefix}' || s.message_id, CASE WHEN m.payload IS NULL THEN 'no_payload' ELSE s.status END
                 FROM outbox.message_status AS s JOIN outbox.message AS m USING (id)";
    let bookings =
        "SELECT transaction, (extract(epoch FROM pg_xact_commit_timestamp(xmin)) * 1000000)::bigint
                    FROM fault.booking";
    let replayed = "SELECT (extract(epoch FROM at) * 1000000)::bigint, message_id,
                           payload::json ->> 'transaction', payload::json ->> 'place'
                    FROM fault.replayed";
    let outboxes = world.outboxes.all();
    let target = |destination: &Destination, source: &str| world.broker.target(destination, source);
    destination::write(world.destinations, &outboxes, target, &world.log)?;
    let in_databases = |sql: &str| -> Vec<_> {
        databases(world.has_sources).iter().map(|&database| (database, sql.to_owned())).collect()
    };
    let tables = outboxes
        .iter()
        .map(|it| (it.database, it.sql(table).replace("{prefix}", &it.qualified(""))));
    for (name, queries) in [
        ("journal", in_databases(journal)),
        ("table", tables.collect()),
        ("replayed", in_databases(replayed)),
        ("bookings", in_databases(bookings)),
    ] {
        let file = world.log.directory.join(name).with_extension("tsv");
        summary::copy(&world.cluster, queries, &file).await?;
    }
    Ok(())
}

fn databases(has_sources: bool) -> &'static [&'static str] {
    if has_sources { &outbox::DATABASES } else { &[cluster::MAIN] }
}
