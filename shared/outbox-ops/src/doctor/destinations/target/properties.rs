//! Compares a destination's settings with the properties of its queue or topic.

use std::time::Duration;

use outbox::{Destination, Target};
use outbox_publish::{Keeping, Properties};

use super::{kind, real_max_bytes};
use crate::{Severity, age_in_words};

/// A shorter retention leaves too little time to repair a consumer.
const SHORT_RETENTION: Duration = Duration::from_hours(24);

/// A FIFO queue holds a failing message and its group itself, so it needs the most that SQS allows.
const FIFO_RETENTION: Duration = Duration::from_hours(14 * 24);

/// Describes a queue or topic that exists.
pub(super) fn is_there(target: &Target, properties: &Properties) -> String {
    let is = if properties.is_fifo { "FIFO" } else { "standard" };
    let mut like = vec![is.to_owned()];
    if properties.has_sqs_key {
        like.push("encrypted with SQS's own key".to_owned());
    }
    if let Some(keeping) = &properties.keeping {
        let keeps = |what: &str, time: Option<Duration>| {
            Some(format!("{what} {}", age_in_words(time?.as_secs_f64())))
        };
        like.extend(keeps("retention", keeping.retention));
        like.extend(keeps("visibility time-out", keeping.visibility_timeout));
        like.extend(keeping.dead_letter_queue.as_ref().map(|arn| format!("dead letters to {arn}")));
    }
    let kind = kind(target);
    let like = like.join(", ");
    format!("the {kind} exists and matches the settings ({like})")
}

/// The problems and notes for one destination.
pub(super) fn compare(
    destination: &Destination,
    properties: &Properties,
) -> Vec<(Severity, String)> {
    let note = |advice| (Severity::Note, advice);
    let mut found = Vec::from_iter(size(destination, properties));
    found.extend(name(&destination.target, properties.is_fifo));
    found.extend(sending(properties).into_iter().map(note));
    if let Some(keeping) = &properties.keeping {
        let is_encrypted = properties.kms_key.is_some() || properties.has_sqs_key;
        found.extend(queue(keeping, is_encrypted).into_iter().map(note));
        let failures = if properties.is_fifo { fifo_queue } else { standard_queue };
        found.extend(failures(keeping).into_iter().map(note));
    }
    found
}

/// Compares `max_bytes` with the target's real limit.
fn size(destination: &Destination, properties: &Properties) -> Option<(Severity, String)> {
    let real = real_max_bytes(&destination.target, properties)?;
    let kind = kind(&destination.target);
    let set = destination.max_bytes;
    let name = &destination.name;
    if set > real {
        let advice = format!(
            "max_bytes is {set}, but the {kind} accepts only {real}. Set \"max_bytes\": {real} \
             for {name} in OUTBOX_DESTINATIONS, or raise the {kind}'s MaximumMessageSize to {set}"
        );
        return Some((Severity::Problem, advice));
    }
    // With a claim check, larger messages go through S3 instead of dying.
    (set < real && destination.claim_check.is_none()).then(|| {
        let advice = format!(
            "max_bytes is {set}, but the {kind} accepts {real}. Raise max_bytes, or messages \
             between the two sizes die with too_large"
        );
        (Severity::Note, advice)
    })
}

/// Notes on deduplication and encryption, which affect sending.
fn sending(properties: &Properties) -> Vec<String> {
    let deduplication = properties.content_based_deduplication.then(|| {
        "content-based deduplication is on but has no effect: the relay sends each row's \
         message id as the deduplication id"
            .to_owned()
    });
    let key = properties.kms_key.as_ref().map(|key| {
        format!(
            "it is encrypted with the KMS key {key}: the relay's role needs kms:GenerateDataKey and \
             kms:Decrypt for that key"
        )
    });
    deduplication.into_iter().chain(key).collect()
}

/// Notes on the queue's encryption and delay.
fn queue(keeping: &Keeping, is_encrypted: bool) -> Vec<String> {
    let mut notes = Vec::new();
    if !is_encrypted {
        notes.push("it is not encrypted at rest: set its SqsManagedSseEnabled to true".to_owned());
    }
    if let Some(delay) = keeping.delay.filter(|delay| !delay.is_zero()) {
        notes.push(format!(
            "the queue's DelaySeconds delays each message for {}, which the outbox's metrics \
             don't include",
            age_in_words(delay.as_secs_f64())
        ));
    }
    notes
}

/// Notes on what becomes of a message that keeps failing in a standard queue's consumer.
fn standard_queue(keeping: &Keeping) -> Vec<String> {
    let mut notes = Vec::new();
    if keeping.dead_letter_queue.is_none() {
        notes.push(
            "the queue has no redrive policy, so a message that fails in a consumer keeps coming \
             back until it expires. Add a dead-letter queue"
                .to_owned(),
        );
    }
    if let Some(retention) = keeping.retention.filter(|kept| *kept < SHORT_RETENTION) {
        notes.push(format!(
            "the queue keeps messages only for {}, then deletes them even if unread. Raise its \
             MessageRetentionPeriod",
            age_in_words(retention.as_secs_f64())
        ));
    }
    notes
}

/// Notes on what keeps a FIFO queue from holding a group behind a failing message. A team's only
/// alarm may be on the dead-letter queue, so removing that is always the last step.
fn fifo_queue(keeping: &Keeping) -> Vec<String> {
    let short = keeping.retention.filter(|kept| *kept < FIFO_RETENTION).map(|retention| {
        format!(
            "the queue keeps messages only for {}, then deletes a failing message and those that \
             wait behind it. Set its MessageRetentionPeriod to {} (14 days)",
            age_in_words(retention.as_secs_f64()),
            FIFO_RETENTION.as_secs()
        )
    });
    let reorders = keeping.dead_letter_queue.as_ref().map(|_| {
        "its dead-letter queue breaks the order: once a failing message has moved there, the rest \
         of its group overtakes it. First keep messages for 14 days and add alarms for a held \
         group, and then remove the redrive policy (docs/guides/dead-letter-queue.md)"
            .to_owned()
    });
    short.into_iter().chain(reorders).collect()
}

/// Checks that the target is FIFO exactly if its name says so.
fn name(target: &Target, is_fifo: bool) -> Option<(Severity, String)> {
    if is_fifo == target.is_fifo() {
        return None;
    }
    let kind = kind(target);
    let is = if is_fifo {
        "is FIFO, but its name does not end"
    } else {
        "is not FIFO, but its name ends"
    };
    let advice = format!(
        "the {kind} {is} in .fifo. The relay goes by the name, so correct the target in \
         OUTBOX_DESTINATIONS"
    );
    Some((Severity::Problem, advice))
}
