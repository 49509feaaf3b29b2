//! Finds a destination's free message groups: those whose first unfinished message can be claimed.
//!
//! A round visits all groups by name, page by page, so every group gets its turn. The order within a group does not
//! depend on this file: `claim_groups.sql` and [`outbox::Packer`] keep it.

use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use outbox_store::{GroupQuota, Visited};
use tokio::time::Instant;

use crate::batch_size::even_parts;

/// How many claims in a row a message has lost (`run/suspects.rs`). One is bad luck, such as a restart.
pub(crate) type Level = RangeInclusive<i32>;
pub(crate) const NOT_SUSPECT: Level = 0..=1;

/// A round that found nothing is followed by this pause per group, ten times what the visit took.
const PAUSE_PER_GROUP: Duration = Duration::from_micros(100);

/// No pause is longer, unless the round itself took longer.
const LONG_PAUSE: Duration = Duration::from_secs(1);

/// Finding a group costs as much as claiming a message. So a backlog is claimed this deep, as long as that leaves enough groups.
const BACKLOG_DEPTH: usize = 3;
const ENOUGH_GROUPS: usize = 160;

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Groups {
    /// Where the next page starts. It is empty between rounds.
    pub(crate) position: String,
    /// In random order, so that several relays don't compete for the same groups.
    free: HashSet<String>,
    /// Groups whose first message is a suspect, with its lost claims.
    suspects: BTreeMap<String, i32>,
    wants_round: bool,
    n_visited: u32,
    has_found: bool,
    /// Whether one page has listed them all. Otherwise deeper claims would make a quiet group wait long for its turn.
    are_few: bool,
    /// Whether the last claim got all that it asked for.
    pub(crate) has_backlog: bool,
    /// False if the last search and its claim found a single message, so that none can wait behind it.
    pub(crate) may_have_more: bool,
    paused_until: Option<Instant>,
}

impl Groups {
    /// Finishes the round of an earlier run, then makes a whole one.
    pub(crate) fn at(position: String) -> Self {
        Self { position, wants_round: true, ..Self::default() }
    }

    pub(crate) fn scanned(&mut self, now: Instant) {
        let is_paused = self.paused_until.is_some_and(|until| now < until);
        self.wants_round |= self.position.is_empty() && !is_paused;
    }

    /// This run has marked messages of groups. A round that passed those groups while they were leased is out of date.
    pub(crate) fn freed(&mut self, busy_groups: Vec<String>) {
        self.free.extend(busy_groups);
        self.wants_round = true;
        self.paused_until = None;
    }

    /// Leaves the groups that marks have freed meanwhile to the round after the next scan.
    pub(crate) fn wait_for_scan(&mut self) {
        if self.wants_round && self.position.is_empty() {
            self.wants_round = false;
            self.may_have_more = true;
            self.paused_until = None; // Or that scan would start no round.
        }
    }

    pub(crate) fn has_free(&self) -> bool {
        !self.free.is_empty()
    }

    pub(crate) fn wants_page(&self) -> bool {
        self.free.is_empty() && (self.wants_round || !self.position.is_empty())
    }

    pub(crate) fn next_page(&mut self) -> String {
        if self.position.is_empty() {
            self.wants_round = false;
            self.n_visited = 0;
            self.has_found = false;
            self.may_have_more = false;
        }
        self.position.clone()
    }

    pub(crate) fn found(&mut self, page: Vec<Visited>, limit: u32, now: Instant) {
        let is_full = page.len() == limit as usize;
        self.are_few = self.position.is_empty() && !is_full;
        let end = page.iter().map(|visited| &visited.message_group).max().filter(|_| is_full);
        // This is the next possible name, because text in Postgres has no U+0000.
        self.position = end.map(|end| format!("{end}\u{1}")).unwrap_or_default();
        for Visited { message_group, lost_claims, .. } in page {
            self.n_visited += 1;
            self.has_found |= lost_claims.is_some();
            self.may_have_more |= lost_claims.is_none();
            match lost_claims {
                Some(lost) if NOT_SUSPECT.contains(&lost) => _ = self.free.insert(message_group),
                Some(lost) => _ = self.suspects.insert(message_group, lost),
                None => _ = self.suspects.remove(&message_group),
            }
        }
        let pause = PAUSE_PER_GROUP.saturating_mul(self.n_visited);
        let round_took = pause / 10;
        let longest_pause = LONG_PAUSE.max(round_took);
        self.paused_until = (!self.has_found).then(|| now + pause.min(longest_pause));
    }

    /// Spreads the messages over many groups, because a group has only one request in flight.
    pub(crate) fn take_free(&mut self, destination: &str, n_messages: u32) -> Vec<GroupQuota> {
        let mut n_groups = self.free.len().min(n_messages as usize);
        if self.has_backlog && self.are_few {
            n_groups =
                n_groups.min((n_messages as usize).div_ceil(BACKLOG_DEPTH).max(ENOUGH_GROUPS));
        }
        let shares = even_parts(n_messages, n_groups);
        let groups = shares.zip(self.free.extract_if(|_| true));
        groups.map(|(n_messages, group)| quota(destination, group, n_messages)).collect()
    }

    pub(crate) fn suspects(&mut self, destination: &str, at: &Level, most: u32) -> Vec<GroupQuota> {
        let groups = self.suspects.extract_if(.., |_, lost| at.contains(lost));
        groups.take(most as usize).map(|(group, _)| quota(destination, group, 1)).collect()
    }
}

fn quota(destination: &str, message_group: String, n_messages: u32) -> GroupQuota {
    GroupQuota { destination: destination.to_owned(), message_group, n_messages }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backlog_in_few_groups_is_claimed_three_deep() {
        for (has_backlog, are_few, n_groups) in
            [(true, true, 167), (false, true, 500), (true, false, 500)]
        {
            let free = (0..1_000).map(|n| n.to_string()).collect();
            let mut groups = Groups { free, are_few, has_backlog, ..Groups::default() };
            let quotas = groups.take_free("orders", 500);
            assert_eq!(
                (quotas.len(), quotas.iter().map(|it| it.n_messages).sum()),
                (n_groups, 500)
            );
        }
    }

    #[test]
    fn groups_that_were_freed_during_a_claim_can_wait_for_the_next_scan() {
        let mut groups = Groups::default();
        groups.freed(Vec::new());
        groups.paused_until = Some(Instant::now() + Duration::from_hours(1));
        groups.wait_for_scan();
        assert!(!groups.wants_page() && groups.may_have_more);
        groups.scanned(Instant::now());
        assert!(groups.wants_page());
    }
}
