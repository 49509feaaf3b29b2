//! Whether the relay is alive and ready. Also `outbox health`, and the listener in `outbox relay`
//! that answers it with one word.
//!
//! A failed liveness check restarts the relay, so it fails only if a restart can help. It uses a
//! port and not a file, because containers often have no writable folder.

mod writable;

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use outbox_runtime::advice::Failure;
use outbox_sources::scheduler::Name;
pub(crate) use writable::Evidence;
use writable::Writable;

use crate::limits::STUCK_AFTER;

/// For connecting, and again for the answer.
const TIMEOUT: Duration = Duration::from_secs(2);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What the relay answers to a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayState {
    /// It has not reached a writable database yet.
    Starting,
    /// It can write to a database.
    Running,
    /// It could, but the database has become read-only or has been failing for minutes.
    CannotWrite,
    /// It is meant to send nothing.
    Disabled,
    /// A visit doesn't end.
    Stuck,
}

impl RelayState {
    const ALL: [Self; 5] =
        [Self::Starting, Self::Running, Self::CannotWrite, Self::Disabled, Self::Stuck];

    /// What the relay sends to a health check.
    pub fn word(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::CannotWrite => "cannot_write",
            Self::Disabled => "disabled",
            Self::Stuck => "stuck",
        }
    }

    /// The word, and what it means.
    pub fn sentence(self) -> String {
        let meaning = match self {
            Self::Starting => "the relay has not reached a writable database yet",
            Self::Running => "for the backlog and the database, see outbox status",
            Self::CannotWrite => "the relay can't write to its database; its log says why",
            Self::Disabled => "OUTBOX_ENABLED is false",
            Self::Stuck => "no run has ended for too long; restart the relay",
        };
        format!("{}: {meaning}", self.word())
    }

    /// False if a restart can help.
    pub fn is_alive(self) -> bool {
        self != Self::Stuck
    }

    /// Whether a rollout may go on.
    pub fn is_ready(self) -> bool {
        matches!(self, Self::Running | Self::Disabled)
    }
}

/// Asks the relay on this machine.
pub fn check(port: u16) -> Result<RelayState, Failure> {
    let no_relay = |why: &str| {
        Failure::problem(format!("no relay answers on port {port} ({why})"))
            .and(&format!("check that it runs with --health-port {port}"))
    };
    let word = request_state(port).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => no_relay("timed out"),
        kind => no_relay(&kind.to_string()),
    })?;
    let state = RelayState::ALL.into_iter().find(|state| state.word() == word);
    state.ok_or_else(|| no_relay("unexpected answer"))
}

fn request_state(port: u16) -> io::Result<String> {
    let stream = TcpStream::connect_timeout(&loopback(port), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    io::read_to_string(stream.take(16))
}

/// Answers health checks until the process ends. It has its own thread, so that a busy relay
/// answers in time.
pub(crate) fn listen(port: u16, heartbeat: Heartbeat) -> Result<(), Failure> {
    let cannot = |error| Failure::usage(format!("cannot listen on --health-port {port}: {error}"));
    let listener = TcpListener::bind(loopback(port)).map_err(cannot)?;
    let port = listener.local_addr().map_err(cannot)?.port();
    tracing::info!(port, "listening for health probes");
    thread::spawn(move || {
        for stream in listener.incoming() {
            let state = heartbeat.state(Instant::now());
            match stream {
                Ok(mut stream) => _ = stream.write_all(state.word().as_bytes()),
                Err(_) => thread::sleep(RETRY_PAUSE),
            }
        }
    });
    Ok(())
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// The relay's progress, shared with the listeners.
#[derive(Clone)]
pub(crate) struct Heartbeat {
    is_enabled: bool,
    stuck_after: Duration,
    vitals: Arc<Mutex<Vitals>>,
}

struct Vitals {
    last_beat: Instant,
    writable: Writable,
}

impl Heartbeat {
    pub(crate) fn new(is_enabled: bool, lease: Duration) -> Self {
        let vitals = Vitals { last_beat: Instant::now(), writable: Writable::default() };
        Self { is_enabled, stuck_after: STUCK_AFTER + lease, vitals: Arc::new(Mutex::new(vitals)) }
    }

    /// Records that every visit from before that time has ended, whether or not it failed.
    pub(crate) fn beat(&self, now: Instant) {
        self.vitals().last_beat = now;
    }

    /// Records what a visit has shown about its database.
    pub(crate) fn visited(&self, source: &Name, evidence: Evidence) {
        self.vitals().writable.note(source, evidence, Instant::now());
    }

    /// Forgets the sources that have left the list.
    pub(crate) fn keep_only(&self, is_listed: impl Fn(&str) -> bool) {
        self.vitals().writable.keep_only(is_listed);
    }

    pub(crate) fn state(&self, now: Instant) -> RelayState {
        let vitals = self.vitals();
        if !self.is_enabled {
            RelayState::Disabled
        } else if now > vitals.last_beat + self.stuck_after {
            RelayState::Stuck
        } else if vitals.writable.is_any(now) {
            RelayState::Running
        } else if vitals.writable.has_ever_written {
            RelayState::CannotWrite
        } else {
            RelayState::Starting
        }
    }

    fn vitals(&self) -> MutexGuard<'_, Vitals> {
        self.vitals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_is_stuck_after_its_lease_and_five_minutes_without_a_new_run() {
        let start = Instant::now();
        let minute = |n| start + Duration::from_mins(n);
        let heartbeat = Heartbeat::new(true, Duration::from_hours(1));
        heartbeat.beat(start);
        assert_eq!(heartbeat.state(minute(65)), RelayState::Starting);
        assert_eq!(heartbeat.state(minute(66)), RelayState::Stuck);

        heartbeat.visited(&"a".into(), Evidence::Wrote);
        assert_eq!(heartbeat.state(minute(66)), RelayState::Stuck);
        heartbeat.beat(minute(66));
        assert_eq!(heartbeat.state(minute(67)), RelayState::Running);
    }
}
