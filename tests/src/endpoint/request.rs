//! A recorded request, in the same form for all protocols.

use std::collections::BTreeMap;

/// The wire format of a request and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// SQS and Classic buses: JSON both ways.
    Json,
    /// SNS: a form, answered in XML.
    Query,
    /// Custom Event Buses: Smithy's RPC v2 CBOR.
    Cbor,
}

/// One batch request.
#[derive(Clone, Debug)]
pub struct Request {
    /// Its place in the order of arrival, from 1.
    pub number: usize,
    /// Its wire format.
    pub protocol: Protocol,
    /// The queue's URL or the topic's ARN, as sent.
    pub target: String,
    /// The region that the request was signed for.
    pub region: String,
    /// The id of the key that it was signed with.
    pub access_key: String,
    /// Its entries in order.
    pub entries: Vec<Received>,
}

/// One entry of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Received {
    /// The number of its request.
    pub request_number: usize,
    /// The queue's URL or the topic's ARN, as sent.
    pub target: String,
    /// The id that the endpoint assigns, and returns if it accepts the entry.
    pub broker_message_id: String,
    /// The entry's id in the request.
    pub id: String,
    /// The body.
    pub body: String,
    /// Data type and value of each attribute, by name.
    pub attributes: BTreeMap<String, (String, String)>,
    /// `MessageGroupId`.
    pub group_id: Option<String>,
    /// `MessageDeduplicationId`.
    pub deduplication_id: Option<String>,
    /// The system attribute `AWSTraceHeader`.
    pub trace_header: Option<String>,
    /// `DelaySeconds`, which the relay never sends.
    pub delay_seconds: Option<String>,
    /// `Subject`, which the relay never sends.
    pub subject: Option<String>,
    /// An event's `Source`.
    pub source: String,
    /// An event's `DetailType`.
    pub detail_type: String,
    /// An event's `Time`, in seconds since 1970.
    pub time: Option<String>,
    /// Whether a Custom Event Bus has accepted its deduplication id before, in the same group.
    pub is_deduplicated: bool,
}

impl Request {
    /// The ids of the entries in order.
    pub fn ids(&self) -> Vec<&str> {
        self.entries.iter().map(|entry| entry.id.as_str()).collect()
    }

    /// Bytes of the request as AWS counts them.
    pub fn bytes(&self) -> usize {
        self.entries.iter().map(Received::bytes).sum()
    }

    /// Whether the target is a Classic bus.
    pub fn is_bus(&self) -> bool {
        self.target.contains(":event-bus/")
    }

    /// Whether the target is FIFO.
    pub fn is_fifo(&self) -> bool {
        self.target.rsplit_once('.').is_some_and(|(_, end)| end == "fifo")
    }
}

impl Received {
    /// The value of the attribute of that name; empty when there is none.
    pub fn attribute(&self, name: &str) -> &str {
        self.attributes.get(name).map_or("", |(_, value)| value)
    }

    /// What a subscriber of a Custom Event Bus delivers for this event.
    pub fn as_delivered(&self) -> String {
        super::custom_bus::stored(self, super::REGION)
    }

    /// The attribute by which a consumer recognizes duplicates.
    pub fn message_id(&self) -> &str {
        self.attribute("message_id")
    }

    /// The size of the body and the attributes' names, types and values. For an event, source,
    /// detail type and time count too.
    pub fn bytes(&self) -> usize {
        let attributes = self.attributes.iter();
        let attributes =
            attributes.map(|(name, (kind, value))| name.len() + kind.len() + value.len());
        let time = if self.time.is_some() { 14 } else { 0 };
        let of_event = self.source.len() + self.detail_type.len() + time;
        self.body.len() + of_event + attributes.sum::<usize>()
    }
}
