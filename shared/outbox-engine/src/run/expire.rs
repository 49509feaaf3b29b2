//! Messages that are older than their destination's `max_age` become dead without being sent.
//!
//! Only the database decides that, by its own clock (`expire.sql`). The run has it check in two
//! places:
//!
//! - A destination's oldest messages are checked if a scan shows that they are too old. That reads
//!   no payload. It also finds the messages that no claim would reach, behind a pause, an open
//!   breaker or another message of their group.
//! - After a claim, the messages past their deadline are checked before the rest is queued.
//!
//! A message that expires in the queue is released with the rest of its group, and then found in
//! one of these places.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use outbox::Message;
use outbox_publish::Publish;
use outbox_store::Candidates;
use tokio::time::Instant;

use super::RunLoop;
use crate::context::NewClaim;
use crate::error::Error;
use crate::mark;
use crate::progress::RunProgress;
use crate::store::RelayStore;

/// Messages that one check reads, over all destinations. That takes about a tenth of a second.
const PER_CHECK: usize = 2_000;

/// Messages that a check reads for each destination, however many destinations there are.
const MIN_QUOTA: u16 = 10;

impl<P: Publish, S: RelayStore> RunLoop<'_, P, S> {
    /// Marks the oldest expired messages dead, in each destination that needs a check.
    pub(super) async fn expire_oldest(&mut self) -> Result<(), Error> {
        let all = self.sender.destinations.all.iter();
        let max_ages: Vec<_> = all
            .filter_map(|state| Some((state.settings.name.clone(), state.expiry.to_check?)))
            .collect();
        let quota = u16::try_from(PER_CHECK / max_ages.len()).unwrap_or(0).max(MIN_QUOTA);
        let started = Instant::now();
        let expired = self.expire(&max_ages, Candidates::Oldest(quota)).await?;
        let counts = count_by_destination(&expired);
        let now = Instant::now();
        for (name, _) in &max_ages {
            if counts.get(name.as_str()).is_none_or(|&n| n < quota.into()) {
                let index = self.sender.destinations.index(name);
                self.sender.destinations.all[index].expiry.on_check(now);
            }
        }
        self.pace.on_query(now);
        self.check_at = now + (now - started);
        Ok(())
    }

    /// Takes the expired messages out of a claim. After an error, the whole claim is released.
    pub(super) async fn without_expired(
        &mut self,
        mut new_claim: NewClaim,
    ) -> Result<NewClaim, Error> {
        let NewClaim { claim, expiry_times, .. } = &mut new_claim;
        let now = Instant::now();
        let late: Vec<_> =
            claim.messages.iter().filter(|message| expiry_times.has_passed(message, now)).collect();
        if late.is_empty() {
            return Ok(new_claim);
        }
        let ids: Vec<_> = late.iter().map(|message| message.id).collect();
        let max_age = |Message { destination, .. }: &Message| {
            Some((destination.clone(), self.context.destinations.get(destination)?.max_age?))
        };
        let max_ages: BTreeMap<_, _> = late.into_iter().filter_map(max_age).collect();
        let max_ages = Vec::from_iter(max_ages);
        let expired = match self.expire(&max_ages, Candidates::Claimed(claim.token, &ids)).await {
            Ok(expired) => expired,
            Err(error) => {
                self.sender.release(new_claim.claim);
                return Err(error);
            }
        };
        let dead: HashSet<i64> = expired.iter().map(|(id, _)| *id).collect();
        claim.messages.retain(|message| !dead.contains(&message.id));

        // A trial whose message has expired shows nothing. The next message may be tried at once.
        let mut unused = claim.probes.clone();
        unused.retain(|name| !claim.has_any_of(name));
        let until = self.sender.deadlines.finish_claims_until;
        let release = mark::release_trials(&self.context.store, claim.token, &unused, until);
        self.while_sending(release).await;
        Ok(new_claim)
    }

    /// Has the database check the candidates, and counts those that expired.
    async fn expire(
        &mut self,
        max_ages: &[(String, Duration)],
        candidates: Candidates<'_>,
    ) -> Result<Vec<(i64, String)>, Error> {
        let expired = self.query(self.context.store.expire(max_ages, candidates)).await?;
        for (name, n_expired) in count_by_destination(&expired) {
            let index = self.sender.destinations.index(name);
            let state = &mut self.sender.destinations.all[index];
            state.expiry.count(name, n_expired, Instant::now());
            state.groups.restart_search();
            self.sender.report.add_expired(name, n_expired);
            (self.context.observer)(RunProgress::Expired(n_expired));
            self.sender.needs_rescan = true;
            self.retries.on_success();
        }
        Ok(expired)
    }
}

fn count_by_destination(expired: &[(i64, String)]) -> BTreeMap<&str, u64> {
    let mut counts = BTreeMap::new();
    for (_, destination) in expired {
        *counts.entry(destination.as_str()).or_default() += 1;
    }
    counts
}
