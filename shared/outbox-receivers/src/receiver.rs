//! One subscription, rule or subscriber.

use std::time::Duration;

use serde_json::Value;

use crate::filter::ReceiverFilter;
use crate::parts::Parts;
use crate::verdict::{Inactive, Verdict};

/// A subscription, rule or subscriber.
#[derive(Clone, Debug, Default)]
pub struct Receiver {
    /// Its kind and name, such as `sqs orders`. Never a URL or a person's address.
    pub name: String,
    /// A subscription's endpoint, if that is an ARN.
    pub endpoint_arn: Option<String>,
    /// Why it gets no messages. A rule without targets shows only in a verdict.
    pub inactive: Option<Inactive>,
    /// Why its settings are unknown.
    pub unread: Option<String>,
    /// What a topic gives it, if that could be read.
    pub subscription: Option<Subscription>,
    /// Whether it is a Custom Event Bus's subscriber that gets each group in order.
    pub is_fifo: bool,
    /// How a Custom Event Bus delivers to it.
    pub delivery: Option<Delivery>,
    /// A rule's name at AWS. It is empty for other receivers.
    pub(crate) rule_name: String,
    /// A message must match all of these.
    pub(crate) filters: Vec<ReceiverFilter>,
}

/// The settings of a topic's subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// Whether its endpoint is a queue.
    pub is_queue: bool,
    /// Whether it has raw delivery.
    pub is_raw: bool,
    /// Whether its filter reads the body.
    pub filters_by_body: bool,
}

/// The delivery settings of a Custom Event Bus's subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The bus gives an event up after this many retries.
    pub max_retries: u32,
    /// The bus gives an event up at this age.
    pub max_age: Duration,
    /// Whether a queue gets the ids of the events that the bus gives up.
    pub has_dead_letter_queue: bool,
    /// Whether its target is a Lambda function.
    pub is_lambda: bool,
    /// Whether the function's invocation type is set to `REQUEST_RESPONSE`.
    pub is_synchronous: bool,
    /// The most events in one delivery, if AWS reports it.
    pub max_batch_size: Option<u32>,
}

impl Receiver {
    /// The verdict on a message from an AWS service. It has no attributes, and only these fields of
    /// its body are known.
    pub fn judge_notification(&self, known_fields: Value) -> Verdict {
        self.judge(&Parts {
            attributes: serde_json::Map::new().into(),
            content: Ok(known_fields),
            is_partial: true,
            system_metadata: Value::Null,
        })
    }

    /// The verdict of our own matcher.
    pub(crate) fn judge(&self, parts: &Parts) -> Verdict {
        let state = match (self.inactive, &self.unread) {
            (Some(inactive), _) => Verdict::Inactive(inactive),
            (None, Some(reason)) => Verdict::CantTell(reason.clone()),
            (None, None) => Verdict::Matches,
        };
        self.filters.iter().map(|filter| filter.judge(parts)).fold(state, Verdict::and)
    }
}
