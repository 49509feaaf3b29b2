//! The phase for suspects: messages that lost two or more claims in a row, and so may have killed their relays.
//!
//! Attempts rise at the claim, so a message that kills the process reaches the cap. So would the hundreds claimed with
//! it. Suspects are therefore sent while nothing else is in flight, in ever smaller batches, and finally alone. Only a
//! message that was alone when its relay died can become dead this way ([`outbox::Packer::of_claim`]).

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use outbox_publish::Publish;
use outbox_store::{Claim, Wanted};

use super::Run;
use crate::batch_size::even_parts;
use crate::cutoff::within;
use crate::error::Error;

/// Lost claims in a row, and how many such messages are sent together.
pub(crate) const LEVELS: [(RangeInclusive<i32>, u32); 3] =
    [(LOST_TO_BE_ALONE..=i32::MAX, 1), (3..=3, 7), (2..=2, 50)];

const LOST_TO_BE_ALONE: i32 = 4;

pub(super) const CHECK_EVERY: Duration = Duration::from_secs(5);

/// How long suspects wait for other messages to finish. After that they are released, and the run goes on.
const IDLE_WITHIN: Duration = Duration::from_secs(1);

impl<P: Publish> Run<'_, P> {
    /// Claims one batch of suspects, and sends it once the sender is idle.
    pub(super) async fn send_suspects(&mut self) -> Result<(), Error> {
        let claim = self.claim_suspects().await;
        let started = Instant::now();
        self.suspects_at = started + CHECK_EVERY;
        self.may_have_suspects |= !matches!(claim, Ok(None));
        let Some(claim) = claim? else { return Ok(()) };
        self.sender.finish(Some(started + IDLE_WITHIN)).await;
        if !self.sender.is_idle() || self.is_over() {
            self.sender.release(claim);
            return Ok(());
        }
        if let [suspect] = &claim.messages[..]
            && suspect.lost_claims >= LOST_TO_BE_ALONE
        {
            // The row says that it was sent alone. If this relay dies, the next one knows the cause.
            let (id, until) = (suspect.id, self.times.cutoff(claim.leased_until).mark);
            tracing::warn!(outbox.message.id = id, "sending a message alone after lost claims");
            let noted = within(Some(until), self.calls.store.isolate(claim.token, id)).await;
            noted.map_err(|source| Error::Mark { n_messages: 1, source })?;
        }
        self.sender.enqueue(claim);
        self.sender.finish(None).await;
        // While suspects are left, other messages get most of the time.
        self.suspects_at = Instant::now() + CHECK_EVERY.min(started.elapsed() * 4);
        Ok(())
    }

    /// Claims suspects of the worst level that has any: first those with a group, then those without.
    async fn claim_suspects(&mut self) -> Result<Option<Claim>, Error> {
        let all = &self.sender.destinations.all;
        let indexes: Vec<usize> = (0..all.len()).filter(|&it| all[it].has_suspects()).collect();
        let tries = LEVELS.map(|level| [(level.clone(), true), (level, false)]).concat();
        for ((lost, most), in_groups) in tries {
            let most = self.calls.policy.batch_size.clamp(1, most);
            for some in indexes.chunks(most as usize) {
                let (all, mut wanted) = (&mut self.sender.destinations.all, Wanted::default());
                for (&index, share) in some.iter().zip(even_parts(most, some.len())) {
                    all[index].ask_suspects(in_groups.then_some(&lost), share, &mut wanted);
                }
                if !wanted.is_empty() && !self.is_over() {
                    let claim = self.lease(&wanted, lost.clone()).await?;
                    if !claim.messages.is_empty() {
                        return Ok(Some(claim));
                    }
                }
            }
        }
        Ok(None)
    }
}
