//! What all parts of a round share.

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

/// A round of a campaign.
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
    /// Producers wait while this many messages do.
    pub(crate) most_waiting: usize,
    pub(crate) slots: Vec<Arc<Slot>>,
    pub(crate) clock: ClockShift,
    /// Relays that ended by themselves, with their last words, and trials that broke off.
    pub(crate) crashes: Mutex<Vec<String>>,
    /// How often relays found the bookmark wrong. They repair it, so the checker might not notice.
    pub(crate) n_wrong_bookmarks: AtomicUsize,
    /// Messages whose transaction was committed.
    pub(crate) n_committed: AtomicUsize,
    pub(crate) n_transactions: AtomicU64,
    /// Messages that are neither dispatched nor dead, a moment ago.
    pub(crate) backlog: AtomicUsize,
    /// No more is enqueued, and no fault begun.
    pub(crate) enough: CancellationToken,
    /// All is over: relays end.
    pub(crate) over: CancellationToken,
}

/// How a program ends that panicked outside of what it guards.
const PANICKED: i32 = 101;

impl World {
    /// A relay may be killed, and may say that it finds no database; it may not end by a panic or a signal of its own making.
    pub(crate) fn note_end(&self, login: &str, ended: &Ended) {
        let given = [Signal::KILL, Signal::TERM].map(Signal::as_raw);
        let crashed = ended.signal.is_some_and(|signal| !given.contains(&signal));
        if crashed || ended.code == Some(PANICKED) {
            let last_words = ended.output.lines().last().unwrap_or_default();
            let crash =
                format!("{login}: code {:?}, signal {:?}: {last_words}", ended.code, ended.signal);
            self.crashes.lock().unwrap_or_else(PoisonError::into_inner).push(crash);
        }
    }

    /// Runs a trial beside the round. If it breaks off, the campaign fails.
    pub(crate) async fn try_beside(
        self: Arc<Self>,
        name: &str,
        trial: impl Future<Output = anyhow::Result<()>>,
    ) {
        if let Err(error) = trial.await {
            let failure = format!("the trial of {name} broke off: {error:#}");
            println!("{failure}");
            self.crashes.lock().unwrap_or_else(PoisonError::into_inner).push(failure);
        }
    }

    /// Reads the log of a relay that has done its work.
    pub(crate) fn read_log(&self, login: &str, log: &str, seconds_ahead: i64) {
        self.n_wrong_bookmarks.fetch_add(bookmark::n_errors(log), Ordering::Relaxed);
        self.log.warnings(login, log, seconds_ahead);
    }

    /// A random source of its own for each part, so that what one does leaves the others' as they are.
    pub(crate) fn rng(&self, of: &str) -> fastrand::Rng {
        let salt = of.bytes().fold(0_u64, |salt, byte| {
            salt.wrapping_mul(0x0100_0000_01b3).wrapping_add(u64::from(byte))
        });
        fastrand::Rng::with_seed(self.seed ^ salt)
    }
}
