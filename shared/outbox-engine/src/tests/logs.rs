use std::time::Instant;

use crate::logs::{MOST_NAMED, NAMED_EVERY, is_to_be_named};

#[test]
fn one_message_of_each_destination_and_code_is_named_a_minute() {
    let mut named = Vec::new();
    let now = Instant::now();
    let mut is_named = |destination, code, now| is_to_be_named(&mut named, destination, code, now);
    assert!(is_named("orders", "AccessDenied", now));
    assert!((0..10_000).all(|_| !is_named("orders", "AccessDenied", now)));
    assert!(is_named("orders", "timeout", now) && is_named("events", "timeout", now));
    assert!(is_named("orders", "AccessDenied", now + NAMED_EVERY));
}

#[test]
fn many_destinations_that_fail_at_once_do_not_flood_the_log() {
    let (mut named, now) = (Vec::new(), Instant::now());
    let n_named =
        (0..1_000).filter(|n| is_to_be_named(&mut named, &format!("d{n}"), "timeout", now)).count();
    assert_eq!(n_named, MOST_NAMED);
}
