//! The destinations of a run. One query serves many of them: this file builds its input and hands
//! out its result.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};
use std::sync::Arc;

use outbox::{Destination, Destinations, Failure};
use outbox_store::{
    Claim, DueDestination, FailedRequests, GroupPages, GroupQuota, GroupsFrom, Wanted,
};
use tokio::time::Instant;

use crate::batch_size::even_parts;
use crate::destination::{DestinationCarryover, DestinationState};
use crate::room::Room;

/// Groups that one query visits, over all destinations. That takes about 20 ms.
const GROUPS_PER_QUERY: u32 = 2_000;

/// Groups that a query visits for each destination, however many destinations there are.
const MIN_GROUP_PAGE: u32 = 20;

/// With these codes one region rejects credentials that another may accept.
const REFUSED_BY_A_REGION: [&str; 2] = ["InvalidClientTokenId", "UnrecognizedClient"];

/// What a run leaves for the next one, by the destination's name.
pub(crate) type CarryoverByDestination = HashMap<String, DestinationCarryover>;

/// The state of every destination that a run has met.
#[derive(Default)]
pub(crate) struct RunDestinations {
    /// Every destination that had something due in this run. An index stays valid for the whole
    /// run.
    pub(crate) all: Vec<DestinationState>,
    indexes: HashMap<String, usize>,
    /// The next claim starts at this destination.
    next: usize,
    /// Destinations whose breaker is being written.
    pub(crate) being_written: Vec<usize>,
    carryover: CarryoverByDestination,
}

impl RunDestinations {
    pub(crate) fn new(carryover: CarryoverByDestination) -> Self {
        // The start is random, so that short runs don't always serve the same destinations.
        Self { carryover, next: fastrand::usize(..), ..Self::default() }
    }

    pub(crate) fn into_carryover(mut self) -> CarryoverByDestination {
        for state in self.all {
            self.carryover.insert(state.settings.name.clone(), state.into_carryover());
        }
        self.carryover
    }

    /// The index of a destination that a scan has found.
    pub(crate) fn index(&self, name: &str) -> usize {
        self.indexes[name]
    }

    /// Every index once, starting where the next claim does.
    fn round_robin(&self) -> impl Iterator<Item = usize> + use<> {
        let first = self.next % self.all.len().max(1);
        (first..self.all.len()).chain(0..first)
    }

    /// Whether any destination passes the test.
    pub(crate) fn any(&self, test: impl Fn(&DestinationState) -> bool) -> bool {
        self.round_robin().any(|index| test(&self.all[index]))
    }

    /// Applies a scan that started at that time. Messages for a destination outside the settings
    /// wait for another relay.
    pub(crate) fn on_scan(&mut self, due: &[DueDestination], known: &Destinations, at: Instant) {
        for state in &mut self.all {
            state.due = None;
            // It has refused the relay's target since the last scan.
            if known.get(&state.settings.name).is_none() {
                state.expiry.to_check = None;
                state.holds.to_check = None;
            }
        }
        for due in due {
            let Some(settings) = known.get(&due.destination) else { continue };
            let index = self.find_or_add(settings);
            self.all[index].on_scan(due, at);
            self.all[index].expiry.on_scan(due, settings.max_age, at);
        }
    }

    /// Applies a ring of the doorbell.
    pub(crate) fn on_ring(&mut self, name: &str, has_group: bool, known: &Destinations) {
        let Some(settings) = known.get(name) else { return };
        let index = self.find_or_add(settings);
        self.all[index].on_ring(has_group);
    }

    fn find_or_add(&mut self, settings: &Arc<Destination>) -> usize {
        *self.indexes.entry(settings.name.clone()).or_insert_with(|| {
            let carryover = self.carryover.remove(&settings.name).unwrap_or_default();
            self.all.push(DestinationState::new(Arc::clone(settings), carryover));
            self.all.len() - 1
        })
    }

    /// The destinations whose newest groups to look up.
    pub(crate) fn wanting_newest_groups(&self, room: Room) -> Vec<String> {
        let wanting = self.all.iter().filter(|state| state.wants_newest_groups(room));
        wanting.map(|state| state.settings.name.clone()).collect()
    }

    pub(crate) fn on_newest_groups(&mut self, asked: &[String], found: &[(String, String)]) {
        for name in asked {
            let own = found.iter().filter(|(destination, _)| destination == name);
            self.all[self.indexes[name]].groups.on_newest(own.map(|(_, group)| group));
        }
    }

    /// Where to look for free groups next, and how many groups of each destination to visit.
    pub(crate) fn next_group_pages(&mut self, room: Room) -> (Vec<GroupsFrom>, u32) {
        let page = |state: &mut DestinationState| GroupsFrom {
            destination: state.settings.name.clone(),
            group: state.groups.next_page(),
        };
        let from: Vec<_> =
            self.all.iter_mut().filter(|state| state.wants_groups(room)).map(page).collect();
        let size = even_parts(GROUPS_PER_QUERY, from.len()).next().unwrap_or(0);
        (from, size.max(MIN_GROUP_PAGE))
    }

    pub(crate) fn on_group_pages(
        &mut self,
        from: &[GroupsFrom],
        limit: u32,
        mut pages: GroupPages,
    ) {
        for GroupsFrom { destination, .. } in from {
            let page = pages.remove(destination).unwrap_or_default();
            self.all[self.indexes[destination]].groups.on_page(page, limit, Instant::now());
        }
    }

    /// Divides a claim evenly, in full requests, among the destinations whose queue has room. If it
    /// does not reach them all, the next claim starts with the others.
    pub(crate) fn divide(&mut self, n_messages: u32, room: Room) -> Wanted {
        let wanting: Vec<usize> =
            self.round_robin().filter(|&index| self.all[index].wants_claim(room)).collect();
        let mut sizes = vec![0; wanting.len()];
        // Requests differ in size, so the next one always goes to the smallest quota.
        let mut smallest: BinaryHeap<_> =
            (0..wanting.len()).map(|place| Reverse((0, place))).collect();
        let mut left = n_messages;
        while left > 0 {
            let Some(Reverse((_, place))) = smallest.pop() else { break };
            let max_entries = self.all[wanting[place]].settings.target.max_entries();
            let request = u32::try_from(max_entries).unwrap_or(u32::MAX).min(left);
            left -= request;
            sizes[place] += request;
            smallest.push(Reverse((sizes[place], place)));
            // Those that got the larger shares go last next time.
            self.next = wanting[place] + 1;
        }
        let mut wanted = Wanted::default();
        for (index, size) in wanting.into_iter().zip(sizes).filter(|&(_, size)| size > 0) {
            self.all[index].add_quotas(size, room, &mut wanted);
        }
        wanted
    }

    /// How often a payload of that claim may be in its queue. An envelope holds a second copy.
    pub(crate) fn n_copies(&self, wanted: &Wanted) -> u64 {
        let has_envelope = |name: &String| self.all[self.index(name)].settings.wraps_payloads();
        let ungrouped = wanted.ungrouped.iter().map(|quota| &quota.destination);
        let grouped = wanted.groups.iter().map(|quota| &quota.destination);
        if ungrouped.chain(grouped).any(has_envelope) { 2 } else { 1 }
    }

    /// Moves each destination past what a claim got. One that got less than its quota has nothing
    /// more until the next scan.
    pub(crate) fn on_claim(&mut self, wanted: &Wanted, claim: &Claim) {
        let mut counts: HashMap<&str, u32> = HashMap::new();
        for message in claim.messages.iter().filter(|message| message.message_group.is_none()) {
            *counts.entry(&message.destination).or_default() += 1;
        }

        let n_grouped =
            claim.messages.iter().filter(|message| message.message_group.is_some()).count();
        let is_full =
            wanted.groups.iter().map(|quota| quota.n_messages as usize).sum::<usize>() <= n_grouped;
        for quotas in reached_groups(wanted, claim).chunk_by(|a, b| a.destination == b.destination)
        {
            let groups = &mut self.all[self.indexes[&quotas[0].destination]].groups;
            groups.remove_claimed(quotas);
            groups.has_backlog = is_full;
            groups.may_have_more |= is_full || claim.is_cut || n_grouped != 1;
        }

        for quota in &wanted.ungrouped {
            let name = quota.destination.as_str();
            let state = &mut self.all[self.indexes[name]];
            state.cursor = claim.ends.get(name).copied().unwrap_or(state.cursor);
            if let Some(due) = &mut state.due {
                let may_have_more = if state.settings.ordered_groups {
                    counts.get(name) == Some(&quota.n_messages)
                } else {
                    // This also counts what the groups got in their turns, which costs one empty
                    // claim at worst.
                    let claimed =
                        claim.messages.iter().filter(|message| message.destination == name);
                    claimed.count() >= quota.n_messages as usize
                };
                due.has_ungrouped = claim.is_cut || may_have_more;
            }
        }
    }

    /// Ends the search for groups in the destinations of that claim. A mark that ended during the
    /// claim would start it again, and each further claim would bring one more such mark.
    pub(crate) fn end_searches(&mut self, wanted: &Wanted) {
        for quota in &wanted.groups {
            self.all[self.indexes[&quota.destination]].groups.wait_for_scan();
        }
    }

    /// Stops asking for a destination once this claim or another relay has its trial. If the trial
    /// got no message, the destination's other kind of message may still be asked for.
    pub(crate) fn on_trials_claimed(&mut self, wanted: &Wanted, claim: &Claim) {
        for name in &wanted.probes {
            if claim.has_any_of(name) || !claim.probes.contains(name) {
                self.all[self.indexes[name]].due = None;
            }
        }
    }

    /// Starts a write of the breakers: returns the destinations that recovered, and the requests
    /// that failed.
    pub(crate) fn start_breaker_write(&mut self) -> Option<(Vec<String>, Vec<FailedRequests>)> {
        let mut recovered = Vec::new();
        let mut failed = Vec::new();
        for (index, state) in self.all.iter_mut().enumerate() {
            if state.breaker.has_changes() {
                state.breaker.start_write(&state.settings.name, &mut recovered, &mut failed);
                self.being_written.push(index);
            }
        }
        (!self.being_written.is_empty()).then_some((recovered, failed))
    }

    pub(crate) fn finish_breaker_write(&mut self) {
        for index in self.being_written.drain(..) {
            self.all[index].breaker.finish_write(Instant::now());
        }
    }

    /// Returns that destination's refusal of the relay's credentials, if it ends the run. A refusal
    /// by one region among several is only logged.
    pub(crate) fn fatal_fault(&self, index: usize, known: &Destinations) -> Option<Failure> {
        let fault = self.all[index].breaker.own_fault()?;
        let refusing = self.all.iter().filter(|state| state.breaker.own_fault().is_some());
        let regions: HashSet<_> = refusing.map(|state| state.settings.target.region()).collect();
        let is_regional = REFUSED_BY_A_REGION.contains(&fault.code.as_str());
        if !is_regional || known.iter().all(|to| regions.contains(&to.target.region())) {
            return Some(fault.clone());
        }
        tracing::error!(
            messaging.destination.name = self.all[index].settings.name,
            error.r#type = fault.code,
            error = fault.detail,
            "destination refuses the relay's credentials"
        );
        None
    }
}

/// The groups that a claim got to before its bytes ran out. The others keep their place in line.
fn reached_groups<'a>(wanted: &'a Wanted, claim: &Claim) -> &'a [GroupQuota] {
    if !claim.is_cut {
        return &wanted.groups;
    }
    let served: HashSet<_> = claim
        .messages
        .iter()
        .map(|message| (&message.destination, message.message_group.as_ref()))
        .collect();
    let is_served =
        |quota: &GroupQuota| served.contains(&(&quota.destination, Some(&quota.message_group)));
    // The first free group always gets a message. If none got one, none was free.
    wanted.groups.iter().rposition(is_served).map_or(&wanted.groups, |last| &wanted.groups[..=last])
}
