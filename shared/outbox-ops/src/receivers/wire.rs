//! For `show`: a message as the relay would send it now, and each receiver's answer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outbox::{Destination, Destinations, Message, SubjectFrom, Wire};
use outbox_receivers::{Audience, Reception};
use outbox_store::Store;
use outbox_store::statement::FromRows;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use uuid::Uuid;

use super::{
    NO_DESTINATIONS, ReceiverCheck, as_claimed, recorded_topics_and_buses, unreadable,
    with_permission_advice,
};
use crate::failure::VerbError;
use crate::show::{Show, ShownMessage};

/// For all calls to AWS. An operator is waiting, perhaps while AWS is down.
const TIME_LIMIT: Duration = Duration::from_secs(8);

/// What would happen to a message with today's settings and filters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WireMessage {
    /// The row's id.
    pub id: i64,
    /// What AWS gets.
    pub form: Option<WireForm>,
    /// For a topic or bus: `somebody`, `nobody` or `can't tell`.
    pub received_by: Option<String>,
    /// Each subscription, rule or subscriber.
    pub receivers: Vec<ReceiverAnswer>,
    /// Why there is no `form`, or why `receivers` may be incomplete.
    pub note: Option<String>,
    /// Whether the note only asks for the relay's settings, although there are no receivers to
    /// check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_note_optional: bool,
    /// What to do if SNS can't read the message's attributes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

/// A [`Wire`] without the content that the request did not ask for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WireForm {
    /// The bytes that count against `max_bytes`.
    pub bytes: usize,
    /// Those that are set of `subject`, `source`, `detail-type`, `time`, `group`, `deduplication`
    /// and `trace`. A hidden value is `None`.
    pub fields: BTreeMap<String, Option<String>>,
    /// The message attributes.
    pub attributes: Vec<WireAttribute>,
    /// The body or the event's `detail`, unless it is hidden.
    pub body: Option<String>,
    /// Whether the body is the payload, byte for byte.
    pub body_is_payload: bool,
}

/// A message attribute.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WireAttribute {
    /// Its name.
    pub name: String,
    /// `String`, `Number` or `Binary`.
    pub data_type: String,
    /// Its value, unless it is hidden.
    pub value: Option<String>,
}

/// Whether one receiver gets the message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReceiverAnswer {
    /// The subscription, rule or subscriber.
    pub name: String,
    /// `matches`, or the reason why not. It holds none of the message's values.
    pub verdict: String,
}

impl WireMessage {
    /// A message without a wire form, and the reason.
    pub fn unavailable(id: i64, why: impl Into<String>) -> Self {
        Self { id, note: Some(why.into()), ..Self::default() }
    }

    fn with_reception(self, reception: Reception, destination: &Destination) -> Self {
        let received_by = match reception.reach() {
            Audience::Somebody => "somebody",
            Audience::Nobody => "nobody",
            Audience::CantTell => "can't tell",
        };
        let is_unreadable = reception.answers.iter().any(|it| unreadable::is_cause_of(&it.verdict));
        let advice = is_unreadable.then(|| unreadable::cure(destination));
        let answers = reception.answers.into_iter();
        let receivers =
            answers.map(|it| ReceiverAnswer { name: it.receiver, verdict: it.verdict.to_string() });
        Self {
            received_by: Some(received_by.to_owned()),
            receivers: receivers.collect(),
            advice,
            note: reception.gap.map(|gap| {
                format!("there may be other receivers: {}", with_permission_advice(&gap))
            }),
            ..self
        }
    }
}

impl ReceiverCheck {
    /// Answers [`Request::Wire`](crate::Request::Wire).
    ///
    /// # Errors
    /// If the request is wrong, or the database fails. A failure of AWS is part of the answer.
    pub async fn wire(
        &self,
        show: &Show,
        store: &Store,
        destinations: &Destinations,
    ) -> Result<Vec<WireMessage>, VerbError> {
        show.check()?;
        store.check_version().await?;
        let no_content = Show { headers: false, payload: false, ..show.clone() };
        let rows: Vec<ShownMessage> = Vec::from_rows(no_content.rows(store).await?);

        if destinations.iter().next().is_none() {
            let why = self.settings_error.as_deref().unwrap_or(NO_DESTINATIONS);
            let with_receivers = recorded_topics_and_buses(store).await;
            let notes = rows.iter().map(|row| WireMessage {
                is_note_optional: self.settings_error.is_none()
                    && !with_receivers.contains(&row.destination),
                ..WireMessage::unavailable(row.id, why)
            });
            return Ok(notes.collect());
        }

        let outbox = store.identity().await?.id;
        let deadline = Instant::now() + TIME_LIMIT;
        let mut shown = Vec::new();
        for row in rows {
            shown.push(match as_claimed(store, &[row.id]).await?.pop() {
                Some(message) => self.wire_one(show, message, destinations, outbox, deadline).await,
                None => WireMessage::unavailable(row.id, "the message was erased or deleted"),
            });
        }
        Ok(shown)
    }

    async fn wire_one(
        &self,
        show: &Show,
        message: Message,
        destinations: &Destinations,
        outbox: Uuid,
        deadline: Instant,
    ) -> WireMessage {
        let id = message.id;
        let Some(destination) = destinations.get(&message.destination) else {
            return WireMessage::unavailable(id, "its destination is not in OUTBOX_DESTINATIONS");
        };
        let wire = match destinations.wire(message.clone(), Some(outbox)) {
            Ok(wire) => wire,
            Err(defect) => {
                let why = format!("the relay would mark it as dead: {defect}");
                return WireMessage::unavailable(id, why);
            }
        };

        let form = WireForm::new(&wire, &message, destination, show);
        let shown = WireMessage { id, form: Some(form), ..WireMessage::default() };
        match self.read(destination, deadline.saturating_duration_since(Instant::now())).await {
            Some(mut receivers) => {
                shown.with_reception(Box::pin(receivers.check(&wire)).await, destination)
            }
            None => shown,
        }
    }
}

impl WireForm {
    fn new(wire: &Wire, message: &Message, destination: &Destination, show: &Show) -> Self {
        // If the headers can't be read, any value may be a header's.
        let headers = serde_json::from_str::<BTreeMap<String, &RawValue>>(&message.headers).ok();
        let may_show =
            |name: &str| show.headers || headers.as_ref().is_some_and(|it| !it.contains_key(name));
        let attributes = wire.attributes.iter().map(|it| WireAttribute {
            name: it.name.clone(),
            data_type: it.data_type.as_str().to_owned(),
            value: may_show(&it.name).then(|| it.value.clone()),
        });

        let event = wire.event.as_ref();
        let fields = [
            ("source", event.map(|it| it.source.clone())),
            ("detail-type", event.map(|it| it.detail_type.clone())),
            ("time", event.and_then(|it| it.time?.rfc3339())),
            ("group", wire.group_id.clone()),
            ("deduplication", wire.deduplication_id.clone()),
            ("trace", wire.trace_header.clone()),
        ];
        let set = fields.into_iter().filter(|(_, value)| value.is_some());
        let mut fields: BTreeMap<_, _> = set.map(|(name, it)| (name.to_owned(), it)).collect();
        if let Some(subject) = &wire.subject {
            let is_shown = show.headers || destination.subject_from == Some(SubjectFrom::Type);
            fields.insert("subject".to_owned(), is_shown.then(|| subject.clone()));
        }

        // An envelope may contain the headers.
        let body_is_payload = wire.body == message.payload;
        let has_no_headers = body_is_payload || headers.as_ref().is_some_and(BTreeMap::is_empty);
        let shows_body = show.payload && (show.headers || has_no_headers);
        Self {
            bytes: wire.bytes,
            fields,
            attributes: attributes.collect(),
            body: shows_body.then(|| wire.body.clone()),
            body_is_payload,
        }
    }
}
