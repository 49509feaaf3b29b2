//! A destination: the target behind a logical name, and its options.

use std::time::Duration;

use serde::Deserialize;

use crate::claim_check::ClaimCheck;
use crate::envelope::Envelope;
use crate::shape::{Detail, SubjectFrom};
use crate::target::Target;

/// A destination: its name, its target and its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The logical name that rows carry.
    pub name: String,
    /// The queue, topic or bus behind it.
    pub target: Target,
    /// Most bytes of one message, and of one request: bodies plus attribute names, types and
    /// values.
    pub max_bytes: usize,
    /// Whether a standard queue is sent the message group too (SQS fair queues).
    pub fair: bool,
    /// The envelope around each payload.
    pub envelope: Envelope,
    /// Where bodies go that are too large for the target.
    pub claim_check: Option<ClaimCheck>,
    /// What becomes of a group when one of its messages dies.
    pub on_dead: OnDead,
    /// Whether each group keeps its order. If not, a group is only a label. It must be set for a
    /// FIFO target, and with [`OnDead::Hold`].
    pub ordered_groups: bool,
    /// The option `batch_groups`. [`Self::batches_groups`] says whether groups are batched.
    pub batch_groups: bool,
    /// How long a message may be due before it expires.
    pub max_age: Option<Duration>,
    /// What an event's `detail` holds.
    pub detail: Detail,
    /// A second attribute for the message type, beside `message_type`.
    pub type_attribute: Option<String>,
    /// Where a topic's `Subject` comes from.
    pub subject_from: Option<SubjectFrom>,
    /// The option `binary_headers`. An empty list means that nothing is sent as `Binary`.
    pub binary_headers: Option<Vec<String>>,
    /// The name of the outbox that it serves, if that is one source among many.
    pub outbox_source: Option<String>,
}

/// What becomes of the rest of a message group when one of its messages is dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnDead {
    /// It goes on without that message.
    Continue,
    /// It waits until a person redrives or discards the message, or lets the group go on without
    /// it. With a `max_age`, it waits only until the message has that age.
    Hold,
}

impl Destination {
    /// A destination with the default options for its target.
    pub fn new(name: impl Into<String>, target: Target) -> Self {
        let max_bytes = target.default_max_bytes();
        let is_fifo = target.is_fifo();
        Self {
            name: name.into(),
            target,
            max_bytes,
            fair: false,
            envelope: Envelope::default(),
            claim_check: None,
            on_dead: if is_fifo { OnDead::Hold } else { OnDead::Continue },
            ordered_groups: is_fifo,
            batch_groups: false,
            max_age: None,
            detail: Detail::Wrapped,
            type_attribute: None,
            subject_from: None,
            binary_headers: None,
            outbox_source: None,
        }
    }

    /// Whether a request may carry several messages of one group. Without the option
    /// `batch_groups`, it may only where nothing depends on their order.
    pub fn batches_groups(&self) -> bool {
        self.batch_groups || !self.depends_on_order()
    }

    /// The age at which a dead message stops holding its group. It is zero if groups don't wait for
    /// dead messages, and `None` if only an operator ends a hold.
    pub fn hold_limit(&self) -> Option<Duration> {
        let holds = self.ordered_groups && self.on_dead == OnDead::Hold;
        if holds { self.max_age } else { Some(Duration::ZERO) }
    }

    pub(crate) fn depends_on_order(&self) -> bool {
        self.target.is_fifo() || self.on_dead == OnDead::Hold
    }

    /// Whether each payload is copied into an envelope or an event. Both have the message's time.
    pub fn wraps_payloads(&self) -> bool {
        match self.target {
            Target::Queue { .. } | Target::Topic { .. } => self.envelope != Envelope::Raw,
            Target::ClassicBus(_) | Target::CustomBus(_) => true,
        }
    }
}
