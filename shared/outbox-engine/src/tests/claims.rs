//! How a claim is divided among destinations and groups.
//!
//! A *suspect* is a message whose relay crashed, so it may be a poison message.

use outbox_store::{Claim, GroupPage, GroupPages};

use super::*;
use crate::destination::{Groups, NOT_SUSPECT};
use crate::run::suspects::SUSPECT_BATCH_SIZES;

fn claim_of(n: i64) -> Claim {
    Claim {
        ages: outbox_store::Ages::default(),
        token: token(),
        messages: (1..=n).map(|id| message(id, None)).collect(),
        probes: Vec::new(),
        ends: [("a".to_owned(), n)].into(),
        is_cut: false,
        leased_until: Instant::now().into_std(),
    }
}

fn page(groups: &[&str], lost_claims: Option<i32>) -> GroupPage {
    GroupPage {
        n_visited: groups.len().try_into().unwrap(),
        last_group: groups.iter().copied().max().unwrap().to_owned(),
        free: groups.iter().filter_map(|&group| Some((group.to_owned(), lost_claims?))).collect(),
        retrying: Vec::new(),
    }
}

fn free_in_a(groups: &[&str]) -> GroupPages {
    [("a".to_owned(), page(groups, Some(0)))].into()
}

fn shares(states: &mut RunDestinations, n_messages: u32) -> Vec<String> {
    let quotas = states.divide(n_messages, room()).ungrouped;
    quotas.iter().map(|it| format!("{}{}", it.destination, it.n_messages)).collect()
}

/// A destination's *quota* is its part of a claim. Ten messages fill one request to the target.
#[test]
fn destinations_take_turns_to_get_their_quota_of_a_claim_in_steps_of_ten_messages() {
    let mut states = scanned(&["a", "b", "c"].map(due));
    assert_eq!(shares(&mut states, 500), ["a170", "b170", "c160"]);
    assert_eq!(shares(&mut states, 20), ["c10", "a10"]);
    assert_eq!(shares(&mut states, 13), ["b10", "c3"]);
    scan(&mut states, &["a", "b", "c"].map(due));
    assert_eq!([shares(&mut states, 1), shares(&mut states, 1)], [["a1"], ["b1"]]);
}

#[test]
fn a_custom_bus_gets_its_quota_in_steps_of_100_without_starving_other_destinations() {
    let mut states = scanned(&["a", "b", "c"].map(due));
    let bus = "arn:aws:events:eu-west-1:123456789012:event-busv2/a/0123456789abcdefghijklmno";
    let target = outbox::Target::parse(bus).unwrap();
    states.all[0].settings = outbox::Destination::new("a", target).into();
    assert_eq!(shares(&mut states, 500), ["a200", "b150", "c150"]);
    assert_eq!(shares(&mut states, 50), ["a50"]);
    assert_eq!(shares(&mut states, 50), ["b10", "c10", "a30"]);
}

#[test]
fn a_destinations_quota_is_split_between_messages_with_and_without_groups() {
    let mut states = scanned(&[DueDestination { has_groups: true, ..due("a") }, due("b")]);
    let (from, limit) = states.next_group_pages(room());
    states.on_group_pages(&from, limit, free_in_a(&["g", "h", "i"]));
    let wanted = states.divide(100, room());
    assert_eq!(wanted.ungrouped[0].n_messages, 25);
    assert_eq!(wanted.groups.iter().map(|it| it.n_messages).collect::<Vec<_>>(), [9, 8, 8]);
}

#[test]
fn a_claim_continues_where_the_last_one_ended_until_the_next_scan() {
    let mut states = scanned(&[due("a")]);
    let wanted = states.divide(7, room());
    assert_eq!(wanted.ungrouped[0].after, 0);
    states.on_claim(&wanted, &claim_of(7));
    assert_eq!(states.divide(7, room()).ungrouped[0].after, 7);
    scan(&mut states, &[DueDestination { first_fresh_id: Some(4), ..due("a") }]);
    assert_eq!(states.divide(7, room()).ungrouped[0].after, 3);
}

/// If the byte limit cut the claim short, the destination may have more messages and is not
/// skipped.
#[test]
fn the_next_claim_skips_a_destination_that_ran_out_of_messages() {
    let mut states = scanned(&["a", "b"].map(due));
    let wanted = states.divide(20, room());
    states.on_claim(&wanted, &Claim { is_cut: true, ..claim_of(1) });
    assert_eq!(shares(&mut states, 20), ["a10", "b10"]);
    states.on_claim(&wanted, &claim_of(10));
    assert_eq!(shares(&mut states, 20), ["a20"]);
}

/// A *trial* sends one message to find out whether the destination works again. Until it is due,
/// nothing is claimed.
#[test]
fn an_open_breaker_allows_one_message_when_a_trial_is_due() {
    let with = |breaker| scanned(&[DueDestination { breaker, ..due("a") }]);
    assert!(with(Breaker::Open).divide(10, room()).is_empty());
    let mut states = with(Breaker::ProbeDue);
    let wanted = states.divide(10, room());
    assert_eq!((wanted.ungrouped[0].n_messages, wanted.probes.len()), (1, 1));
    states.on_trials_claimed(&wanted, &claim_of(0));
    assert!(states.divide(10, room()).is_empty(), "another relay has the trial");
}

#[test]
fn the_search_for_claimable_groups_goes_page_by_page_and_pauses_if_it_finds_none() {
    let mut groups = Groups::from_position(String::new());
    let now = Instant::now();
    assert_eq!(groups.next_page(), "");
    groups.on_page(page(&["h", "g"], None), 2, now);
    assert_eq!(groups.next_page(), "h\u{1}");
    groups.on_page(page(&["i"], None), 2, now);
    groups.request_search(now);
    assert!(!groups.wants_page(0, now));
    groups.request_search(now + SECOND);
    assert!(groups.wants_page(0, now) && groups.next_page().is_empty());
    groups.restart_search();
    groups.on_page(page(&["g"], None), 2, now);
    assert!(groups.wants_page(0, now), "a mark was written while the page was read");
}

#[test]
fn the_next_run_finishes_an_interrupted_search_and_then_searches_all_groups() {
    let due = [DueDestination { has_groups: true, ..due("a") }];
    let mut first = scanned(&due);
    let (from, _) = first.next_group_pages(room());
    first.on_group_pages(&from, 1, free_in_a(&["g"]));
    let mut next = RunDestinations::new(first.into_carryover());
    scan(&mut next, &due);
    for position in ["g\u{1}", ""] {
        let (from, limit) = next.next_group_pages(room());
        assert_eq!(from[0].group, position);
        next.on_group_pages(&from, limit, GroupPages::new());
    }
    assert!(next.next_group_pages(room()).0.is_empty());
}

/// A claim is *lost* if its relay never marks the message. The number of claims lost in a row
/// decides whether a message is a suspect. It also picks one of `SUSPECT_BATCH_SIZES`, which sets how many
/// suspects are sent together.
#[test]
fn each_number_of_lost_claims_is_either_not_suspect_or_in_exactly_one_level() {
    for lost in 0..100 {
        let levels = SUSPECT_BATCH_SIZES.iter().filter(|(range, _)| range.contains(&lost)).count();
        assert_eq!(levels + usize::from(NOT_SUSPECT.contains(&lost)), 1, "{lost}");
    }
}

/// Such a claim reads past every retry that is not due, which a destination without groups is spared.
#[test]
fn a_claim_asks_for_unordered_groups_only_if_the_scan_found_a_group() {
    for (ordered_groups, has_groups, expected) in
        [(false, true, true), (false, false, false), (true, true, false)]
    {
        let mut states = scanned(&[DueDestination { has_groups, ..due("a") }]);
        states.all[0].settings = Destination { ordered_groups, ..destination("a") }.into();
        assert_eq!(states.divide(10, room()).ungrouped[0].with_groups, expected);
    }
}
