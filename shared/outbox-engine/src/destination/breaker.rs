//! A run's copy of a destination's circuit breaker.
//!
//! All relays share the breaker in `outbox.destination`; `requests_failed.sql` opens it and times
//! its trial requests, and `probe.sql` gives each trial to one relay. The SQL and the store call
//! trials *probes*. The copy reacts to responses at once, and keeps the changes
//! that are still to be written. A relay that alone keeps failing rests instead (`own_failures.rs`).

mod failed_entries;
mod own_failures;
mod request_limit;

use std::time::{Duration, SystemTime};

use outbox::{
    ClaimToken, Entry, FAILURES_TO_OPEN, Failure, FailureClass, Outcome, Scope, blame_request,
};
use outbox_store::{DueDestination, FailedRequests};
use tokio::time::Instant;

use failed_entries::FailedEntries;
pub(super) use own_failures::OwnFailures;
pub(super) use request_limit::RequestLimit;

/// A destination counts as working for this long after it accepted a message.
const KNOWN_TO_WORK: Duration = Duration::from_secs(10);

/// With these codes the request never reached AWS, so none of its messages can be the cause.
const NOT_CONNECTED: [&str; 3] = ["connect_failed", "connect_timeout", "request_failed"];

/// A run's copy of one destination's breaker. It does no I/O.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct RunBreaker {
    /// Requests in flight.
    n_requests: usize,
    limit: RequestLimit,
    /// Whether the last response was throttling that the breaker did not count. Requests then go
    /// one at a time.
    is_backing_off: bool,
    /// A fault of this relay. It never opens the shared breaker.
    own_fault: Option<Failure>,
    is_open: bool,
    /// Failed requests in a row, including those that other relays have written.
    failed_in_row: u32,
    own_failures: OwnFailures,
    failed_entries: FailedEntries,
    accepted_at: Option<Instant>,
    unwritten: Changes,
    /// Whether the shared breaker counts failures, which the next accepted message must reset.
    has_shared_failures: bool,
    is_writing: bool,
    /// When the last response or write ended. A scan that started earlier is out of date.
    changed_at: Option<Instant>,
}

/// Why a request was sent, which decides how the breaker counts its failure.
#[derive(Clone, Copy)]
pub(crate) enum RequestKind {
    Ordinary,
    Trial(Trial),
    /// It has one message of a request that failed as a whole.
    Split,
}

/// What a response shows about its destination.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It accepted a message.
    Up,
    /// The request counts as a failure of the destination.
    Down,
    /// The messages or this relay may have caused the failure.
    Unknown,
}

/// The trial that a request belongs to.
#[derive(Clone, Copy)]
pub(crate) struct Trial {
    pub(crate) token: ClaimToken,
    /// Whether its claim has messages for another request.
    pub(crate) has_more: bool,
}

/// What this run has seen, and the shared breaker doesn't know yet.
#[derive(Debug, Default)]
struct Changes {
    has_recovered: bool,
    n_failed: u32,
    code: String,
    failed_trial: Option<ClaimToken>,
}

impl RunBreaker {
    /// The limit on requests in flight that a destination starts with, once it has accepted one.
    pub(crate) const MIN_REQUEST_LIMIT: usize = request_limit::MIN_LIMIT;

    /// Starts with what the last run of this process has left.
    pub(super) fn new(limit: RequestLimit, own_failures: OwnFailures) -> Self {
        let own_failures = own_failures.for_new_run(Instant::now(), SystemTime::now());
        Self { limit, own_failures, ..Self::default() }
    }

    pub(super) fn own_failures(&self) -> OwnFailures {
        self.own_failures
    }

    /// The limit for the next run, unless this run was too light to test it.
    pub(super) fn into_limit(self) -> Option<RequestLimit> {
        self.limit.into_tested()
    }

    /// Whether ordinary requests may be sent: the breaker is closed, the relay's credentials work,
    /// and it isn't resting.
    pub(crate) fn allows_requests(&self) -> bool {
        self.own_fault.is_none() && !self.is_open && !self.own_failures.is_resting(Instant::now())
    }

    /// Whether a trial may be sent. It passes an open breaker, but not a fault of the relay itself.
    pub(crate) fn allows_trial(&self) -> bool {
        self.own_fault.is_none()
    }

    /// Whether to claim a trial that is due. A relay that keeps failing lets the others go first.
    pub(super) fn wants_trial(&self) -> bool {
        self.allows_trial() && !self.own_failures.gives_head_start(Instant::now())
    }

    /// Whether this relay must get one message through before it claims more.
    pub(crate) fn keeps_failing(&self) -> bool {
        self.own_failures.are_many()
    }

    /// Whether this relay rests while the breaker is closed, so that others can probably send.
    pub(super) fn fails_alone(&self, now: Instant) -> bool {
        self.own_failures.is_resting(now) && !self.is_open
    }

    /// How many messages to claim for the next trial.
    pub(crate) fn trial_size(&self) -> u32 {
        self.failed_entries.trial_size()
    }

    /// Why this relay can't send there for the rest of the run.
    pub(crate) fn own_fault(&self) -> Option<&Failure> {
        self.own_fault.as_ref()
    }

    /// Stops this run's requests, because the relay's own credentials or settings are at fault.
    pub(crate) fn set_own_fault(&mut self, fault: Failure) {
        self.own_fault = Some(fault);
    }

    /// Whether another request may start, if `limit` may be in flight at once.
    pub(crate) fn has_free_request(&self, limit: usize) -> bool {
        self.n_requests < limit.min(self.limit.get()) && !self.awaits_verdict()
    }

    /// Counts a request as in flight until [`Self::on_response`].
    pub(crate) fn start_request(&mut self) {
        self.n_requests += 1;
    }

    /// Lowers the limit on requests, because the SDK had to send one again. That usually means
    /// throttling.
    pub(crate) fn on_sdk_retry(&mut self, now: Instant) {
        self.limit.halve(self.n_requests, now);
    }

    /// Whether no further request may start until one in flight has ended.
    ///
    /// Until a destination has accepted something, and after each failure, it gets only as many
    /// requests as would open its breaker. So an outage costs three requests beyond those in
    /// flight, however large the backlog is.
    pub(crate) fn awaits_verdict(&self) -> bool {
        if self.is_backing_off {
            return self.n_requests > 0;
        }
        let failed_in_row = self.failed_in_row.max(self.own_failures.in_row());
        let is_healthy = self.accepted_at.is_some() && failed_in_row == 0;
        let limit = FAILURES_TO_OPEN.saturating_sub(failed_in_row).max(1);
        !is_healthy && self.n_requests >= limit as usize
    }

    /// Adopts the shared state, unless this run knows something newer than the scan.
    pub(crate) fn on_scan(&mut self, due: &DueDestination, started: Instant) {
        self.has_shared_failures |= due.failed_requests > 0 && !self.is_writing;
        self.own_failures.on_shared_state(due.breaker, started);
        if self.has_changes() || self.is_writing || self.changed_at >= Some(started) {
            return;
        }
        self.is_open = due.breaker.is_open();
        self.failed_in_row = u32::try_from(due.failed_requests).unwrap_or(0);
    }

    /// Counts the response to a request, which may open or close the breaker.
    pub(crate) fn on_response(
        &mut self,
        entries: &[Entry],
        outcomes: &[Outcome],
        kind: RequestKind,
        now: Instant,
    ) -> Verdict {
        let trial = if let RequestKind::Trial(trial) = kind { Some(trial) } else { None };
        let is_throttled = outcomes
            .iter()
            .filter_map(failure)
            .any(|failure| failure.class == FailureClass::Throttled);
        // The limit goes by the requests in flight, so this one must still be counted.
        if is_throttled {
            self.limit.halve(self.n_requests, now);
        } else if outcomes.iter().all(|outcome| failure(outcome).is_none()) {
            self.limit.raise(self.n_requests, now);
        }

        self.n_requests -= 1;
        self.is_backing_off = false;
        self.changed_at = Some(now);
        if outcomes.iter().any(shows_relay_can_send) {
            self.own_failures = OwnFailures::default();
        }

        // An outage looks like this, but so do a few messages that AWS always fails.
        if outcomes.iter().all(is_aws_fault_of_entry) {
            let suggests_outage = self.failed_entries.count_request(entries, trial);
            if !suggests_outage {
                return Verdict::Unknown;
            }
        } else {
            self.failed_entries = FailedEntries::default();
        }

        let Some(failures) = outcomes.iter().map(failure).collect::<Option<Vec<_>>>() else {
            // At least one entry was accepted.
            let has_recovered = self.unwritten.has_recovered || self.has_shared_failures;
            self.unwritten = Changes { has_recovered, ..Changes::default() };
            self.is_open = false;
            self.failed_in_row = 0;
            self.accepted_at = Some(now);
            return Verdict::Up;
        };

        // Other relays may have valid credentials, so this must not reach the shared breaker.
        if let Some(&fault) = failures.iter().find(|failure| failure.is_relay_fault()) {
            self.own_fault = Some(fault.clone());
            return Verdict::Unknown;
        }
        if !failures.iter().all(|failure| failure.gives_attempt_back()) {
            // A message's own failure shows only that the destination responds.
            self.failed_in_row = 0;
            self.unwritten.n_failed = 0;
            return Verdict::Unknown;
        }

        // This run has caused the throttling with its many requests, so the destination isn't down.
        if is_throttled && trial.is_none() && self.limit.was_too_high(now) {
            self.is_backing_off = true;
            return Verdict::Unknown;
        }

        if matches!(kind, RequestKind::Split) && outcomes.iter().all(is_refusal_of_request) {
            // Its first request has been counted. Otherwise three bad messages in one request would
            // open the breaker of a destination that works.
            return Verdict::Unknown;
        }

        self.failed_in_row += 1;
        self.is_open |= self.failed_in_row >= FAILURES_TO_OPEN;
        self.unwritten.n_failed += 1;
        self.unwritten.code.clone_from(&failures[0].code);
        self.own_failures.count(now);
        match kind {
            RequestKind::Ordinary => self.own_failures.on_failed_ordinary_request(),
            RequestKind::Trial(trial) => {
                self.unwritten.failed_trial = Some(trial.token);
                self.own_failures.on_failed_trial();
            }
            RequestKind::Split => {}
        }
        Verdict::Down
    }

    /// Turns the failures of a request's entries into a failure of the request, if all entries
    /// failed and the destination is not known to work. They then use no attempt. One failed entry
    /// is too little to blame a destination that has accepted nothing in this run.
    pub(crate) fn assign_blame(&self, outcomes: &mut [Outcome], now: Instant) {
        if !self.is_known_to_work(now) {
            let min_entries = if self.accepted_at.is_some() { 1 } else { 2 };
            blame_request(outcomes, min_entries);
        }
    }

    /// Whether the destination has accepted a message of this run within [`KNOWN_TO_WORK`].
    pub(crate) fn is_known_to_work(&self, now: Instant) -> bool {
        self.accepted_at.is_some_and(|at| now < at + KNOWN_TO_WORK)
    }

    /// Whether something is still to be written to the shared breaker.
    pub(crate) fn has_changes(&self) -> bool {
        self.unwritten.has_recovered || self.unwritten.n_failed > 0
    }

    /// Starts a write: adds the changes to the arguments of `Store::recovered` and
    /// `Store::requests_failed`.
    pub(crate) fn start_write(
        &mut self,
        name: &str,
        recovered: &mut Vec<String>,
        failed: &mut Vec<FailedRequests>,
    ) {
        let changes = std::mem::take(&mut self.unwritten);
        self.is_writing = true;
        self.has_shared_failures = changes.n_failed > 0;
        if changes.has_recovered {
            recovered.push(name.to_owned());
        }
        if changes.n_failed > 0 {
            failed.push(FailedRequests {
                destination: name.to_owned(),
                n_requests: changes.n_failed,
                code: changes.code,
                probe: changes.failed_trial,
            });
        }
    }

    /// Ends the write that [`Self::start_write`] began, whether it succeeded or not.
    pub(crate) fn finish_write(&mut self, now: Instant) {
        self.is_writing = false;
        self.changed_at = Some(now);
    }
}

pub(super) fn is_aws_fault_of_entry(outcome: &Outcome) -> bool {
    failure(outcome).is_some_and(Failure::is_aws_fault_of_entry)
}

/// Whether AWS refused the whole request in a way that one of its messages can cause, such as a
/// server error or a denial. Throttling and timeouts don't count, because more requests would make
/// them worse.
pub(super) fn is_refusal_of_request(outcome: &Outcome) -> bool {
    let Some(failure) = failure(outcome) else { return false };
    failure.scope == Scope::Request
        && matches!(failure.class, FailureClass::DestinationFault | FailureClass::Transient)
        && !failure.is_relay_fault()
        && !NOT_CONNECTED.contains(&failure.code.as_str())
}

/// Whether AWS accepted the message, or failed it in a way that no other relay would avoid.
fn shows_relay_can_send(outcome: &Outcome) -> bool {
    failure(outcome)
        .is_none_or(|failure| failure.is_aws_fault_of_entry() || !failure.gives_attempt_back())
}

fn failure(outcome: &Outcome) -> Option<&Failure> {
    match outcome {
        Outcome::Accepted { .. } => None,
        Outcome::Failed(failure) => Some(failure),
    }
}
