//! Advice for attributes that make SNS drop a message, shared by `doctor` and `show`.

use outbox::{Attribute, Destination};
use outbox_receivers::{Miss, Verdict};

use crate::advice::count_replay;

/// The attributes that a receiver's filter can't read.
pub(super) fn names(verdict: &Verdict) -> Option<&[String]> {
    let Verdict::Misses(misses) = verdict else { return None };
    misses.iter().find_map(|miss| match miss {
        Miss::Unreadable(names) => Some(names.as_slice()),
        _ => None,
    })
}

/// Sentences without the last full stop.
pub(super) fn cure(names: &[String], destination: &Destination) -> String {
    // The type attribute only repeats message_type.
    let names = names.iter().filter(|name| destination.type_attribute.as_ref() != Some(name));
    let (headers, own): (Vec<_>, Vec<_>) = names.partition(|name| Attribute::can_be_binary(name));
    let mut sentences = Vec::new();
    if !headers.is_empty() {
        let all: Vec<_> = destination.binary_headers.iter().chain(headers).collect();
        sentences.push(format!(
            "Give the destination \"binary_headers\": {all:?}, which filters ignore"
        ));
    }
    if !own.is_empty() {
        let own = own.into_iter().map(String::as_str).collect::<Vec<_>>().join(" and ");
        sentences.push(format!(
            "Enqueue {own} without such characters, or let the subscriptions filter on the body"
        ));
    }
    sentences.push(format!(
        "After the fix, send the dropped messages again, starting with `{}`",
        count_replay(&destination.name)
    ));
    sentences.join(". ")
}
