//! A fault campaign: producers, relays, a purge and an operator at work, the real programs on a real Postgres and an
//! endpoint that records, while everything is done to them that happens to such a system. Then `fault-check` judges.
//!
//! ```text
//! make fault                              two minutes, a fresh seed
//! make fault SEED=7 SECONDS=300           what is drawn follows the seed; when it happens, the machine
//! make fault SOURCES=1                    only a round with many outboxes
//! ```
//!
//! `relays.rs` runs the relays, `producer.rs` the producers, `broker.rs` the endpoint, `operator.rs` operator and purge,
//! `canceller.rs` the cancels, `faults.rs` the faults, `wakes.rs` the wake queue, `catalogue.rs` the sources; `log.rs` writes the history.
//! `bookmark.rs` makes the bookmark come and go, and `damage.rs` damages that of another outbox. `support.rs` replays and erases.
//! `probes.rs` asks `status` and `/readyz`. `switchover.rs`, `refusals.rs`, `staging.rs` and `freeze.rs` are trials beside a round.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program for people")]

mod bookmark;
mod broker;
mod canceller;
mod catalogue;
mod cluster;
mod damage;
mod destination;
mod doorbell;
mod event;
mod faults;
mod freeze;
mod local;
mod log;
mod operator;
mod outbox;
mod probes;
mod producer;
mod refusals;
mod relays;
mod round;
mod staging;
mod summary;
mod support;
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

use crate::broker::{Broker, Taker};
use crate::cluster::Cluster;
use crate::destination::Destination;
use crate::log::Log;
use crate::outbox::{Outbox, Outboxes};
use crate::producer::Work;
use crate::relays::Slot;
use crate::round::Round;
use crate::summary::Summary;
use crate::wakes::WakeQueue;
use crate::world::World;

/// Every other one is the function, the others processes.
const RELAYS: usize = 4;

/// Of the ordinary mix, and again for each destination with commit order.
const PRODUCERS: u32 = 16;

/// With sources there are fewer, because each has a connection to every database.
const PRODUCERS_OF_SOURCES: u32 = 5;

/// How long after the last fault everything must be sent. A breaker probes once a minute at the least.
const TO_SETTLE: Duration = Duration::from_mins(4);

#[derive(Parser)]
#[command(name = "fault", about = "Runs a seeded fault campaign and judges it")]
struct Args {
    /// What everything is drawn from; a fresh one if left out.
    #[arg(long)]
    seed: Option<u64>,
    /// How long producers produce and faults happen, in seconds.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(5..=86_400))]
    seconds: u64,
    /// As long as it takes to commit so many messages, instead.
    #[arg(long, conflicts_with = "seconds")]
    messages: Option<usize>,
    /// Run only a round with sources. Without this, a campaign has one from 200 seconds on.
    #[arg(long, conflicts_with = "stack")]
    sources: bool,
    /// Also try switchovers, refused sessions, staging copies and freezes, which takes over a minute.
    /// Without this, a campaign does from 120 seconds on.
    #[arg(long)]
    trials: bool,
    /// Who takes the messages.
    #[arg(long, value_enum, default_value_t = Stack::Endpoint)]
    stack: Stack,
    /// Where the history and summary.json go.
    #[arg(long, default_value = "target/fault")]
    to: PathBuf,
    /// Judge the history that is there again, as after a change of the checker, and run nothing.
    #[arg(long)]
    again: bool,
    /// Accepted for older scripts. No page is written.
    #[arg(long, hide = true)]
    page: Option<PathBuf>,
}

impl Args {
    fn rounds(&self) -> Vec<Round> {
        if self.sources || self.messages.is_some() || self.stack == Stack::Localstack {
            return vec![Round { has_sources: self.sources, seconds: self.seconds }];
        }
        Round::share(self.seconds)
    }

    /// Whether the campaign must have had some of everything.
    fn is_long(&self) -> bool {
        self.messages.is_some() || self.seconds >= summary::ENOUGH_SECONDS
    }

    fn has_trials(&self) -> bool {
        self.trials || self.is_long()
    }

    /// How `make fault` is told the length and the stack.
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

/// Who takes the messages: one that fails in every way, or real queues, which show that a real service takes part in it all.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Stack {
    Endpoint,
    Localstack,
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    if args.again {
        return tell(&Summary::again(&args.to)?, &args);
    }
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    println!(
        "seed {seed}, commit {}; make fault SEED={seed} {} draws the same again, as far as it gets",
        summary::commit(),
        args.length()
    );
    let began = Instant::now();
    for has_sources in [false, true] {
        _ = std::fs::remove_dir_all(round::history(&args.to, has_sources));
    }
    let (mut counted, mut crashes) = (Value::Null, Vec::new());
    for round in args.rounds() {
        println!("a round with {}", if round.has_sources { "sources" } else { "one outbox" });
        let round_began = Instant::now();
        let world = begin(seed, &args, round).await?;
        let bookmark = tokio::spawn(bookmark::come_and_go(Arc::clone(&world)));
        let damage = (args.is_long() && !round.has_sources)
            .then(|| tokio::spawn(damage::run(world.rng("damage"), world.enough.clone())));
        let doorbell =
            (!round.has_sources).then(|| tokio::spawn(doorbell::run(world.enough.clone())));
        run(&world, &args, round, round_began).await?;
        write(&world).await?;
        let n_transactions = world.n_transactions.load(Ordering::Relaxed);
        summary::add(
            &mut counted,
            json!({ "transactions": n_transactions, "wakes": world.wakes.counts() }),
        );
        let n_wrong = world.n_wrong_bookmarks.load(Ordering::Relaxed);
        let name = summary::BOOKMARKS[usize::from(round.has_sources)];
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
    // The checker is a program of its own, which knows the files only.
    let verdict = tell(&Summary::new(seed, began.elapsed(), counted, &args.to)?, &args)?;
    ensure!(crashes.is_empty(), "relays ended by themselves, or trials broke off: {crashes:#?}");
    Ok(verdict)
}

fn tell(summary: &Summary, args: &Args) -> anyhow::Result<ExitCode> {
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
        summary.ensure_in_each_round()?;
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
    Round { has_sources, .. }: Round,
) -> anyhow::Result<Arc<World>> {
    let log = Arc::new(Log::begin(&round::history(&args.to, has_sources))?);
    let cluster = Cluster::start(databases(has_sources)).await?;
    let (destinations, most_waiting, broker) = match args.stack {
        Stack::Endpoint => {
            (&destination::ALL[..], 15_000, Broker::scripted(seed, Arc::clone(&log)))
        }
        // It takes some fifty requests a second.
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
        most_waiting,
        slots,
        clock: ClockShift::build().await,
        crashes: Mutex::default(),
        n_wrong_bookmarks: AtomicUsize::new(0),
        n_committed: AtomicUsize::new(0),
        n_transactions: AtomicU64::new(0),
        backlog: AtomicUsize::new(0),
        enough: CancellationToken::new(),
        over: CancellationToken::new(),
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

/// Everything at once, until there is enough; then without faults until everything is sent.
async fn run(world: &Arc<World>, args: &Args, round: Round, began: Instant) -> anyhow::Result<()> {
    let mut parts = JoinSet::new();
    let mut ending = JoinSet::new();
    for slot in &world.slots {
        parts.spawn(relays::keep_running(Arc::clone(world), Arc::clone(slot)));
    }
    if let Taker::Local(_) = &world.broker.taker {
        for destination in world.destinations {
            parts.spawn(receive(Arc::clone(world), destination));
        }
    }
    parts.spawn(wakes::wake_after_commits(Arc::clone(world)));
    parts.spawn(beat(Arc::clone(world)));
    parts.spawn(operator::watch(Arc::clone(world)));
    parts.spawn(operator::look_after_the_dead(Arc::clone(world)));
    parts.spawn(probes::watch_status(Arc::clone(world)));
    parts.spawn(operator::purge(Arc::clone(world)));
    if round.has_sources {
        parts.spawn(catalogue::change(Arc::clone(world)));
    }
    for number in 0..if round.has_sources { PRODUCERS_OF_SOURCES } else { PRODUCERS } {
        ending.spawn(producer::produce(Arc::clone(world), number, Work::Mixed));
        for destination in world.destinations.iter().filter(|it| it.has_commit_order()) {
            ending.spawn(producer::produce(Arc::clone(world), number, Work::Racing(destination)));
        }
    }
    ending.spawn(canceller::cancel(Arc::clone(world)));
    ending.spawn(support::replay_and_erase(Arc::clone(world)));
    ending.spawn(faults::inject(Arc::clone(world)));
    let trials = start_trials(world, args, round);

    let mut told = Instant::now();
    loop {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let n_committed = world.n_committed.load(Ordering::Relaxed);
        let is_enough = match args.messages {
            Some(n_messages) => n_committed >= n_messages,
            None => began.elapsed() >= Duration::from_secs(round.seconds),
        };
        if told.elapsed() > Duration::from_secs(10) {
            told = Instant::now();
            progress(world, began);
        }
        if is_enough {
            break;
        }
    }
    world.enough.cancel();
    while let Some(ended) = ending.join_next().await {
        ended?;
    }
    world.broker.moods.calm();
    for outbox in world.outboxes.all() {
        for destination in world.destinations {
            faults::resume(world, &outbox, destination.name).await;
        }
    }
    println!("no more faults; what waits is to be sent within {TO_SETTLE:?}");
    settle(world).await;
    trials.join_all().await;
    progress(world, began);
    world.over.cancel();
    while let Some(ended) = parts.join_next().await {
        ended?;
    }
    Ok(())
}

/// Each round has switchovers, and the first has the other trials.
fn start_trials(world: &Arc<World>, args: &Args, round: Round) -> JoinSet<()> {
    let mut trials = JoinSet::new();
    if args.has_trials() {
        let switchovers = switchover::run(Arc::clone(world));
        trials.spawn(Arc::clone(world).try_beside("switchovers", switchovers));
        if round == args.rounds()[0] {
            let spells = refusals::run(Arc::clone(world));
            trials.spawn(Arc::clone(world).try_beside("refused sessions", spells));
            let copies = staging::run(Arc::clone(world));
            trials.spawn(Arc::clone(world).try_beside("staging copies", copies));
            trials.spawn(Arc::clone(world).try_beside("freezes", freeze::run()));
        }
    }
    trials
}

/// The machine's pulse, from which the checker knows when it stood still.
async fn beat(world: Arc<World>) {
    while !world.over.is_cancelled() {
        world.log.beat();
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

async fn receive(world: Arc<World>, destination: &'static Destination) {
    if let Taker::Local(local) = &world.broker.taker {
        local.receive(&world, destination).await;
    }
}

fn progress(world: &World, began: Instant) {
    println!(
        "{:>6.0} s  {:>9} committed  {:>9} accepted  {:>6} waiting  {:>6} faults",
        began.elapsed().as_secs_f64(),
        world.n_committed.load(Ordering::Relaxed),
        world.broker.moods.n_accepted.load(Ordering::Relaxed),
        world.backlog.load(Ordering::Relaxed),
        world.log.n_faults(),
    );
}

/// Returns when nothing waits and nothing is dead, or when that takes too long.
async fn settle(world: &World) {
    let began = Instant::now();
    while began.elapsed() < TO_SETTLE {
        let is_clear = operator::is_settled(world).await.unwrap_or(false);
        if is_clear {
            return;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// The database's side of the history.
async fn write(world: &World) -> anyhow::Result<()> {
    if let Taker::Local(local) = &world.broker.taker {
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
