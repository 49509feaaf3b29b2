//! A message as the JSON that filters see.

use outbox::{Attribute, AttributeType, Wire};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::verdict::{Miss, Place, Verdict};

/// The fields that AWS fills in or formats, each with a stand-in for `TestEventPattern`. The
/// account is the sender's.
pub(crate) const SET_BY_AWS: [(&str, &str); 3] = [
    ("id", "00000000-0000-0000-0000-000000000000"),
    ("account", "000000000000"),
    ("time", "2000-01-01T00:00:00Z"),
];

/// The parts of one message.
pub(crate) struct Parts {
    /// Those that filters see, so none of the type `Binary`.
    pub(crate) attributes: Value,
    /// The body on a topic, or the event on a bus. If it can't be read, the verdict of any filter
    /// on it.
    pub(crate) content: Result<Value, Verdict>,
    /// Whether the body has further fields, which AWS fills in.
    pub(crate) is_partial: bool,
    pub(crate) system_metadata: Value,
}

impl Parts {
    pub(crate) fn of(message: &Wire, region: &str) -> Self {
        let content = parse_body(&message.body).map(|body| match &message.event {
            None => body,
            Some(event) => json!({
                "version": "0",
                "source": event.source,
                "detail-type": event.detail_type,
                "region": region,
                "resources": [],
                "detail": body,
            }),
        });

        Self {
            attributes: message
                .attributes
                .iter()
                .filter(|it| it.data_type != AttributeType::Binary)
                .map(|it| (&it.name, value_of(it)))
                .collect(),
            content,
            is_partial: false,
            system_metadata: json!({
                "EventGroupId": message.group_id,
                "DeduplicationId": message.deduplication_id,
            }),
        }
    }

    pub(crate) fn at(&self, place: Place) -> Result<&Value, &Verdict> {
        match place {
            Place::Attribute => Ok(&self.attributes),
            Place::Body | Place::Event => self.content.as_ref(),
            Place::Metadata => Ok(&Value::Null),
            Place::SystemMetadata => Ok(&self.system_metadata),
        }
    }

    /// What the attributes' characters mean for a filter on attributes, whichever of them it names.
    ///
    /// SNS reads each `String` as if it stood between the quotes of a JSON string. If one is then
    /// invalid, it drops the message and counts that in
    /// `NumberOfNotificationsFilteredOut-InvalidAttributes`.
    pub(crate) fn readability(&self) -> Verdict {
        let attributes = self.attributes.as_object().into_iter().flatten();
        let texts = attributes.filter_map(|(name, value)| Some((name, value.as_str()?)));
        let (odd, invalid): (Vec<_>, Vec<_>) = texts
            .filter(|(_, text)| Attribute::is_unreadable_for_filters(text))
            .partition(|(_, text)| serde_json::from_str::<String>(&format!("\"{text}\"")).is_ok());
        if !invalid.is_empty() {
            let names = invalid.into_iter().map(|(name, _)| name.clone()).collect();
            return Verdict::Misses(vec![Miss::Unreadable(names)]);
        }
        odd.first().map_or(Verdict::Matches, |(name, _)| {
            Verdict::CantTell(format!("attribute {name} has a backslash or control character, which SNS may not read as it was sent"))
        })
    }

    /// Whether the field's value is unknown until AWS has the message.
    pub(crate) fn is_set_by_aws(&self, place: Place, path: &str) -> bool {
        match place {
            Place::Event => SET_BY_AWS.iter().any(|(name, _)| *name == path),
            Place::SystemMetadata => self.system_metadata[path].is_null(),
            Place::Body => {
                self.is_partial && self.content.as_ref().is_ok_and(|body| body.get(path).is_none())
            }
            Place::Attribute | Place::Metadata => false,
        }
    }
}

pub(crate) fn parse_body(body: &str) -> Result<Value, Verdict> {
    match serde_json::from_str(body) {
        Ok(object @ Value::Object(_)) => Ok(object),
        Err(_) if serde_json::from_str::<&RawValue>(body).is_ok() => Err(Verdict::CantTell(
            "the body is nested too deeply, or has a value that we can't read".to_owned(),
        )),
        _ => Err(Verdict::Misses(vec![Miss::BodyIsNoObject])),
    }
}

fn value_of(attribute: &Attribute) -> Value {
    match (attribute.data_type, attribute.value.parse()) {
        (AttributeType::Number, Ok(number)) => Value::Number(number),
        _ => attribute.value.as_str().into(),
    }
}
