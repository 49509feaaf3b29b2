//! Takes the payload and attributes out of a bus's events, so that the checker judges them like any
//! other message.

use std::borrow::Cow;
use std::collections::BTreeMap;

use outbox_tests::endpoint::{Protocol, Received, Request};
use serde::Deserialize;
use serde_json::value::RawValue;

#[derive(Deserialize)]
struct Detail {
    metadata: BTreeMap<String, Box<RawValue>>,
    data: Box<RawValue>,
}

/// The request with its events unwrapped. An event that can't be read has no message id, which the
/// checker reports.
pub(crate) fn as_enqueued(request: &Request) -> Cow<'_, Request> {
    let mut request = Cow::Borrowed(request);
    if request.protocol == Protocol::Cbor {
        request.to_mut().entries.iter_mut().for_each(unwrap_detail);
    }
    request
}

fn unwrap_detail(event: &mut Received) {
    let Ok(Detail { metadata, data }) = serde_json::from_str(&event.body) else { return };
    data.get().clone_into(&mut event.body);
    for (name, value) in metadata {
        let attribute = match serde_json::from_str(value.get()) {
            Ok(text) => ("String".to_owned(), text),
            Err(_) => ("Number".to_owned(), value.get().to_owned()),
        };
        event.attributes.insert(name, attribute);
    }
}
