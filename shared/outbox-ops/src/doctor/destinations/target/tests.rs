use std::time::Duration;

use outbox::{ClaimCheck, FailureClass, Scope};
use outbox_publish::{Keeping, Properties};

use super::*;
use Severity::{Note, Ok as Fine, Problem};

const QUEUE: &str = "https://sqs.eu-west-1.amazonaws.com/1/orders";
const TOPIC: &str = "arn:aws:sns:eu-west-1:1:orders";

fn judged(target: &str, inspected: &Result<Properties, Failure>) -> Vec<(Severity, String)> {
    let destination = Destination::new("orders", Target::parse(target).unwrap());
    let findings = judge(&destination, inspected, &Ok(())).into_iter();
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

/// A queue with these retention settings.
fn keeps(keeping: Keeping) -> Properties {
    Properties { keeping: Some(keeping), ..queue() }
}

fn refusal(code: &str) -> Failure {
    let class = FailureClass::DestinationFault;
    let scope = Scope::Request;
    Failure { class, scope, code: code.to_owned(), detail: "said".to_owned() }
}

fn topic() -> Properties {
    Properties { subscriptions: Some(1), ..Properties::default() }
}

#[test]
fn a_queue_and_a_topic_that_match_the_settings_pass() {
    for (target, inspected) in [(QUEUE, queue()), (TOPIC, topic())] {
        let judged = judged(target, &Ok(inspected));
        assert_eq!(judged.len(), 1, "{judged:?}");
        assert_eq!(judged[0].0, Fine);
    }
}

#[test]
fn max_bytes_above_the_targets_limit_is_a_problem_and_below_it_is_a_note() {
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
    assert_eq!(findings[0].severity, Problem, "a topic that reports no limit takes 256 KiB");
}

#[test]
fn a_notable_attribute_adds_a_note_to_a_passing_target() {
    for (target, inspected, named) in [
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
    ] {
        let judged = judged(target, &Ok(inspected));
        assert_eq!(judged.iter().map(|found| found.0).collect::<Vec<_>>(), [Fine, Note]);
        assert!(judged[1].1.contains(named), "{judged:?}");
    }
}

#[test]
fn a_fifo_queue_needs_14_days_and_no_dead_letter_queue() {
    let notes = |days: u64, has_dead_letter_queue: bool| {
        let keeping = Keeping {
            retention: Some(Duration::from_hours(days * 24)),
            dead_letter_queue: keeping().dead_letter_queue.filter(|_| has_dead_letter_queue),
            ..keeping()
        };
        let fifo = Properties { is_fifo: true, ..keeps(keeping) };
        let judged = judged(&format!("{QUEUE}.fifo"), &Ok(fifo));
        assert!(judged.iter().all(|found| found.0 != Problem), "{judged:?}");
        judged.into_iter().filter(|found| found.0 == Note).map(|found| found.1).collect::<Vec<_>>()
    };
    assert_eq!(notes(14, false), Vec::<String>::new());

    let [short] = &notes(13, false)[..] else { panic!("expected one note") };
    assert!(short.contains("only for 13 d") && short.contains("1209600"), "{short}");

    let [reorders] = &notes(14, true)[..] else { panic!("expected one note") };
    let steps = ["breaks the order", "14 days", "add alarms", "remove the redrive policy"];
    assert!(steps.map(|step| reorders.find(step).unwrap()).is_sorted(), "{reorders}");
}

#[test]
fn with_a_claim_check_max_bytes_may_be_below_the_targets_limit() {
    let mut destination = Destination::new("orders", Target::parse(QUEUE).unwrap());
    destination.max_bytes = 262_144;
    let notes = |destination: &Destination| judge(destination, &Ok(queue()), &Ok(())).len() - 1;
    assert_eq!(notes(&destination), 1);
    destination.claim_check = Some(ClaimCheck::parse("s3://my-bucket", 262_144).unwrap());
    assert_eq!(notes(&destination), 0);
}

#[test]
fn a_fifo_attribute_that_contradicts_the_name_is_a_problem() {
    let fifo = Properties { is_fifo: true, ..queue() };
    assert_eq!(judged(QUEUE, &Ok(fifo.clone()))[0].0, Problem);
    assert_eq!(judged("https://sqs.eu-west-1.amazonaws.com/1/o.fifo", &Ok(queue()))[0].0, Problem);
    assert_eq!(judged("https://sqs.eu-west-1.amazonaws.com/1/o.fifo", &Ok(fifo))[0].0, Fine);
}

#[test]
fn a_failed_inspection_is_a_problem_with_advice() {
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

/// A relay needs the permission to send, but not the one to inspect.
#[test]
fn a_denied_inspection_is_a_note_and_a_denied_send_is_a_problem() {
    for (target, properties, code, look, send) in [
        (QUEUE, queue(), "AccessDenied", "allow sqs:GetQueueAttributes", "allow sqs:SendMessage"),
        (TOPIC, topic(), "AuthorizationError", "allow sns:GetTopicAttributes", "allow sns:Publish"),
    ] {
        let destination = Destination::new("orders", Target::parse(target).unwrap());
        for (inspected, send_check, expected) in [
            (Ok(properties.clone()), Ok(()), &[(Fine, "was not refused")][..]),
            (Ok(properties.clone()), Err(code), &[(Problem, send)]),
            (Ok(properties), Err("connect_failed"), &[(Fine, "exists"), (Note, "connect_failed")]),
            (Err(code), Ok(()), &[(Fine, "was reached"), (Note, look)]),
            (Err(code), Err(code), &[(Note, look), (Problem, send)]),
            (Err(code), Err("NotFound"), &[(Note, look), (Problem, "does not exist")]),
            (Err("connect_failed"), Err("connect_failed"), &[(Problem, "connect_failed")]),
        ] {
            let found =
                judge(&destination, &inspected.map_err(refusal), &send_check.map_err(refusal));
            assert_eq!(found.len(), expected.len(), "{found:?}");
            for (finding, (severity, said)) in found.iter().zip(expected) {
                assert_eq!(finding.severity, *severity, "{finding:?}");
                assert!(finding.advice.contains(said), "{finding:?}");
            }
        }
    }
}

#[test]
fn in_a_stack_a_denied_inspection_is_a_problem_for_its_own_queue_but_not_for_a_topic() {
    let [orders, events] =
        [QUEUE, TOPIC].map(|target| Destination::new("orders", Target::parse(target).unwrap()));
    let denied = Err(refusal("AuthorizationError"));
    let finding = ungranted(&orders, &denied, "1").unwrap();
    assert!(finding.severity == Problem && finding.advice.contains("QueueArns"), "{finding:?}");
    assert_eq!(ungranted(&orders, &denied, "2"), None);
    assert_eq!(ungranted(&events, &denied, "1"), None);
}

#[test]
fn the_finding_for_an_existing_queue_lists_its_attributes() {
    let said = judged(QUEUE, &Ok(queue())).swap_remove(0).1;
    let like = "(standard, encrypted with SQS's own key, retention 4 d 0 h, \
                visibility time-out 30 s, dead letters to arn:aws:sqs:eu-west-1:1:dead)";
    assert!(said.contains(like), "{said}");
}
