//! When the next round starts. A round is a scan or a ring of the doorbell, and the claims that
//! follow it.
//!
//! [`Pace::next`] is the whole rule. It reads no clock and changes nothing.

mod load;

use std::time::Duration;

use tokio::time::Instant;

use crate::doorbell::DoorbellMode;
use load::Load;

/// The result of a scan is used for at most this long.
const LONGEST_SCAN_LIFETIME: Duration = Duration::from_secs(1);

/// A run that can't rely on the doorbell polls this many times as often for a while after it has
/// found messages.
const EAGER: u32 = 8;
const EAGER_FOR: Duration = Duration::from_secs(5);

/// The gap between rounds lets messages gather, because a round costs the database nearly the same
/// for one message as for ten.
const GAP: Duration = Duration::from_millis(40);

/// The gap of a busy run that has a doorbell. Its connection is direct, so its rounds are cheap.
const SHORT_GAP: Duration = Duration::from_millis(28);

/// Every message that enters an empty outbox rings. So its polls are this many times as far apart,
/// up to a second.
const DOZE: u32 = 4;
const LONGEST_DOZE: Duration = Duration::from_secs(1);

/// A poll waits this long for the requests of messages that rang. It would find those messages, and
/// try to claim them again.
const REQUESTS_BEFORE_POLL: Duration = Duration::from_millis(50);

/// A poll waits this long for a mark. It stops waiting in case somebody has locked a row.
const MARK_BEFORE_POLL: Duration = Duration::from_millis(500);

/// What a run knows when it has nothing to claim.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Situation {
    pub(crate) doorbell: DoorbellMode,
    pub(crate) has_rung: bool,
    pub(crate) leftovers: Leftovers,
    pub(crate) sending: Sending,
}

impl Situation {
    pub(crate) fn is_finished(self) -> bool {
        self.sending == Sending::Idle && self.leftovers == Leftovers::None
    }
}

/// Whether the run's own work may have left something to claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leftovers {
    /// Nothing has happened since the last scan.
    None,
    /// Only new messages, and retries.
    New,
    /// Messages may have waited behind those of their group.
    InGroups,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sending {
    Idle,
    Requests,
    /// Only marks are left. The last one started then.
    Marks(Instant),
    /// Messages wait for room in a queue.
    BackedUp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Claim what has rung, now and without a scan.
    Answer,
    /// Scan at that time.
    Scan(Instant),
    Done,
}

pub(crate) struct Pace {
    poll: Duration,
    linger_until: Instant,
    load: Load,
    round: Round,
    scanned_at: Instant,
    table: Table,
    queried_at: Instant,
    found_at: Option<Instant>,
}

/// Whether the last scan found any unfinished message. One that is scheduled for over three seconds
/// later doesn't count (`unfinished.sql`), because the doze ends well before then.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Table {
    NotEmpty,
    Empty,
    /// It found none, but the run answered a ring at this time.
    EmptyUntil(Instant),
}

#[derive(Default)]
struct Round {
    n_messages: usize,
    is_answer: bool,
    /// Set if a gap follows this round. It counts from the round's first messages.
    gap_from: Option<Instant>,
    has_ended: bool,
}

/// The rule.
impl Pace {
    pub(crate) fn next(&self, situation: Situation, now: Instant) -> Next {
        let poll_at = self.next_poll(situation, now);
        let gap = self.gap_between_rounds(situation, now);
        let after_gap = self.round.gap_from.map_or(now, |from| from + gap);
        if self.answers(situation.has_rung, now) {
            if now < poll_at { Next::Answer } else { Next::Scan(now) }
        } else if situation.is_finished() && self.has_lingered() {
            Next::Done
        } else if situation.sending == Sending::BackedUp {
            Next::Scan(poll_at)
        } else if self.must_scan_for_leftovers(situation, now) {
            Next::Scan(after_gap)
        } else {
            Next::Scan(poll_at.max(after_gap))
        }
    }

    pub(crate) fn answers(&self, has_rung: bool, now: Instant) -> bool {
        has_rung && !self.is_busy(now)
    }

    fn may_sleep(&self, situation: Situation, now: Instant) -> bool {
        situation.doorbell == DoorbellMode::Armed && !self.is_busy(now)
    }

    fn has_lingered(&self) -> bool {
        self.scanned_at >= self.linger_until
    }

    fn must_scan_for_leftovers(&self, situation: Situation, now: Instant) -> bool {
        match situation.leftovers {
            Leftovers::None => false,
            Leftovers::New => !self.may_sleep(situation, now) || self.has_lingered(),
            Leftovers::InGroups => true,
        }
    }

    fn next_poll(&self, situation: Situation, now: Instant) -> Instant {
        let asleep = self.poll_while_asleep(situation.sending);
        let awake =
            self.poll_while_awake(situation.sending, self.gap_between_rounds(situation, now));
        let poll_at = if self.may_sleep(situation, now) {
            asleep
        } else if self.answers(situation.has_rung, now) {
            awake.min(asleep) // Each answer puts `awake` off.
        } else {
            awake
        };
        match situation.sending {
            Sending::Marks(since) => poll_at.max(since + MARK_BEFORE_POLL),
            Sending::Idle if !self.has_lingered() => poll_at.min(self.linger_until),
            _ => poll_at,
        }
    }

    /// The next poll of a run with an armed doorbell. It finds messages that became due later, or
    /// that did not ring.
    fn poll_while_asleep(&self, sending: Sending) -> Instant {
        match self.table {
            Table::NotEmpty => self.scanned_at + self.longest_pause(sending),
            Table::Empty => self.scanned_at + (self.poll * DOZE).min(LONGEST_DOZE).max(self.poll),
            Table::EmptyUntil(rang_at) if sending == Sending::Idle => rang_at + self.poll,
            Table::EmptyUntil(rang_at) => rang_at + self.poll + REQUESTS_BEFORE_POLL,
        }
    }

    /// The next poll of a run that must look for new messages itself.
    fn poll_while_awake(&self, sending: Sending, gap: Duration) -> Instant {
        let is_eager = self.found_at.is_some_and(|at| self.queried_at < at + EAGER_FOR);
        if is_eager && sending != Sending::BackedUp {
            self.queried_at + gap.max(self.poll / EAGER)
        } else {
            self.queried_at + self.longest_pause(sending)
        }
    }

    fn longest_pause(&self, sending: Sending) -> Duration {
        if sending == Sending::BackedUp { self.scan_lifetime() } else { self.poll }
    }

    fn gap_between_rounds(&self, situation: Situation, now: Instant) -> Duration {
        let has_doorbell = situation.doorbell != DoorbellMode::Off;
        if has_doorbell && self.is_busy(now) { self.short_gap() } else { self.gap() }
    }

    fn gap(&self) -> Duration {
        GAP.min(self.poll / 5)
    }

    fn short_gap(&self) -> Duration {
        SHORT_GAP.min(self.gap())
    }

    pub(crate) fn scan_lifetime(&self) -> Duration {
        self.poll.min(LONGEST_SCAN_LIFETIME)
    }

    /// While messages come faster than rounds should, the run ignores the doorbell and polls.
    pub(crate) fn busy_until(&self) -> Option<Instant> {
        self.load.busy_until()
    }

    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        self.busy_until().is_some_and(|until| now < until)
    }

    /// Whether the next round will probably find messages.
    pub(crate) fn expects_more(&self, now: Instant) -> bool {
        self.round.n_messages > 1 || self.has_steady_traffic(now)
    }

    fn has_steady_traffic(&self, now: Instant) -> bool {
        self.is_busy(now) && now < self.linger_until
    }

    /// Whether a gap follows this round.
    pub(crate) fn has_gap(&self) -> bool {
        self.round.gap_from.is_some()
    }

    /// Whether claims must wait for the next round.
    pub(crate) fn is_between_rounds(&self) -> bool {
        self.round.has_ended
    }
}

/// What the run reports.
impl Pace {
    pub(crate) fn new(poll: Duration, linger_until: Instant, now: Instant) -> Self {
        Self {
            poll,
            linger_until,
            load: Load::new(now),
            round: Round::default(),
            scanned_at: now,
            table: Table::NotEmpty,
            queried_at: now,
            found_at: None,
        }
    }

    pub(crate) fn start_round(&mut self) {
        self.round = Round::default();
    }

    /// Starts a round for a ring. That counts as one message even if it finds none, so rings can't
    /// drive the run faster than messages.
    pub(crate) fn start_answer(&mut self, now: Instant) {
        self.round = Round { is_answer: true, ..Round::default() };
        if self.table == Table::Empty {
            self.table = Table::EmptyUntil(now);
        }
        self.load.add(1, self.short_gap(), now);
    }

    /// The round has claimed all that it can. If no gap follows, it stays open for the groups that
    /// its marks will free.
    pub(crate) fn end_round(&mut self, now: Instant) {
        if self.round.n_messages == 0 && self.has_steady_traffic(now) {
            self.round.gap_from.get_or_insert(now);
        }
        self.round.has_ended = self.has_gap();
    }

    pub(crate) fn scanned(&mut self, is_empty: bool, now: Instant) {
        self.scanned_at = now;
        self.queried_at = now;
        self.table = if is_empty { Table::Empty } else { Table::NotEmpty };
    }

    pub(crate) fn queried(&mut self, now: Instant) {
        self.queried_at = now;
    }

    /// Counts a claim that got messages. No gap follows a round with `many`, because more are
    /// probably waiting. None follows the run's first messages either, so that a woken run ends at
    /// once.
    pub(crate) fn claimed(&mut self, n_messages: usize, many: usize, now: Instant) {
        let n_counted = usize::from(self.round.is_answer && self.round.n_messages == 0);
        self.load.add(n_messages - n_counted, self.short_gap(), now);
        self.round.n_messages += n_messages;
        if self.found_at.replace(now).is_none() || self.round.n_messages >= many {
            self.round.gap_from = None;
        } else {
            self.round.gap_from.get_or_insert(now);
        }
    }
}
