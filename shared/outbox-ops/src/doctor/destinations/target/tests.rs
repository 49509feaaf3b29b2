use std::time::Duration;

use outbox::{ClaimCheck, Envelope, FailureClass, Scope, Source};
use outbox_publish::{Keeping, Properties};

use super::*;
use Severity::{Note, Ok as Fine, Problem};

const QUEUE: &str = "https://sqs.eu-west-1.amazonaws.com/1/orders";
const TOPIC: &str = "arn:aws:sns:eu-west-1:1:orders";

/// Of a topic whose queues all have raw delivery.
fn judge(
    destination: &Destination,
    told: &Result<Properties, Failure>,
    knocked: &Result<(), Failure>,
) -> Vec<Finding> {
    super::judge(destination, &told.clone().map(Inspection::from), knocked)
}

fn judged(target: &str, told: &Result<Properties, Failure>) -> Vec<(Severity, String)> {
    let destination = Destination::new("orders", Target::parse(target).unwrap());
    let findings = judge(&destination, told, &Ok(())).into_iter();
    assert!(findings.clone().all(|finding| finding.subject == "destination orders"));
    findings.map(|finding| (finding.severity, finding.advice)).collect()
}

fn queue() -> Properties {
    let max_bytes = Some(1_048_576);
    let has_sqs_key = true;
    let keeping = Some(keeping());
    Properties { max_bytes, has_sqs_key, keeping, ..Properties::default() }
}

fn keeping() -> Keeping {
    Keeping {
        dead_letter_queue: Some("arn:aws:sqs:eu-west-1:1:dead".into()),
        retention: Some(Duration::from_hours(96)),
        delay: Some(Duration::ZERO),
        visibility_timeout: Some(Duration::from_secs(30)),
    }
}

/// A queue that keeps messages so.
fn keeps(keeping: Keeping) -> Properties {
    Properties { keeping: Some(keeping), ..queue() }
}

fn refusal(code: &str) -> Failure {
    let class = FailureClass::DestinationFault;
    let scope = Scope::Request;
    Failure { class, scope, code: code.to_owned(), detail: "said".to_owned() }
}

fn topic() -> Properties {
    Properties { subscriptions: Some(1), raw_queues: Some(0), ..Properties::default() }
}

#[test]
fn a_queue_and_a_topic_as_the_settings_say_are_fine() {
    for (target, told) in [(QUEUE, queue()), (TOPIC, topic())] {
        let judged = judged(target, &Ok(told));
        assert_eq!(judged.len(), 1, "{judged:?}");
        assert_eq!(judged[0].0, Fine);
    }
}

/// Case A06.
#[test]
fn a_limit_over_the_real_one_is_a_problem_with_the_value_to_set_and_one_under_it_a_note() {
    for (target, real, severity, named) in [
        (QUEUE, Some(2_048), Problem, "\"max_bytes\": 2048 for orders"),
        (QUEUE, Some(262_144), Problem, "\"max_bytes\": 262144 for orders"),
        (QUEUE, Some(2_000_000), Note, "max_bytes is 1048576"),
        (QUEUE, None, Fine, "exists"),
        (TOPIC, Some(1_048_576), Note, "max_bytes is 262144"),
        (TOPIC, Some(1_024), Problem, "\"max_bytes\": 1024 for orders"),
    ] {
        let properties = if target == QUEUE { queue() } else { topic() };
        let judged = judged(target, &Ok(Properties { max_bytes: real, ..properties }));
        let (found, advice) = judged.last().unwrap();
        assert_eq!(*found, severity, "{advice}");
        assert!(advice.contains(named), "{advice}");
    }
    let mut destination = Destination::new("orders", Target::parse(TOPIC).unwrap());
    destination.max_bytes = 300_000;
    let findings = judge(&destination, &Ok(topic()), &Ok(()));
    assert_eq!(findings[0].severity, Problem, "a topic that does not tell takes 256 KiB");
}

#[test]
fn what_is_good_to_know_is_a_note_beside_that_all_is_well() {
    for (target, told, named) in [
        (QUEUE, Properties { content_based_deduplication: true, ..queue() }, "message id"),
        (QUEUE, Properties { kms_key: Some("alias/k".into()), ..queue() }, "key alias/k"),
        (QUEUE, Properties { has_sqs_key: false, ..queue() }, "SqsManagedSseEnabled"),
        (QUEUE, keeps(Keeping { dead_letter_queue: None, ..keeping() }), "dead-letter"),
        (
            QUEUE,
            keeps(Keeping { retention: Some(Duration::from_hours(23)), ..keeping() }),
            "for 23 h 0 min",
        ),
        (
            QUEUE,
            keeps(Keeping { delay: Some(Duration::from_secs(7)), ..keeping() }),
            "for 7 s, which",
        ),
        (TOPIC, Properties { subscriptions: Some(0), ..topic() }, "reaches nobody"),
        (TOPIC, Properties { raw_queues: Some(2), ..topic() }, "more than 10 attributes"),
        (TOPIC, Properties { raw_queues: None, ..topic() }, "ListSubscriptionsByTopic"),
    ] {
        let judged = judged(target, &Ok(told));
        assert_eq!(judged.iter().map(|found| found.0).collect::<Vec<_>>(), [Fine, Note]);
        assert!(judged[1].1.contains(named), "{judged:?}");
    }
}

#[test]
fn a_filter_by_the_body_is_a_note_where_the_body_is_not_the_payload() {
    let plain = || Destination::new("orders", Target::parse(TOPIC).unwrap());
    let source = Source::of_destination("orders");
    let event = Destination { envelope: Envelope::CloudEvents { source }, ..plain() };
    let claim_check = Some(ClaimCheck::parse("s3://my-bucket", 2_000).unwrap());
    let checked = Destination { claim_check: claim_check.clone(), ..plain() };
    let both = Destination { claim_check, ..event.clone() };
    let data = "payload under `data`";
    let pointer = "more than 2000 bytes is a pointer";
    for (destination, said) in
        [(plain(), &[][..]), (event, &[data]), (checked, &[pointer]), (both, &[data, pointer])]
    {
        for (body_filters, said) in [(0, &[][..]), (2, said)] {
            let told = Ok(Properties { body_filters, ..topic() });
            let found = judge(&destination, &told, &Ok(()));
            assert_eq!(found.len(), 1 + said.len(), "{found:?}");
            for (finding, said) in found[1..].iter().zip(said) {
                assert_eq!(finding.severity, Note);
                assert!(finding.advice.contains(said), "{finding:?}");
                assert!(finding.advice.contains("2 of"), "{finding:?}");
            }
        }
    }
}

#[test]
fn queues_without_raw_delivery_and_queues_that_share_a_body_in_s3_are_notes() {
    let plain = Destination::new("orders", Target::parse(TOPIC).unwrap());
    let claim_check = Some(ClaimCheck::parse("s3://my-bucket", 262_144).unwrap());
    let checked = Destination { claim_check, ..plain.clone() };
    let wrapped = "the payload under `Message`";
    let lost = "extended clients";
    let shared = "withPayloadSupportEnabled(s3, bucket, false)";
    for (destination, n_queues, n_raw, said) in [
        (&plain, 2, 2, &[][..]),
        (&plain, 2, 1, &[wrapped]),
        (&checked, 1, 1, &[]),
        (&checked, 1, 0, &[lost]),
        (&checked, 2, 2, &[shared]),
        (&checked, 2, 1, &[lost, shared]),
    ] {
        let properties = Properties { raw_queues: Some(n_raw), ..topic() };
        let mut inspection = Inspection::from(properties);
        inspection.queues = Some(n_queues);
        let found = super::judge(destination, &Ok(inspection), &Ok(()));
        assert!(found.iter().all(|finding| finding.severity != Problem), "{found:?}");
        let told = |said: &str| found.iter().any(|finding| finding.advice.contains(said));
        for one in [wrapped, lost, shared] {
            assert_eq!(told(one), said.contains(&one), "{one}: {found:?}");
        }
    }
}

#[test]
fn with_a_claim_check_a_limit_under_the_real_one_kills_nothing() {
    let mut destination = Destination::new("orders", Target::parse(QUEUE).unwrap());
    destination.max_bytes = 262_144;
    let notes = |destination: &Destination| judge(destination, &Ok(queue()), &Ok(())).len() - 1;
    assert_eq!(notes(&destination), 1);
    destination.claim_check = Some(ClaimCheck::parse("s3://my-bucket", 262_144).unwrap());
    assert_eq!(notes(&destination), 0);
}

#[test]
fn a_kind_that_its_name_does_not_tell_is_a_problem() {
    let fifo = Properties { is_fifo: true, ..queue() };
    assert_eq!(judged(QUEUE, &Ok(fifo.clone()))[0].0, Problem);
    assert_eq!(judged("https://sqs.eu-west-1.amazonaws.com/1/o.fifo", &Ok(queue()))[0].0, Problem);
    assert_eq!(judged("https://sqs.eu-west-1.amazonaws.com/1/o.fifo", &Ok(fifo))[0].0, Fine);
}

/// Cases B09 and B17, before the first message meets them.
#[test]
fn a_target_that_does_not_tell_is_a_problem_that_says_what_to_do() {
    for (target, class, code, named) in [
        (QUEUE, FailureClass::DestinationFault, "NonExistentQueue", "create it"),
        (QUEUE, FailureClass::DestinationFault, "QueueDoesNotExist", "create it"),
        (TOPIC, FailureClass::DestinationFault, "NotFound", "create it"),
        (QUEUE, FailureClass::Throttled, "RequestThrottled", "again"),
        (QUEUE, FailureClass::DestinationFault, "connect_failed", "(connect_failed): said"),
        (TOPIC, FailureClass::DestinationFault, "no_credentials", "(no_credentials): said"),
    ] {
        let code = code.to_owned();
        let detail = "said".to_owned();
        let judged = judged(target, &Err(Failure { class, scope: Scope::Request, code, detail }));
        assert_eq!(judged.len(), 1);
        assert_eq!(judged[0].0, Problem);
        assert!(judged[0].1.contains(named) && judged[0].1.contains(target), "{judged:?}");
    }
}

/// Case B11: what a relay need not do is a note, what it has to do a problem.
#[test]
fn a_refused_look_is_a_note_and_a_refused_request_to_send_a_problem() {
    for (target, properties, code, look, send) in [
        (QUEUE, queue(), "AccessDenied", "allow sqs:GetQueueAttributes", "allow sqs:SendMessage"),
        (TOPIC, topic(), "AuthorizationError", "allow sns:GetTopicAttributes", "allow sns:Publish"),
    ] {
        let destination = Destination::new("orders", Target::parse(target).unwrap());
        for (told, knocked, expected) in [
            (Ok(properties.clone()), Ok(()), &[(Fine, "was not refused")][..]),
            (Ok(properties.clone()), Err(code), &[(Problem, send)]),
            (Ok(properties), Err("connect_failed"), &[(Fine, "exists"), (Note, "connect_failed")]),
            (Err(code), Ok(()), &[(Fine, "was reached"), (Note, look)]),
            (Err(code), Err(code), &[(Note, look), (Problem, send)]),
            (Err(code), Err("NotFound"), &[(Note, look), (Problem, "does not exist")]),
            (Err("connect_failed"), Err("connect_failed"), &[(Problem, "connect_failed")]),
        ] {
            let found = judge(&destination, &told.map_err(refusal), &knocked.map_err(refusal));
            assert_eq!(found.len(), expected.len(), "{found:?}");
            for (finding, (severity, said)) in found.iter().zip(expected) {
                assert_eq!(finding.severity, *severity, "{finding:?}");
                assert!(finding.advice.contains(said), "{finding:?}");
            }
        }
    }
}

#[test]
fn what_a_queue_is_like_is_told_beside_that_it_is_there() {
    let said = judged(QUEUE, &Ok(queue())).swap_remove(0).1;
    let like = "(standard, encrypted with SQS's own key, retention 4 d 0 h, \
                visibility time-out 30 s, dead letters to arn:aws:sqs:eu-west-1:1:dead)";
    assert!(said.contains(like), "{said}");
}
