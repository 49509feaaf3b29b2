//! Scans, searches for groups and claims, as the SQL does them.

use std::collections::VecDeque;

use super::*;

/// The ids of a destination's messages, by group. Finished ones are removed from the front only.
pub(super) type IdsByGroup = BTreeMap<Option<String>, VecDeque<i64>>;

impl Tables {
    pub(super) fn remove_finished_ids(&mut self) {
        for groups in self.ids.values_mut() {
            groups.retain(|_, ids| {
                while ids.pop_front_if(|id| !self.rows[id].is_unfinished()).is_some() {}
                !ids.is_empty()
            });
        }
    }

    fn unfinished(&self, to: &str, group: Option<&String>) -> impl Iterator<Item = &MemoryRow> {
        let ids = self.ids.get(to).and_then(|groups| groups.get(&group.cloned()));
        ids.into_iter().flatten().map(|id| &self.rows[id]).filter(|row| row.is_unfinished())
    }

    pub(super) fn due(&self) -> Vec<DueDestination> {
        let scan = |(name, groups): (&String, &IdsByGroup)| {
            let has_any = |group| self.unfinished(name, group).next().is_some();
            let has_ungrouped = has_any(None);
            let has_groups = groups.keys().flatten().map(Some).any(has_any);
            let has_suspects = self.unfinished(name, None).any(|it| it.message.lost_claims > 0);
            let mut found = DueDestination { has_ungrouped, has_groups, has_suspects, ..due(name) };
            found.held_groups = self.n_held_groups;
            if let Some(breaker) = self.breakers.get(name) {
                let mut fresh = self.unfinished(name, None).filter(|row| !row.message.has_failed);
                found.first_fresh_id = fresh.next().map(|row| row.message.id);
                found.breaker = breaker.state();
                found.failed_requests = breaker.n_failed_requests();
            }
            (has_ungrouped || has_groups).then_some(found)
        };
        self.ids.iter().filter(|_| !self.is_bookmark_wrong).filter_map(scan).collect()
    }

    pub(super) fn groups(&self, from: &GroupsFrom, limit: u32) -> GroupPage {
        let groups = self.ids[&from.destination].range(Some(from.group.clone())..);
        let heads = groups.filter_map(|(group, _)| {
            group.as_ref().zip(self.unfinished(&from.destination, group.as_ref()).next())
        });
        let mut page = GroupPage::default();
        let mut retrying = Vec::new();
        for (group, head) in heads.take(limit as usize) {
            page.n_visited += 1;
            page.last_group.clone_from(group);
            if head.is_claimable(&(0..=i32::MAX)) {
                page.free.push((group.clone(), head.lost_claims()));
                retrying.extend(head.retry_at().map(|at| (at, group.clone())));
            }
        }
        retrying.sort();
        page.retrying = retrying.into_iter().map(|(_, group)| group).collect();
        page
    }

    pub(super) fn newest_groups(&self, names: &[String]) -> Vec<(String, String)> {
        let free_group = |row: &MemoryRow| {
            let Message { destination, message_group, .. } = &row.message;
            let group = message_group.as_ref().filter(|_| names.contains(destination))?;
            let head = self.unfinished(destination, Some(group)).next()?;
            let is_fresh = head.due_at == head.enqueued_at && head.is_claimable(&(0..=0));
            is_fresh.then(|| (destination.clone(), group.clone()))
        };
        self.rows.values().rev().take(200).filter_map(free_group).collect()
    }

    pub(super) fn claim(
        &mut self,
        wanted: &Wanted,
        lost_claims: &RangeInclusive<i32>,
        terms: Terms<'_>,
    ) -> Claim {
        let token = ClaimToken::new(Uuid::from_u128(self.queries.len() as u128));
        let mut probes = wanted.probes.clone();
        probes.retain(|name| self.breakers.get_mut(name).is_some_and(|it| it.take_trial(token)));

        let is_claimable = |row: &&MemoryRow| {
            let breaker = self.breakers.get(&row.message.destination);
            row.is_claimable(lost_claims) && breaker.is_none_or(|it| it.admits(token))
        };
        let mut ungrouped = Vec::new();
        for quota in &wanted.ungrouped {
            let rows = self.unfinished(&quota.destination, None).filter(is_claimable);
            if probes.contains(&quota.destination) {
                let mut rows: Vec<_> = rows.collect();
                rows.sort_by_key(|row| row.retry_at());
                ungrouped.extend((0..quota.n_messages).zip(rows));
            } else {
                ungrouped.extend((0..quota.n_messages).zip(rows));
            }
        }
        ungrouped.sort_by_key(|(place, row)| (*place, row.message.id));
        let mut grouped = Vec::new();
        for quota in &wanted.groups {
            let rows = self.unfinished(&quota.destination, Some(&quota.message_group));
            grouped.extend((0..quota.n_messages).zip(rows.take_while(is_claimable)));
        }
        grouped.sort_by_key(|(place, _)| *place);

        let has_both = !wanted.ungrouped.is_empty() && !wanted.groups.is_empty();
        let max_bytes = if has_both { terms.max_bytes / 2 } else { terms.max_bytes };
        let mut ids = [fitting(&ungrouped, max_bytes), fitting(&grouped, max_bytes)].concat();
        ids.sort_unstable();
        let is_cut = ids.len() < ungrouped.len() + grouped.len();

        let until = Instant::now() + terms.lease;
        let lease = |id| self.rows.get_mut(id).unwrap().lease(token, until);
        Claim {
            ages: outbox_store::Ages::default(),
            token,
            messages: ids.iter().map(lease).collect(),
            probes,
            ends: BTreeMap::new(),
            is_cut,
            leased_until: until.into_std(),
        }
    }
}

/// The ids of the first rows that fit, and at least one.
fn fitting(rows: &[(u32, &MemoryRow)], max_bytes: u64) -> Vec<i64> {
    let mut ids = Vec::new();
    let mut n_bytes = 0;
    for (_, row) in rows {
        n_bytes += row.message.payload.len() as u64;
        if n_bytes > max_bytes && !ids.is_empty() {
            break;
        }
        ids.push(row.message.id);
    }
    ids
}
