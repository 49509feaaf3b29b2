//! Runs the real relay programs, each behind two proxies, and restarts them when they exit.
//!
//! Each process has its own Postgres role and an AWS key of the same name. So the journal shows
//! which relay made a change, and the endpoint knows which one sent a message.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Function, Process, program};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::process::Command;
use tokio::sync::{Mutex, MutexGuard};

use crate::cluster::MAIN;
use crate::destination::setting;
use crate::log::now;
use crate::world::World;
use crate::{catalogue, wakes};

/// The shortest that the settings allow.
pub(crate) const LEASE: Duration = Duration::from_secs(10);

/// With sources, a function ends its visits this long before its deadline.
const TIME_TO_FINISH: Duration = Duration::from_secs(1);

/// With sources, a function needs this much more time to start a sweep at all.
const TIME_TO_SWEEP: Duration = Duration::from_secs(2);

/// The kind of fault in the history, for a relay that could never reach the endpoint and has rested.
/// It explains no duplicate.
pub(crate) const RESTED: &str = "rested_without_route";

/// Holds one relay process at a time. The proxies outlive its restarts.
pub(crate) struct Slot {
    number: usize,
    is_function: bool,
    has_route: bool,
    pub(crate) database: Proxy,
    pub(crate) endpoint: Proxy,
    /// The clock offset for the next relay, in seconds.
    pub(crate) clock: AtomicI64,
    n_started: AtomicU64,
    running: Mutex<Option<Running>>,
}

/// A running relay.
pub(crate) struct Running {
    /// Its role, and the id of its key.
    pub(crate) login: String,
    pid: Pid,
}

impl Running {
    /// Sends it a signal. Returns false if it has already exited.
    pub(crate) fn signal(&self, signal: Signal) -> bool {
        kill_process(self.pid, signal).is_ok()
    }
}

impl Slot {
    pub(crate) async fn new(
        number: usize,
        is_function: bool,
        database_port: u16,
        endpoint: &str,
    ) -> Self {
        let endpoint = endpoint.trim_start_matches("http://").to_owned();
        Self {
            number,
            is_function,
            has_route: true,
            database: Proxy::to(format!("127.0.0.1:{database_port}")).await,
            endpoint: Proxy::to(endpoint).await,
            clock: AtomicI64::new(0),
            n_started: AtomicU64::new(0),
            running: Mutex::default(),
        }
    }

    /// Cuts its relays off from the endpoint for good, as in a zone that has lost its NAT.
    pub(crate) fn without_route(self) -> Self {
        self.endpoint.way(Way::Closed);
        Self { has_route: false, ..self }
    }

    /// Locks the running relay, so that no other fault can signal it meanwhile.
    pub(crate) async fn running(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock().await
    }

    async fn set(&self, login: &str, process: &Process) {
        let pid = Pid::from_raw(process.id());
        let login = login.to_owned();
        *self.running.lock().await = pid.map(|pid| Running { login, pid });
    }

    async fn clear(&self) {
        *self.running.lock().await = None;
    }
}

/// Keeps a relay running in the slot until the phase is over.
pub(crate) async fn keep_running(world: Arc<World>, slot: Arc<Slot>) {
    let aws_port = if slot.is_function {
        wakes::api::start(Arc::clone(&world.wakes), slot.endpoint.port).await
    } else {
        slot.endpoint.port
    };
    while !world.shutdown.is_cancelled() {
        let number = slot.n_started.fetch_add(1, Ordering::Relaxed);
        let login = format!("relay_{}_{number}", slot.number);
        let role = format!("CREATE ROLE {login} LOGIN IN ROLE relays");
        if world.cluster.run(&role).await.is_err() {
            continue;
        }
        let mut command = command(&world, &slot, &login, aws_port);
        let seconds_ahead = slot.clock.swap(0, Ordering::Relaxed);
        if seconds_ahead != 0 {
            world.clock.shift(&mut command, seconds_ahead);
        }
        let started_at = now();
        let log = if slot.is_function {
            function(&world, &slot, &login, command).await
        } else {
            process(&world, &slot, &login, command).await
        };
        world.read_log(&login, &log, seconds_ahead);
        if !slot.has_route && log.contains("relay rests") {
            world.log.fault(RESTED, &login, started_at, now());
        }
        slot.clear().await;
    }
}

/// `outbox relay`, which runs until something ends it. Returns its log.
async fn process(world: &World, slot: &Slot, login: &str, mut command: Command) -> String {
    command.arg("relay");
    let process = Process::start(command);
    slot.set(login, &process).await;
    tokio::select! {
        ended = process.ended_at_last() => world.note_end(login, &ended),
        () = world.shutdown.cancelled() => {
            process.terminate();
            _ = tokio::time::timeout(Duration::from_secs(20), process.ended_at_last()).await;
        }
    }
    process.output()
}

/// Invokes the relay function repeatedly with short timeouts, and kills it if it misses a deadline,
/// as Lambda does. Returns its log.
async fn function(world: &World, slot: &Slot, login: &str, command: Command) -> String {
    // A fault during the start makes the scripted Lambda panic and kill its process. A separate
    // task contains that panic.
    let starting = tokio::spawn(Function::start(command));
    let Ok(function) = starting.await else { return String::new() };
    slot.set(login, &function.process).await;
    let mut rng = world.rng(login);
    // Lambda recycles a container after some invocations.
    for _ in 0..rng.u32(5..40) {
        if world.shutdown.is_cancelled() {
            break;
        }
        let time = Duration::from_millis(rng.u64(3000..9000));
        let (time, for_runs) = if world.has_sources {
            (time + TIME_TO_SWEEP + TIME_TO_FINISH, time + TIME_TO_SWEEP)
        } else {
            (time, time)
        };
        let invoked_at = now();
        let time_us = i64::try_from(for_runs.as_micros()).expect("seconds");
        world.log.deadline(login, invoked_at + time_us);
        // One invocation in three comes from the timer, as does any for which no wake is visible.
        let records = if rng.u32(..3) == 0 { Vec::new() } else { world.wakes.receive() };
        let event = if records.is_empty() { json!({}) } else { json!({ "Records": records }) };
        let answer = function.try_invoke(&event, time).await;
        if !records.is_empty() {
            world.wakes.finish(records, matches!(answer, Some(Ok(_))));
        }
        if answer.is_none() {
            if function.process.has_ended() {
                world.note_end(login, &function.process.ended().await);
            } else {
                world.log.fatal_fault("out_of_time", login, invoked_at);
            }
            break;
        }
        tokio::time::sleep(Duration::from_millis(rng.u64(0..300))).await;
    }
    function.process.output()
}

fn command(world: &World, slot: &Slot, login: &str, aws_port: u16) -> Command {
    let mut command = program(if slot.is_function { "relay" } else { "outbox" });
    let url = world.cluster.url(login, slot.database.port, MAIN);
    let source = if world.has_sources { "{source}" } else { "" };
    // One relay has a long backoff, so that an ordering bug has time to show.
    let backoff_ms = if slot.number == 2 { 6000 } else { 20 };
    command.envs([
        ("OUTBOX_DATABASE_URL", url),
        ("OUTBOX_DESTINATIONS", setting(world.destinations, |d| world.broker.target(d, source))),
        ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{aws_port}")),
        ("AWS_ACCESS_KEY_ID", login.to_owned()),
        ("OUTBOX_BATCH_SIZE", "200".to_owned()),
        ("OUTBOX_LEASE_SECONDS", LEASE.as_secs().to_string()),
        ("OUTBOX_BACKOFF_BASE_MS", backoff_ms.to_string()),
        ("OUTBOX_BACKOFF_MAX_MS", backoff_ms.max(500).to_string()),
        ("OUTBOX_POLL_MS", "50".to_owned()),
        ("OUTBOX_DEADLINE_MARGIN_MS", "1000".to_owned()),
        ("OUTBOX_LINGER_SECONDS", if slot.is_function { "2" } else { "0" }.to_owned()),
        // A killed relay's claim counts as an attempt. In a run of 56,000 messages, none needed
        // more than seven.
        ("OUTBOX_MAX_ATTEMPTS", "15".to_owned()),
    ]);
    if world.has_sources {
        command.envs([("OUTBOX_SOURCES", catalogue::QUERY), ("OUTBOX_SWEEP_SECONDS", "1")]);
    }
    if slot.is_function {
        let queue = format!("http://127.0.0.1:{aws_port}/000000000000/wake");
        command.env("OUTBOX_WAKE_QUEUE_URL", queue);
    }
    command
}
