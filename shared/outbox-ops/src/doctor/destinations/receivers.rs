//! Notes on a topic's subscriptions, a Classic bus's rules and a Custom Event Bus's subscribers,
//! whatever the messages are. `receivers.rs` at the crate's root compares messages with their filters.

use outbox::{Destination, Envelope, MAX_ATTRIBUTES, Target};
use outbox_publish::Properties;
use outbox_receivers::{Receiver, Subscription};

use super::target::subject;
use crate::Finding;
use crate::receivers::with_permission_advice;

/// `gap` says why the list ends early.
pub(super) fn judge(
    destination: &Destination,
    properties: &Properties,
    listed: &[Receiver],
    gap: Option<&str>,
) -> Vec<Finding> {
    let active: Vec<_> = listed.iter().filter(|it| it.inactive.is_none()).collect();
    let unlisted = |what: &str| {
        gap.map(|gap| format!("could not list all of {what}: {}", with_permission_advice(gap)))
    };
    let notes = match destination.target {
        Target::Topic { .. } => {
            let has_none =
                active.is_empty() && (gap.is_none() || properties.subscriptions == Some(0));
            let nobody =
                "the topic has no confirmed subscription, so a message sent to it reaches nobody";
            let first =
                has_none.then(|| nobody.to_owned()).or(unlisted("the topic's subscriptions"));
            first.into_iter().chain(subscriptions(destination, &active)).collect()
        }
        Target::ClassicBus(_) if active.is_empty() => {
            let nobody = "the event bus has no enabled rule, so an event sent to it reaches nobody";
            vec![unlisted("the event bus's rules").unwrap_or(nobody.to_owned())]
        }
        Target::CustomBus(_) if !active.iter().any(|it| it.is_fifo) => {
            let lack = if active.is_empty() {
                "found no running subscriber of the event bus. It keeps events only for its retention period"
            } else {
                "found no FIFO subscriber of the event bus. Other subscribers deliver a group's events in any order"
            };
            vec![unlisted("the event bus's subscribers").unwrap_or(lack.to_owned())]
        }
        Target::Queue { .. } | Target::ClassicBus(_) | Target::CustomBus(_) => Vec::new(),
    };
    notes.into_iter().map(|advice| Finding::note(subject(destination), advice)).collect()
}

/// Notes on the settings of a topic's confirmed subscriptions.
fn subscriptions(destination: &Destination, confirmed: &[&Receiver]) -> Vec<String> {
    let count = |is_one: fn(&Subscription) -> bool| {
        confirmed.iter().filter_map(|it| it.subscription).filter(is_one).count()
    };
    let (n_queues, n_raw) = (count(|it| it.is_queue), count(|it| it.is_queue && it.is_raw));
    let mut notes = Vec::new();

    let unread = confirmed.iter().filter(|it| it.subscription.is_none());
    if let Some(cause) = unread.clone().find_map(|it| it.unread.as_deref()) {
        notes.push(format!(
            "could not read the settings of {} of the topic's subscriptions: {}",
            unread.count(),
            with_permission_advice(cause)
        ));
    }
    if let n_filters @ 1.. = count(|it| it.filters_by_body) {
        notes.extend(body_filters(destination, n_filters));
    }
    if n_raw > 0 {
        notes.push(format!(
            "raw delivery is on for {n_raw} of the topic's queues. SNS would drop a message with \
             more than {MAX_ATTRIBUTES} attributes there, so the relay never sends that many"
        ));
    }
    notes.extend(queues_behind(destination, n_queues, n_queues - n_raw));
    notes
}

/// Notes for the consumers of a topic's queues: SNS may wrap messages, and several queues may share
/// one large body.
fn queues_behind(destination: &Destination, n_queues: usize, n_wrapped: usize) -> Vec<String> {
    let has_large = destination.claim_check.is_some();
    let wrapped = (n_wrapped > 0).then(|| {
        let harm = if has_large {
            "AWS's extended clients can't find the body in S3"
        } else {
            "a consumer finds the payload under `Message`"
        };
        format!(
            "SNS wraps the messages for {n_wrapped} of the topic's queues, so {harm}. Set \
             RawMessageDelivery to true on those subscriptions"
        )
    });
    let shared = (has_large && n_queues > 1).then(|| {
        format!(
            "{n_queues} queues share each body in S3, but AWS's extended client for Java deletes \
             it when the first consumer is done. Have every consumer call \
             withPayloadSupportEnabled(s3, bucket, false)"
        )
    });
    wrapped.into_iter().chain(shared).collect()
}

/// Warns if subscriptions filter by the body, but the body is not the payload.
fn body_filters(destination: &Destination, n_filters: usize) -> Vec<String> {
    let mend = "Filter by attributes (FilterPolicyScope MessageAttributes)";
    let filters = format!("the body is filtered by {n_filters} of the topic's subscriptions");
    let in_envelope = (destination.envelope != Envelope::Raw).then(|| {
        format!("{filters}, but the envelope puts the payload under `data`. {mend}, or by `data`")
    });
    let pointed_to = destination.claim_check.as_ref().map(|claim_check| {
        format!(
            "{filters}, but a message of more than {} bytes is a pointer to S3 and won't match. \
             {mend}",
            claim_check.above
        )
    });
    in_envelope.into_iter().chain(pointed_to).collect()
}

#[cfg(test)]
mod tests {
    use outbox::{ClaimCheck, Source};
    use outbox_receivers::Inactive;

    use super::*;
    use crate::Severity;

    const QUEUE: Subscription =
        Subscription { is_queue: true, is_raw: false, filters_by_body: false };
    const RAW: Subscription = Subscription { is_raw: true, ..QUEUE };
    const DENIED: &str = "sns:ListSubscriptionsByTopic failed: AuthorizationError";

    fn to(target: &str) -> Destination {
        Destination::new("orders", Target::parse(target).unwrap())
    }

    fn topic() -> Destination {
        to("arn:aws:sns:eu-west-1:1:orders")
    }

    fn receiver(set: impl FnOnce(&mut Receiver)) -> Receiver {
        let mut receiver = Receiver::default();
        set(&mut receiver);
        receiver
    }

    fn subscribed(subscription: Subscription) -> Receiver {
        receiver(|it| it.subscription = Some(subscription))
    }

    #[track_caller]
    fn assert_notes(to: &Destination, listed: &[Receiver], gap: Option<&str>, said: &[&str]) {
        let found = judge(to, &Properties::default(), listed, gap);
        assert_eq!(found.len(), said.len(), "{found:?}");
        for (finding, said) in found.iter().zip(said) {
            assert!(
                finding.severity == Severity::Note && finding.advice.contains(said),
                "{finding:?}"
            );
        }
    }

    #[test]
    fn only_a_whole_list_shows_that_a_message_reaches_nobody() {
        let off = [receiver(|it| it.inactive = Some(Inactive::Disabled))];
        for to in [topic(), to("arn:aws:events:eu-west-1:111122223333:event-bus/shop")] {
            assert_notes(&to, &off, None, &["reaches nobody"]);
            assert_notes(&to, &off, Some(DENIED), &["Allow that action"]);
            assert_notes(&to, &[subscribed(Subscription::default())], None, &[]);
        }
    }

    #[test]
    fn an_unreadable_subscription_names_its_own_action_and_hides_no_other() {
        let cause = "sns:GetSubscriptionAttributes failed: NotFound";
        let listed = [receiver(|it| it.unread = Some(cause.to_owned())), subscribed(QUEUE)];
        assert_notes(&topic(), &listed, None, &[cause, "SNS wraps the messages for 1 of"]);
    }

    #[test]
    fn a_body_filter_gets_a_note_if_the_payload_is_wrapped_or_stored_in_s3() {
        let source = Source::of_destination("orders");
        let event = Destination { envelope: Envelope::CloudEvents { source }, ..topic() };
        let claim_check = Some(ClaimCheck::parse("s3://my-bucket", 2_000).unwrap());
        let checked = Destination { claim_check: claim_check.clone(), ..topic() };
        let both = Destination { claim_check, ..event.clone() };
        let data =
            "by 2 of the topic's subscriptions, but the envelope puts the payload under `data`";
        let pointer = "more than 2000 bytes is a pointer";
        let filtered =
            subscribed(Subscription { filters_by_body: true, ..Subscription::default() });
        for (destination, said) in
            [(topic(), &[][..]), (event, &[data]), (checked, &[pointer]), (both, &[data, pointer])]
        {
            assert_notes(&destination, &[filtered.clone(), filtered.clone()], None, said);
            assert_notes(&destination, &[subscribed(Subscription::default())], None, &[]);
        }
    }

    #[test]
    fn queues_get_a_note_if_they_lack_raw_delivery_or_read_the_same_body_from_s3() {
        let claim_check = Some(ClaimCheck::parse("s3://my-bucket", 262_144).unwrap());
        let (plain, checked) = (topic(), Destination { claim_check, ..topic() });
        let (raw, wrapped) = ("more than 10 attributes", "the payload under `Message`");
        let (lost, shared) = ("extended clients", "withPayloadSupportEnabled(s3, bucket, false)");
        for (destination, queues, said) in [
            (&plain, &[RAW, RAW][..], &[raw][..]),
            (&plain, &[RAW, QUEUE], &[raw, wrapped]),
            (&checked, &[RAW], &[raw]),
            (&checked, &[QUEUE], &[lost]),
            (&checked, &[RAW, RAW], &[raw, shared]),
            (&checked, &[RAW, QUEUE], &[raw, lost, shared]),
        ] {
            let listed: Vec<_> = queues.iter().copied().map(subscribed).collect();
            assert_notes(destination, &listed, None, said);
        }
    }
}
