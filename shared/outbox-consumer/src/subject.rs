//! What the log and the table of failures say about a message. Both work without its body, which
//! may be unreadable.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::event::SqsRecord;
use crate::failure::Failure;
use crate::message::{Message, SOURCE, inbox_id};
use crate::transport::{MESSAGE_ID, Unwrapped};

/// A record, and as much of its message as can be read.
pub(crate) struct Subject<'a> {
    record: &'a SqsRecord,
    message_id: Option<Uuid>,
    source: Option<String>,
    message_type: Option<String>,
}

/// The arguments of `outbox.note_failure` that describe a delivery.
pub(crate) struct Note {
    pub(crate) inbox_id: String,
    pub(crate) message_id: String,
    pub(crate) source: Option<String>,
    pub(crate) message_type: Option<String>,
    pub(crate) error_type: Option<String>,
    pub(crate) n_deliveries: Option<i32>,
    pub(crate) transport_id: Option<String>,
}

impl<'a> Subject<'a> {
    pub(crate) fn of(record: &'a SqsRecord, message: &Message) -> Self {
        Self::new(record, Some(message.message_id), &message.attributes)
    }

    pub(crate) fn of_unread(record: &'a SqsRecord) -> Self {
        if let Ok(message) = Message::read(record) {
            return Self::of(record, &message);
        }
        let attributes = Unwrapped::of(record).map_or_default(|it| it.attributes);
        Self::new(record, attributes.get(MESSAGE_ID).and_then(|id| id.parse().ok()), &attributes)
    }

    fn new(
        record: &'a SqsRecord,
        message_id: Option<Uuid>,
        attributes: &BTreeMap<String, String>,
    ) -> Self {
        let source = message_id.and(attributes.get(SOURCE)).cloned();
        Self { record, message_id, source, message_type: attributes.get("message_type").cloned() }
    }

    pub(crate) fn has_message_id(&self) -> bool {
        self.message_id.is_some()
    }

    /// `None` if the record has no id at all. Without a failure, it says that a delivery begins.
    pub(crate) fn note(&self, failure: Option<&Failure>) -> Option<Note> {
        // A message without a `message_id` blocks its FIFO group too. It goes by the id from SQS.
        let transport_id: Option<Uuid> = self.record.sqs_message_id.parse().ok();
        let id = self.message_id.or(transport_id)?;
        let storable = |text: &String| text.replace('\0', "?");
        Some(Note {
            inbox_id: inbox_id(self.source.as_deref(), id).to_string(),
            message_id: id.to_string(),
            source: self.source.as_ref().map(storable),
            message_type: self.message_type.as_ref().map(storable),
            error_type: failure.map(|it| it.code.clone()),
            n_deliveries: self.record.n_deliveries(),
            transport_id: transport_id.map(|id| id.to_string()),
        })
    }

    pub(crate) fn log(&self, consumer: &str, failure: &Failure) {
        let record = self.record;
        tracing::error!(
            error.r#type = failure.code,
            error = failure.error,
            consumer,
            messaging.message.id = Some(&*record.sqs_message_id).filter(|id| !id.is_empty()),
            outbox.message.id = self.message_id.map(|id| id.to_string()),
            message_type = self.message_type,
            queue = Some(&*record.queue_arn).filter(|arn| !arn.is_empty()),
            receive_count = record.attributes.approximate_receive_count,
            "message failed"
        );
    }
}
