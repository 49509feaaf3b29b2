//! The loop of a run: find out what is due, and claim it into the destinations' queues.
//!
//! The loop makes one query at a time. It always waits through the [`Sender`], so sending and
//! marking never pause.

mod bookmark;
mod expire;
mod extension;
mod holds;
pub(crate) mod scan;
pub(crate) mod suspects;

use std::time::Duration;

use futures_util::FutureExt;
use outbox_publish::Publish;
use outbox_store::Wanted;
use tokio::time::Instant;

use crate::context::{NewClaim, RelayContext};
use crate::deadlines::within;
use crate::destination::{DestinationState, LostClaimsRange, NOT_SUSPECT};
use crate::doorbell::DoorbellWatch;
use crate::error::Error;
use crate::pace::{Next, Pace, PaceInput, SenderState, UnscannedWork};
use crate::progress::RunProgress;
use crate::retries::Retries;
use crate::sender::Sender;
use crate::store::{RelayStore, StoreResult};
use crate::table_check::TableChecker;
use crate::targets::Targets;

use bookmark::BookmarkPace;
use scan::LastScan;
use suspects::Suspects;

/// The loop of one run. Each pass chooses a [`Step`] and carries it out.
pub(crate) struct RunLoop<'a, P, S> {
    context: &'a RelayContext<P, S>,
    sender: Sender<'a, P, S>,
    doorbell: &'a DoorbellWatch,
    pace: Pace,
    retries: Retries<'a>,
    suspects: Suspects,
    bookmark: BookmarkPace,
    checker: &'a TableChecker,
    targets: &'a Targets,
    last_scan: Option<LastScan>,
    /// How long the last scan took. Slow scans are repeated less often.
    scan_took: Duration,
    /// Set at the start and after a failure: the next step is a scan at this time.
    forced_scan_at: Option<Instant>,
    /// A round that is still open at this time is interrupted by a new scan.
    rescan_at: Instant,
    /// Until this time, claims go before searches for groups. Each search sets it, by as long as it
    /// took.
    claims_first_until: Instant,
    /// Until this time, other work goes before a check for expired messages or ended holds. Each
    /// check sets it, by as long as it took.
    check_at: Instant,
}

/// What the loop does next. No step makes two queries at once.
enum Step {
    /// Start or move the bookmark.
    MoveBookmark,
    /// Start a round: list the destinations that have something due (`due.sql`).
    Scan,
    /// Start a round with the destinations that rang the doorbell.
    HandleRings,
    /// List the groups whose first message is free (`groups.sql`).
    FindGroups,
    /// List the free groups of the newest messages (`newest_groups.sql`).
    FindNewestGroups,
    /// Lease messages and queue them (`claim.sql`, `claim_groups.sql`).
    Claim,
    /// Mark expired messages dead (`expire.sql`).
    Expire,
    /// Let held groups go on (`end_holds.sql`).
    EndHolds,
    /// Send messages whose relays died, apart from all others.
    Suspects,
    /// Wait for the sender's next result or the doorbell, or until that time.
    Wait(Option<Instant>),
    Done,
}

impl<'a, P: Publish, S: RelayStore> RunLoop<'a, P, S> {
    pub(crate) fn new(
        context: &'a RelayContext<P, S>,
        checker: &'a TableChecker,
        targets: &'a Targets,
        doorbell: &'a DoorbellWatch,
        sender: Sender<'a, P, S>,
    ) -> Self {
        let now = Instant::now();
        let deadlines = sender.deadlines;
        Self {
            context,
            sender,
            doorbell,
            pace: Pace::new(context.policy.poll, deadlines.linger_until, now),
            retries: Retries::new(deadlines.linger_until, context.is_transient.as_deref()),
            suspects: Suspects::new(now, deadlines.suspects_at),
            bookmark: BookmarkPace::new(now),
            checker,
            targets,
            last_scan: None,
            scan_took: Duration::ZERO,
            forced_scan_at: Some(now),
            rescan_at: now,
            claims_first_until: now,
            check_at: now,
        }
    }

    /// Claims until nothing is left or the run is over, then waits for the last marks. It fails if
    /// a mark could not be written, or if a query still failed when the run ended.
    pub(crate) async fn drain(mut self) -> Result<(), Error> {
        loop {
            // One source's turn can't end before its requests do. If it must wait for them anyway,
            // it is extended, and the other destinations use that time.
            if self.is_over() {
                let is_extended = self.extend_turn().await;
                if !is_extended {
                    break;
                }
            }
            self.poll_table_check();
            self.doorbell.mute_until(self.pace.under_load_until());

            let started = Instant::now();
            let result = match self.next_step(started) {
                Step::MoveBookmark => self.move_bookmark().await,
                Step::Scan => self.scan().await,
                Step::HandleRings => self.handle_rings().await,
                Step::FindGroups => self.find_groups().await,
                Step::FindNewestGroups => self.find_newest_groups().await,
                Step::Claim => self.claim().await,
                Step::Expire => self.expire_oldest().await,
                Step::EndHolds => self.end_holds().await,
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

            if let Err(error) = result {
                self.handle_failed_step(error, started).await;
            }
        }

        // Even a failed run waits for its requests, and marks them. Otherwise the messages that AWS
        // has accepted would be sent again.
        self.sender.work_until(Sender::is_idle, None).await;
        self.finish_table_check().await;
        for destination in &mut self.sender.destinations.all {
            destination.expiry.log(&destination.settings.name);
        }
        match self.sender.failure.or(self.retries.last_error) {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Plans a scan as the retry after a failed query, or ends the run. The step began at
    /// `started`.
    async fn handle_failed_step(&mut self, error: Error, started: Instant) {
        // A damaged bookmark fails every query, so retries alone would never succeed.
        let is_repaired = self.repair_bookmark(&error).await;
        if is_repaired {
            return;
        }
        let retry = if self.retries.is_retried_while_lingering(&error) {
            self.retries.retry_while_lingering(error, started)
        } else {
            self.retries.retry_or_fail(error, Instant::now())
        };
        match retry {
            Ok(retry_at) => self.forced_scan_at = Some(retry_at),
            Err(error) => self.sender.fail(error),
        }
    }

    /// Whether the run must claim no more: it was stopped, AWS rejects the relay's credentials, or
    /// the deadline is near.
    fn is_over(&self) -> bool {
        let Sender { stop, report, .. } = &self.sender;
        stop.is_cancelled()
            || report.own_fault.is_some()
            || self.sender.deadlines.is_too_late_to_claim()
    }

    /// Chooses the next step. The order of the branches is the run's policy, and each comment says
    /// what would go wrong in another order.
    fn next_step(&mut self, now: Instant) -> Step {
        // After a failed query, what the run knows may be out of date. Only a scan renews it.
        if let Some(at) = self.forced_scan_at {
            return if now < at { Step::Wait(Some(at)) } else { Step::Scan };
        }
        // This comes before all other queries, because they get slower while the bookmark lags.
        if self.bookmark.is_due(self.sender.report.counts.claimed, now) {
            return Step::MoveBookmark;
        }
        // Whatever a query found now could not be queued, so wait for a request or a mark to end.
        if !self.sender.may_claim() {
            return Step::Wait(None);
        }

        let room = self.sender.room();
        let can_claim = self.sender.destinations.any(|state| state.wants_claim(room));
        let can_find_groups = self.sender.destinations.any(|state| state.wants_groups(room));
        let can_expire = self.sender.destinations.any(|state| state.expiry.to_check.is_some());
        let can_find_newest = self.sender.destinations.any(|state| state.wants_newest_groups(room));
        let can_end_holds = self.sender.destinations.any(|state| state.holds.to_check.is_some());
        let can_check = can_expire || can_end_holds;
        let can_send = can_claim || can_find_groups || can_find_newest;
        let has_work = can_send || can_check;

        if now >= self.suspects.check_at {
            // An ordinary claim leaves suspects out. If this came later, a run that always has work
            // would never send them.
            Step::Suspects
        } else if !has_work || self.pace.is_between_rounds() {
            // Between rounds even known work waits, so that the next claim finds more messages.
            self.plan_next_round(has_work, now)
        } else if can_claim && now < self.claims_first_until {
            // A search past many blocked groups needs page after page. Without a claim in between,
            // messages that are ready would wait for its last page.
            Step::Claim
        } else if now >= self.rescan_at {
            // During a backlog, a round never ends. Only a scan finds the other destinations, and
            // the messages that committed late with a lower id.
            Step::Scan
        } else if can_check && (!can_send || now >= self.check_at) {
            // A destination claims nothing until its expired messages are dead. They can be
            // millions, and so can holds. So other work gets as much time as each check took.
            if can_end_holds { Step::EndHolds } else { Step::Expire }
        } else if can_find_newest {
            // Beside many held groups, a new message would otherwise wait for the search.
            Step::FindNewestGroups
        } else if can_find_groups {
            // Claims come last, because a backlog without groups always has something to claim, and
            // no group would ever be found.
            Step::FindGroups
        } else {
            Step::Claim
        }
    }

    /// Decides what follows once the round has claimed all that it can: a wait, a scan, the rings
    /// or the end of the run. It also sets `drained` in the report, and resets the count of failed
    /// queries.
    fn plan_next_round(&mut self, has_work: bool, now: Instant) -> Step {
        let input = self.pace_input(has_work);
        // While found messages wait for room in a queue, the round stays open for them.
        if input.sending != SenderState::BackedUp {
            self.pace.end_round(now);
        }

        let is_finished = input.is_finished();
        // Suspects don't count as work, so look for them before the run calls itself drained.
        if is_finished && self.suspects.may_exist {
            self.suspects.may_exist = false;
            return Step::Suspects;
        }
        if is_finished {
            self.sender.batch_size.on_drain();
        }

        // The database has served a whole round, so earlier failures no longer count.
        self.retries.on_success();
        // `drained` must never be true while a breaker, a slow destination or an unchecked bookmark
        // may hide messages.
        let is_any_blocked =
            self.sender.destinations.any(|state| state.is_late || !state.breaker.allows_requests());
        self.sender.report.counts.drained =
            is_finished && !is_any_blocked && self.bookmark.hides_nothing();

        match self.pace.next(input, now) {
            Next::HandleRings => Step::HandleRings,
            Next::Scan(at) => {
                // A full queue keeps the round open, and each of its claims puts the poll off.
                let is_open = input.sending == SenderState::BackedUp;
                let at = if is_open { at.min(self.rescan_at) } else { at };
                if now < at { Step::Wait(Some(at)) } else { Step::Scan }
            }
            Next::Done => Step::Done,
        }
    }

    /// Sums the run's state up for [`Pace::next`]. `has_work` says whether a claim, a search or a
    /// check for expired messages or ended holds could start now.
    fn pace_input(&self, has_work: bool) -> PaceInput {
        let Sender { destinations, needs_rescan, table_check, .. } = &self.sender;
        let unscanned = if !needs_rescan && !has_work {
            UnscannedWork::None
        } else if destinations.any(DestinationState::may_have_more_in_groups) {
            UnscannedWork::InGroups
        } else {
            UnscannedWork::New
        };
        let sending = if !self.pace.is_between_rounds()
            && destinations.any(DestinationState::has_claimable)
        {
            SenderState::BackedUp
        } else if self.sender.is_idle() && table_check.is_none() {
            SenderState::Idle
        } else {
            self.sender.marking_since().map_or(SenderState::Requests, SenderState::Marks)
        };
        let (doorbell, has_rung) = (self.doorbell.mode(), self.doorbell.has_rung());
        PaceInput { doorbell, has_rung, unscanned, sending }
    }

    /// Waits for the sender's next result, a change of the doorbell, or that time.
    async fn wait(&mut self, until: Option<Instant>) {
        let until = until.into_iter().chain(self.sender.deadlines.start_claims_until).min();
        tokio::select! {
            biased;
            () = self.sender.advance(until) => {}
            () = self.doorbell.changed() => {}
        }
    }

    /// Reads the next page of groups for each destination that has run out of free ones.
    async fn find_groups(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        let room = self.sender.room();
        let (from, limit) = self.sender.destinations.next_group_pages(room);
        let pages = self.query(self.context.store.free_groups(&from, limit)).await?;
        self.sender.destinations.on_group_pages(&from, limit, pages);
        self.pace.on_query(Instant::now());
        self.claims_first_until = Instant::now() + started.elapsed();
        Ok(())
    }

    async fn find_newest_groups(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        let names = self.sender.destinations.wanting_newest_groups(self.sender.room());
        let found = self.query(self.context.store.newest_groups(&names)).await?;
        self.sender.destinations.on_newest_groups(&names, &found);
        self.pace.on_query(Instant::now());
        self.claims_first_until = Instant::now() + started.elapsed();
        Ok(())
    }

    /// Claims messages for every destination whose queue has room, and hands them to the sender.
    async fn claim(&mut self) -> Result<(), Error> {
        let room = self.sender.room();
        let n_in_time = self.sender.batch_size.next(self.sender.deadlines.start_claims_until);
        let n_messages = n_in_time.min(room.messages_for_claim());
        let wanted = self.sender.destinations.divide(n_messages, room);
        let new_claim = self.lease(&wanted, NOT_SUSPECT).await?;
        self.pace.on_query(Instant::now());
        let claim = &new_claim.claim;
        if !claim.messages.is_empty() {
            // A claim that hit its limit on bytes has left messages behind, however few it got.
            let backlog_threshold = if claim.is_cut { 1 } else { n_messages as usize / 2 };
            self.pace.on_claim(claim.messages.len(), backlog_threshold, Instant::now());
        }
        self.sender.batch_size.on_claim(claim.messages.len(), claim.is_cut);
        self.sender.destinations.on_claim(&wanted, claim);
        if self.pace.has_gap() {
            self.sender.destinations.end_searches(&wanted);
        }
        let new_claim = self.without_expired(new_claim).await?;
        self.sender.queue_claim(new_claim);
        Ok(())
    }

    /// Runs a claim and counts it in the report. The caller must queue or release the result, or
    /// its messages wait for the lease to end.
    async fn lease(
        &mut self,
        wanted: &Wanted,
        lost_claims: LostClaimsRange,
    ) -> Result<NewClaim, Error> {
        // The claim counts each payload once, but an envelope keeps a second copy in memory.
        let max_bytes =
            self.sender.room().bytes_for_claim() / self.sender.destinations.n_copies(wanted);
        let call = self.context.claim(wanted, lost_claims, max_bytes, self.sender.deadlines);
        let new_claim = self.while_sending(call.boxed()).await?;
        let claim = &new_claim.claim;
        self.sender.destinations.on_trials_claimed(wanted, claim);
        if !claim.messages.is_empty() {
            self.retries.on_success();
            self.sender.report.counts.claimed += claim.messages.len() as u64;
            self.sender.report.counts.drained = false;
            (self.context.observer)(RunProgress::Claimed(claim.messages.len() as u64));
        }
        Ok(new_claim)
    }

    /// Runs a query while the sender keeps working, and gives it up near the deadline.
    async fn query<T>(&mut self, query: impl Future<Output = StoreResult<T>>) -> Result<T, Error> {
        self.while_sending(within(self.sender.deadlines.finish_claims_until, query))
            .await
            .map_err(Error::Claim)
    }

    /// Awaits a query while the sender keeps working.
    async fn while_sending<T>(&mut self, query: impl Future<Output = T>) -> T {
        let mut query = std::pin::pin!(query);
        // The connection's task writes the query first, so that Postgres works while this thread
        // signs requests.
        tokio::select! {
            biased;
            result = &mut query => return result,
            () = tokio::task::yield_now() => {}
        }
        loop {
            tokio::select! {
                biased;
                result = &mut query => return result,
                () = self.sender.advance(None) => {}
            }
        }
    }
}
