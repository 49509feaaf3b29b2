//! The loop of a run: find out what is due, and claim it into the destinations' queues.
//!
//! The loop makes one query at a time. It always waits through the [`Sender`], so sending and
//! marking never pause.

mod bookmark;
mod expire;
mod overtime;
pub(crate) mod scan;
pub(crate) mod suspects;

use std::time::Duration;

use futures_util::FutureExt;
use outbox_publish::Publish;
use outbox_store::Wanted;
use tokio::time::Instant;

use crate::calls::{Calls, Leased};
use crate::cutoff::{Times, within};
use crate::destination::{DestinationState, Level, NOT_SUSPECT};
use crate::doorbell::DoorbellWatch;
use crate::error::Error;
use crate::pace::{Leftovers, Next, Pace, Sending, Situation};
use crate::progress::RunProgress;
use crate::retries::Retries;
use crate::sender::Sender;
use crate::store::{RelayStore, StoreResult};
use crate::table_check::TableChecker;

use bookmark::BookmarkPace;
use scan::LastScan;
use suspects::Suspects;

pub(crate) struct RunLoop<'a, P, S> {
    calls: &'a Calls<P, S>,
    times: Times,
    sender: Sender<'a, P, S>,
    doorbell: &'a DoorbellWatch,
    pace: Pace,
    retries: Retries<'a>,
    suspects: Suspects,
    bookmark: BookmarkPace,
    checker: &'a TableChecker,
    last_scan: Option<LastScan>,
    scan_took: Duration,
    /// Set at the start and after a failure: the next step is a scan at this time.
    start_at: Option<Instant>,
    /// A round that lasts until then makes way for a scan.
    rescan_at: Instant,
    /// After a query for groups, claims go first for as long as it took. So neither starves the
    /// other.
    claims_first_until: Instant,
    /// After a check for expired messages, other work goes first for as long as it took.
    expire_at: Instant,
}

enum Step {
    /// Start or move the bookmark.
    MoveBookmark,
    /// Start a round: list the destinations that have something due (`due.sql`).
    Scan,
    /// Start a round with the destinations that rang the doorbell.
    Answer,
    /// List the groups whose first message is free (`groups.sql`).
    FindGroups,
    /// Lease messages and queue them (`claim.sql`, `claim_groups.sql`).
    Claim,
    /// Mark expired messages dead (`expire.sql`).
    Expire,
    /// Send messages whose relays died, apart from all others.
    Suspects,
    /// Wait for the sender's next result or the doorbell, or until that time.
    Wait(Option<Instant>),
    Done,
}

impl<'a, P: Publish, S: RelayStore> RunLoop<'a, P, S> {
    pub(crate) fn new(
        calls: &'a Calls<P, S>,
        checker: &'a TableChecker,
        doorbell: &'a DoorbellWatch,
        times: Times,
        sender: Sender<'a, P, S>,
    ) -> Self {
        let now = Instant::now();
        Self {
            calls,
            times,
            sender,
            doorbell,
            pace: Pace::new(calls.policy.poll, times.linger_until, now),
            retries: Retries::new(times.linger_until, calls.outlasts.as_deref()),
            suspects: Suspects::new(now, times.suspects_at),
            bookmark: BookmarkPace::new(now),
            checker,
            last_scan: None,
            scan_took: Duration::ZERO,
            start_at: Some(now),
            rescan_at: now,
            claims_first_until: now,
            expire_at: now,
        }
    }

    /// Claims until nothing is left or the run is over, then waits for the last marks.
    pub(crate) async fn drain(mut self) -> Result<(), Error> {
        while !self.is_over() || self.extend_turn().await {
            self.follow_table_check();
            self.doorbell.mute_until(self.pace.busy_until());

            let started = Instant::now();
            let result = match self.next_step(started) {
                Step::MoveBookmark => self.move_bookmark().await,
                Step::Scan => self.scan().await,
                Step::Answer => self.answer_rings().await,
                Step::FindGroups => self.find_groups().await,
                Step::Claim => self.claim().await,
                Step::Expire => self.expire_oldest().await,
                Step::Suspects => self.send_suspects().await,
                Step::Wait(until) => {
                    self.wait(until).await;
                    Ok(())
                }
                Step::Done => {
                    self.report_empty_scan();
                    break;
                }
            };

            if let Err(error) = result
                && !self.mend_bookmark(&error).await
            {
                let outlasted = self.retries.outlast(error, started);
                match outlasted.or_else(|error| self.retries.failed(error, Instant::now())) {
                    Ok(retry_at) => self.start_at = Some(retry_at),
                    Err(error) => self.sender.fail(error),
                }
            }
        }

        self.sender.work_until(Sender::is_idle, None).await;
        self.finish_table_check().await;
        for destination in &mut self.sender.destinations.all {
            destination.expiry.log(&destination.settings.name);
        }
        self.sender.failure.or(self.retries.last_error).map_or(Ok(()), Err)
    }

    fn is_over(&self) -> bool {
        let Sender { stop, report, .. } = &self.sender;
        stop.is_cancelled() || report.own_fault.is_some() || self.times.is_too_late_to_claim()
    }

    fn next_step(&mut self, now: Instant) -> Step {
        if let Some(at) = self.start_at {
            return if now < at { Step::Wait(Some(at)) } else { Step::Scan };
        }
        if self.bookmark.is_due(self.sender.report.counts.claimed, now) {
            return Step::MoveBookmark;
        }
        if !self.sender.may_claim() {
            return Step::Wait(None);
        }

        let room = self.sender.room();
        let can_claim = self.sender.destinations.any(|it| it.wants_claim(room));
        let can_find = self.sender.destinations.any(|it| it.wants_groups(room));
        let can_expire = self.sender.destinations.any(|it| it.expiry.to_check.is_some());
        let has_work = can_claim || can_find || can_expire;
        if now >= self.suspects.check_at {
            Step::Suspects
        } else if !has_work || self.pace.is_between_rounds() {
            self.end_round(has_work, now)
        } else if can_claim && now < self.claims_first_until {
            Step::Claim
        } else if now >= self.rescan_at {
            Step::Scan
        } else if can_expire && (now >= self.expire_at || !(can_claim || can_find)) {
            Step::Expire
        } else if can_find {
            Step::FindGroups
        } else {
            Step::Claim
        }
    }

    /// All that the round found is claimed, or waits for room in its queue. Also notes whether the
    /// run is drained.
    fn end_round(&mut self, has_work: bool, now: Instant) -> Step {
        let situation = self.situation(has_work);
        if situation.sending != Sending::BackedUp {
            self.pace.end_round(now);
        }

        let is_finished = situation.is_finished();
        if is_finished && std::mem::take(&mut self.suspects.may_exist) {
            return Step::Suspects;
        }
        if is_finished {
            self.sender.batch_size.drained();
        }

        self.retries.succeeded();
        let is_any_blocked =
            self.sender.destinations.any(|it| it.is_late || !it.breaker.allows(false));
        self.sender.report.counts.drained =
            is_finished && !is_any_blocked && self.bookmark.hides_nothing();

        match self.pace.next(situation, now) {
            Next::Answer => Step::Answer,
            Next::Scan(at) => {
                // A full queue keeps the round open, and each of its claims puts the poll off.
                let is_open = situation.sending == Sending::BackedUp;
                let at = if is_open { at.min(self.rescan_at) } else { at };
                if now < at { Step::Wait(Some(at)) } else { Step::Scan }
            }
            Next::Done => Step::Done,
        }
    }

    fn situation(&self, has_work: bool) -> Situation {
        let Sender { destinations, is_scan_stale, table_check, .. } = &self.sender;
        let leftovers = if !is_scan_stale && !has_work {
            Leftovers::None
        } else if destinations.any(DestinationState::may_have_more_in_groups) {
            Leftovers::InGroups
        } else {
            Leftovers::New
        };
        let sending = if !self.pace.is_between_rounds()
            && destinations.any(DestinationState::has_claimable)
        {
            Sending::BackedUp
        } else if self.sender.is_idle() && table_check.is_none() {
            Sending::Idle
        } else {
            self.sender.marking_since().map_or(Sending::Requests, Sending::Marks)
        };
        let (doorbell, has_rung) = (self.doorbell.mode(), self.doorbell.has_rung());
        Situation { doorbell, has_rung, leftovers, sending }
    }

    async fn wait(&mut self, until: Option<Instant>) {
        let until = until.into_iter().chain(self.times.start_until).min();
        tokio::select! {
            biased;
            () = self.sender.advance(until) => {}
            () = self.doorbell.changed() => {}
        }
    }

    async fn find_groups(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        let room = self.sender.room();
        let (from, limit) = self.sender.destinations.next_group_pages(room);
        let pages = self.query(self.calls.store.free_groups(&from, limit)).await?;
        self.sender.destinations.found_groups(&from, limit, pages);
        self.pace.queried(Instant::now());
        self.claims_first_until = Instant::now() + started.elapsed();
        Ok(())
    }

    async fn claim(&mut self) -> Result<(), Error> {
        let room = self.sender.room();
        let n_in_time = self.sender.batch_size.next(self.times.start_until);
        let n_messages = n_in_time.min(room.messages_for_claim());
        let wanted = self.sender.destinations.divide(n_messages, room);
        let leased = self.lease(&wanted, NOT_SUSPECT).await?;
        self.pace.queried(Instant::now());
        let claim = &leased.claim;
        if !claim.messages.is_empty() {
            let many = if claim.is_cut { 1 } else { n_messages as usize / 2 };
            self.pace.claimed(claim.messages.len(), many, Instant::now());
        }
        self.sender.batch_size.claimed(claim.messages.len(), claim.is_cut);
        self.sender.destinations.claimed(&wanted, claim);
        if self.pace.has_gap() {
            self.sender.destinations.end_searches(&wanted);
        }
        let leased = self.without_expired(leased).await?;
        self.sender.enqueue(leased);
        Ok(())
    }

    async fn lease(&mut self, wanted: &Wanted, lost: Level) -> Result<Leased, Error> {
        let max_bytes =
            self.sender.room().bytes_for_claim() / self.sender.destinations.n_copies(wanted);
        let call = self.calls.claim(wanted, lost, max_bytes, self.times);
        let leased = self.while_sending(call.boxed()).await?;
        let claim = &leased.claim;
        self.sender.destinations.note_trials(wanted, claim);
        if !claim.messages.is_empty() {
            self.retries.succeeded();
            self.sender.report.counts.claimed += claim.messages.len() as u64;
            self.sender.report.counts.drained = false;
            (self.calls.observer)(RunProgress::Claimed(claim.messages.len() as u64));
        }
        Ok(leased)
    }

    async fn query<T>(&mut self, query: impl Future<Output = StoreResult<T>>) -> Result<T, Error> {
        self.while_sending(within(self.times.claim_until, query)).await.map_err(Error::Claim)
    }

    /// Awaits a query while the sender keeps working.
    async fn while_sending<T>(&mut self, query: impl Future<Output = T>) -> T {
        let mut query = std::pin::pin!(query);
        // The connection's task writes the query first, so that Postgres works while this thread
        // signs requests.
        tokio::select! {
            biased;
            answer = &mut query => return answer,
            () = tokio::task::yield_now() => {}
        }
        loop {
            tokio::select! {
                biased;
                answer = &mut query => return answer,
                () = self.sender.advance(None) => {}
            }
        }
    }
}
