//! Whether a Custom Event Bus's subscriber would lose events, or their order.

use std::time::Duration;

use outbox_receivers::{Delivery, Receiver};

use crate::doctor::Finding;

/// The most that AWS allows, and what a Classic bus does by default.
const MAX_RETRIES: u32 = 185;
const MAX_AGE: Duration = Duration::from_hours(24);

pub(super) fn judge(subject: &str, subscriber: &Receiver) -> Vec<Finding> {
    let name = &subscriber.name;
    let note = |advice: String| Finding::note(subject, advice);
    if let Some(inactive) = &subscriber.inactive {
        return vec![note(format!("{name} {inactive}, so it gets no events"))];
    }
    let Some(delivery) = &subscriber.delivery else {
        let cause = subscriber.unread.as_deref().unwrap_or("AWS did not return its settings");
        return vec![note(format!("can't tell whether {name} drops events in an outage: {cause}"))];
    };

    let mut findings = Vec::from_iter(in_an_outage(subject, name, delivery));
    if delivery.is_lambda && !delivery.is_synchronous {
        findings.push(note(format!(
            "{name} doesn't wait for its function, so it can't retry the function's failures or \
             keep the order. Set InvocationType to REQUEST_RESPONSE"
        )));
    }
    if delivery.is_lambda && delivery.max_batch_size != Some(1) {
        findings.push(note(format!(
            "{name} gives its function an array of events. If the handler expects one event, set \
             MaxBatchSize to 1"
        )));
    }
    findings
}

fn in_an_outage(subject: &str, name: &str, delivery: &Delivery) -> Option<Finding> {
    let Delivery { max_retries, max_age, .. } = *delivery;
    let after = format!("after {max_retries} retries or {} seconds", max_age.as_secs());
    let drops = format!("{name} drops an undelivered event {after}. Give it a dead-letter queue");
    let policy =
        format!("a RetryPolicy of {MAX_RETRIES} retries and {} seconds", MAX_AGE.as_secs());
    let retries_longest = max_retries >= MAX_RETRIES && max_age >= MAX_AGE;
    match (delivery.has_dead_letter_queue, retries_longest) {
        (true, true) => None,
        (true, false) => Some(Finding::note(
            subject,
            format!(
                "{name} gives up {after}, and its dead-letter queue gets only the event's id. \
                 Give it {policy}"
            ),
        )),
        (false, true) => Some(Finding::note(subject, drops)),
        (false, false) => Some(Finding::problem(subject, format!("{drops}, and {policy}"))),
    }
}
