use std::collections::HashSet;

use proptest::prelude::*;

use super::*;
use crate::message::tests::message;
use crate::{ClaimCheck, Destination, Target};

/// A message with more bytes goes to S3.
const S3_THRESHOLD: usize = 1_000_000;

fn entry(id: i64, group: Option<&str>, body_bytes: usize) -> Entry {
    let target = Target::parse("arn:aws:sqs:eu-west-1:1:q").unwrap();
    let mut message = message(id);
    message.message_group = group.map(str::to_owned);
    message.payload = "x".repeat(body_bytes);
    let claim_check = Some(ClaimCheck::parse("s3://my-bucket", S3_THRESHOLD).unwrap());
    let destination =
        Destination { claim_check, ordered_groups: true, ..Destination::new("orders", target) };
    Entry::prepare(message, &destination, None).unwrap()
}

fn ids(request: &[Entry]) -> Vec<i64> {
    request.iter().map(|entry| entry.message.id).collect()
}

/// `n_waiting` counts the messages that may still go into a request. While any S3 upload is
/// pending, it leaves out those behind the first of each group.
#[test]
fn later_messages_of_groups_do_not_count_as_waiting_while_an_upload_is_pending() {
    let entries = || {
        let large = entry(1, Some("g"), S3_THRESHOLD);
        [large, entry(2, Some("g"), 10), entry(3, Some("h"), 10), entry(4, Some("h"), 10)]
    };
    let mut packer = Packer::new(1_048_576, entries());
    assert_eq!(packer.n_waiting(), 1);
    let large = packer.next_to_store().unwrap();
    assert_eq!((large.message.id, packer.n_waiting()), (1, 1));
    packer.stored(large);
    assert_eq!(packer.n_waiting(), 4);
    assert_eq!(ids(&packer.next_request().unwrap()), [3, 1]);

    let mut packer = Packer::new(1_048_576, entries());
    assert!(packer.next_to_store().is_some() && packer.next_to_store().is_none());
    packer.not_stored(Some("g"));
    assert_eq!(packer.n_waiting(), 2);
    let unsent: Vec<_> = packer.into_unsent().map(|entry| entry.message.id).collect();
    assert_eq!(unsent, [3, 4, 2]);
}

#[test]
fn twenty_three_entries_are_packed_as_ten_ten_and_three() {
    let mut packer = Packer::new(1_048_576, (1..=23).map(|id| entry(id, None, 10)));
    let sizes: Vec<_> = std::iter::from_fn(|| packer.next_request()).map(|r| r.len()).collect();
    assert_eq!(sizes, [10, 10, 3]);
}

#[test]
fn a_request_never_exceeds_the_byte_limit() {
    let mut packer = Packer::new(1_048_576, (1..=6).map(|id| entry(id, None, 200_000)));
    let sizes: Vec<_> = std::iter::from_fn(|| packer.next_request()).map(|r| r.len()).collect();
    assert_eq!(sizes, [5, 1]);
}

#[test]
fn a_request_may_be_exactly_at_the_byte_limit() {
    let two = || [entry(1, None, 100), entry(2, None, 100)];
    let bytes = two().iter().map(|entry| entry.bytes).sum();
    assert_eq!(ids(&Packer::new(bytes, two()).next_request().unwrap()), [1, 2]);
    assert_eq!(ids(&Packer::new(bytes - 1, two()).next_request().unwrap()), [1]);
}

#[test]
fn a_groups_next_message_waits_until_its_earlier_one_is_accepted() {
    let entries = [(1, Some("g")), (2, Some("g")), (3, None), (4, Some("h"))];
    let mut packer = Packer::new(1_048_576, entries.map(|(id, g)| entry(id, g, 10)));
    assert_eq!(ids(&packer.next_request().unwrap()), [1, 3, 4]);
    assert!(packer.next_request().is_none());
    packer.accepted("h");
    assert!(packer.next_request().is_none());
    packer.accepted("g");
    assert_eq!(ids(&packer.next_request().unwrap()), [2]);
}

#[test]
fn a_group_stops_at_the_first_message_that_was_not_accepted() {
    let entries = [(1, Some("g")), (2, Some("g")), (3, Some("g"))];
    let mut packer = Packer::new(1_048_576, entries.map(|(id, g)| entry(id, g, 10)));
    packer.next_request().unwrap();
    packer.stopped("g");
    assert!(packer.next_request().is_none());
    assert_eq!(packer.into_unsent().map(|e| e.message.id).collect::<Vec<_>>(), [2, 3]);
}

fn batching(max_bytes: usize, entries: impl IntoIterator<Item = Entry>) -> Packer {
    let mut packer = Packer::new(max_bytes, entries);
    packer.batch_groups();
    packer
}

#[test]
fn a_batched_group_fills_a_request_and_goes_on_when_all_of_it_is_accepted() {
    let mut packer = batching(1_048_576, (1..=13).map(|id| entry(id, Some("g"), 10)));
    assert_eq!(ids(&packer.next_request().unwrap()), (1..=10).collect::<Vec<_>>());
    for _ in 0..10 {
        assert!(packer.next_request().is_none());
        packer.accepted("g");
    }
    assert_eq!(ids(&packer.next_request().unwrap()), [11, 12, 13]);
}

#[test]
fn a_batched_group_stops_wherever_in_the_request_a_message_failed() {
    for failed in 1..=10 {
        let mut packer = batching(1_048_576, (1..=12).map(|id| entry(id, Some("g"), 10)));
        for id in ids(&packer.next_request().unwrap()) {
            if id == failed { packer.stopped("g") } else { packer.accepted("g") }
        }
        assert!(packer.next_request().is_none());
        assert_eq!(packer.into_unsent().map(|e| e.message.id).collect::<Vec<_>>(), [11, 12]);
    }
}

#[test]
fn a_batched_group_does_not_skip_a_message_that_does_not_fit() {
    let entries = [(1, "g", 3_000), (2, "g", 3_000), (3, "g", 10), (4, "h", 10)];
    let mut packer = batching(5_000, entries.map(|(id, g, bytes)| entry(id, Some(g), bytes)));
    assert_eq!(ids(&packer.next_request().unwrap()), [1, 4]);
    packer.accepted("g");
    assert_eq!(ids(&packer.next_request().unwrap()), [2, 3]);
}

#[test]
fn a_batched_group_is_split_before_a_message_that_needs_an_s3_upload() {
    let entries =
        [(1, 10), (2, S3_THRESHOLD), (3, 10)].map(|(id, bytes)| entry(id, Some("g"), bytes));
    let mut packer = batching(1_048_576, entries);
    assert_eq!(ids(&packer.next_request().unwrap()), [1]);
    packer.accepted("g");
    let large = packer.next_to_store().unwrap();
    assert!(packer.next_request().is_none());
    packer.stored(large);
    assert_eq!(ids(&packer.next_request().unwrap()), [2, 3]);
}

/// The ids and groups of a request in flight. The test tracks them independently of the packer.
type InFlight = Vec<(i64, Option<String>)>;

/// Counts the unsent messages whose group is not stopped.
fn n_left(all: &[(i64, Option<String>)], sent: &HashSet<i64>, stopped: &HashSet<String>) -> usize {
    let may_follow = |group: &Option<String>| group.as_ref().is_none_or(|g| !stopped.contains(g));
    all.iter().filter(|(id, group)| !sent.contains(id) && may_follow(group)).count()
}

/// The first unsent message of that entry's group.
fn first_unsent(all: &InFlight, sent: &HashSet<i64>, entry: &Entry) -> Option<i64> {
    let name = entry.message.message_group.as_ref()?;
    let of_group = all.iter().filter(|(_, group)| group.as_ref() == Some(name));
    of_group.map(|(id, _)| *id).find(|id| !sent.contains(id))
}

proptest! {
    /// As in the relay, several requests are in flight at once and complete in any order.
    #[test]
    fn no_group_is_in_two_requests_at_once_and_each_request_is_as_full_as_possible(
        shape in prop::collection::vec((0_u8..6, prop_oneof![1_usize..60, 1_000_usize..4_000]), 0..80),
        max_bytes in 4_200_usize..20_000,
        concurrency in 1_usize..5,
        batches_groups: bool,
        answers in prop::collection::vec((any::<prop::sample::Index>(), 0_u8..8), 80),
    ) {
        let group_of = |g: u8| (g > 0).then(|| format!("g{g}"));
        let entries: Vec<Entry> = shape.iter().zip(1..)
            .map(|(&(g, bytes), id)| entry(id, group_of(g).as_deref(), bytes)).collect();
        let all: InFlight = entries.iter().map(|e| (e.message.id, e.message.message_group.clone())).collect();
        let bytes_of: HashMap<i64, usize> = entries.iter().map(|e| (e.message.id, e.bytes)).collect();
        let mut sent = HashSet::new();
        let mut stopped = HashSet::new();
        let mut in_flight: Vec<InFlight> = Vec::new();
        let mut packer = Packer::new(max_bytes, entries);
        if batches_groups {
            packer.batch_groups();
        }
        let mut answers = answers.into_iter().cycle();
        loop {
            while in_flight.len() < concurrency && packer.is_ready() {
                let request = packer.next_request().expect("the packer is ready");
                let bytes: usize = request.iter().map(|e| e.bytes).sum();
                prop_assert!(bytes <= max_bytes && request.len() <= MAX_ENTRIES);
                let next_bytes = packer.ready.front().map(|next| next.bytes);
                let has_room = |next: usize| request.len() < MAX_ENTRIES && bytes + next <= max_bytes;
                prop_assert!(!next_bytes.is_some_and(has_room), "the next entry would have fitted");
                for entry in &request {
                    prop_assert_eq!(bytes_of[&entry.message.id], entry.bytes);
                    if entry.message.message_group.is_some() {
                        prop_assert_eq!(first_unsent(&all, &sent, entry), Some(entry.message.id));
                    }
                    prop_assert!(sent.insert(entry.message.id), "sent twice");
                }
                if batches_groups {
                    let followers = request.iter().filter_map(|entry| first_unsent(&all, &sent, entry));
                    prop_assert!(!followers.map(|id| bytes_of[&id]).any(has_room), "a group's next message would have fitted");
                }
                in_flight.push(request.into_iter().map(|e| (e.message.id, e.message.message_group)).collect());
                let mut groups = Vec::new();
                for request in &in_flight {
                    let mut of_request: Vec<_> = request.iter().filter_map(|(_, group)| group.as_ref()).collect();
                    if batches_groups {
                        of_request.dedup();
                    }
                    groups.extend(of_request);
                }
                prop_assert_eq!(groups.iter().collect::<HashSet<_>>().len(), groups.len(), "a group is in flight twice");
                prop_assert_eq!(packer.n_waiting(), n_left(&all, &sent, &stopped));
            }
            prop_assert!(in_flight.len() == concurrency || !packer.is_ready());
            if in_flight.is_empty() { break }
            let (which, answer) = answers.next().unwrap();
            for (_, group) in in_flight.remove(which.index(in_flight.len())) {
                let Some(group) = group else { continue };
                if answer == 0 {
                    packer.stopped(&group);
                    stopped.insert(group);
                } else {
                    packer.accepted(&group);
                }
            }
            prop_assert_eq!(packer.n_waiting(), n_left(&all, &sent, &stopped));
        }
        prop_assert!(packer.next_request().is_none());
        let unsent: HashSet<i64> = packer.into_unsent().map(|e| e.message.id).collect();
        prop_assert!(unsent.is_disjoint(&sent));
        prop_assert_eq!(unsent.len() + sent.len(), all.len());
    }

    /// Never over a limit, never two of a group at once, never out of order, and nothing lost.
    #[test]
    fn packing_keeps_limits_order_and_every_entry(
        shape in prop::collection::vec((0_u8..6, 1_usize..4_000), 0..120),
        max_bytes in 4_200_usize..20_000,
        refused in prop::collection::hash_set(1_i64..120, 0..8),
    ) {
        let group_of = |g: u8| (g > 0).then(|| format!("g{g}"));
        let entries: Vec<Entry> = shape.iter().zip(1..)
            .map(|(&(g, bytes), id)| entry(id, group_of(g).as_deref(), bytes)).collect();
        let all: HashSet<i64> = entries.iter().map(|e| e.message.id).collect();
        let mut packer = Packer::new(max_bytes, entries);
        let mut sent = Vec::new();
        while let Some(request) = packer.next_request() {
            prop_assert!(request.len() <= MAX_ENTRIES);
            prop_assert!(request.iter().map(|e| e.bytes).sum::<usize>() <= max_bytes);
            let groups: Vec<_> = request.iter().filter_map(|e| e.message.message_group.as_deref()).collect();
            prop_assert_eq!(groups.iter().collect::<HashSet<_>>().len(), groups.len());
            for entry in &request {
                let Some(group) = entry.message.message_group.as_deref() else { continue };
                if refused.contains(&entry.message.id) { packer.stopped(group) } else { packer.accepted(group) }
            }
            sent.extend(request.into_iter().map(|e| e.message));
        }
        for g in 1..6 {
            let of_group: Vec<i64> = sent.iter()
                .filter(|m| m.message_group == group_of(g)).map(|m| m.id).collect();
            prop_assert!(of_group.is_sorted());
            let first_refused = of_group.iter().position(|id| refused.contains(id));
            prop_assert!(first_refused.is_none_or(|at| at + 1 == of_group.len()));
        }
        let seen: Vec<i64> = sent.iter().map(|m| m.id).chain(packer.into_unsent().map(|e| e.message.id)).collect();
        prop_assert_eq!(seen.len(), all.len());
        prop_assert_eq!(seen.into_iter().collect::<HashSet<_>>(), all);
    }
}

#[test]
fn a_message_that_is_held_back_stays_unsent_with_the_rest_of_its_group() {
    let groups = [None, None, Some("g"), Some("g"), Some("h"), Some("h"), Some("h")];
    let small = (1..).zip(groups).map(|(id, group)| entry(id, group, 10));
    let mut packer = Packer::new(1_048_576, small.chain([entry(8, None, S3_THRESHOLD)]));
    packer.batch_groups();
    packer.hold_back(|message| [1, 3, 6, 8].contains(&message.id));
    assert_eq!(ids(&packer.next_request().unwrap()), [2, 5]);
    packer.accepted("h");
    assert!(!packer.has_next());
    let unsent: HashSet<_> = packer.into_unsent().map(|entry| entry.message.id).collect();
    assert_eq!(unsent, [1, 3, 4, 6, 7, 8].into());
}

#[test]
fn entries_that_are_resent_alone_keep_the_order_of_their_group() {
    let groups = [Some("g"), None, Some("g"), Some("g"), None];
    let entries = (1..).zip(groups).map(|(id, group)| entry(id, group, 10));
    let mut packer = Packer { max_entries: 3, ..Packer::new(1_048_576, entries) };
    packer.batch_groups();
    let failed = packer.next_request().unwrap();
    assert_eq!(ids(&failed), [1, 3, 4]);
    packer.resend_alone(failed);

    assert_eq!(ids(&packer.next_request().unwrap()), [2, 5]);
    assert_eq!(ids(&packer.next_request().unwrap()), [1]);
    assert!(packer.next_request().is_none());
    packer.accepted("g");
    assert_eq!(ids(&packer.next_request().unwrap()), [3]);
    packer.stopped("g");
    let unsent: Vec<_> = packer.into_unsent().collect();
    assert_eq!(ids(&unsent), [4]);
}
