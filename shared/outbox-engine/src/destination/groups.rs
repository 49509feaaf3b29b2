//! Finds a destination's free message groups: those whose first unfinished message can be claimed.
//!
//! A search reads all groups by name, page by page, so that none is left out. A group is
//! *busy* if its claim got all that it asked for. It is then claimed again without a search.
//!
//! Many held groups make a search slow. The groups of the newest messages are then also looked up
//! directly: after each scan or ring, and between the pages of a search.
//!
//! The order within a group does not depend on this file: `claim_groups.sql` and
//! [`outbox::Packer`] keep it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use indexmap::IndexSet;
use outbox_store::{Claim, GroupPage, GroupQuota, Wanted};
use tokio::time::Instant;

use crate::batch_size::even_parts;

/// A range for the number of claims in a row that a message has lost (`run/suspects.rs`).
pub(crate) type LostClaimsRange = RangeInclusive<i32>;
/// One lost claim is bad luck, such as a restart.
pub(crate) const NOT_SUSPECT: LostClaimsRange = 0..=1;

/// After a search that found nothing, the next waits this long for each group. That is ten times
/// what reading a group takes.
const DELAY_PER_GROUP: Duration = Duration::from_micros(100);

/// The next search waits no longer than this, unless the search itself took longer.
const LONG_DELAY: Duration = Duration::from_secs(1);

/// A search reads the busy groups in vain. So the next one waits until this many messages were sent
/// for each of them, which takes as many round trips unless all requests are in use.
const SENT_PER_BUSY_GROUP: usize = 4;

/// Their requests may hang, so the search also starts after this long for each busy group.
const DELAY_PER_BUSY_GROUP: Duration = Duration::from_millis(2);

/// Each group in a claim costs about as much as a message. So a backlog is claimed this deep, as
/// long as that leaves enough groups.
const BACKLOG_DEPTH: usize = 5;
const ENOUGH_GROUPS: usize = 100;

/// Fewer held groups delay a search by less than three milliseconds.
const MANY_HELD: i64 = 250;

/// The busy groups of a claim, by destination.
pub(crate) type BusyGroups = HashMap<String, Vec<String>>;

/// One destination's search for free groups, and the groups that it has found.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Groups {
    /// The name at which the next page starts. It is empty between searches.
    pub(crate) position: String,
    /// The free groups that a search has found. Their order is random, so that several relays
    /// don't compete for the same ones.
    found: IndexSet<String>,
    /// The busy groups that are free, in the order in which they became so. None is in `found`.
    busy: IndexSet<String>,
    /// The groups of the last page whose first message has failed before, starting with the one
    /// that has been due for longest.
    retrying: IndexSet<String>,
    /// Groups whose first message is a suspect, with its lost claims.
    suspects: BTreeMap<String, i32>,
    /// The held groups that the last scan counted.
    pub(crate) n_held: i64,
    wants_newest: bool,
    /// Whether the newest groups were looked up since the last page. A steady stream of them must
    /// not keep the search from the other groups.
    is_page_owed: bool,
    wants_search: bool,
    n_visited: u32,
    has_found: bool,
    /// Whether one page has listed all groups. Otherwise deeper claims would make a quiet group
    /// wait long.
    are_few: bool,
    /// Whether the last claim got all that it asked for.
    pub(crate) has_backlog: bool,
    /// False if the last search and its claim found a single message, so that none can wait behind
    /// it.
    pub(crate) may_have_more: bool,
    delayed_until: Option<Instant>,
    searched_at: Option<Instant>,
    n_sent_since_search: usize,
}

impl Groups {
    /// Continues the search of an earlier run at that name, and then makes a whole one.
    pub(crate) fn from_position(position: String) -> Self {
        Self { position, wants_search: true, ..Self::default() }
    }

    /// Asks for a new search, unless one is under way, or the last found nothing a moment ago.
    pub(crate) fn request_search(&mut self, now: Instant) {
        let is_delayed = self.delayed_until.is_some_and(|until| now < until);
        self.wants_search |= self.position.is_empty() && !is_delayed;
        self.wants_newest = self.n_held >= MANY_HELD;
    }

    /// Applies marks that have freed groups. These busy groups can be claimed again without a
    /// search. A search that passed the others while they were leased is out of date.
    pub(crate) fn on_marks(&mut self, busy_groups: Vec<String>) {
        for group in busy_groups {
            self.found.swap_remove(&group);
            self.busy.insert(group);
        }
        self.restart_search();
    }

    /// Asks for a new search at once, because groups may have become free.
    pub(crate) fn restart_search(&mut self) {
        self.wants_search = true;
        self.delayed_until = None;
    }

    /// Leaves the groups that marks have freed meanwhile to the search after the next scan.
    pub(crate) fn wait_for_scan(&mut self) {
        if self.wants_search && self.position.is_empty() && !self.is_page_owed {
            self.wants_search = false;
            self.may_have_more = true;
            self.delayed_until = None; // Or that scan would start no search.
        }
    }

    /// Forgets the free groups, so that the next search finds them again.
    pub(crate) fn forget_free(&mut self) {
        self.found.clear();
        self.busy.clear();
    }

    pub(crate) fn on_send(&mut self, n_messages: usize) {
        self.n_sent_since_search += n_messages;
    }

    pub(crate) fn n_free(&self) -> usize {
        self.found.len() + self.busy.len()
    }

    pub(crate) fn has_free(&self) -> bool {
        self.n_free() > 0
    }

    /// Whether to read another page now. `n_queued` counts the busy groups that are being sent.
    pub(crate) fn wants_page(&self, n_queued: usize, now: Instant) -> bool {
        let n_busy = n_queued + self.busy.len();
        let delay = DELAY_PER_BUSY_GROUP.saturating_mul(n_busy.try_into().unwrap_or(u32::MAX));
        let is_time = self.n_sent_since_search >= SENT_PER_BUSY_GROUP * n_busy
            || self.searched_at.is_none_or(|at| now >= at + delay);
        self.found.is_empty() && ((self.wants_search && is_time) || !self.position.is_empty())
    }

    /// Returns the name at which the next page starts, and begins a search if none is under way.
    pub(crate) fn next_page(&mut self) -> String {
        if self.position.is_empty() {
            self.wants_search = false;
            self.n_visited = 0;
            self.has_found = false;
            self.may_have_more = false;
        }
        self.position.clone()
    }

    /// Whether to look up the groups of the newest messages now. That takes turns with the pages.
    pub(crate) fn wants_newest(&self) -> bool {
        let is_searching = self.wants_search || !self.position.is_empty();
        self.wants_newest && !(is_searching && self.is_page_owed)
    }

    /// Takes the free groups of the newest messages.
    pub(crate) fn on_newest<'a>(&mut self, groups: impl Iterator<Item = &'a String>) {
        self.found.extend(groups.filter(|&group| !self.busy.contains(group)).cloned());
        self.wants_newest = false;
        self.is_page_owed = true;
    }

    /// Takes the free groups of a page, for which the query was allowed `limit` groups.
    pub(crate) fn on_page(&mut self, page: GroupPage, limit: u32, now: Instant) {
        let GroupPage { n_visited, last_group, mut free, retrying } = page;
        self.retrying = IndexSet::from_iter(retrying);
        self.searched_at = Some(now);
        self.n_sent_since_search = 0;
        self.n_visited += n_visited;
        self.has_found |= !free.is_empty();
        self.may_have_more |= free.len() < n_visited as usize;

        let is_full = n_visited == limit;
        self.are_few = self.position.is_empty() && !is_full;
        // The page replaces the suspects in its range of names.
        self.suspects.retain(|name, _| *name < self.position || (is_full && *name > last_group));
        // This is the next possible name, because text in Postgres has no U+0000.
        self.position = if is_full { format!("{last_group}\u{1}") } else { String::new() };

        self.wants_newest |= is_full && self.n_held >= MANY_HELD;
        self.is_page_owed = false;

        fastrand::shuffle(&mut free);
        for (group, lost_claims) in free {
            if !NOT_SUSPECT.contains(&lost_claims) {
                self.suspects.insert(group, lost_claims);
            } else if !self.busy.contains(&group) {
                self.found.insert(group);
            }
        }

        let delay = DELAY_PER_GROUP.saturating_mul(self.n_visited);
        let search_took = delay / 10;
        let max_delay = LONG_DELAY.max(search_took);
        self.delayed_until = (!self.has_found).then(|| now + delay.min(max_delay));
    }

    /// Divides `n_messages` among the free groups. It prefers many groups, because each has only
    /// one request in flight. None gets more than `depth`.
    pub(crate) fn quotas(&self, destination: &str, n_messages: u32, depth: u32) -> Vec<GroupQuota> {
        let mut n_groups = self.n_free().min(n_messages as usize);
        if (self.has_backlog || !self.busy.is_empty()) && self.are_few && depth > 1 {
            n_groups =
                n_groups.min((n_messages as usize).div_ceil(BACKLOG_DEPTH).max(ENOUGH_GROUPS));
        }
        // Each kind of group may take half of the places, and any that the other kind leaves.
        let n_busy = self.busy.len().min(random_half(n_groups));
        let groups = self.found.iter().take(n_groups - n_busy).chain(&self.busy);
        let sizes = even_parts(n_messages, n_groups).map(|size| size.min(depth));
        sizes.zip(groups).map(|(size, group)| quota(destination, group.clone(), size)).collect()
    }

    /// The free group that a breaker's trial should take: one whose first message has never failed,
    /// or else the one whose retry has been due for longest.
    pub(crate) fn best_for_trial(&self) -> Option<&String> {
        self.found.iter().chain(&self.busy).min_by_key(|&name| self.retrying.get_index_of(name))
    }

    /// Whether the first message of that free group has failed before.
    pub(crate) fn is_retrying(&self, group: &str) -> bool {
        self.retrying.contains(group)
    }

    /// Removes the groups that a claim has taken, or has found not to be free.
    pub(crate) fn remove_claimed(&mut self, quotas: &[GroupQuota]) {
        let names: HashSet<_> = quotas.iter().map(|quota| &quota.message_group).collect();
        self.found.retain(|name| !names.contains(name));
        self.busy.retain(|name| !names.contains(name));
    }

    /// Takes up to `max_groups` groups whose first message has lost that many claims, and returns a
    /// quota of one for each.
    pub(crate) fn suspects(
        &mut self,
        destination: &str,
        at: &LostClaimsRange,
        max_groups: u32,
    ) -> Vec<GroupQuota> {
        let groups = self.suspects.extract_if(.., |_, lost| at.contains(lost));
        groups.take(max_groups as usize).map(|(group, _)| quota(destination, group, 1)).collect()
    }
}

/// The groups that probably have more messages than the claim got. One message proves nothing.
pub(crate) fn busy_groups(wanted: &Wanted, claim: &Claim) -> BusyGroups {
    let mut counts: HashMap<(&String, &String), u32> = HashMap::new();
    for message in &claim.messages {
        if let Some(group) = &message.message_group {
            *counts.entry((&message.destination, group)).or_default() += 1;
        }
    }
    let mut busy = BusyGroups::new();
    for GroupQuota { destination, message_group, n_messages } in &wanted.groups {
        let n_claimed = counts.get(&(destination, message_group)).copied().unwrap_or(0);
        if n_claimed > 1 && (n_claimed >= *n_messages || claim.is_cut) {
            busy.entry(destination.clone()).or_default().push(message_group.clone());
        }
    }
    busy
}

/// Chance decides whether it rounds up.
fn random_half(whole: usize) -> usize {
    whole / 2 + fastrand::usize(..=whole % 2)
}

fn quota(destination: &str, message_group: String, n_messages: u32) -> GroupQuota {
    GroupQuota { destination: destination.to_owned(), message_group, n_messages }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backlog_in_few_groups_gets_five_messages_claimed_per_group() {
        for (has_backlog, are_few, n_groups) in
            [(true, true, 100), (false, true, 500), (true, false, 500)]
        {
            let found = (0..1_000).map(|n| n.to_string()).collect();
            let groups = Groups { found, are_few, has_backlog, ..Groups::default() };
            let quotas = groups.quotas("orders", 500, 10);
            assert_eq!(
                (quotas.len(), quotas.iter().map(|quota| quota.n_messages).sum()),
                (n_groups, 500)
            );
        }
    }

    #[test]
    fn postponing_a_group_search_to_the_next_scan_cancels_the_wait_between_searches() {
        let mut groups = Groups::default();
        groups.restart_search();
        groups.delayed_until = Some(Instant::now() + Duration::from_hours(1));
        groups.wait_for_scan();
        assert!(!groups.wants_page(0, Instant::now()) && groups.may_have_more);
        groups.request_search(Instant::now());
        assert!(groups.wants_page(0, Instant::now()));
    }
}
