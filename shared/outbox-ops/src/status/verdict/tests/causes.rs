//! One problem for each cause, the worst first.

use outbox_store::NotSentReason::{BehindDead, BehindScheduled, Claimed, Due, Retrying};

use super::*;
use crate::ProblemSeverity::{Critical, Info, Warning};
use crate::dead::DeadCount;

pub(super) static REASONS: [NotSentReason; 5] =
    [BehindDead, BehindScheduled, Retrying, Claimed, Due];

/// One message that has waited for ten minutes.
pub(super) fn wait(name: &str, reason: NotSentReason) -> Wait {
    Wait {
        destination: name.to_owned(),
        reason,
        messages: 1,
        oldest_seconds: 600.0,
        id: 7,
        message_group: Some("customer 7".to_owned()),
        error_code: None,
        next_seconds: 90.0,
    }
}

fn with_dead(name: &str, counts: &[(&str, i64)]) -> DestinationStatus {
    let mut of = destination(name);
    for &(code, messages) in counts {
        of.backlog.dead += messages;
        of.dead_letters.push(DeadCount {
            destination: name.to_owned(),
            code: Some(code.to_owned()),
            messages,
            oldest_dead_seconds: 1.0,
        });
    }
    of
}

fn ranked(facts: &Facts) -> Vec<Problem> {
    problems(facts, OLDEST_DUE_LIMIT_SECONDS)
}

#[test]
fn overdue_messages_are_listed_as_symptoms_of_a_problem_that_stops_all_sending() {
    type Stop = fn(&mut Facts);
    let stops: [(Stop, &str); 5] = [
        (|f| f.last_runs.relay = Some(ran(900.0)), "relay_not_running"),
        (|f| f.last_runs.relay = None, "relay_not_running"),
        (|f| f.last_runs.relay.as_mut().unwrap().error_code = Some("x".into()), "relay_failed"),
        (|f| (f.database.takes_writes, f.last_runs.relay) = (false, Some(ran(900.0))), "read_only"),
        (|f| f.pauses.push(paused("*")), "paused"),
    ];
    for (stop, code) in stops {
        let mut facts = healthy_except(stop);
        facts.destinations = vec![late("events"), late("orders")];
        facts.waits = vec![wait("events", Due), wait("orders", Retrying)];
        let problems = ranked(&facts);
        assert_eq!(codes(&problems), [code]);
        let symptoms = ["2 waiting", "oldest 10 min", "2 destinations"].map(str::to_owned);
        assert!(problems[0].symptoms.ends_with(&symptoms), "{problems:?}");

        facts.waits[1].reason = BehindScheduled;
        assert!(codes(&ranked(&facts)).contains(&"behind_scheduled"), "{code} doesn't explain it");
    }
}

#[test]
fn a_blocked_group_and_other_overdue_messages_are_separate_problems() {
    for (reasons, expected) in [
        (&[BehindScheduled][..], &["behind_scheduled"][..]),
        (&[BehindScheduled, Due], &["due_too_long", "behind_scheduled"]),
        (&[Retrying], &["retrying"]),
        (&[Retrying, Claimed, Due], &["due_too_long", "retrying"]),
    ] {
        let facts = healthy_except(|f| {
            f.destinations.push(late("orders"));
            f.waits = reasons.iter().map(|reason| wait("orders", *reason)).collect();
        });
        assert_eq!(codes(&ranked(&facts)), expected);
    }
}

#[test]
fn throttling_explains_the_whole_backlog() {
    let facts = healthy_except(|f| {
        f.destinations.push(late("orders"));
        let error_code = Some("RequestThrottled".to_owned());
        f.waits = vec![Wait { error_code, ..wait("orders", Retrying) }, wait("orders", Due)];
    });
    let problems = ranked(&facts);
    assert_eq!(codes(&problems), ["retrying"]);
    assert_eq!(problems[0].title.as_deref(), Some("AWS is throttling"));
}

#[test]
fn a_problem_at_many_destinations_does_not_push_other_problems_down_the_list() {
    let facts = healthy_except(|f| {
        f.unknown = (0..30).map(|n| format!("d{n}")).collect();
        f.destinations = f.unknown.iter().map(|name| late(name)).collect();
        f.destinations[7].backlog.due = 9;
        f.destinations.extend([late("billing"), with_dead("emails", &[("timeout", 1)])]);
        f.pauses.push(paused("billing"));
    });
    let problems = ranked(&facts);
    assert_eq!(codes(&problems[..3]), ["unknown_destination", "dead", "unknown_destination"]);
    assert_eq!(
        problems[0].symptoms,
        ["9 waiting", "oldest 10 min", "also at 29 other destinations"]
    );
    assert_eq!(codes(&problems[31..]), ["paused"]);
}

#[test]
fn a_cut_count_that_found_no_held_message_says_that_some_may_be_waiting() {
    for (due, held, expected) in [
        (0, 0, "with 0 messages waiting"),
        (9, 0, "messages may be waiting"),
        (9, 2, "with at least 2 messages waiting"),
    ] {
        let mut of = with_dead("orders", &[("timeout", 500)]);
        (of.is_bounded, of.backlog.held_groups) = (true, 500);
        (of.backlog.due, of.backlog.held) = (due, held);
        let mut facts = healthy();
        facts.destinations.push(of);

        let problems = ranked(&facts);
        assert!(problems[0].text.contains(expected), "{problems:?}");
    }
}

/// The advice is to discard the expired messages.
#[test]
fn expired_messages_rank_below_other_dead_messages() {
    let mut facts = healthy();
    facts.destinations.push(with_dead("codes", &[("expired", 900), ("timeout", 1)]));
    let [dead, expired] = &ranked(&facts)[..] else { panic!() };
    assert_eq!(
        (dead.severity, &*dead.text),
        (Some(Warning), "1 message dead for codes: 1 timeout")
    );
    assert_eq!(expired.severity, Some(Info));
    let discard = "outbox discard --destination codes --code expired --reason \"too late\"";
    let next = expired.next.as_deref().unwrap();
    assert!(next.starts_with("first find what delayed them") && next.ends_with(discard), "{next}");

    facts.destinations = vec![with_dead("codes", &[("expired", 1_000)])];
    facts.destinations[0].backlog.dead = 60_000;
    let [cut] = &ranked(&facts)[..] else { panic!() };
    assert_eq!(
        (cut.severity, &cut.symptoms[..]),
        (Some(Warning), &["1000+ expired".to_owned()][..])
    );
    assert!(cut.text.contains("there may be other dead messages"), "{cut:?}");
}

/// If the destination is also paused, the advice does not suggest `outbox resume`.
#[test]
fn an_open_breaker_becomes_critical_once_messages_are_overdue() {
    let mut facts = healthy_except(|f| f.breakers.push(open("orders")));
    assert_eq!(ranked(&facts)[0].severity, Some(Warning));
    facts.destinations.push(late("orders"));
    assert_eq!(codes(&ranked(&facts)), ["breaker_open"]);
    facts.pauses.push(paused("orders"));
    let [breaker, _pause] = &ranked(&facts)[..] else { panic!() };
    assert_eq!(breaker.severity, Some(Critical));
    assert!(!breaker.next.as_ref().unwrap().contains("outbox resume"), "{breaker:?}");
}

#[test]
fn a_failed_run_suggests_doctor_only_if_doctor_can_find_the_cause() {
    for (code, suggests_doctor) in
        [("42501", true), ("timeout", false), ("40P01", false), ("x", false)]
    {
        let facts =
            healthy_except(|f| f.last_runs.relay.as_mut().unwrap().error_code = Some(code.into()));
        let next = ranked(&facts).remove(0).next.unwrap();
        assert_eq!(next.contains("doctor"), suggests_doctor, "{code}: {next}");
    }
}

#[test]
fn a_truncated_list_of_pauses_gets_a_note_that_there_may_be_more() {
    let facts =
        healthy_except(|f| f.pauses = (0..MOST_STATES).map(|n| paused(&format!("d{n}"))).collect());
    assert_eq!(codes(&notes(&facts, &[], OLDEST_DUE_LIMIT_SECONDS)), ["more_pauses_or_breakers"]);
}

#[test]
fn erased_dead_messages_are_not_blamed_on_the_producer() {
    let facts = Facts { destinations: vec![with_dead("orders", &[("erased", 2)])], ..healthy() };
    let discard = "outbox discard --destination orders --code erased --reason \"erased\"";
    assert_eq!(ranked(&facts)[0].next.as_deref(), Some(discard));
}

#[test]
fn during_a_pause_the_advice_for_expired_messages_says_that_more_will_expire() {
    for name in ["codes", "*"] {
        let mut facts =
            healthy_except(|f| f.destinations.push(with_dead("codes", &[("expired", 9)])));
        facts.pauses.push(paused(name));
        let next = ranked(&facts).remove(0).next.unwrap();
        assert!(next.starts_with("the destination is paused, so more will expire"), "{next}");
    }
}

#[test]
fn several_held_groups_get_one_redrive_unless_their_dead_message_was_erased() {
    for (n_groups, code, command) in [
        (150, "InvalidParameterValue", "redrive --destination orders --code InvalidParameterValue"),
        (150, "timeout", "redrive --destination orders --code timeout"),
        (150, "erased", "resume orders --group 'customer 7'"),
        (1, "timeout", "resume orders --group 'customer 7'"),
    ] {
        let mut of = with_dead("orders", &[(code, n_groups)]);
        (of.backlog.held_groups, of.backlog.held) = (n_groups, 1_500);
        let waits = vec![Wait { error_code: Some(code.to_owned()), ..wait("orders", BehindDead) }];
        let facts = Facts { destinations: vec![of], waits, ..healthy() };
        let next = ranked(&facts).remove(0).next.unwrap();
        assert!(next.contains("`outbox show 7`"), "{next}");
        assert!(next.contains(&format!(": outbox {command} --reason")), "{next}");
    }
}

#[test]
fn an_open_breaker_gives_the_advice_for_its_code_and_names_a_message_that_failed_with_it() {
    for (code, advice) in [("AccessDenied", "sqs:SendMessage"), ("RequestThrottled", "quota")] {
        let mut facts = healthy();
        facts.breakers.push(OpenBreaker { error_code: Some(code.to_owned()), ..open("orders") });
        let failures = [("timeout".to_owned(), 3), (code.to_owned(), 12)];
        facts.failures.insert("orders".to_owned(), failures.into());
        let next = ranked(&facts).remove(0).next.unwrap();
        assert!(next.contains(advice) && next.contains("`outbox show 12`"), "{next}");
    }
}
