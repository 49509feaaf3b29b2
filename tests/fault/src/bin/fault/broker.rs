//! The campaign's stand-in for AWS. It records requests, and fails some of them at random.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use fastrand::Rng;
use outbox_tests::endpoint::{Answer, Endpoint, Protocol, Received, Request};

use crate::destination::{Destination, Kind, last_part};
use crate::event::as_enqueued;
use crate::local::Local;
use crate::log::{Log, digest, flag, now};
use crate::outbox::qualified;

/// The text that identifies a poison message's body.
pub(crate) const POISON: &str = "\"poison\": true";

/// What the body of a source's message starts with, before the source's name.
pub(crate) const FROM_SOURCE: &str = "{\"source\": \"";

/// The attribute in which the relay names the source.
const SOURCE: &str = "outbox_source";

/// The error codes for a poison message: from a queue or topic, and from a bus.
const POISON_CODES: [&str; 2] = ["InvalidMessageContents", "InvalidInputException"];

/// A hanging request occupies one of the relay's request slots until it times out, so keep them
/// rare.
const BETWEEN_UNANSWERED: Duration = Duration::from_secs(4);

/// The service that receives the messages, and the controls for its failures.
pub(crate) struct Broker {
    pub(crate) backend: Backend,
    pub(crate) responder: Arc<Responder>,
}

/// The scripted endpoint, or `LocalStack`, which fails only through network faults.
pub(crate) enum Backend {
    Endpoint(Endpoint),
    Local(Local),
}

/// How a target fails while it is down.
#[derive(Clone, Copy)]
pub(crate) enum Outage {
    Missing,
    /// It accepts this share of the entries, and fails the others with a code for its own failure.
    Partial {
        accepted_percent: u32,
    },
}

/// Decides how the scripted endpoint responds.
#[derive(Default)]
pub(crate) struct Responder {
    /// Whether random failures are turned off.
    is_reliable: AtomicBool,
    /// The ids of poison messages that it now accepts.
    cured: Mutex<HashSet<String>>,
    /// The targets that are down, and when each recovers.
    down: Mutex<HashMap<String, (Outage, Instant)>>,
    last_unanswered: Mutex<Option<Instant>>,
    pub(crate) n_accepted: AtomicUsize,
}

impl Broker {
    pub(crate) fn scripted(seed: u64, log: Arc<Log>) -> Self {
        let endpoint = Endpoint::start();
        let responder = Arc::new(Responder::default());
        let (answering, recording) = (Arc::clone(&responder), Arc::clone(&responder));
        let rng = Mutex::new(Rng::with_seed(seed));
        endpoint.answer_always(move |request| {
            answering.answer(
                &as_enqueued(request),
                &mut rng.lock().unwrap_or_else(PoisonError::into_inner),
            )
        });
        endpoint.tell(move |request, answer| recording.record(&as_enqueued(request), answer, &log));
        Self { backend: Backend::Endpoint(endpoint), responder }
    }

    pub(crate) async fn local(destinations: &[Destination]) -> Self {
        Self {
            backend: Backend::Local(Local::start(destinations).await),
            responder: Arc::default(),
        }
    }

    pub(crate) fn url(&self) -> String {
        match &self.backend {
            Backend::Endpoint(endpoint) => endpoint.url().to_owned(),
            Backend::Local(_) => outbox_tests::Queue::endpoint_url(),
        }
    }

    /// The URL or ARN of a destination, for that source.
    pub(crate) fn target(&self, destination: &Destination, source: &str) -> String {
        match (&self.backend, destination.kind) {
            (Backend::Local(local), _) => local.url(destination),
            (Backend::Endpoint(endpoint), Kind::Queue) => {
                endpoint.queue_url(&destination.target(source))
            }
            (Backend::Endpoint(endpoint), Kind::Topic) => {
                endpoint.topic_arn(&destination.target(source))
            }
            (Backend::Endpoint(endpoint), Kind::Bus) => {
                endpoint.custom_bus_arn(&destination.target(source))
            }
        }
    }

    /// Only the scripted endpoint rejects the campaign's poison messages.
    pub(crate) fn rejects_poison(&self) -> bool {
        matches!(self.backend, Backend::Endpoint(_))
    }
}

impl Responder {
    /// Turns random failures off. Poison messages are still rejected.
    pub(crate) fn stop_failing(&self) {
        self.is_reliable.store(true, Ordering::Relaxed);
    }

    /// Turns random failures on again.
    pub(crate) fn resume_failing(&self) {
        self.is_reliable.store(false, Ordering::Relaxed);
    }

    pub(crate) fn cure(&self, message_id: String) {
        self.cured.lock().unwrap_or_else(PoisonError::into_inner).insert(message_id);
    }

    pub(crate) fn take_down(&self, target: &str, outage: Outage, time: Duration) {
        let mut down = self.down.lock().unwrap_or_else(PoisonError::into_inner);
        down.insert(target.to_owned(), (outage, Instant::now() + time));
    }

    fn answer(&self, request: &Request, rng: &mut Rng) -> Answer {
        let target = last_part(&request.target);
        let down = self.down.lock().unwrap_or_else(PoisonError::into_inner);
        let outage = down.get(target).filter(|(_, until)| Instant::now() < *until).map(|it| it.0);
        if matches!(outage, Some(Outage::Missing)) {
            return match request.protocol {
                Protocol::Json => Answer::error(400, "QueueDoesNotExist", "for now"),
                Protocol::Query => Answer::error(404, "NotFound", "for now"),
                Protocol::Cbor => Answer::error(409, "InvalidStateException", "for now"),
            };
        }
        drop(down);
        let cured = self.cured.lock().unwrap_or_else(PoisonError::into_inner);
        let is_poison =
            |entry: &&Received| entry.body.contains(POISON) && !cured.contains(&id_of(entry));
        let refused: Vec<&str> =
            request.entries.iter().filter(is_poison).map(|entry| entry.id.as_str()).collect();
        if !refused.is_empty() {
            return Answer::fail(
                refused,
                POISON_CODES[usize::from(request.protocol == Protocol::Cbor)],
            );
        }
        drop(cured);
        if let Some(Outage::Partial { accepted_percent }) = outage {
            return accept_only(accepted_percent, request, "InternalError", rng);
        }
        if self.is_reliable.load(Ordering::Relaxed) {
            return Answer::Accept;
        }
        self.random_answer(request, rng)
    }

    /// Fails or delays about 9% of the requests.
    fn random_answer(&self, request: &Request, rng: &mut Rng) -> Answer {
        let slow = |rng: &mut Rng| Duration::from_millis(rng.u64(50..1500));
        match rng.u32(..10_000) {
            0..100 => Answer::error(403, "RequestThrottled", "too fast"),
            100..200 => {
                let (status, code) =
                    [(500, "InternalFailure"), (503, "ServiceUnavailable")][rng.usize(..2)];
                Answer::error(status, code, "for now")
            }
            200..560 => fail_some(request, rng),
            560..640 => Answer::Drop,
            640..700 => {
                let (status, body) = [
                    (200, "<html>welcome</html>"),
                    (200, "{}"),
                    (502, "<html>bad gateway</html>"),
                    (200, ""),
                ][rng.usize(..4)];
                Answer::Garble { status, body: body.to_owned() }
            }
            700..760 => {
                let missing = request.ids().into_iter().filter(|_| rng.bool());
                Answer::Omit(missing.map(str::to_owned).collect())
            }
            760..860 => Answer::Accept.after(slow(rng)),
            860..880 if self.may_hang() => Answer::Hang,
            // Few requests can show a message being overtaken, so these fail more often.
            880..3000 if repeats_a_group(request) => fail_some(request, rng),
            _ => Answer::Accept,
        }
    }

    fn may_hang(&self) -> bool {
        let mut last = self.last_unanswered.lock().unwrap_or_else(PoisonError::into_inner);
        let may = last.is_none_or(|last| last.elapsed() > BETWEEN_UNANSWERED);
        if may {
            *last = Some(Instant::now());
        }
        may
    }

    /// Records the request, its accepted entries and any fault in the history.
    fn record(&self, request: &Request, answer: &Answer, log: &Log) {
        let at = now();
        let victim = &request.access_key;
        let is_answered = |id: &str| match answer {
            Answer::Accept | Answer::Fail(_) | Answer::After(..) => true,
            // A bus's results match the entries only by position, so a shorter list confirms none
            // of them.
            Answer::Omit(ids) if request.target.contains(":event-busv2/") => ids.is_empty(),
            Answer::Omit(ids) => !ids.contains(id),
            _ => false,
        };
        if let Some(kind) = kind_of(answer) {
            log.fault(kind, victim, at, at);
        }
        let all: Vec<_> = request.entries.iter().map(id_of).collect();
        let refused = request.entries.iter().filter(|entry| !answer.accepts(&entry.id));
        let refused: Vec<_> = refused.map(id_of).collect();
        log.request(&[
            &at,
            &last_part(&request.target),
            victim,
            &all.join(" "),
            &refused.join(" "),
        ]);
        for entry in request.entries.iter().filter(|entry| answer.accepts(&entry.id)) {
            self.n_accepted.fetch_add(1, Ordering::Relaxed);
            let attributes = entry
                .attributes
                .iter()
                .filter(|(name, _)| !["message_id", SOURCE].contains(&name.as_str()));
            let attributes = attributes
                .map(|(name, (kind, value))| (name.as_str(), kind.as_str(), value.as_str()));
            log.receipt(&[
                &at,
                &id_of(entry),
                &last_part(&entry.target),
                &entry.group_id.as_deref().unwrap_or_default(),
                &entry.deduplication_id.as_deref().unwrap_or_default(),
                &digest(&entry.body, attributes),
                victim,
                &entry.broker_message_id,
                &flag(is_answered(&entry.id)),
                &entry.attribute(SOURCE),
            ]);
        }
    }
}

/// Its id in the history. The source is taken from the body, because what the relay says about it
/// is under test.
fn id_of(entry: &Received) -> String {
    let source = entry.body.strip_prefix(FROM_SOURCE).and_then(|rest| rest.split('"').next());
    qualified(source.unwrap_or_default(), entry.message_id())
}

/// Accepts that share of the entries at random, and fails the others with the code.
pub(crate) fn accept_only(percent: u32, request: &Request, code: &str, rng: &mut Rng) -> Answer {
    Answer::fail(request.ids().into_iter().filter(|_| rng.u32(..100) >= percent), code)
}

/// Fails each entry with a probability of 50%.
fn fail_some(request: &Request, rng: &mut Rng) -> Answer {
    let code = ["InternalError", "ServiceUnavailable"][rng.usize(..2)];
    accept_only(50, request, code, rng)
}

/// Whether a request has two entries with the same group id, which only FIFO targets are sent.
fn repeats_a_group(request: &Request) -> bool {
    let mut seen = HashSet::new();
    request.entries.iter().filter_map(|entry| entry.group_id.as_ref()).any(|id| !seen.insert(id))
}

/// The fault's name in the history. Rejecting a poison message is not a fault, and an outage is
/// recorded once instead of for each request.
fn kind_of(answer: &Answer) -> Option<&'static str> {
    match answer {
        Answer::Error { status: 403, .. } => Some("throttled"),
        Answer::Error { status: 500.., .. } => Some("server_error"),
        Answer::Fail(codes) if codes.values().any(|code| POISON_CODES.contains(&&**code)) => None,
        Answer::Fail(codes) if codes.is_empty() => None,
        Answer::Fail(_) => Some("partial_failure"),
        Answer::Drop => Some("accepted_then_dropped"),
        Answer::Garble { .. } => Some("wrong_answer"),
        Answer::Omit(ids) if ids.is_empty() => None,
        Answer::Omit(_) => Some("unlisted_entries"),
        Answer::After(..) => Some("late_answer"),
        Answer::Hang => Some("unanswered"),
        _ => None,
    }
}
