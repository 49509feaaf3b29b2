use super::*;

/// One message for `orders` has just failed with each of these codes.
fn failed_with(codes: &[&str]) -> Facts {
    healthy_except(|facts| {
        let mut of = destination("orders");
        (of.backlog.retrying, of.backlog.oldest_due_seconds) = (1, 1.0);
        facts.destinations.push(of);
        facts
            .failures
            .insert("orders".into(), codes.iter().map(|it| (*it).to_owned()).zip(7..).collect());
    })
}

/// If the target or bucket is missing, the advice includes a replay of the lost messages.
#[test]
fn a_lasting_error_is_a_problem_from_the_first_failure() {
    check(vec![
        (failed_with(&["NonExistentQueue"]), &["retrying"], "outbox replay"),
        (failed_with(&["NotFound"]), &["retrying"], "outbox replay"),
        (failed_with(&["S3.NoSuchBucket"]), &["retrying"], "outbox replay"),
        (failed_with(&["InternalError", "KMS.Disabled"]), &["retrying"], "outbox show 8"),
        (failed_with(&["AccessDenied", "http_403"]), &["retrying"], "sqs:SendMessage"),
        (failed_with(&["AccessDenied", "NotFound"]), &["retrying", "retrying"], ""),
    ]);
}

#[test]
fn a_transient_error_is_only_a_note_with_its_code() {
    let (problems, notes) = verdict(&failed_with(&["InternalError"]), OLDEST_DUE_LIMIT_SECONDS);
    assert_eq!((codes(&problems), codes(&notes)), (vec![], vec!["retrying"]));
    assert!(notes[0].text.ends_with("orders (InternalError)"), "{notes:?}");
}

#[test]
fn a_failure_stays_one_problem_when_the_breaker_opens_or_the_message_is_overdue() {
    let first = failed_with(&["AccessDenied"]);
    let with_breaker = Facts { breakers: vec![open("orders")], ..first.clone() };
    let wait = Wait {
        destination: "orders".into(),
        reason: NotSentReason::Retrying,
        messages: 1,
        oldest_seconds: 600.0,
        id: 7,
        message_group: None,
        error_code: Some("AccessDenied".into()),
        next_seconds: 5.0,
    };
    let overdue = Facts { destinations: vec![late("orders")], waits: vec![wait], ..first.clone() };
    for facts in [first, with_breaker, overdue] {
        let problems = problems(&facts, OLDEST_DUE_LIMIT_SECONDS);
        let titles: Vec<_> = problems.iter().map(|it| it.title.as_deref().unwrap()).collect();
        assert_eq!(titles, ["Relay may not send to the target"]);
    }
}
