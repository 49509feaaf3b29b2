//! A tail's state: its position, the lower ids that may still commit, and the last known state of
//! each message that it follows.
//!
//! A row gets its id on insert but becomes visible on commit, so a lower id can appear later. Each
//! poll therefore also names the skipped ids, until there are too many newer ones. All of this
//! stays in memory, because a stored position would lose messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use outbox_ops::{Followed, Seen};
use serde::Serialize;
use uuid::Uuid;

/// Each poll names at most this many followed messages and this many skipped ids, the newest of
/// each.
const MOST: usize = 1_000;

/// What has happened to a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct TailEvent {
    /// `enqueued`, `failed`, `dispatched`, `dead` or `redriven`.
    #[serde(rename = "event")]
    pub(super) what: &'static str,
    pub(super) id: i64,
    pub(super) message_id: Uuid,
    pub(super) destination: String,
    pub(super) message_type: String,
    pub(super) message_group: Option<String>,
    pub(super) correlation_id: Option<String>,
    pub(super) attempts: i32,
    pub(super) code: Option<String>,
    pub(super) dead_reason: Option<String>,
    /// When it was seen, which may be a moment after it happened; by the database's clock.
    pub(super) seen_at: String,
}

/// How far a tail has come.
#[derive(Debug, Default)]
pub(super) struct Following {
    after: i64,
    /// Ids that were passed over.
    missing: BTreeSet<i64>,
    /// What was last seen of each.
    known: BTreeMap<i64, String>,
    /// Whether there have been too many messages to follow them all.
    pub(super) is_cut: bool,
}

impl Following {
    /// Starts after the latest messages. Ids that are missing among them may still commit.
    pub(super) fn new(latest: &[i64], kept: impl IntoIterator<Item = i64>) -> Self {
        let after = latest.iter().copied().max().unwrap_or_default();
        let first = latest.iter().copied().min().unwrap_or_default();
        let mut following = Self { after: first.saturating_sub(1).max(0), ..Self::default() };
        for id in latest.iter().copied().collect::<BTreeSet<_>>() {
            following.pass(id);
        }
        following.after = after;
        following.known = kept.into_iter().map(|id| (id, String::new())).collect();
        // A tail starts with at most half as many pending messages, and as many dead ones.
        following.is_cut = following.known.len() >= MOST / 2;
        following
    }

    /// The arguments of the next poll: the position, and the messages to check.
    pub(super) fn next_poll(&self) -> (i64, Vec<Followed>) {
        let known = self.known.iter().map(|(&id, state)| Followed { id, state: state.clone() });
        let missing = self.missing.iter().map(|&id| Followed { id, state: String::new() });
        (self.after, known.chain(missing).collect())
    }

    /// Records the state at the start, without reporting any event.
    pub(super) fn learn(&mut self, seen: Vec<Seen>) {
        let (old, new): (Vec<Seen>, Vec<Seen>) =
            seen.into_iter().partition(|seen| self.known.contains_key(&seen.id));
        for seen in old {
            self.keep(&seen);
        }
        // Messages that arrived meanwhile count as new in the next poll.
        drop(new);
        self.known.retain(|_, state| !state.is_empty());
    }

    /// Records a poll's result, which is in order of id, and returns the events.
    pub(super) fn take(&mut self, seen: Vec<Seen>) -> Vec<TailEvent> {
        let mut events = Vec::new();
        for seen in seen {
            if seen.id > self.after {
                self.pass(seen.id);
            }
            self.missing.remove(&seen.id);
            self.keep(&seen);
            for event in happened(&seen) {
                events.push(tail_event(event, &seen));
            }
        }
        events
    }

    /// Advances to that id, and remembers the skipped ones.
    fn pass(&mut self, id: i64) {
        let most = i64::try_from(MOST).unwrap_or(i64::MAX);
        let from = (self.after + 1).max(id.saturating_sub(most));
        self.missing.extend(from..id);
        self.after = id;
        while self.missing.len() > MOST {
            self.missing.pop_first();
        }
    }

    fn keep(&mut self, seen: &Seen) {
        if seen.state == "dispatched" {
            self.known.remove(&seen.id);
        } else {
            self.known.insert(seen.id, seen.state.clone());
        }
        while self.known.len() > MOST {
            self.known.pop_first();
            self.is_cut = true;
        }
    }
}

/// The events between a message's known state and its new one.
fn happened(seen: &Seen) -> Vec<&'static str> {
    let now = match seen.state.as_str() {
        "pending" => None,
        "dispatched" => Some("dispatched"),
        "dead" => Some("dead"),
        _ => Some("failed"),
    };
    match seen.known.as_str() {
        "" => ["enqueued"].into_iter().chain(now).collect(),
        "dead" => ["redriven"].into_iter().chain(now).collect(),
        _ => now.into_iter().collect(),
    }
}

fn tail_event(event: &'static str, seen: &Seen) -> TailEvent {
    let is_failure = matches!(event, "failed" | "dead");
    let since_1970 = Duration::from_millis(seen.now_ms.max(0).unsigned_abs());
    TailEvent {
        what: event,
        id: seen.id,
        message_id: seen.message_id,
        destination: seen.destination.clone(),
        message_type: seen.message_type.clone(),
        message_group: seen.message_group.clone(),
        correlation_id: seen.correlation_id.clone(),
        attempts: seen.attempts,
        code: seen.last_error_code.clone().filter(|_| is_failure),
        dead_reason: seen.dead_reason.clone().filter(|_| event == "dead"),
        seen_at: humantime::format_rfc3339_millis(UNIX_EPOCH + since_1970).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(id: i64, known: &str, state: &str) -> Seen {
        Seen {
            id,
            message_id: Uuid::nil(),
            destination: "orders".into(),
            message_type: "order.placed.v1".into(),
            message_group: None,
            correlation_id: None,
            attempts: 0,
            last_error_code: Some("InternalError".into()),
            dead_reason: None,
            known: known.into(),
            state: state.into(),
            now_ms: 0,
        }
    }

    fn names(events: &[TailEvent]) -> Vec<(i64, &'static str)> {
        events.iter().map(|event| (event.id, event.what)).collect()
    }

    fn polled(following: &Following) -> (i64, Vec<(i64, String)>) {
        let (after, followed) = following.next_poll();
        (after, followed.into_iter().map(|of| (of.id, of.state)).collect())
    }

    #[test]
    fn a_lower_id_that_commits_late_is_still_reported() {
        let mut following = Following::new(&[5], []);
        let events = following.take(vec![seen(7, "", "pending"), seen(9, "", "dispatched")]);
        assert_eq!(names(&events), [(7, "enqueued"), (9, "enqueued"), (9, "dispatched")]);
        let expected = vec![(7, "pending".to_owned()), (6, String::new()), (8, String::new())];
        assert_eq!(polled(&following), (9, expected));

        assert_eq!(names(&following.take(vec![seen(6, "", "pending")])), [(6, "enqueued")]);
        assert_eq!(polled(&following).1.last(), Some(&(8, String::new())));
    }

    #[test]
    fn ids_that_are_missing_when_the_tail_starts_are_polled_too() {
        let following = Following::new(&[9, 7, 10], []);
        assert_eq!(polled(&following), (10, vec![(8, String::new())]));
        assert_eq!(polled(&Following::new(&[], [])), (0, vec![]));
    }

    #[test]
    fn a_message_is_followed_through_a_redrive_until_it_is_dispatched() {
        let mut following = Following::new(&[7], [7]);
        following.learn(vec![seen(7, "", "dead")]);
        assert_eq!(polled(&following), (7, vec![(7, "dead".to_owned())]));
        assert_eq!(names(&following.take(vec![seen(7, "dead", "pending")])), [(7, "redriven")]);
        let failed = following.take(vec![seen(7, "pending", "failed 1.5")]);
        assert_eq!(names(&failed), [(7, "failed")]);
        assert_eq!(failed[0].code.as_deref(), Some("InternalError"));
        let dispatched = following.take(vec![seen(7, "failed 1.5", "dispatched")]);
        assert_eq!(
            (names(&dispatched), dispatched[0].code.clone()),
            (vec![(7, "dispatched")], None)
        );
        assert_eq!(polled(&following).1, []);
    }

    #[test]
    fn the_number_of_polled_ids_is_bounded_however_far_the_ids_jump() {
        let mut following = Following::new(&[1], []);
        following.take(vec![seen(1_000_000_000_000, "", "pending")]);
        following.take((1..=1_500).map(|n| seen(1_000_000_000_000 + n, "", "pending")).collect());
        let (after, followed) = following.next_poll();
        assert_eq!(after, 1_000_000_001_500);
        assert!(followed.len() <= 2 * MOST, "{}", followed.len());
    }

    #[test]
    fn a_message_discarded_before_the_first_poll_is_not_followed() {
        let mut following = Following::new(&[7], [6, 7]);
        following.learn(vec![seen(7, "", "pending")]);
        assert_eq!(polled(&following).1, [(7, "pending".to_owned())]);
    }
}
