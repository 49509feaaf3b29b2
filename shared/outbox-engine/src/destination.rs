//! All that a run knows of one destination: what is due, what is queued, and whether it accepts
//! requests. No I/O happens here.

mod batch;
mod breaker;
mod bucket;
mod expiry;
mod groups;
mod holds;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

pub(crate) use batch::Batch;
use breaker::{
    OwnFailures, RequestLimit, Trial, Verdict, is_aws_fault_of_entry, is_refusal_of_request,
};
pub(crate) use breaker::{RequestKind, RunBreaker};
pub(crate) use bucket::{BucketHealth, UploadPermit};
pub(crate) use expiry::{Expiry, ExpiryTimes};
pub(crate) use groups::{BusyGroups, Groups, LostClaimsRange, NOT_SUSPECT, busy_groups};
use holds::Holds;
use outbox::{Backoff, ClaimToken, Destination, Entry, Failure, Mark, Outcome, RunPolicy, decide};
use outbox_store::{Breaker, DueDestination, GroupQuota, Quota, Wanted};
use tokio::time::Instant;

use crate::logs;
use crate::room::{Amount, Room};

/// An older request limit says nothing about what the destination takes now.
const REQUEST_LIMIT_HOLDS: Duration = Duration::from_mins(1);

/// A destination's queue and breaker during one run.
pub(crate) struct DestinationState {
    pub(crate) settings: Arc<Destination>,
    /// What the last scan found, if any of it may be claimed. It is only a hint: the claim's SQL
    /// checks again.
    pub(crate) due: Option<DueDestination>,
    /// Fresh messages without a group are claimed after this id. Each scan resets it, as a lower id
    /// can commit later.
    pub(crate) cursor: i64,
    pub(crate) groups: Groups,
    /// Whether its slow requests keep a source's turn from ending. It claims nothing then
    /// (`run/extension.rs`).
    pub(crate) is_late: bool,
    /// Claimed messages. The first batch that has an entry ready gets the next request.
    pub(crate) queue: Vec<Batch>,
    pub(crate) breaker: RunBreaker,
    pub(crate) bucket: BucketHealth,
    pub(crate) expiry: Expiry,
    pub(crate) holds: Holds,
}

/// What a run leaves for the next one about one destination.
#[derive(Default)]
pub(crate) struct DestinationCarryover {
    /// Where the search for groups continues, so that short runs reach the later names too. It is
    /// empty between searches.
    next_group_name: String,
    /// The recent failures of the S3 bucket for large bodies.
    bucket: BucketHealth,
    /// The limit on requests in flight, and when its run ended. That time is the wall clock's,
    /// because the monotonic one may stand still in a frozen function.
    request_limit: Option<(RequestLimit, SystemTime)>,
    own_failures: OwnFailures,
}

/// The entries of one request, and when it is given up.
pub(crate) struct OutgoingRequest {
    pub(crate) token: ClaimToken,
    pub(crate) until: Instant,
    pub(crate) entries: Vec<Entry>,
}

/// An entry whose large body must be in S3 before it is sent.
pub(crate) struct BodyUpload {
    pub(crate) token: ClaimToken,
    pub(crate) until: Instant,
    pub(crate) entry: Entry,
    pub(crate) permit: UploadPermit,
    /// The entry with its body, which the upload takes out of it.
    carried: Amount,
}

/// Filling the queue.
impl DestinationState {
    pub(crate) fn new(settings: Arc<Destination>, carryover: DestinationCarryover) -> Self {
        let DestinationCarryover { next_group_name, bucket, request_limit, own_failures } =
            carryover;
        let is_recent = |at: &SystemTime| at.elapsed().is_ok_and(|age| age < REQUEST_LIMIT_HOLDS);
        let request_limit = request_limit.filter(|(_, at)| is_recent(at)).map(|(limit, _)| limit);
        Self {
            settings,
            due: None,
            cursor: 0,
            groups: Groups::from_position(next_group_name),
            queue: Vec::new(),
            is_late: false,
            breaker: RunBreaker::new(request_limit.unwrap_or_default(), own_failures),
            bucket,
            expiry: Expiry::default(),
            holds: Holds::default(),
        }
    }

    pub(crate) fn into_carryover(self) -> DestinationCarryover {
        let own_failures = self.breaker.own_failures();
        let request_limit = self.breaker.into_limit().map(|limit| (limit, SystemTime::now()));
        DestinationCarryover {
            next_group_name: self.groups.position,
            bucket: self.bucket,
            request_limit,
            own_failures,
        }
    }

    /// Applies a scan. Nothing is claimed for a destination that is paused, or whose breaker is
    /// open.
    pub(crate) fn on_scan(&mut self, due: &DueDestination, started: Instant) {
        self.due = if due.paused || due.breaker == Breaker::Open {
            None
        } else {
            // Without ordered groups, a claim of messages without a group also takes those with one.
            let has_ungrouped =
                due.has_ungrouped || (!self.settings.ordered_groups && due.has_groups);
            Some(DueDestination { has_ungrouped, ..due.clone() })
        };
        self.cursor = before_first(due);
        if due.breaker == Breaker::Open {
            // The trial must choose among all groups that are free by then.
            self.groups.forget_free();
        }
        self.groups.n_held = due.held_groups;
        self.groups.request_search(Instant::now());
        self.holds.on_scan(due, self.settings.hold_limit(), started);
        self.breaker.on_scan(due, started);
    }

    /// Applies a ring, which stands for a scan that found one new message. The claim's SQL checks
    /// for a pause and an open breaker.
    pub(crate) fn on_ring(&mut self, has_group: bool) {
        let due = self.due.get_or_insert_with(|| nothing_due(&self.settings.name));
        if has_group {
            due.has_groups = true;
            due.has_ungrouped |= !self.settings.ordered_groups;
            self.groups.request_search(Instant::now());
        } else {
            due.has_ungrouped = true;
            self.cursor = Quota::FIRST;
        }
    }

    /// Whether a claim would probably get a message, if the queue had room.
    pub(crate) fn has_claimable(&self) -> bool {
        let has_free_groups = self.groups.has_free();
        self.claimable().is_some_and(|due| due.has_ungrouped || (due.has_groups && has_free_groups))
    }

    /// Whether messages may wait behind those that the run has claimed of their groups.
    pub(crate) fn may_have_more_in_groups(&self) -> bool {
        self.due.as_ref().is_some_and(|due| due.has_groups)
            && (self.groups.may_have_more || self.groups.has_free())
    }

    /// Whether the next claim should ask for this destination.
    pub(crate) fn wants_claim(&self, room: Room) -> bool {
        self.has_claimable() && self.takes_batch(room)
    }

    /// Whether the run should read another page of this destination's groups.
    pub(crate) fn wants_groups(&self, room: Room) -> bool {
        self.claimable().is_some_and(|due| due.has_groups)
            && self.groups.wants_page(self.n_busy_groups_queued(), Instant::now())
            && self.takes_batch(room)
    }

    /// Whether the run should look up the groups of this destination's newest messages.
    pub(crate) fn wants_newest_groups(&self, room: Room) -> bool {
        self.groups.wants_newest()
            && self.claimable().is_some_and(|due| due.has_groups)
            && self.takes_batch(room)
    }

    fn n_busy_groups_queued(&self) -> usize {
        self.queue.iter().map(|batch| batch.busy_groups.len()).sum()
    }

    /// What the last scan found, unless the breaker, a check for expired messages or a late turn
    /// forbids a claim.
    fn claimable(&self) -> Option<&DueDestination> {
        let due = self.due.as_ref()?;
        let passes_breaker = if is_trial_due(due) {
            self.breaker.wants_trial()
        } else {
            self.breaker.allows_requests()
        };
        if passes_breaker && self.expiry.to_check.is_none() && !self.is_late {
            Some(due)
        } else {
            None
        }
    }

    /// What each batch of the queue holds.
    pub(crate) fn held(&self) -> impl Iterator<Item = Amount> {
        self.queue.iter().map(Batch::held)
    }

    /// Whether the queue has room for another claim. Two batches that wait for requests are enough
    /// to keep those in use. The queue takes none while the destination may be hanging.
    fn takes_batch(&self, room: Room) -> bool {
        !self.breaker.awaits_verdict()
            && self.queue.iter().filter(|batch| batch.is_in_first_pass()).count() < 2
            && room.admits(self.held(), self.queue.iter().map(Batch::sendable))
    }

    /// Asks a claim for up to `n_messages` of this destination. If it has messages both with and
    /// without groups, each kind gets half. If its breaker is open, this asks for the trial
    /// instead. After a rest, it asks for one message that is chosen in the same way.
    pub(crate) fn add_quotas(&self, mut n_messages: u32, room: Room, wanted: &mut Wanted) {
        let Some(due) = &self.due else { return };
        if is_trial_due(due) {
            wanted.probes.push(due.destination.clone());
            n_messages = self.breaker.trial_size();
            if n_messages == 1 {
                self.add_trial_quota(due, wanted);
                return;
            }
        } else if self.breaker.keeps_failing() {
            self.add_trial_quota(due, wanted);
            return;
        }

        let n_grouped = match (due.has_groups && self.groups.has_free(), due.has_ungrouped) {
            // The odd message goes to a random kind.
            (true, true) => n_messages / 2 + fastrand::u32(..=n_messages % 2),
            (true, false) => n_messages,
            (false, _) => 0,
        };
        let n_groups = self.groups.n_free() + self.n_busy_groups_queued();
        let n_per_request =
            if self.settings.batches_groups() { self.settings.target.max_entries() } else { 1 };
        let depth = room.group_depth(self.held(), n_groups, n_per_request);
        wanted.groups.extend(self.groups.quotas(&due.destination, n_grouped, depth));
        if n_messages > n_grouped {
            wanted.ungrouped.push(self.quota(due, n_messages - n_grouped, self.cursor));
        }
    }

    /// Asks for messages without a group, and for those of unordered groups if the scan found any.
    fn quota(&self, due: &DueDestination, n_messages: u32, after: i64) -> Quota {
        let with_groups = due.has_groups && !self.settings.ordered_groups;
        Quota { destination: due.destination.clone(), n_messages, after, with_groups }
    }

    /// Adds the one message of a trial to a claim. A message that AWS always fails must not get
    /// every trial, so one that has never failed goes first, and retries take turns. Among the
    /// messages without a group, `claim.sql` chooses by the same rule.
    fn add_trial_quota(&self, due: &DueDestination, wanted: &mut Wanted) {
        let group = if due.has_groups { self.groups.best_for_trial() } else { None };
        let has_untried_group = group.is_some_and(|group| !self.groups.is_retrying(group));
        let has_untried_ungrouped = due.first_fresh_id.is_some();
        let prefers_group = if has_untried_group == has_untried_ungrouped {
            // The database counts each failed trial, so the kinds alternate even across cold runs.
            due.failed_requests % 2 == 0
        } else {
            has_untried_group
        };

        let destination = due.destination.clone();
        match group {
            Some(group) if prefers_group || !due.has_ungrouped => {
                let message_group = group.clone();
                wanted.groups.push(GroupQuota { destination, message_group, n_messages: 1 });
            }
            _ => wanted.ungrouped.push(self.quota(due, 1, self.cursor)),
        }
    }

    /// Whether a claim of suspects is worth a try: the last scan found a message that has lost a
    /// claim, and the destination may be claimed now.
    pub(crate) fn has_suspects(&self) -> bool {
        self.claimable().is_some_and(|due| due.has_suspects) && !self.breaker.awaits_verdict()
    }

    /// Asks a claim for up to `n_messages` suspects. With `groups`, those are the first messages of
    /// groups that have lost that many claims. Otherwise they are messages without a group.
    pub(crate) fn add_suspect_quotas(
        &mut self,
        groups: Option<&LostClaimsRange>,
        mut n_messages: u32,
        wanted: &mut Wanted,
    ) {
        let Some(due) = &self.due else { return };
        if is_trial_due(due) {
            wanted.probes.push(due.destination.clone());
            n_messages = 1;
        }
        let destination = due.destination.clone();
        let after = before_first(due);
        match groups {
            Some(at) => wanted.groups.extend(self.groups.suspects(&destination, at, n_messages)),
            None => wanted.ungrouped.push(self.quota(due, n_messages, after)),
        }
    }
}

/// Emptying the queue.
impl DestinationState {
    /// Starts a request if fewer than `limit` are in flight.
    pub(crate) fn next_request(&mut self, limit: usize, now: Instant) -> Option<OutgoingRequest> {
        if !self.breaker.has_free_request(limit) {
            return None;
        }
        let queue = self.queue.iter_mut().enumerate();
        let mut sendable = queue.filter(|(_, batch)| batch.may_send(&self.breaker, now));
        let (place, entries) =
            sendable.find_map(|(place, batch)| Some((place, batch.next_request(now)?)))?;
        let batch = &self.queue[place];
        let request =
            OutgoingRequest { token: batch.token, until: batch.deadlines.response, entries };
        // Otherwise one group with many messages would keep the later batches waiting.
        if batch.is_between_passes() {
            self.queue[place..].rotate_left(1);
        }
        self.breaker.start_request();
        Some(request)
    }

    /// Applies a request's outcomes to the breaker, and returns the marks that are decided now. If
    /// one message may have failed the whole request, its entries get no marks yet
    /// (`Batch::failed_together`).
    pub(crate) fn finish_request(
        &mut self,
        token: ClaimToken,
        entries: Vec<Entry>,
        mut outcomes: Vec<Outcome>,
        policy: &RunPolicy,
    ) -> Vec<(i64, Mark)> {
        let batch = end_call(&mut self.queue, token, Amount::from_entries(&entries));
        self.groups.on_send(entries.len());
        let now = Instant::now();
        let kind = if batch.is_trial {
            RequestKind::Trial(Trial { token, has_more: batch.packer.is_ready() })
        } else if entries.iter().any(|entry| batch.packer.is_alone(entry)) {
            RequestKind::Split
        } else {
            RequestKind::Ordinary
        };
        let verdict = self.breaker.on_response(&entries, &outcomes, kind, now);
        // A trial without a verdict is released when its batch ends, so that the next can start at
        // once.
        if verdict != Verdict::Unknown {
            batch.is_trial = false;
        }
        // Both must be read before `assign_blame` changes the scope of the failures.
        let aws_faults: Vec<bool> = outcomes.iter().map(is_aws_fault_of_entry).collect();
        let may_split = is_worth_splitting(&entries, &outcomes);
        self.breaker.assign_blame(&mut outcomes, now);

        let fails_alone = self.breaker.fails_alone(now);
        if fails_alone {
            logs::rest(&self.settings.name);
        }

        let on_dead = self.settings.on_dead;
        // Entries that AWS failed together return together, so that their requests stay full.
        let shared_jitter = fastrand::f64();
        let mut decided = Vec::with_capacity(entries.len());
        for ((entry, outcome), is_aws_fault) in entries.into_iter().zip(outcomes).zip(aws_faults) {
            let message = &entry.message;
            let mut mark = decide(outcome, message.attempts, policy, on_dead, fastrand::f64());
            if is_aws_fault && let Mark::Retry { delay, .. } = &mut mark {
                let failing_for = batch.failing_for.get(&message.id).copied().unwrap_or_default();
                *delay = policy.backoff.aws_fault_delay(failing_for, shared_jitter);
            } else if fails_alone && let Mark::Retry { delay, .. } = &mut mark {
                // The relay waits instead of the message, which gets the shortest delay there is.
                *delay = policy.backoff.delay(1, 0.0);
            }
            batch.expiry_times.shorten_retry(message.id, &mut mark, now);
            decided.push((entry, mark));
        }

        if may_split {
            batch.failed_together.append(&mut decided);
        }
        // Entries that are split but not sent would be released, without their error or delay.
        if self.breaker.is_known_to_work(now) && batch.may_send(&self.breaker, now) {
            batch.resend_alone();
        }
        batch.settle(decided)
    }

    /// Starts the upload of a large body, if one waits and the bucket has room for it.
    pub(crate) fn next_upload(&mut self, now: Instant) -> Option<BodyUpload> {
        if self.bucket.is_full() {
            return None;
        }
        let mut open = self.queue.iter_mut().filter(|batch| batch.may_upload(&self.breaker, now));
        let (entry, batch) =
            open.find_map(|batch| Some((batch.packer_at(now).next_to_store()?, batch)))?;
        batch.n_calls += 1;
        let permit = self.bucket.start(SystemTime::now());
        let carried = Amount::from_entry(&entry);
        Some(BodyUpload {
            token: batch.token,
            until: batch.deadlines.upload,
            entry,
            permit,
            carried,
        })
    }

    /// Ends an upload, and returns the message's mark unless the upload succeeded. A `result` of
    /// `None` means that it was given up. A failure of S3 never costs the message an attempt.
    pub(crate) fn finish_upload(
        &mut self,
        BodyUpload { token, entry, permit, carried, .. }: BodyUpload,
        result: Option<Result<(), Failure>>,
        backoff: &Backoff,
    ) -> Option<(i64, Mark)> {
        let batch = end_call(&mut self.queue, token, carried);
        self.bucket.finish(&self.settings.name, &permit, result.as_ref(), SystemTime::now());

        let mut mark = match result {
            Some(Ok(())) => {
                batch.on_upload(entry, Instant::now());
                return None;
            }
            Some(Err(failure)) if failure.is_relay_fault() => {
                self.breaker.set_own_fault(failure);
                Mark::Released
            }
            Some(Err(Failure { code, detail, .. })) => {
                let delay = backoff.outage_delay(fastrand::f64());
                Mark::Retry { delay, gives_attempt_back: true, code, detail }
            }
            None => Mark::Released,
        };

        batch.packer.not_stored(entry.message.message_group.as_deref());
        batch.expiry_times.shorten_retry(entry.message.id, &mut mark, Instant::now());
        logs::failure(&entry.message, &mark);
        Some((entry.message.id, mark))
    }

    /// Removes and returns a batch that has no call in flight and will start none.
    pub(crate) fn take_finished(&mut self, now: Instant, is_stopped: bool) -> Option<Batch> {
        let goes_on = |batch: &Batch| !is_stopped && batch.goes_on(&self.breaker, now);
        let place = self.queue.iter().position(|batch| batch.n_calls == 0 && !goes_on(batch))?;
        Some(self.queue.remove(place))
    }
}

fn end_call(queue: &mut [Batch], token: ClaimToken, carried: Amount) -> &mut Batch {
    let batch = queue.iter_mut().find(|batch| batch.token == token);
    let batch = batch.expect("a batch stays queued while its calls run");
    batch.end_call(carried);
    batch
}

/// Whether one bad message may have failed this request, so that the others would pass alone. A
/// request of first tries is not split, because its failure is most likely a passing one.
fn is_worth_splitting(entries: &[Entry], outcomes: &[Outcome]) -> bool {
    entries.len() > 1
        && entries.iter().any(|entry| entry.message.has_failed)
        && outcomes.iter().all(is_refusal_of_request)
}

/// What a scan would report for a healthy destination without messages.
fn nothing_due(name: &str) -> DueDestination {
    DueDestination {
        destination: name.to_owned(),
        oldest_due_seconds: 0.0,
        first_fresh_id: None,
        has_ungrouped: false,
        has_groups: false,
        has_suspects: false,
        held_groups: 0,
        paused: false,
        failed_requests: 0,
        breaker: Breaker::Closed,
    }
}

fn is_trial_due(due: &DueDestination) -> bool {
    due.breaker == Breaker::ProbeDue
}

/// The id before the first fresh message. If there is none, the claim skips the index, which may be
/// full of dead entries.
fn before_first(due: &DueDestination) -> i64 {
    due.first_fresh_id.map_or(i64::MAX, |id| id.saturating_sub(1))
}
