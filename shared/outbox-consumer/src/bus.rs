//! The events that a bus delivers straight to a function.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::event::{SqsRecord, SystemAttributes};
use crate::raw_json::RawObject;
use crate::transport::is_detail;

/// What an event bus invokes a function with: one event, or an array of events from a Custom Event
/// Bus. A rule may have cut an event down to its `detail`.
#[derive(Clone, Debug)]
pub struct BusEvents {
    /// Each event as it would arrive through a queue.
    pub(crate) records: Vec<SqsRecord>,
}

impl<'de> Deserialize<'de> for BusEvents {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let input = Box::<RawValue>::deserialize(input)?;
        let events: Vec<&RawValue> =
            serde_json::from_str(input.get()).unwrap_or_else(|_| vec![&*input]);
        let records =
            events.into_iter().map(as_record).collect::<Option<_>>().ok_or_else(|| {
                D::Error::custom(
                    "expected EventBridge events; check the function's trigger, and that the \
                 subscriber's transformer is RAW",
                )
            })?;
        Ok(Self { records })
    }
}

fn as_record(json: &RawValue) -> Option<SqsRecord> {
    let event = RawObject::parse(json.get())?;
    // In a detail alone, an `id` is the payload's.
    let id = if is_detail(&event) {
        None
    } else {
        event.raw("detail-type").map(|_| event.text("id"))?
    };
    Some(SqsRecord {
        sqs_message_id: id.unwrap_or_default(),
        body: json.get().to_owned(),
        attributes: SystemAttributes::default(),
        message_attributes: BTreeMap::new(),
        queue_arn: String::new(),
    })
}
