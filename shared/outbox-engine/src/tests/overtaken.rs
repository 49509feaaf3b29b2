//! Counting the failed messages that a later message of their FIFO group has overtaken.

use outbox::Entry;

use super::*;
use crate::overtaken::log_and_count;

const FIFO: &str = "arn:aws:sqs:eu-west-1:1:q.fifo";

/// Counts the overtaken messages of a request whose entries have these groups and outcomes.
fn count(target: &str, request: &[(Option<&str>, Outcome)]) -> u64 {
    let destination = Destination::new("a", Target::parse(target).unwrap());
    let prepare = |(id, (group, _)): (i64, &(Option<&str>, Outcome))| {
        Entry::prepare(message(id, *group), &destination, None).unwrap()
    };
    let entries: Vec<_> = (1..).zip(request).map(prepare).collect();
    let outcomes: Vec<_> = request.iter().map(|(_, outcome)| outcome.clone()).collect();
    log_and_count(&destination, &entries, &outcomes)
}

#[test]
fn every_failed_or_unknown_message_before_an_accepted_one_of_its_fifo_group_is_overtaken() {
    let request = [
        accepted(),
        failed(FailureClass::Transient),
        failed(FailureClass::Unknown),
        failed(FailureClass::Permanent),
        accepted(),
        accepted(),
        failed(FailureClass::Transient),
    ];
    let request = request.map(|outcome| (Some("g"), outcome));
    assert_eq!(count(FIFO, &request), 3);
    assert_eq!(count("arn:aws:sqs:eu-west-1:1:q", &request), 0, "a standard queue");
}

#[test]
fn only_a_message_of_the_same_group_overtakes() {
    for (first, second) in [(Some("g"), Some("h")), (Some("g"), None), (None, None)] {
        let request = [(first, failed(FailureClass::Transient)), (second, accepted())];
        assert_eq!(count(FIFO, &request), 0, "{first:?}, {second:?}");
    }
}
