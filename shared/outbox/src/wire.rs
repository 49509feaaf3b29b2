//! A message as AWS gets it, for commands that show or check it without sending it.

use uuid::Uuid;

use crate::attribute::Attribute;
use crate::defect::Defect;
use crate::destinations::Destinations;
use crate::entry::Entry;
use crate::message::Message;
use crate::target::Target;
use crate::timestamp::Timestamp;

/// Everything that a request says about one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wire {
    /// The body, or an event's `detail`.
    pub body: String,
    /// The message attributes. An event has none.
    pub attributes: Vec<Attribute>,
    /// A topic's `Subject`.
    pub subject: Option<String>,
    /// Set if the target is a bus.
    pub event: Option<WireEvent>,
    /// `MessageGroupId` or `EventGroupId`.
    pub group_id: Option<String>,
    /// `MessageDeduplicationId` or `DeduplicationId`.
    pub deduplication_id: Option<String>,
    /// X-Ray's trace header.
    pub trace_header: Option<String>,
    /// The bytes that count against `max_bytes`.
    pub bytes: usize,
}

/// An event's fields beside its `detail`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WireEvent {
    /// Its `source`.
    pub source: String,
    /// Its `detail-type`.
    pub detail_type: String,
    /// Its `time`. Without one, AWS takes the time of the request.
    pub time: Option<Timestamp>,
}

impl Destinations {
    /// What a relay with these destinations sends for a message. The outbox's id only affects the
    /// key of a body in S3.
    ///
    /// # Errors
    /// The [`Defect`] for which the relay would mark it dead, or [`Defect::NoRoute`] if its
    /// destination is unknown.
    pub fn wire(&self, message: Message, outbox: Option<Uuid>) -> Result<Wire, Defect> {
        let Some(destination) = self.get(&message.destination) else {
            return Err(Defect::NoRoute(message.destination));
        };
        let entry = Entry::prepare(message, destination, outbox).map_err(|it| it.defect)?;
        let event = match &destination.target {
            Target::Queue { .. } | Target::Topic { .. } => None,
            Target::ClassicBus(bus) | Target::CustomBus(bus) => Some(WireEvent {
                source: bus.source(destination).to_owned(),
                detail_type: bus.detail_type(&entry.message).to_owned(),
                time: bus.time(&entry.message).and(entry.message.created_at),
            }),
        };
        Ok(Wire {
            body: entry.body().to_owned(),
            subject: entry.subject,
            attributes: if event.is_some() { Vec::new() } else { entry.attributes },
            event,
            group_id: entry.group_id,
            deduplication_id: entry.deduplication_id,
            trace_header: entry.trace_header,
            bytes: entry.bytes,
        })
    }
}
