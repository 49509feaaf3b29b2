//! Turns the broker's response for an entry into the mark for its row.

use std::time::Duration;

use crate::defect::Defect;
use crate::destination::OnDead;
use crate::policy::RunPolicy;

/// What became of one entry of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The broker accepted the entry, and gave it this id.
    Accepted {
        /// The broker's message id.
        broker_message_id: String,
    },
    /// Anything else.
    Failed(Failure),
}

/// Why an entry was not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What kind of failure, which decides what happens next.
    pub class: FailureClass,
    /// Whether it concerns this entry or the whole request.
    pub scope: Scope,
    /// The error's code, of low cardinality: `InternalError`, `timeout`.
    pub code: String,
    /// A bounded text for people; never a payload.
    pub detail: String,
}

/// The kinds of failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FailureClass {
    /// The message's own fault: it would fail every time.
    Permanent,
    /// Worth another attempt.
    Transient,
    /// Too much at once; the message is not at fault.
    Throttled,
    /// The destination is down, missing, or not permitted; the message is not at fault.
    /// Also a fault of the relay itself: see [`Failure::is_relay_fault`].
    DestinationFault,
    /// It may or may not have been accepted: the request timed out, or the response omits the
    /// entry.
    Unknown,
}

/// What a failure concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scope {
    /// This entry.
    Entry,
    /// The whole request, which says nothing about the message itself.
    Request,
}

/// The codes for which [`Failure::is_relay_fault`] holds.
pub const RELAY_FAULT_CODES: &[&str] = &[
    // AWS rejected the credentials or the signature.
    "AuthFailure",
    "ExpiredToken",
    "IDPCommunicationError",
    "IDPRejectedClaim",
    "IncompleteSignature",
    "InvalidAccessKeyId",
    "InvalidClientTokenId",
    "InvalidIdentityToken",
    "InvalidSecurityToken",
    "InvalidSignature",
    "InvalidToken",
    "MissingAuthenticationToken",
    "MissingClientTokenId",
    "MissingCredentials",
    "MissingSecurityHeader",
    "RequestExpired",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
    "UnrecognizedClient",
    // The relay could not make the request.
    "credentials_failed",
    "credentials_misconfigured",
    "credentials_timeout",
    "invalid_endpoint",
    "no_credentials",
    "no_region",
];

/// The codes with which AWS reports its own failure, for a request or for one entry.
pub const AWS_FAULT_CODES: &[&str] = &[
    "ConcurrentAccess",
    "Internal",
    "InternalError",
    "InternalFailure",
    "InternalServer",
    "InternalServerError",
    "RequestAborted",
    "RequestTimeout",
    "ServerUnavailable",
    "ServiceUnavailable",
];

impl Failure {
    /// Whether the relay itself is at fault, as with missing or expired credentials. Another relay
    /// may send the message.
    pub fn is_relay_fault(&self) -> bool {
        self.class == FailureClass::DestinationFault
            && RELAY_FAULT_CODES.contains(&self.code.as_str())
    }

    /// Whether AWS answered the request, and failed this entry with a code for its own failure.
    /// An outage and a message that AWS always fails both look like that.
    pub fn is_aws_fault_of_entry(&self) -> bool {
        (self.class, self.scope) == (FailureClass::Transient, Scope::Entry)
            && AWS_FAULT_CODES.contains(&self.code.as_str())
    }

    /// Whether the failure uses up no attempt. Only a message's own failures count, so that even a
    /// long outage kills no message.
    pub fn gives_attempt_back(&self) -> bool {
        match self.class {
            FailureClass::Transient if self.is_aws_fault_of_entry() => true,
            FailureClass::Throttled | FailureClass::DestinationFault => true,
            FailureClass::Transient | FailureClass::Unknown => self.scope == Scope::Request,
            FailureClass::Permanent => false,
        }
    }
}

/// What is written to a claimed row.
#[derive(Clone, Debug, PartialEq)]
pub enum Mark {
    /// The broker took it.
    Dispatched {
        /// The broker's message id.
        broker_message_id: String,
    },
    /// Another attempt after a wait.
    Retry {
        /// The wait, counted by the database from the moment of the mark.
        delay: Duration,
        /// Whether the attempt is given back.
        gives_attempt_back: bool,
        /// The failure's code.
        code: String,
        /// The failure's text.
        detail: String,
    },
    /// No further attempt until a person redrives it.
    Dead {
        /// Which rule ended it.
        reason: DeadReason,
        /// The failure's or defect's code.
        code: String,
        /// Its text.
        detail: String,
        /// Whether the rest of its group waits for a person.
        holds_group: bool,
    },
    /// It was not sent, or the relay itself was at fault. It can be claimed again at once, and
    /// its attempt is given back.
    Released,
}

/// Why a message is dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DeadReason {
    /// It can't be sent as it is; found before sending.
    Defect,
    /// The broker refused it for good.
    Refused,
    /// Its own failures have used up its attempts.
    AttemptsExhausted,
}

impl DeadReason {
    /// The reason as stored in `dead_reason`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Defect => "defect",
            Self::Refused => "refused",
            Self::AttemptsExhausted => "attempts_exhausted",
        }
    }
}

/// Turns an outcome into the mark of its row.
///
/// `attempts` includes this one. `jitter` is a random number from 0 to 1.
#[must_use]
pub fn decide(
    outcome: Outcome,
    attempts: i32,
    policy: &RunPolicy,
    on_dead: OnDead,
    jitter: f64,
) -> Mark {
    let failure = match outcome {
        Outcome::Accepted { broker_message_id } => return Mark::Dispatched { broker_message_id },
        Outcome::Failed(failure) if failure.is_relay_fault() => return Mark::Released,
        Outcome::Failed(failure) => failure,
    };

    let gives_attempt_back = failure.gives_attempt_back();
    let Failure { class, code, detail, .. } = failure;
    let attempt = u32::try_from(attempts).unwrap_or(0);
    let holds_group = on_dead == OnDead::Hold;
    if class == FailureClass::Permanent {
        Mark::Dead { reason: DeadReason::Refused, code, detail, holds_group }
    } else if gives_attempt_back {
        let delay = policy.backoff.outage_delay(jitter);
        Mark::Retry { delay, gives_attempt_back, code, detail }
    } else if attempt >= policy.max_attempts {
        Mark::Dead { reason: DeadReason::AttemptsExhausted, code, detail, holds_group }
    } else {
        let delay = policy.backoff.delay(attempt, jitter);
        Mark::Retry { delay, gives_attempt_back, code, detail }
    }
}

impl Mark {
    /// The mark of a message that can't be sent as it is.
    #[must_use]
    pub fn of_defect(defect: &Defect, on_dead: OnDead) -> Self {
        let reason = match defect {
            Defect::NoOutcome { .. } => DeadReason::AttemptsExhausted,
            _ => DeadReason::Defect,
        };
        let code = defect.code().to_owned();
        let detail = defect.to_string();
        Self::Dead { reason, code, detail, holds_group: on_dead == OnDead::Hold }
    }
}

/// Blames the request instead of its messages if it has `at_least` entries and all failed
/// temporarily. The broker is then the more likely cause.
pub fn blame_request(outcomes: &mut [Outcome], at_least: usize) {
    let is_passing = |outcome: &Outcome| match outcome {
        Outcome::Accepted { .. } => false,
        Outcome::Failed(failure) => failure.class != FailureClass::Permanent,
    };
    if outcomes.len() < at_least || !outcomes.iter().all(is_passing) {
        return;
    }
    for outcome in outcomes {
        if let Outcome::Failed(failure) = outcome {
            failure.scope = Scope::Request;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(class: FailureClass, scope: Scope, attempts: i32) -> Mark {
        let failure = Failure { class, scope, code: "Code".into(), detail: "text".into() };
        decide(Outcome::Failed(failure), attempts, &RunPolicy::default(), OnDead::Continue, 0.5)
    }

    #[test]
    fn an_accepted_entry_is_dispatched_whatever_its_attempts() {
        let accepted = Outcome::Accepted { broker_message_id: "b".into() };
        let mark = decide(accepted, 99, &RunPolicy::default(), OnDead::Hold, 0.5);
        assert_eq!(mark, Mark::Dispatched { broker_message_id: "b".into() });
    }

    #[test]
    fn a_permanent_failure_is_dead_at_the_first_attempt() {
        let mark = failed(FailureClass::Permanent, Scope::Entry, 1);
        assert!(matches!(mark, Mark::Dead { reason: DeadReason::Refused, .. }), "{mark:?}");
    }

    #[test]
    fn a_messages_own_failures_use_up_attempts_until_it_is_dead() {
        for class in [FailureClass::Transient, FailureClass::Unknown] {
            let mark = failed(class, Scope::Entry, 9);
            assert!(matches!(mark, Mark::Retry { gives_attempt_back: false, .. }), "{mark:?}");
            let mark = failed(class, Scope::Entry, 10);
            assert!(
                matches!(mark, Mark::Dead { reason: DeadReason::AttemptsExhausted, .. }),
                "{mark:?}"
            );
        }
    }

    #[test]
    fn a_dead_message_holds_its_group_only_if_on_dead_is_hold() {
        let holds = |mark| match mark {
            Mark::Dead { holds_group, .. } => holds_group,
            other => panic!("{other:?}"),
        };
        for (on_dead, expected) in [(OnDead::Hold, true), (OnDead::Continue, false)] {
            for (class, attempts) in [(FailureClass::Permanent, 1), (FailureClass::Transient, 10)] {
                let scope = Scope::Entry;
                let code = String::new();
                let detail = String::new();
                let failed = Outcome::Failed(Failure { class, scope, code, detail });
                assert_eq!(
                    holds(decide(failed, attempts, &RunPolicy::default(), on_dead, 0.5)),
                    expected
                );
            }
            assert_eq!(holds(Mark::of_defect(&Defect::EmptyPayload, on_dead)), expected);
        }
    }

    /// These strings are stored in the table, and views and operators filter by them.
    #[test]
    fn a_defect_and_a_poison_message_have_different_dead_reasons() {
        let reason = |defect| match Mark::of_defect(&defect, OnDead::Continue) {
            Mark::Dead { reason, code, detail, .. } => {
                assert_eq!((code.as_str(), detail), (defect.code(), defect.to_string()));
                reason.as_str()
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(reason(Defect::Headers), "defect");
        assert_eq!(
            reason(Defect::NoOutcome { attempts: 10, max_attempts: 10 }),
            "attempts_exhausted"
        );
        assert_eq!(DeadReason::Refused.as_str(), "refused");
    }

    #[test]
    fn outages_throttling_and_failed_requests_never_make_a_message_dead() {
        use FailureClass::{DestinationFault, Throttled, Transient, Unknown};
        for (class, scope) in [
            (Throttled, Scope::Entry),
            (DestinationFault, Scope::Entry),
            (Throttled, Scope::Request),
            (DestinationFault, Scope::Request),
            (Transient, Scope::Request),
            (Unknown, Scope::Request),
        ] {
            let mark = failed(class, scope, 1_000);
            assert!(matches!(mark, Mark::Retry { gives_attempt_back: true, .. }), "{mark:?}");
        }
    }

    #[test]
    fn awss_own_failure_of_an_entry_never_makes_a_message_dead() {
        for &code in AWS_FAULT_CODES {
            let (class, scope) = (FailureClass::Transient, Scope::Entry);
            let failure = Failure { class, scope, code: code.into(), detail: String::new() };
            assert!(failure.gives_attempt_back(), "{code}");
        }
    }

    #[test]
    fn a_message_is_released_without_backoff_if_the_relay_is_at_fault() {
        for scope in [Scope::Entry, Scope::Request] {
            let class = FailureClass::DestinationFault;
            let code = "ExpiredToken".into();
            let failed = Outcome::Failed(Failure { class, scope, code, detail: String::new() });
            assert_eq!(
                decide(failed, 1_000, &RunPolicy::default(), OnDead::Continue, 0.5),
                Mark::Released
            );
        }
    }

    #[test]
    fn the_request_is_blamed_only_if_it_has_several_entries_and_all_fail_transiently() {
        let failed = |class| {
            let code = String::new();
            let detail = String::new();
            Outcome::Failed(Failure { class, scope: Scope::Entry, code, detail })
        };
        let accepted = Outcome::Accepted { broker_message_id: "b".into() };
        let transient = failed(FailureClass::Transient);
        let scopes = |mut outcomes: Vec<Outcome>| {
            blame_request(&mut outcomes, 2);
            let is_of_request =
                |o: &Outcome| matches!(o, Outcome::Failed(f) if f.scope == Scope::Request);
            outcomes.iter().filter(|outcome| is_of_request(outcome)).count()
        };
        assert_eq!(scopes(vec![transient.clone(), failed(FailureClass::Unknown)]), 2);
        assert_eq!(scopes(vec![transient.clone()]), 0);
        assert_eq!(scopes(vec![transient.clone(), accepted]), 0);
        assert_eq!(scopes(vec![transient, failed(FailureClass::Permanent)]), 0);
    }
}
