//! A batch: the messages of one claim for one destination, checked and ready to be packed into requests.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use outbox::{ClaimToken, Destination, Entry, EntryContext, Mark, Message, Packer, RunPolicy};
use tokio::time::Instant;

use super::{Deadlines, RunBreaker};
use crate::cutoff::Cutoff;
use crate::logs;

/// A group that fills this fraction of a claim probably has more messages.
const BUSY_GROUP_FRACTION: u32 = 32;

/// A message whose body was stored has this long to be sent, even if its turn is over. Otherwise a slow upload would be repeated forever.
const AFTER_UPLOAD: Duration = Duration::from_secs(1);

pub(crate) struct Batch {
    pub(crate) token: ClaimToken,
    pub(crate) cutoff: Cutoff,
    /// No request starts after this.
    send_until: Instant,
    /// Hands out requests, and keeps each group in order.
    pub(crate) packer: Packer,
    pub(crate) deadlines: Deadlines,
    /// Requests and uploads in flight.
    pub(crate) n_calls: usize,
    pub(crate) n_bytes: u64,
    /// Whether it probes an open breaker and has no result yet.
    pub(crate) is_probe: bool,
    /// Groups to claim again without searching for them. `None` if no message has a group.
    pub(crate) busy_groups: Option<Vec<String>>,
}

impl Batch {
    /// Takes messages in order of their ids. Also returns the marks of those that can't be sent.
    pub(crate) fn new(
        context: EntryContext<'_>,
        messages: Vec<Message>,
        destination: &Arc<Destination>,
        policy: &RunPolicy,
        token: ClaimToken,
        cutoff: Cutoff,
        deadlines: &Deadlines,
    ) -> (Self, Vec<(i64, Mark)>) {
        let deadlines = deadlines.only(&messages);
        let n_bytes = messages.iter().map(|it| (it.payload.len() + it.headers.len()) as u64).sum();
        let busy_groups = busy_groups(&messages, policy.batch_size / BUSY_GROUP_FRACTION);
        let mut marks = Vec::new();
        let packer = Packer::of_claim_from(
            context,
            messages,
            destination,
            policy.max_attempts,
            |it, mark| {
                logs::failure(it, &mark);
                marks.push((it.id, mark));
            },
        );
        let batch = Self {
            token,
            cutoff,
            send_until: cutoff.send,
            packer,
            deadlines,
            n_calls: 0,
            n_bytes,
            is_probe: false,
            busy_groups,
        };
        (batch, marks)
    }

    /// The packer, without the messages that have expired by now.
    pub(crate) fn packer_at(&mut self, now: Instant) -> &mut Packer {
        self.deadlines.enforce(&mut self.packer, now);
        &mut self.packer
    }

    pub(crate) fn stored(&mut self, entry: Entry, now: Instant) {
        self.send_until = self.send_until.max(self.cutoff.upload.min(now + AFTER_UPLOAD));
        self.packer.stored(entry);
    }

    /// Whether it has a request or an upload that may still start.
    pub(crate) fn goes_on(&self, breaker: &RunBreaker, now: Instant) -> bool {
        if self.packer.is_ready() {
            self.may_send(breaker, now)
        } else {
            self.packer.has_next() && self.may_upload(breaker, now)
        }
    }

    pub(crate) fn may_send(&self, breaker: &RunBreaker, now: Instant) -> bool {
        now < self.send_until && breaker.allows(self.is_probe)
    }

    pub(crate) fn may_upload(&self, breaker: &RunBreaker, now: Instant) -> bool {
        now < self.cutoff.send && breaker.allows(self.is_probe)
    }
}

fn busy_groups(messages: &[Message], more_than: u32) -> Option<Vec<String>> {
    let mut counts: HashMap<&String, u32> = HashMap::new();
    for group in messages.iter().filter_map(|message| message.message_group.as_ref()) {
        *counts.entry(group).or_default() += 1;
    }
    let busy = counts.iter().filter(|(_, n)| **n > more_than.max(1));
    (!counts.is_empty()).then(|| busy.map(|(&group, _)| group.clone()).collect())
}
