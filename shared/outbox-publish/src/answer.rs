//! Turns a batch response's two lists into one outcome per entry. The lists may omit an entry or
//! name it twice.

use outbox::{FailureClass, Outcome, Scope};

use crate::classify::{class_of, failure, plain};

/// An entry's id within its request, which is its index. A message id could be too long, or have a
/// character that SQS and SNS refuse here.
pub(crate) fn entry_id(index: usize) -> String {
    index.to_string()
}

/// The outcomes read so far.
pub(crate) struct EntryOutcomes {
    outcomes: Vec<Option<Outcome>>,
}

impl EntryOutcomes {
    pub(crate) fn to(entries: usize) -> Self {
        Self { outcomes: vec![None; entries] }
    }

    /// Records an entry from the list of accepted ones.
    pub(crate) fn accepted(&mut self, id: &str, broker_message_id: &str) {
        let broker_message_id = plain(broker_message_id);
        self.listed(id, Outcome::Accepted { broker_message_id });
    }

    /// Records an entry from the list of failed ones. The response's flag for the sender's fault is
    /// ignored, because AWS sets it for throttling too.
    pub(crate) fn failed(&mut self, id: &str, code: &str, text: Option<&str>) {
        let class = class_of(code, text).unwrap_or(FailureClass::Transient);
        let failure = failure(class, Scope::Entry, code, text.unwrap_or_default());
        self.listed(id, Outcome::Failed(failure));
    }

    fn listed(&mut self, id: &str, outcome: Outcome) {
        let index = id.parse().ok().filter(|&index| entry_id(index) == id);
        match index.and_then(|index| self.outcomes.get_mut(index)) {
            Some(slot @ None) => *slot = Some(outcome),
            Some(slot) => {
                *slot = Some(unknown("listed_twice", "the AWS response lists this message twice"));
            }
            None => tracing::warn!("the AWS response lists an entry that was not in the request"),
        }
    }

    /// One outcome per entry. An entry that isn't listed has an unknown outcome, because even a
    /// successful response may list nothing.
    pub(crate) fn into_outcomes(self) -> Vec<Outcome> {
        let missing = self.outcomes.iter().filter(|outcome| outcome.is_none()).count();
        if missing > 0 {
            tracing::warn!(missing, "the AWS response omits some entries of the request");
        }
        let not_listed = || unknown("not_listed", "the AWS response does not list this message");
        self.outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(not_listed)).collect()
    }
}

fn unknown(code: &str, text: &str) -> Outcome {
    Outcome::Failed(failure(FailureClass::Unknown, Scope::Entry, code, text))
}
