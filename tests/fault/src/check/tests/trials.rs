//! How the fault tests' checker judges health checks, switchovers and staging copies. In the test
//! history, the message `b` is committed at 205 microseconds.

use super::*;
use crate::history::{HealthCheck, Listing, Span, Switchover};

const SECOND: i64 = 1_000_000;

fn passed(outbox: &str, second: i64) -> HealthCheck {
    let from = second * SECOND;
    HealthCheck { outbox: outbox.into(), from, until: from + SECOND / 2, has_passed: true }
}

fn switchover(unsent_second: i64, has_arrived: bool) -> Switchover {
    let (outbox, kind, unsent_at) = ("a".into(), "read_only".into(), unsent_second * SECOND);
    Switchover { outbox, kind, committed_at: 0, moved_at: 0, unsent_at, has_arrived }
}

#[test]
fn status_may_not_be_healthy_while_a_message_of_its_outbox_is_overdue() {
    let with = |status: HealthCheck| {
        violations(|history| {
            history.journal[3].at = 10 * SECOND; // The mark of b.
            history.switchovers.push(switchover(20, true));
            history.statuses.push(status);
        })
    };
    for overdue in [passed("", 4), passed("a", 15)] {
        assert_eq!(with(overdue.clone()), [("false_healthy", 1)]);
        assert_eq!(with(HealthCheck { has_passed: false, ..overdue }), []);
    }
    for in_time in [passed("", 2), passed("", 10), passed("a", 20), passed("other", 4)] {
        assert_eq!(with(in_time), []);
    }
}

#[test]
fn readyz_must_soon_fail_on_a_read_only_database_unless_the_machine_was_suspended() {
    let with = |health: HealthCheck, heartbeats: &[i64]| {
        violations(|history| {
            history.read_only.push(Span { outbox: "a".into(), from: 0, until: 25 * SECOND });
            history.readiness.push(health);
            history.heartbeats = heartbeats.to_vec();
        })
    };
    assert_eq!(with(passed("a", 21), &[]), [("false_ready", 1)]);
    assert_eq!(with(passed("a", 21), &[SECOND, 6 * SECOND]), []);
    for allowed in [passed("a", 20), passed("a", 25), passed("other", 21)] {
        assert_eq!(with(allowed, &[]), []);
    }
}

#[test]
fn after_a_switchover_a_message_in_the_new_database_must_arrive_within_a_minute() {
    let with = |it| violations(|history| history.switchovers.push(it));
    assert_eq!(with(switchover(60, true)), []);
    assert_eq!(with(switchover(61, true)), [("left_behind", 1)]);
    assert_eq!(with(switchover(1, false)), [("left_behind", 1)]);
}

/// A *staging copy* is a copy of the database, and the objects are the original's files in S3.
#[test]
fn a_staging_copy_may_not_add_change_or_delete_the_originals_objects() {
    let listing = |objects: &str| Listing {
        step: "purge".into(),
        objects: objects.split(' ').map(str::to_owned).collect(),
    };
    let with =
        |after| violations(|history| history.staging = vec![listing("a=1 b=1"), listing(after)]);
    assert_eq!(with("b=1 a=1"), []);
    for changed in ["a=1", "a=1 b=2", "a=1 b=1 c=1"] {
        assert_eq!(with(changed), [("changed_by_copy", 1)]);
    }
}
