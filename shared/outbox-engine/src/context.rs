//! The run's calls to the database, the broker and S3, each with its time limit. Marks are in
//! `mark.rs`.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use outbox::{
    Destination, Destinations, Entry, Failure, FailureClass, Mark, Outcome, RunPolicy, Scope,
};
use outbox_publish::Publish;
use outbox_store::{Claim, Terms, Wanted};
use tokio::time::Instant;
use uuid::Uuid;

use crate::deadlines::{RunDeadlines, within};
use crate::destination::{BusyGroups, ExpiryTimes, busy_groups};
use crate::error::Error;
use crate::progress::Observer;
use crate::retries::IsTransient;
use crate::store::{RelayStore, StoreResult};
use crate::{mark, span};

/// The clients and settings of a relay. No run changes them.
pub(crate) struct RelayContext<P, S> {
    pub(crate) store: S,
    pub(crate) publisher: P,
    pub(crate) destinations: Destinations,
    pub(crate) policy: RunPolicy,
    pub(crate) claimed_by: String,
    pub(crate) observer: Observer,
    /// Decides which database errors a lingering run retries without a limit. The host sets it
    /// through [`Relay::outlasting`](crate::Relay::outlasting).
    pub(crate) is_transient: Option<Box<IsTransient>>,
}

/// A claim that the sender has not queued yet, with what it needs to know about the messages.
pub(crate) struct NewClaim {
    pub(crate) claim: Claim,
    pub(crate) expiry_times: ExpiryTimes,
    /// The groups that probably have more messages than this claim got.
    pub(crate) busy: BusyGroups,
    /// The outbox's id, if any message has a large body.
    pub(crate) outbox: Option<Uuid>,
}

impl<P: Publish, S: RelayStore> RelayContext<P, S> {
    /// Leases messages. A breaker trial that got no message is released at once.
    pub(crate) async fn claim(
        &self,
        wanted: &Wanted,
        lost_claims: RangeInclusive<i32>,
        max_bytes: u64,
        deadlines: RunDeadlines,
    ) -> Result<NewClaim, Error> {
        let started = Instant::now();
        let terms = Terms {
            lease: self.policy.lease,
            claimed_by: &self.claimed_by,
            max_bytes,
            for_envelopes: self.destinations.any_needs_time(),
        };
        let claim =
            within(deadlines.finish_claims_until, self.store.claim(wanted, lost_claims, terms));
        let span = span::claim();
        let claim = span::traced(span.clone(), claim).await.map_err(Error::Claim)?;
        span::record_claim(&span, &claim);
        drop(span);
        let mut unused = claim.probes.clone();
        unused.retain(|name| !claim.has_any_of(name));
        mark::release_trials(&self.store, claim.token, &unused, deadlines.finish_claims_until)
            .await;

        let expiry_times =
            ExpiryTimes::for_claim(&claim.messages, &claim.ages, &self.destinations, started);
        let claim_deadlines = deadlines.for_claim(claim.leased_until.into());
        // An erasure finds large bodies by the recorded locations, so none is uploaded before its
        // location is recorded.
        match within(Some(claim_deadlines.response), Box::pin(self.record_places(&claim))).await {
            Ok(outbox) => {
                let busy = busy_groups(wanted, &claim);
                Ok(NewClaim { claim, expiry_times, busy, outbox })
            }
            Err(error) => {
                let marks =
                    claim.messages.iter().map(|message| (message.id, Mark::Released)).collect();
                Box::pin(mark::write(&self.store, claim.token, marks, claim_deadlines)).await;
                Err(Error::Claim(error))
            }
        }
    }

    /// Records where the claim's large bodies will go, and returns the id for their keys. Nothing
    /// is remembered for the next claim, because the outbox may be restored or replaced at any
    /// time.
    async fn record_places(&self, claim: &Claim) -> StoreResult<Option<Uuid>> {
        let mut recorded = BTreeSet::new();
        let mut outbox = None;
        for message in &claim.messages {
            if let Some(to) = self.destinations.get(&message.destination)
                && let Some(claim_check) = &to.claim_check
                && !recorded.contains(&message.destination)
                && Entry::needs_upload(message, to)
            {
                outbox = Some(self.store.record_bodies(&claim_check.location.to_string()).await?);
                recorded.insert(&message.destination);
            }
        }
        Ok(outbox)
    }

    /// Sends one request and returns one outcome per entry.
    ///
    /// If the response is lost or late, the outcome is `Unknown`. [`outbox::decide`] then retries the
    /// message with the same id, so a consumer may get it twice.
    pub(crate) async fn send(
        &self,
        destination: &Destination,
        entries: &[Entry],
        until: Instant,
    ) -> Vec<Outcome> {
        let response = self.publisher.publish(destination, entries);
        let mut outcomes = tokio::time::timeout_at(until, response).await.unwrap_or_default();
        // After a timeout there are no outcomes, so every entry gets this one.
        outcomes.resize_with(entries.len(), || {
            Outcome::Failed(Failure {
                class: FailureClass::Unknown,
                scope: Scope::Request,
                code: "timeout".to_owned(),
                detail: "no answer before the end of the lease or of the run".to_owned(),
            })
        });
        outcomes
    }

    /// Moves an entry's large body to S3. Returns `None` if time runs out; S3 may have the object
    /// all the same.
    pub(crate) async fn upload(
        &self,
        destination: &Destination,
        entry: &mut Entry,
        until: Instant,
    ) -> Option<Result<(), Failure>> {
        let upload = destination.claim_check.as_ref().zip(entry.to_store.take());
        let (claim_check, body) =
            upload.expect("only a claim check gives an entry a body to store");
        tokio::time::timeout_at(until, self.publisher.store(claim_check, *body)).await.ok()
    }
}
