//! The sender empties the destinations' queues: it uploads large bodies, sends requests and writes
//! marks.
//!
//! [`Sender::start_calls`] starts every call that may start. Each call ends in a [`CallEnd`], and
//! [`Sender::advance`] handles one event at a time. No call waits for another, so a destination
//! that hangs delays others only through the requests and memory that it holds.

mod open_claim;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use indexmap::IndexMap;
use open_claim::{FreedGroups, MARK_WITHIN, OpenClaim};
use outbox::{ClaimToken, Entry, Failure, Mark, Message, Outcome};
use outbox_publish::{Publish, watch_retries};
use outbox_store::Claim;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::batch_size::BatchSize;
use crate::context::{NewClaim, RelayContext};
use crate::deadlines::RunDeadlines;
use crate::destination::{Batch, BodyUpload, OutgoingRequest, RunBreaker};
use crate::destinations::RunDestinations;
use crate::error::Error;
use crate::mark::{self, WrittenMarks};
use crate::overtaken;
use crate::progress::RunProgress;
use crate::report::FullReport;
use crate::room::Room;
use crate::store::RelayStore;
use crate::table_check::CheckOutcome;

/// A run stops claiming while this many times `batch_size` marks are unwritten. A crash would send
/// those messages again.
const MAX_UNWRITTEN_FULL_CLAIMS: usize = 6;

/// Sends the queued messages of all destinations, and marks them. It works only while the loop
/// awaits [`Sender::advance`].
pub(crate) struct Sender<'a, P, S> {
    pub(crate) destinations: &'a mut RunDestinations,
    pub(crate) report: &'a mut FullReport,
    pub(crate) batch_size: &'a mut BatchSize,
    /// Whether more may be claimable than the last scan found. The end of a claim sets it, because
    /// its marks free groups, and so does a change of a breaker. Until the next scan clears it, the
    /// run isn't drained.
    pub(crate) needs_rescan: bool,
    /// The error that ends the run, if there is one.
    pub(crate) failure: Option<Error>,
    /// A comparison of the bookmark with the table, which runs beside the requests.
    pub(crate) table_check: Option<BoxFuture<'a, CheckOutcome>>,
    /// The result of the last such comparison, until the loop takes it.
    pub(crate) check_outcome: Option<CheckOutcome>,
    pub(crate) stop: &'a CancellationToken,
    context: &'a RelayContext<P, S>,
    pub(crate) deadlines: RunDeadlines,
    /// The requests, uploads and writes that are in flight.
    running: FuturesUnordered<BoxFuture<'a, CallEnd>>,
    /// The claims that still have unmarked messages.
    claims: IndexMap<ClaimToken, OpenClaim>,
    /// The indexes of the destinations whose queue is not empty, in round-robin order. The first
    /// gets the next request.
    rotation: VecDeque<usize>,
    n_requests: usize,
    n_request_bytes: usize,
    /// When [`Sender::start_calls`] last ran. It has handled every deadline up to this time.
    calls_started_at: Instant,
    /// Whether [`Sender::start_calls`] has run since the stop, and so has released the unsent
    /// messages.
    has_seen_stop: bool,
    mark_started_at: Instant,
    /// The claim that is writing a part of its marks, and since when.
    partial_mark: Option<(ClaimToken, Instant)>,
    /// Whether a mark has started since the breakers were last written.
    breakers_are_due: bool,
}

/// The result of a call: a request to AWS, an upload to S3, or a write to the database. `index` is
/// the destination's place in [`RunDestinations::all`].
enum CallEnd {
    Request {
        index: usize,
        token: ClaimToken,
        entries: Vec<Entry>,
        outcomes: Vec<Outcome>,
        was_retried: bool,
    },
    Upload {
        index: usize,
        upload: Box<BodyUpload>,
        result: Option<Result<(), Failure>>,
    },
    Mark {
        token: ClaimToken,
        freed: FreedGroups,
        written: WrittenMarks,
    },
    BreakerWrite,
}

impl<'a, P: Publish, S: RelayStore> Sender<'a, P, S> {
    pub(crate) fn new(
        context: &'a RelayContext<P, S>,
        deadlines: RunDeadlines,
        stop: &'a CancellationToken,
        destinations: &'a mut RunDestinations,
        batch_size: &'a mut BatchSize,
        report: &'a mut FullReport,
    ) -> Self {
        Self {
            destinations,
            report,
            batch_size,
            needs_rescan: false,
            failure: None,
            table_check: None,
            check_outcome: None,
            context,
            deadlines,
            stop,
            running: FuturesUnordered::new(),
            claims: IndexMap::new(),
            rotation: VecDeque::new(),
            n_requests: 0,
            n_request_bytes: 0,
            calls_started_at: Instant::now(),
            has_seen_stop: false,
            mark_started_at: Instant::now(),
            partial_mark: None,
            breakers_are_due: false,
        }
    }

    /// The room that the queues leave for the next claim.
    pub(crate) fn room(&self) -> Room {
        let queues = self.rotation.iter().map(|&index| self.destinations.all[index].held());
        queues.fold(Room::new(&self.context.policy), Room::minus_queue)
    }

    /// Whether the run may claim more. Two claims keep the requests going. More are allowed while
    /// there is room, the marks keep up, and the sender would otherwise run short of work.
    pub(crate) fn may_claim(&self) -> bool {
        let policy = &self.context.policy;
        let batch_size = policy.batch_size as usize;
        let n_unwritten: usize = self.claims.values().map(OpenClaim::n_unwritten).sum();
        let marks_keep_up = n_unwritten / MAX_UNWRITTEN_FULL_CLAIMS < batch_size;
        let queues = self.rotation.iter().map(|&index| &self.destinations.all[index]);
        let moving =
            queues.filter(|state| !state.breaker.awaits_verdict()).flat_map(|state| &state.queue);
        let needs_work = self.n_requests < policy.concurrency
            || moving.map(|batch| batch.packer.n_ready()).sum::<usize>() < batch_size;
        self.claims.len() < 2 || (!self.room().is_full() && marks_keep_up && needs_work)
    }

    /// How many requests may be in flight now. The SDK keeps several copies of each, so the limit
    /// falls while they are large.
    fn request_limit(&self) -> usize {
        let policy = &self.context.policy;
        let has_memory = (self.n_request_bytes as u64) < policy.claim_bytes / 2;
        if has_memory {
            policy.concurrency
        } else {
            policy.concurrency.min(RunBreaker::MIN_REQUEST_LIMIT)
        }
    }

    /// Whether every claimed message is marked, and no call is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.claims.is_empty() && self.running.is_empty()
    }

    /// Whether that claim has messages that are not marked yet.
    pub(crate) fn holds(&self, token: ClaimToken) -> bool {
        self.claims.contains_key(&token)
    }

    /// Whether every claim except these is completely marked.
    pub(crate) fn holds_only(&self, tokens: &[ClaimToken]) -> bool {
        self.claims.keys().all(|token| tokens.contains(token))
    }

    /// When the last mark started, if nothing but marks is left.
    pub(crate) fn marking_since(&self) -> Option<Instant> {
        (self.rotation.is_empty() && !self.is_idle()).then_some(self.mark_started_at)
    }

    /// Ends the run. A failed mark is reported before any other error, because it means duplicates.
    pub(crate) fn fail(&mut self, error: Error) {
        self.stop.cancel();
        match (&mut self.failure, error) {
            (Some(Error::Mark { n_messages, .. }), Error::Mark { n_messages: n_more, .. }) => {
                *n_messages += n_more;
            }
            (Some(Error::Mark { .. }), Error::Claim(_)) => {}
            (failure, error) => *failure = Some(error),
        }
    }

    /// Puts claimed messages into their destinations' queues.
    pub(crate) fn queue_claim(&mut self, new_claim: NewClaim) {
        let NewClaim { mut claim, expiry_times, mut busy, outbox } = new_claim;
        if claim.messages.is_empty() {
            return;
        }

        let mut open = OpenClaim::new(&claim, self.deadlines.for_claim(claim.leased_until.into()));
        let mut sorted: BTreeMap<usize, Vec<Message>> = BTreeMap::new();
        for message in claim.messages {
            sorted.entry(self.destinations.index(&message.destination)).or_default().push(message);
        }

        for (index, messages) in sorted {
            let state = &mut self.destinations.all[index];
            let failed = messages
                .iter()
                .filter_map(|message| claim.ages.failing_for.remove_entry(&message.id))
                .collect();
            let (mut batch, marks) = Batch::new(
                messages,
                &state.settings,
                outbox,
                &self.context.policy,
                claim.token,
                open.deadlines,
                &expiry_times,
            );
            batch.is_trial = claim.probes.contains(&state.settings.name);
            batch.failing_for = failed;
            batch.busy_groups = busy.remove(&state.settings.name).unwrap_or_default();
            if state.settings.batches_groups() {
                batch.packer.batch_groups();
            }

            self.report.count_marks(&state.settings.name, &marks);
            open.add(marks);
            if state.queue.is_empty() {
                self.rotation.push_back(index);
            }
            state.queue.push(batch);
        }

        self.claims.insert(claim.token, open);
        self.start_calls();
    }

    /// Releases claimed messages without sending them.
    pub(crate) fn release(&mut self, claim: Claim) {
        let mut open = OpenClaim::new(&claim, self.deadlines.for_claim(claim.leased_until.into()));
        open.add(claim.messages.iter().map(|message| (message.id, Mark::Released)));
        open.unused_trials = claim.probes;
        self.claims.insert(claim.token, open);
        self.start_calls();
    }

    /// Sends and marks until the goal is reached or time runs out. Returns whether it is reached.
    pub(crate) async fn work_until(
        &mut self,
        goal: impl Fn(&Self) -> bool,
        limit: Option<Instant>,
    ) -> bool {
        while !goal(self) && limit.is_none_or(|limit| Instant::now() < limit) {
            self.advance(limit).await;
        }
        goal(self)
    }

    /// Waits for one event, a timer or the stop, then starts what has become possible. Dropping it
    /// loses nothing.
    pub(crate) async fn advance(&mut self, until: Option<Instant>) {
        let mark_at = self.next_partial_mark().map(|(_, at)| at);
        let wake_at = [self.next_release(), mark_at, until].into_iter().flatten().min();
        let timer = tokio::time::sleep_until(wake_at.unwrap_or_else(Instant::now));
        tokio::select! {
            biased;
            Some(event) = self.running.next() => self.handle(event),
            Some(check_outcome) = OptionFuture::from(self.table_check.as_mut()) => {
                self.table_check = None;
                self.check_outcome = Some(check_outcome);
            }
            () = self.stop.cancelled(), if !self.has_seen_stop => {}
            () = timer, if wake_at.is_some() => {}
            else => std::future::pending().await,
        }
        self.start_calls();
    }

    /// When the next claim runs out of time to send, so that its unsent messages must be released.
    fn next_release(&self) -> Option<Instant> {
        if self.has_seen_stop {
            return None;
        }
        let ends = self.claims.values().map(|claim| claim.deadlines.send);
        ends.filter(|&at| at > self.calls_started_at).min()
    }

    /// Applies the result of one call.
    fn handle(&mut self, event: CallEnd) {
        let policy = &self.context.policy;
        match event {
            CallEnd::Request { index, token, entries, outcomes, was_retried } => {
                self.n_requests -= 1;
                self.n_request_bytes -= entries.iter().map(|entry| entry.bytes).sum::<usize>();
                let state = &mut self.destinations.all[index];
                if was_retried {
                    state.breaker.on_sdk_retry(Instant::now());
                }

                let n_overtaken = overtaken::log_and_count(&state.settings, &entries, &outcomes);
                self.report.overtaken += n_overtaken;
                (self.context.observer)(RunProgress::Overtaken(n_overtaken));
                let marks = state.finish_request(token, entries, outcomes, policy);
                self.add_marks(index, token, marks);
            }
            CallEnd::Upload { index, upload, result } => {
                let token = upload.token;
                let mark =
                    self.destinations.all[index].finish_upload(*upload, result, &policy.backoff);
                self.add_marks(index, token, Vec::from_iter(mark));
            }
            CallEnd::Mark { token, freed, written: WrittenMarks { tally, error } } => {
                if self.partial_mark.is_some_and(|(writing, _)| writing == token) {
                    self.partial_mark = None;
                }
                self.report.add_tally(tally);
                (self.context.observer)(RunProgress::Marked(tally));
                if let Some(error) = error {
                    self.fail(error);
                }

                // A group is free only now. Before the mark, a claim would still find its messages
                // leased.
                for (index, groups) in freed {
                    self.destinations.all[index].groups.on_marks(groups);
                }
                let totals = self.open_claim_mut(token).finish_write(tally);
                if let Some((n_dispatched, took)) = totals {
                    self.batch_size.on_claim_end(n_dispatched, took);
                    self.claims.shift_remove(&token);
                    self.needs_rescan = true;
                }
            }
            CallEnd::BreakerWrite => {
                self.destinations.finish_breaker_write();
                self.needs_rescan = true;
            }
        }
    }

    /// Starts every upload, request and write that may start now. After the stop, it only releases
    /// and marks.
    pub(crate) fn start_calls(&mut self) {
        let now = Instant::now();
        self.calls_started_at = now;
        self.has_seen_stop = self.stop.is_cancelled();
        if !self.has_seen_stop {
            self.start_uploads(now);
            self.start_requests(now);
        }
        // Closing a batch releases its unsent messages. That completes its claim's marks, so it
        // comes before they are written.
        self.close_batches();
        self.start_marks();
        self.start_breaker_write();
    }

    fn start_uploads(&mut self, now: Instant) {
        let context = self.context;
        let stop = self.stop;
        for &index in &self.rotation {
            let state = &mut self.destinations.all[index];
            while let Some(mut upload) = state.next_upload(now) {
                let settings = Arc::clone(&state.settings);
                self.running.push(Box::pin(async move {
                    let result = if let Some(failure) = upload.permit.refusal() {
                        Some(Err(failure.clone()))
                    } else {
                        let call = context.upload(&settings, &mut upload.entry, upload.until);
                        stop.run_until_cancelled(call).await.flatten()
                    };
                    CallEnd::Upload { index, upload: Box::new(upload), result }
                }));
            }
        }
    }

    /// Gives the free requests to the destinations, round robin.
    fn start_requests(&mut self, now: Instant) {
        let context = self.context;
        // A quarter of the requests is kept for the other destinations, in case one stops
        // responding.
        let is_shared = self.destinations.all.len() > 1;
        let limit_each = |limit| if is_shared { limit - limit / 4 } else { limit };

        // The loop ends when every destination in a row has had nothing to send.
        let mut n_passed = 0;
        while self.n_requests < context.policy.concurrency && n_passed < self.rotation.len() {
            let index = self.rotation[0];
            self.rotation.rotate_left(1);
            let limit = self.request_limit();
            // Large requests that hang must not block the other destinations, so each may still
            // have one.
            let limit = if self.n_requests < limit { limit_each(limit) } else { 1 };

            let state = &mut self.destinations.all[index];
            let Some(OutgoingRequest { token, until, entries }) = state.next_request(limit, now)
            else {
                n_passed += 1;
                continue;
            };

            n_passed = 0;
            self.n_requests += 1;
            self.n_request_bytes += entries.iter().map(|entry| entry.bytes).sum::<usize>();
            let settings = Arc::clone(&state.settings);
            self.running.push(Box::pin(async move {
                let (outcomes, was_retried) =
                    watch_retries(std::pin::pin!(context.send(&settings, &entries, until))).await;
                CallEnd::Request { index, token, entries, outcomes, was_retried }
            }));
        }
    }

    /// Takes the batches that will send no more out of their queues. The other batches release
    /// their stopped groups at once, or a retry would wait for the longest group of its batch.
    fn close_batches(&mut self) {
        self.rotation.retain(|&index| {
            let state = &mut self.destinations.all[index];
            while let Some(mut batch) =
                state.take_finished(self.calls_started_at, self.has_seen_stop)
            {
                // No other request was accepted, so these messages wait for their ordinary retry.
                let failed_together = std::mem::take(&mut batch.failed_together);
                let retries = batch.settle(failed_together);
                self.report.count_marks(&state.settings.name, &retries);
                let claim = self.claims.get_mut(&batch.token).expect(OPEN);
                claim.add(retries);
                claim.close_batch(batch, index, &state.settings.name);
            }
            for batch in &mut state.queue {
                let stopped = batch.take_stopped();
                if !stopped.is_empty() {
                    self.claims.get_mut(&batch.token).expect(OPEN).release(stopped);
                }
            }
            !state.queue.is_empty()
        });
    }

    /// Which claim writes a part of its marks next, and when. They go one at a time unless a write
    /// is stuck, because many long claims would otherwise keep all connections busy.
    fn next_partial_mark(&self) -> Option<(ClaimToken, Instant)> {
        let waiting =
            self.claims.iter().filter_map(|(&token, claim)| Some((token, claim.write_at()?)));
        let (token, at) = waiting.min_by_key(|&(_, at)| at)?;
        Some((token, self.partial_mark.map_or(at, |(_, since)| at.max(since + MARK_WITHIN))))
    }

    /// Writes the marks of each claim that has them all, and of one claim whose first marks have
    /// waited long enough.
    fn start_marks(&mut self) {
        let store = &self.context.store;
        let now = Instant::now();
        let overdue = self.next_partial_mark().filter(|&(_, at)| now >= at).map(|(token, _)| token);
        if let Some(token) = overdue {
            self.partial_mark = Some((token, now));
        }
        for (&token, claim) in &mut self.claims {
            let Some(marks) = claim.take_due_marks(overdue == Some(token)) else { continue };
            let deadlines = claim.deadlines;
            let freed = std::mem::take(&mut claim.freed);
            let unused_trials = std::mem::take(&mut claim.unused_trials);
            self.running.push(Box::pin(async move {
                let written = mark::write(store, token, marks, deadlines).await;
                // The marks come first, or the next trial could find these messages still leased.
                mark::release_trials(store, token, &unused_trials, Some(deadlines.mark)).await;
                CallEnd::Mark { token, freed, written }
            }));
            self.mark_started_at = now;
            self.breakers_are_due = true;
        }
    }

    /// Writes the breakers' changes, if a mark has started since the last write. One write runs at
    /// a time, so that the changes stay in order.
    fn start_breaker_write(&mut self) {
        let is_writing = !self.destinations.being_written.is_empty();
        if is_writing || !self.breakers_are_due {
            return;
        }
        self.breakers_are_due = false;
        let Some((recovered, failed)) = self.destinations.start_breaker_write() else { return };
        let store = &self.context.store;
        let until = self.deadlines.query_until;
        self.running.push(Box::pin(async move {
            mark::write_breakers(store, &recovered, &failed, until).await;
            CallEnd::BreakerWrite
        }));
    }

    /// Adds the marks that a call led to. It also ends the run if the call showed that the relay
    /// can't send at all.
    fn add_marks(&mut self, index: usize, token: ClaimToken, marks: Vec<(i64, Mark)>) {
        self.report.count_marks(&self.destinations.all[index].settings.name, &marks);
        self.open_claim_mut(token).add(marks);
        if self.report.own_fault.is_none() {
            self.report.own_fault =
                self.destinations.fatal_fault(index, &self.context.destinations);
        }
    }

    fn open_claim_mut(&mut self, token: ClaimToken) -> &mut OpenClaim {
        self.claims.get_mut(&token).expect(OPEN)
    }
}

const OPEN: &str = "a claim stays open until all its messages are marked";
