//! The state that all tasks of a phase share.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use outbox_tests::{ClockShift, Ended};
use rustix::process::Signal;
use tokio_util::sync::CancellationToken;

use crate::bookmark;
use crate::broker::Broker;
use crate::cluster::Cluster;
use crate::destination::Destination;
use crate::log::Log;
use crate::outbox::Outboxes;
use crate::relays::Slot;
use crate::wakes::WakeQueue;

/// A phase of a campaign.
pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) log: Arc<Log>,
    pub(crate) cluster: Cluster,
    /// Whether the relays serve many outboxes, from a catalogue.
    pub(crate) has_sources: bool,
    pub(crate) outboxes: Outboxes,
    pub(crate) broker: Broker,
    pub(crate) wakes: Arc<WakeQueue>,
    pub(crate) destinations: &'static [Destination],
    /// Producers pause while the backlog is larger than this.
    pub(crate) max_backlog: usize,
    pub(crate) slots: Vec<Arc<Slot>>,
    pub(crate) clock: ClockShift,
    /// Relays that crashed, with their last log line, and trials that failed.
    pub(crate) crashes: Mutex<Vec<String>>,
    /// How often relays found the bookmark wrong. They repair it, so the checker might not notice.
    pub(crate) n_wrong_bookmarks: AtomicUsize,
    /// Messages whose transaction was committed.
    pub(crate) n_committed: AtomicUsize,
    pub(crate) n_transactions: AtomicU64,
    /// The latest count of messages that are neither dispatched nor dead.
    pub(crate) backlog: AtomicUsize,
    /// Cancelled when producers and faults must stop.
    pub(crate) stop_load: CancellationToken,
    /// Cancelled when the phase is over and the relays must stop too.
    pub(crate) shutdown: CancellationToken,
}

/// The exit code after an uncaught panic.
const PANICKED: i32 = 101;

impl World {
    /// Records a crash if the relay panicked, or died of a signal that the campaign didn't send.
    /// Exiting with an error is allowed.
    pub(crate) fn note_end(&self, login: &str, ended: &Ended) {
        let given = [Signal::KILL, Signal::TERM].map(Signal::as_raw);
        let crashed = ended.signal.is_some_and(|signal| !given.contains(&signal));
        if crashed || ended.code == Some(PANICKED) {
            let last_line = ended.output.lines().last().unwrap_or_default();
            let crash =
                format!("{login}: code {:?}, signal {:?}: {last_line}", ended.code, ended.signal);
            self.crashes.lock().unwrap_or_else(PoisonError::into_inner).push(crash);
        }
    }

    /// Runs a trial beside the phase. If it returns an error, the campaign fails.
    pub(crate) async fn try_beside(
        self: Arc<Self>,
        name: &str,
        trial: impl Future<Output = anyhow::Result<()>>,
    ) {
        if let Err(error) = trial.await {
            let failure = format!("the trial of {name} failed: {error:#}");
            println!("{failure}");
            self.crashes.lock().unwrap_or_else(PoisonError::into_inner).push(failure);
        }
    }

    /// Collects warnings and bookmark errors from the log of a finished relay.
    pub(crate) fn read_log(&self, login: &str, log: &str, seconds_ahead: i64) {
        self.n_wrong_bookmarks.fetch_add(bookmark::n_errors(log), Ordering::Relaxed);
        self.log.warnings(login, log, seconds_ahead);
    }

    /// Gives each task its own random generator, so that one task's choices don't change another's.
    pub(crate) fn rng(&self, of: &str) -> fastrand::Rng {
        let salt = of.bytes().fold(0_u64, |salt, byte| {
            salt.wrapping_mul(0x0100_0000_01b3).wrapping_add(u64::from(byte))
        });
        fastrand::Rng::with_seed(self.seed ^ salt)
    }
}
