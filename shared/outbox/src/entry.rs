//! An entry: a message made ready for the wire, exactly as it will be sent each time.

use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::attribute::Attribute;
use crate::body_name::body_name;
use crate::bus::Bus;
use crate::bus_event;
use crate::check;
use crate::claim_check::{StoredBody, media_type, size_attribute};
use crate::cloud_event;
use crate::defect::Defect;
use crate::destination::Destination;
use crate::envelope::Envelope;
use crate::limits::{MAX_ATTRIBUTES, MAX_GROUP_CHARS};
use crate::message::Message;
use crate::target::Target;
use crate::trace::TraceContext;

/// One entry of a batch request. It exists only for a message that its destination can take.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The claimed message. If its group is only a label, that is in `group_id` and no longer here.
    pub message: Message,
    /// The body, where it is not the payload itself: its envelope, or a pointer to where it is.
    pub envelope: Option<String>,
    /// What must be in S3 before the entry is sent. The payload has then moved here from the
    /// message.
    pub to_store: Option<Box<StoredBody>>,
    /// The message attributes: the relay's own, the most needed first, then the row's headers.
    pub attributes: Vec<Attribute>,
    /// `MessageGroupId`, where the destination takes one.
    pub group_id: Option<String>,
    /// `MessageDeduplicationId`, on FIFO targets. It is the same on every attempt.
    pub deduplication_id: Option<String>,
    /// The system attribute `AWSTraceHeader`, for a queue or Classic bus and a well-formed
    /// `traceparent`. It counts neither as an attribute nor against the limits.
    pub trace_header: Option<String>,
    /// A topic's `Subject`, from the option `subject_from`.
    pub subject: Option<String>,
    /// Bytes that count against the limits: body, subject, and attribute names, types and values.
    pub bytes: usize,
}

/// A message that can never be sent as it is, and why.
#[derive(Clone, Debug)]
pub struct Rejected {
    /// The message.
    pub message: Message,
    /// What is wrong with it.
    pub defect: Defect,
}

impl Entry {
    /// Makes a message ready for its destination. `outbox` is the outbox's id, which only affects
    /// the key of a body in S3.
    ///
    /// # Errors
    /// [`Rejected`] has the message and its first [`Defect`]. AWS would refuse it on every attempt,
    /// together with the rest of its request.
    pub fn prepare(
        mut message: Message,
        destination: &Destination,
        outbox: Option<Uuid>,
    ) -> Result<Self, Box<Rejected>> {
        let EntryParts { envelope, pointer, attributes, subject, bytes } =
            match Self::parts(&message, destination, outbox) {
                Ok(parts) => parts,
                Err(defect) => return Err(Box::new(Rejected { message, defect })),
            };
        let (envelope, to_store) = match pointer {
            None => (envelope, None),
            Some(BodyPointer { key, content_type, text }) => {
                let payload = std::mem::take(&mut message.payload);
                let body = envelope.unwrap_or(payload);
                (Some(text), Some(Box::new(StoredBody { key, content_type, body })))
            }
        };
        let group_id = group_id(&message, destination);
        if !destination.ordered_groups {
            // From here on it is packed, sent and marked like a message without a group.
            message.message_group = None;
        }
        Ok(Self {
            group_id,
            deduplication_id: deduplication_id(&message, destination),
            trace_header: trace_header(&message, destination),
            message,
            envelope,
            to_store,
            attributes,
            subject,
            bytes,
        })
    }

    /// Whether the message's body goes to S3. That does not depend on the outbox's id.
    pub fn needs_upload(message: &Message, destination: &Destination) -> bool {
        let parts = || Self::parts(message, destination, None);
        destination.claim_check.is_some() && parts().is_ok_and(|parts| parts.pointer.is_some())
    }

    /// The body as it is sent.
    pub fn body(&self) -> &str {
        self.envelope.as_deref().unwrap_or(&self.message.payload)
    }

    fn parts(
        message: &Message,
        destination: &Destination,
        outbox: Option<Uuid>,
    ) -> Result<EntryParts, Defect> {
        check::payload(&message.payload)?;
        match &destination.target {
            Target::Queue { .. } | Target::Topic { .. } => {}
            Target::ClassicBus(bus) => {
                return Self::event_parts(message, destination, bus, bus.time_bytes(message));
            }
            Target::CustomBus(bus) => {
                return Self::event_parts(message, destination, bus, bus_event::ENVELOPE_BYTES);
            }
        }

        let content_type = match destination.envelope {
            Envelope::Raw => &message.content_type,
            Envelope::CloudEvents { .. } => cloud_event::CONTENT_TYPE,
        };
        let mut attributes = Attributes::of(message, destination, content_type)?;
        attributes.make_room()?;

        let envelope = match &destination.envelope {
            Envelope::Raw => None,
            Envelope::CloudEvents { source } => Some(cloud_event::wrap(message, source)?),
        };
        let body_bytes = envelope.as_ref().unwrap_or(&message.payload).len();
        let subject = destination.subject(message, &attributes.headers)?;
        // AWS doesn't say whether a subject counts, so the relay leaves room for it.
        let subject_bytes = subject.as_ref().map_or(0, String::len);
        let mut bytes = body_bytes + subject_bytes + attributes.bytes();

        let mut pointer = None;
        if let Some(claim_check) = &destination.claim_check {
            check::no_reserved_attributes(&attributes.headers)?;
            // If there is no room for the pointer's attribute, the message goes whole as long as it
            // fits.
            let has_room = attributes.n_required() < MAX_ATTRIBUTES;
            if bytes > claim_check.above && (has_room || bytes > destination.max_bytes) {
                attributes.headers.push(size_attribute(body_bytes));
                attributes.make_room()?;
                let key = claim_check.location.key(&body_name(outbox, message, body_bytes));
                let text = claim_check.pointer(&key);
                bytes = text.len() + subject_bytes + attributes.bytes();
                pointer = Some(BodyPointer { key, content_type: media_type(content_type), text });
            }
        }
        check::size(bytes, destination)?;

        if let Some(tracestate) = attributes.tracestate(message) {
            let has_room = attributes.own.len() + attributes.headers.len() < MAX_ATTRIBUTES;
            if has_room && bytes + tracestate.bytes() <= destination.max_bytes {
                bytes += tracestate.bytes();
                attributes.own.push(tracestate);
            }
        }

        let mut attributes = attributes.into_vec();
        destination.make_binary(&mut attributes);
        Ok(EntryParts { envelope, pointer, attributes, subject, bytes })
    }

    /// `added_bytes` is what the bus counts beside an event's source, type and detail.
    fn event_parts(
        message: &Message,
        destination: &Destination,
        bus: &Bus,
        added_bytes: usize,
    ) -> Result<EntryParts, Defect> {
        let beside = bus.source(destination).len() + bus.detail_type(message).len() + added_bytes;
        let with = |attributes: Attributes| {
            let attributes = attributes.into_vec();
            let detail = bus_event::detail(destination.detail, message, &attributes)?;
            // One byte extra, because a request to a bus must stay below the limit.
            let bytes = beside + detail.len() + 1;
            check::size(bytes, destination)?;
            Ok(EntryParts {
                envelope: Some(detail),
                pointer: None,
                attributes,
                subject: None,
                bytes,
            })
        };

        let attributes = Attributes::of(message, destination, &message.content_type)?;
        let Some(tracestate) = attributes.tracestate(message) else { return with(attributes) };
        let mut traced = attributes.clone();
        traced.own.push(tracestate);
        with(traced).or_else(|_: Defect| with(attributes))
    }
}

/// The parts of a message as they are sent.
struct EntryParts {
    envelope: Option<String>,
    pointer: Option<BodyPointer>,
    attributes: Vec<Attribute>,
    subject: Option<String>,
    bytes: usize,
}

/// The pointer that replaces a body in S3.
struct BodyPointer {
    key: String,
    content_type: String,
    text: String,
}

/// The attributes of a message.
#[derive(Clone)]
struct Attributes {
    /// The relay's own, the most needed first.
    own: Vec<Attribute>,
    /// How many of those the message can't be sent without.
    n_own_required: usize,
    /// Those of the row's headers, by name.
    headers: Vec<Attribute>,
}

/// Names the source of a message, where a relay serves many.
const SOURCE_ATTRIBUTE: &str = "outbox_source";

/// The content type that consumers assume if a message has none.
const USUAL_CONTENT_TYPE: &str = "application/json";

impl Attributes {
    fn of(
        message: &Message,
        destination: &Destination,
        content_type: &str,
    ) -> Result<Self, Defect> {
        let mut own = vec![
            Attribute::string("message_id", message.message_id.to_string()),
            Attribute::string("message_type", message.message_type.as_str()),
        ];
        let is_json = content_type == USUAL_CONTENT_TYPE;
        // An attribute can't be empty, so an empty text counts as absent.
        let given = |(name, value): (&str, Option<&str>)| {
            value.filter(|value| !value.is_empty()).map(|value| Attribute::string(name, value))
        };
        let needed = [
            ("content_type", (!is_json).then_some(content_type)),
            ("correlation_id", message.correlation_id.as_deref()),
        ];
        let optional = [
            ("traceparent", message.traceparent.as_deref()),
            ("content_type", is_json.then_some(content_type)),
        ];
        let n_ids = own.len();
        own.extend(needed.into_iter().filter_map(given));
        // An envelope has the content type and the correlation id in the body too.
        let n_own_required = if destination.wraps_payloads() { n_ids } else { own.len() };
        own.extend(optional.into_iter().filter_map(given));

        let mut headers = check::headers(&message.headers)?;
        // The type attribute and the source count as headers, so that they are never dropped.
        destination.add_type_attribute(message, &mut headers)?;
        if let Some(source) = &destination.outbox_source {
            // No producer can name another source.
            headers.retain(|header| header.name != SOURCE_ATTRIBUTE);
            headers.push(Attribute::string(SOURCE_ATTRIBUTE, source));
        }

        check::attributes(own.iter().chain(&headers))?;
        Ok(Self { own, n_own_required, headers })
    }

    fn n_required(&self) -> usize {
        self.n_own_required + self.headers.len()
    }

    /// Drops the relay's optional attributes, the last one first, until the rest fits the limit.
    /// `outbox.enqueue` uses the same order to count a message's bytes.
    fn make_room(&mut self) -> Result<(), Defect> {
        let count = self.n_required();
        if count > MAX_ATTRIBUTES {
            return Err(Defect::TooManyAttributes { count });
        }
        self.own.truncate(MAX_ATTRIBUTES - self.headers.len());
        Ok(())
    }

    /// The attribute `tracestate`, if it may go with these. Callers add it last and only if it
    /// fits, so it never costs a message.
    fn tracestate(&self, message: &Message) -> Option<Attribute> {
        let tracestate = Attribute::string("tracestate", message.tracestate.as_deref()?);
        let is_traced = self.own.iter().any(|it| it.name == "traceparent");
        let is_taken = self.headers.iter().any(|it| it.name == tracestate.name);
        (is_traced && !is_taken && check::attributes([&tracestate]).is_ok()).then_some(tracestate)
    }

    fn bytes(&self) -> usize {
        self.own.iter().chain(&self.headers).map(Attribute::bytes).sum()
    }

    fn into_vec(mut self) -> Vec<Attribute> {
        self.own.append(&mut self.headers);
        self.own
    }
}

/// FIFO targets require a group. A message without one needs no order, so it gets a group of its
/// own. With a shared default group, one failure would hold them all back. A standard queue gets
/// the group only if the destination is `fair`.
fn group_id(message: &Message, destination: &Destination) -> Option<String> {
    let is_fifo = destination.target.is_fifo();
    match &message.message_group {
        Some(group) => (is_fifo || destination.fair).then(|| as_aws_accepts(group)),
        None => is_fifo.then(|| message.message_id.to_string()),
    }
}

/// The group itself, or else its digest. The packages' test records compute the same.
fn as_aws_accepts(group: &str) -> String {
    if (1..=MAX_GROUP_CHARS).contains(&group.len()) && group.bytes().all(|b| b.is_ascii_graphic()) {
        return group.to_owned();
    }
    let digits = Sha256::digest(group).into_iter().map(|byte| format!("{byte:02x}"));
    format!("sha256:{}", digits.collect::<String>())
}

/// It is the row's own id, so that a target doesn't take a replay's copy for its original. It names
/// the message's source, because two sources may derive the same message id.
fn deduplication_id(message: &Message, destination: &Destination) -> Option<String> {
    let id = message.row_message_id;
    destination.target.is_fifo().then(|| match &destination.outbox_source {
        Some(source) => format!("{source}:{id}"),
        None => id.to_string(),
    })
}

/// SNS and a Custom Event Bus take no trace header. A malformed `traceparent` gives none either,
/// and is only sent as an attribute.
fn trace_header(message: &Message, destination: &Destination) -> Option<String> {
    match destination.target {
        Target::Queue { .. } | Target::ClassicBus(_) => {
            Some(TraceContext::parse(message.traceparent.as_deref()?)?.x_ray_header())
        }
        Target::Topic { .. } | Target::CustomBus(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AttributeType;
    use crate::message::tests::message;

    fn queue(name: &str) -> Destination {
        let arn = format!("arn:aws:sqs:eu-west-1:1:{name}");
        Destination::new("orders", Target::parse(&arn).unwrap())
    }

    #[test]
    fn the_relays_own_attributes_come_first_and_headers_after() {
        let mut message = message(7);
        message.correlation_id = Some("order-42".into());
        message.headers = r#"{"tenant": "acme", "amount": 1.10}"#.into();
        let entry = Entry::prepare(message, &queue("q"), None).unwrap();
        let names: Vec<_> = entry.attributes.iter().map(|a| a.name.as_str()).collect();
        assert_eq!(
            names,
            ["message_id", "message_type", "correlation_id", "content_type", "amount", "tenant"]
        );
        let amount = &entry.attributes[4];
        assert_eq!((amount.data_type, amount.value.as_str()), (AttributeType::Number, "1.10"));
    }

    /// The deduplication id is the same on every attempt.
    #[test]
    fn a_fifo_entry_carries_group_and_deduplication_id() {
        let mut message = message(7);
        message.message_group = Some("customer-1".into());
        let first = Entry::prepare(message.clone(), &queue("q.fifo"), None).unwrap();
        message.attempts += 1;
        let second = Entry::prepare(message.clone(), &queue("q.fifo"), None).unwrap();
        assert_eq!(first.group_id.as_deref(), Some("customer-1"));
        assert_eq!(first.deduplication_id, Some(message.message_id.to_string()));
        assert_eq!(first.deduplication_id, second.deduplication_id);
    }

    #[test]
    fn a_replays_copy_has_the_message_id_of_its_original_but_its_own_deduplication_id() {
        let copy = Message { message_id: message(7).message_id, ..message(8) };
        let own = copy.row_message_id;
        let bus = "arn:aws:events:r:111122223333:event-busv2/b/0123456789abcdefghijklmno";
        let bus = Destination::new("orders", Target::parse(bus).unwrap());
        let of_acme = Destination { outbox_source: Some("acme".into()), ..queue("q.fifo") };
        for (to, expected) in [
            (queue("q.fifo"), own.to_string()),
            (bus, own.to_string()),
            (of_acme, format!("acme:{own}")),
        ] {
            let entry = Entry::prepare(copy.clone(), &to, None).unwrap();
            assert_eq!(entry.deduplication_id, Some(expected));
            assert_eq!(entry.attributes[0].value, message(7).message_id.to_string());
        }
    }

    #[test]
    fn a_header_cannot_override_the_source_attribute() {
        let from_acme = |headers: String| {
            let to = Destination { outbox_source: Some("acme".into()), ..queue("q.fifo") };
            Entry::prepare(Message { headers, ..message(7) }, &to, None)
        };
        let entry = from_acme(r#"{"outbox_source": "globex"}"#.into()).unwrap();
        let sources = entry.attributes.iter().filter(|it| it.name == SOURCE_ATTRIBUTE);
        assert_eq!(sources.map(|it| &*it.value).collect::<Vec<_>>(), ["acme"]);
        assert_eq!(entry.deduplication_id, Some(format!("acme:{}", entry.message.message_id)));

        let headers = |n| {
            format!("{{{}}}", (0..n).map(|n| format!(r#""h{n}": 1"#)).collect::<Vec<_>>().join(","))
        };
        assert_eq!(from_acme(headers(7)).unwrap().attributes[9].value, "acme");
        assert_eq!(from_acme(headers(8)).unwrap_err().defect.code(), "too_many_attributes");
    }

    #[test]
    fn an_ungrouped_message_to_a_fifo_target_is_a_group_of_its_own() {
        let entry = Entry::prepare(message(7), &queue("q.fifo"), None).unwrap();
        assert_eq!(entry.group_id, Some(entry.message.message_id.to_string()));
    }

    #[test]
    fn a_standard_queue_gets_the_group_id_only_with_the_fair_option() {
        let mut message = message(7);
        message.message_group = Some("tenant-1".into());
        let mut destination = queue("q");
        assert_eq!(Entry::prepare(message.clone(), &destination, None).unwrap().group_id, None);
        destination.fair = true;
        let entry = Entry::prepare(message, &destination, None).unwrap();
        assert_eq!(entry.group_id.as_deref(), Some("tenant-1"));
        assert_eq!(entry.deduplication_id, None);
    }

    #[test]
    fn a_group_that_aws_would_refuse_is_sent_as_its_digest() {
        let fair = Destination { fair: true, ..queue("q") };
        for destination in [queue("q.fifo"), fair] {
            let sent = |group: &str| {
                let message = Message { message_group: Some(group.into()), ..message(7) };
                Entry::prepare(message, &destination, None).unwrap().group_id.unwrap()
            };
            let digest = "sha256:7fd1a2a1e316c9b87f0ed4f727a18f8e3e15286909bc32fbf96772a184fc93d9";
            assert_eq!(sent("Zürich AG"), digest);
            for group in ["a b", "tab\t", "🦀", &"g".repeat(129), ""] {
                assert!(sent(group).starts_with("sha256:") && sent(group) != digest, "{group}");
            }
            assert_eq!(sent(&"g".repeat(128)), "g".repeat(128));
        }
    }

    const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn traced(traceparent: &str) -> Message {
        Message { traceparent: Some(traceparent.to_owned()), ..message(7) }
    }

    #[test]
    fn a_queue_gets_an_x_ray_header_that_does_not_count_towards_the_message_size() {
        let entry = Entry::prepare(traced(TRACEPARENT), &queue("q"), None).unwrap();
        let header = "Root=1-4bf92f35-77b34da6a3ce929d0e0e4736;Parent=00f067aa0ba902b7;Sampled=1";
        assert_eq!(entry.trace_header.as_deref(), Some(header));
        let untraced = Entry::prepare(message(7), &queue("q"), None).unwrap();
        assert_eq!(untraced.trace_header, None);
        let attribute = "traceparent".len() + "String".len() + TRACEPARENT.len();
        assert_eq!(entry.bytes, untraced.bytes + attribute);
    }

    #[test]
    fn a_topic_takes_no_system_attribute() {
        let topic = Target::parse("arn:aws:sns:eu-west-1:1:t").unwrap();
        let entry =
            Entry::prepare(traced(TRACEPARENT), &Destination::new("events", topic), None).unwrap();
        assert_eq!(entry.trace_header, None);
    }

    /// A bad trace context must never stop a message.
    #[test]
    fn a_malformed_traceparent_is_sent_unchanged_without_a_trace_header() {
        for traceparent in ["", "00-xyz", "00-00000000000000000000000000000000-00f067aa0ba902b7-01"]
        {
            let entry = Entry::prepare(traced(traceparent), &queue("q"), None).unwrap();
            assert_eq!(entry.trace_header, None, "{traceparent}");
            let sent = entry.attributes.iter().find(|attribute| attribute.name == "traceparent");
            let sent = sent.map_or("", |attribute| attribute.value.as_str());
            assert_eq!(sent, traceparent);
        }
    }

    #[test]
    fn the_relay_drops_its_optional_attributes_to_make_room_for_headers() {
        let own = |n_headers, content_type: &str, traceparent: Option<&str>| {
            let headers: Vec<_> = (0..n_headers).map(|n| format!(r#""h{n}": "x""#)).collect();
            let message = Message {
                headers: format!("{{{}}}", headers.join(",")),
                content_type: content_type.to_owned(),
                correlation_id: Some("order-42".into()),
                traceparent: traceparent.map(str::to_owned),
                ..message(7)
            };
            let entry = Entry::prepare(message, &queue("q"), None).unwrap();
            let bytes: usize = entry.attributes.iter().map(Attribute::bytes).sum();
            assert_eq!(entry.bytes, entry.body().len() + bytes);
            // The trace header is a system attribute, so the limit of ten doesn't apply to it.
            assert_eq!(entry.trace_header.is_some(), traceparent.is_some());
            let names = entry.attributes.iter().map(|it| it.name.as_str());
            names.take_while(|name| *name != "h0").collect::<Vec<_>>().join(" ")
        };
        let traced = Some(TRACEPARENT);
        for (n_headers, content_type, traceparent, expected) in [
            (
                5,
                "application/json",
                traced,
                "message_id message_type correlation_id traceparent content_type",
            ),
            (6, "application/json", traced, "message_id message_type correlation_id traceparent"),
            (7, "application/json", traced, "message_id message_type correlation_id"),
            (7, "application/json", None, "message_id message_type correlation_id"),
            (
                5,
                "text/csv",
                traced,
                "message_id message_type content_type correlation_id traceparent",
            ),
            (6, "text/csv", traced, "message_id message_type content_type correlation_id"),
        ] {
            assert_eq!(own(n_headers, content_type, traceparent), expected, "{n_headers} headers");
        }
    }

    #[test]
    fn tracestate_travels_with_traceparent_while_there_is_room() {
        let sent = |message: &Message, destination: &Destination| {
            let entry = Entry::prepare(message.clone(), destination, None).unwrap();
            let bytes: usize = entry.attributes.iter().map(Attribute::bytes).sum();
            assert_eq!(entry.bytes, entry.body().len() + bytes);
            let states = entry.attributes.into_iter().filter(|it| it.name == "tracestate");
            states.map(|it| it.value).collect::<String>()
        };
        let message = Message { tracestate: Some("acme=1".into()), ..traced(TRACEPARENT) };
        let with_headers = |n_headers| {
            let headers: Vec<_> = (0..n_headers).map(|n| format!(r#""h{n}": "x""#)).collect();
            Message { headers: format!("{{{}}}", headers.join(",")), ..message.clone() }
        };
        for (message, expected) in [
            (with_headers(5), "acme=1"),
            (with_headers(6), ""),
            (Message { traceparent: None, ..message.clone() }, ""),
            (Message { tracestate: Some(String::new()), ..message.clone() }, ""),
            (Message { tracestate: Some("acme=\u{1}".into()), ..message.clone() }, ""),
            (Message { headers: r#"{"tracestate": "mine"}"#.into(), ..message.clone() }, "mine"),
        ] {
            assert_eq!(sent(&message, &queue("q")), expected, "{message:?}");
        }

        let max_bytes = Entry::prepare(message.clone(), &queue("q"), None).unwrap().bytes;
        assert_eq!(sent(&message, &Destination { max_bytes, ..queue("q") }), "acme=1");
        assert_eq!(sent(&message, &Destination { max_bytes: max_bytes - 1, ..queue("q") }), "");
    }

    /// That includes a header named like one of the relay's optional attributes.
    #[test]
    fn a_header_is_never_dropped() {
        let headers: Vec<_> = (0..7).map(|n| format!(r#""h{n}": "x""#)).collect();
        let headers = format!(r#"{{"traceparent": "mine", {}}}"#, headers.join(","));
        let entry = Entry::prepare(Message { headers, ..message(7) }, &queue("q"), None).unwrap();
        let mine = entry.attributes.last().unwrap();
        assert_eq!((entry.attributes.len(), mine.value.as_str()), (10, "mine"));
    }
}
