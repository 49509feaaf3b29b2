//! When a run scans again: with a backlog, with steady traffic, while it is idle, and after a failed query.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::Error;

/// A busy run scans this often, to find new destinations and messages that committed late with a lower id.
const RESCAN: Duration = Duration::from_secs(1);

/// Slow scans, as with thousands of destinations, are spaced out up to this interval.
const SLOWEST_RESCAN: Duration = Duration::from_secs(4);

/// For a while after finding messages, a run polls this many times as often as the policy says, but no sooner than the gap allows.
const EAGER: u32 = 8;
const EAGER_FOR: Duration = Duration::from_secs(5);

/// With steady traffic, a run waits up to this long between rounds. A round costs the database nearly the same for one message as for ten.
const LONGEST_GAP: Duration = Duration::from_millis(40);

/// A scan follows each mark anyway, so a poll waits for it. It stops waiting in case somebody has locked a row.
const MARK_BEFORE_POLL: Duration = Duration::from_millis(500);

const MAX_RETRIES: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Pace {
    /// Set at the start and after a failure: the run's next step is a scan at this time.
    pub(crate) start_at: Option<Instant>,
    pub(crate) rescan_at: Instant,
    pub(crate) scan_took: Duration,
    /// After a query for groups, claims go first for as long as it took. So neither starves the other.
    pub(crate) claims_first_until: Instant,
    /// After a sweep for expired messages, other work goes first for as long as it took.
    pub(crate) sweep_at: Instant,
    /// Polls are timed from the last step that queried, except for suspects.
    pub(crate) queried_at: Instant,
    /// The error that is being retried. The run fails with it if time runs out first.
    pub(crate) last_error: Option<Error>,
    /// Set between two rounds: no query starts before this time.
    pub(crate) gap_until: Option<Instant>,
    /// Messages that this round has claimed. A round is a scan and the claims that follow it.
    pub(crate) n_in_round: usize,
    next_round_at: Option<Instant>,
    found_at: Option<Instant>,
    poll: Duration,
    pause: Duration,
    has_succeeded: bool,
    n_failed: u32,
}

impl Pace {
    pub(crate) fn new(poll: Duration, now: Instant) -> Self {
        Self {
            start_at: Some(now),
            rescan_at: now,
            scan_took: Duration::ZERO,
            claims_first_until: now,
            sweep_at: now,
            queried_at: now,
            last_error: None,
            gap_until: None,
            n_in_round: 0,
            next_round_at: None,
            found_at: None,
            poll,
            pause: eager_pause(poll),
            has_succeeded: false,
            n_failed: 0,
        }
    }

    pub(crate) fn start_round(&mut self) {
        self.n_in_round = 0;
        self.next_round_at = None;
    }

    /// The round has claimed all that it can. Returns when the gap ends, if one follows.
    pub(crate) fn end_round(&mut self, now: Instant) -> Option<Instant> {
        self.gap_until = self.next_round_at.take().filter(|&at| now < at);
        self.gap_until
    }

    /// For how long the result of a scan may be used again.
    pub(crate) fn scan_lifetime(&self) -> Duration {
        self.poll.min(RESCAN)
    }

    pub(crate) fn scanned(&mut self, took: Duration, now: Instant) {
        self.start_at = None;
        self.scan_took = took;
        self.queried_at = now;
        self.rescan_at = now + (took * 4).clamp(RESCAN, SLOWEST_RESCAN);
    }

    /// When to poll. A run that only waits for room in a queue is not eager.
    pub(crate) fn poll_at(&self, is_backed_up: bool, marking_since: Option<Instant>) -> Instant {
        let pause = if is_backed_up { self.scan_lifetime() } else { self.pause };
        let at = self.queried_at + pause;
        marking_since.map_or(at, |since| at.max(since + MARK_BEFORE_POLL))
    }

    pub(crate) fn slow_down(&mut self, now: Instant) {
        if self.found_at.is_none_or(|at| now >= at + EAGER_FOR) {
            self.pause = (self.pause * 2).min(self.poll);
        }
    }

    /// Counts a claim that got messages. No gap follows a round with `many`, because more are probably waiting. None follows the run's
    /// first messages either, so that a woken run ends at once.
    pub(crate) fn claimed(&mut self, n_messages: usize, many: usize, now: Instant) {
        self.pause = eager_pause(self.poll);
        self.n_in_round += n_messages;
        if self.found_at.replace(now).is_none() || self.n_in_round >= many {
            self.next_round_at = None;
        } else {
            self.next_round_at.get_or_insert(now + gap(self.poll));
        }
    }

    /// The run claimed something, or found that there is nothing. A scan alone proves too little, because the claim after it may fail.
    pub(crate) fn succeeded(&mut self) {
        self.has_succeeded = true;
        self.n_failed = 0;
        self.last_error = None;
    }

    /// Schedules another try, or returns the error if the run must end.
    ///
    /// A run that has worked retries a few times, because a failover takes seconds. Any other run fails at once, except
    /// that it replaces a stale connection.
    pub(crate) fn retry(&mut self, error: Error, now: Instant) -> Result<(), Error> {
        let Error::Claim(cause) = &error else { return Err(error) };
        self.n_failed += 1;
        let was_stale = self.n_failed == 1 && cause.condemns_connection();
        let may_pass = cause.is_transient() && (self.has_succeeded || was_stale);
        if !may_pass || self.n_failed > MAX_RETRIES {
            return Err(error);
        }
        tracing::warn!(error.r#type = cause.code(), "claiming failed and is tried again");
        self.start_at = Some(now + RETRY_PAUSE * self.n_failed);
        self.last_error = Some(error);
        Ok(())
    }
}

fn gap(poll: Duration) -> Duration {
    (poll / 5).min(LONGEST_GAP)
}

fn eager_pause(poll: Duration) -> Duration {
    (poll / EAGER).max(gap(poll))
}
