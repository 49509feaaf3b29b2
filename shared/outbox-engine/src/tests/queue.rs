//! A destination's queue of claimed messages.
//!
//! A *defect* is a reason why a message can never be sent.

use std::sync::Arc;

use outbox::{DeadReason, Mark, OnDead, RunPolicy};

use super::*;
use crate::deadlines::RunDeadlines;
use crate::destination::ExpiryTimes;
use crate::destination::{Batch, DestinationState, OutgoingRequest};

fn state() -> DestinationState {
    scanned(&[due("a")]).all.remove(0)
}

fn push(
    state: &mut DestinationState,
    messages: impl IntoIterator<Item = Message>,
) -> Vec<(i64, Mark)> {
    let policy = RunPolicy::default();
    let now = Instant::now();
    let deadlines = RunDeadlines::new(now, None, &policy).for_claim(now + policy.lease);
    let (batch, marks) = Batch::new(
        Vec::from_iter(messages),
        &state.settings,
        None,
        &policy,
        token(),
        deadlines,
        &ExpiryTimes::default(),
    );
    state.queue.push(batch);
    marks
}

/// Answers the next request, and returns its ids.
fn send(state: &mut DestinationState, outcome: Outcome) -> Vec<i64> {
    let OutgoingRequest { token, entries, .. } = state.next_request(16, Instant::now()).unwrap();
    let outcomes = vec![outcome; entries.len()];
    let marks = state.finish_request(token, entries, outcomes, &RunPolicy::default());
    marks.into_iter().map(|(id, _)| id).collect()
}

/// Until the destination accepts a message, the relay also claims no more messages for it.
#[test]
fn a_destination_is_limited_to_three_requests_until_it_accepts_a_message() {
    for (has_accepted, n_requests) in [(false, 3), (true, 12)] {
        let mut state = state();
        push(&mut state, (1..=500).map(|id| message(id, None)));
        if has_accepted {
            send(&mut state, accepted());
        }
        let started = std::iter::from_fn(|| state.next_request(12, Instant::now())).count();
        assert_eq!((started, state.wants_claim(room())), (n_requests, has_accepted));
    }
}

#[test]
fn a_queue_has_room_for_two_waiting_batches() {
    let mut state = state();
    push(&mut state, [message(1, None)]);
    assert!(state.wants_claim(room()));
    push(&mut state, [message(2, None)]);
    assert!(!state.wants_claim(room()));
    state.next_request(16, Instant::now()).unwrap();
    assert!(state.wants_claim(room()));
}

#[test]
fn a_failure_stops_its_own_group_only() {
    let mut state = state();
    push(&mut state, (1..=22).map(|id| message(id, (id <= 3).then_some("g"))));
    assert_eq!(send(&mut state, failed(FailureClass::Transient))[..2], [1, 4]);
    assert!(state.take_finished(Instant::now(), false).is_none());
    assert_eq!(send(&mut state, accepted()), (13..=22).collect::<Vec<_>>());
    let unsent = state.take_finished(Instant::now(), false).unwrap().packer.into_unsent();
    assert_eq!(unsent.map(|entry| entry.message.id).collect::<Vec<_>>(), [2, 3]);
}

/// A group counts as retried if its first message is.
#[test]
fn retried_messages_are_sent_after_new_ones() {
    let groups = [None, None, Some("g"), Some("g"), Some("h"), Some("h")];
    let message =
        |(id, group)| Message { has_failed: [1, 3, 6].contains(&id), ..message(id, group) };
    let mut state = state();
    push(&mut state, (1..).zip(groups).map(message));
    assert_eq!(send(&mut state, accepted()), [2, 5, 1, 3]);
    assert_eq!(send(&mut state, accepted()), [6, 4]);
}

#[test]
fn a_message_with_a_defect_is_dead_and_the_rest_of_its_group_is_released() {
    for (on_dead, holds) in [(OnDead::Hold, true), (OnDead::Continue, false)] {
        let mut state = state();
        state.settings = Arc::new(Destination { on_dead, ..destination("a") });
        let empty = Message { payload: String::new(), ..message(2, Some("g")) };
        let marks = push(&mut state, [message(1, Some("g")), empty, message(3, Some("g"))]);
        let [(2, Mark::Dead { holds_group, .. }), (3, Mark::Released)] = marks[..] else {
            panic!("{marks:?}")
        };
        assert_eq!((holds_group, send(&mut state, accepted())), (holds, vec![1]));
    }
}

#[test]
fn a_message_over_max_attempts_is_dead_only_if_it_was_alone_when_its_relay_crashed() {
    let marks = |attempts, was_alone| {
        push(&mut state(), [Message { attempts, was_alone, ..message(1, None) }])
    };
    assert!(marks(10, true).is_empty() && marks(11, false).is_empty());
    let dead = marks(11, true);
    assert!(matches!(dead[..], [(1, Mark::Dead { reason: DeadReason::AttemptsExhausted, .. })]));
}
