//! A batch: the messages of one claim for one destination, checked and ready to be packed into
//! requests.

use std::collections::HashMap;
use std::time::Duration;

use outbox::{ClaimToken, Destination, Entry, Mark, Message, Packer, RunPolicy};
use tokio::time::Instant;
use uuid::Uuid;

use super::{ExpiryTimes, RunBreaker};
use crate::deadlines::ClaimDeadlines;
use crate::logs;
use crate::room::Amount;

/// A message whose body was stored has this long to be sent, even if its turn is over. Otherwise a
/// slow upload would be repeated forever.
const AFTER_UPLOAD: Duration = Duration::from_secs(1);

/// The messages of one claim for one destination.
pub(crate) struct Batch {
    pub(crate) token: ClaimToken,
    pub(crate) deadlines: ClaimDeadlines,
    /// No request starts after this.
    send_until: Instant,
    /// Hands out requests, and keeps each group in order.
    pub(crate) packer: Packer,
    pub(crate) expiry_times: ExpiryTimes,
    /// Requests and uploads in flight.
    pub(crate) n_calls: usize,
    /// The entries in the packer and in those calls.
    held: Amount,
    /// In one pass, a batch sends the entries that were ready at its start. Then the next batch
    /// goes.
    n_left_in_pass: usize,
    has_made_pass: bool,
    /// Whether it is an open breaker's trial, and no response has yet shown the destination to be
    /// up or down.
    pub(crate) is_trial: bool,
    /// The time since the first failure, for each message that has failed before.
    pub(crate) failing_for: HashMap<i64, Duration>,
    /// The entries of requests that one bad message may have failed, each with its mark for a
    /// retry. They are sent alone instead, if the destination is known to work before this batch
    /// ends. They wait for the batch's other requests, because a refusal is often quicker than a
    /// success.
    pub(crate) failed_together: Vec<(Entry, Mark)>,
    pub(crate) has_groups: bool,
    /// Groups to claim again without searching for them.
    pub(crate) busy_groups: Vec<String>,
}

impl Batch {
    /// Takes messages in order of their ids. Also returns the marks of those that can't be sent.
    pub(crate) fn new(
        messages: Vec<Message>,
        destination: &Destination,
        outbox: Option<Uuid>,
        policy: &RunPolicy,
        token: ClaimToken,
        deadlines: ClaimDeadlines,
        expiry_times: &ExpiryTimes,
    ) -> (Self, Vec<(i64, Mark)>) {
        let expiry_times = expiry_times.only(&messages);
        let has_groups = messages.iter().any(|message| message.message_group.is_some());

        let mut marks = Vec::new();
        let packer = Packer::of_claim(
            messages,
            destination,
            outbox,
            policy.max_attempts,
            |message, mark| {
                logs::failure(message, &mark);
                marks.push((message.id, mark));
            },
        );

        let batch = Self {
            token,
            deadlines,
            send_until: deadlines.send,
            held: Amount::from_entries(packer.sendable().chain(packer.behind())),
            packer,
            expiry_times,
            n_calls: 0,
            n_left_in_pass: 0,
            has_made_pass: false,
            is_trial: false,
            failing_for: HashMap::new(),
            failed_together: Vec::new(),
            has_groups,
            busy_groups: Vec::new(),
        };
        (batch, marks)
    }

    /// Holds back the messages that have expired by now, and returns the packer.
    pub(crate) fn packer_at(&mut self, now: Instant) -> &mut Packer {
        self.expiry_times.enforce(&mut self.packer, now);
        &mut self.packer
    }

    /// Takes the entries of the next request, and counts it as in flight.
    pub(crate) fn next_request(&mut self, now: Instant) -> Option<Vec<Entry>> {
        let n_ready = self.packer_at(now).n_ready();
        let entries = self.packer.next_request()?;
        if self.is_between_passes() {
            self.n_left_in_pass = n_ready;
        }
        self.n_left_in_pass = self.n_left_in_pass.saturating_sub(n_ready - self.packer.n_ready());
        self.has_made_pass |= self.is_between_passes();
        self.n_calls += 1;
        Some(entries)
    }

    /// Whether every entry that was ready at the start of the last pass has had its request.
    pub(crate) fn is_between_passes(&self) -> bool {
        self.n_left_in_pass == 0
    }

    /// Whether messages that were sendable at its claim still wait for a request.
    pub(crate) fn is_in_first_pass(&self) -> bool {
        !self.has_made_pass && self.packer.is_ready()
    }

    /// Ends a request or an upload that carried this much.
    pub(crate) fn end_call(&mut self, carried: Amount) {
        self.n_calls -= 1;
        self.held = self.held - carried;
    }

    /// Removes the entries that stay unsent after a failure or an expiry in their group.
    pub(crate) fn take_stopped(&mut self) -> Vec<Entry> {
        let stopped = self.packer.take_stopped();
        self.held = self.held - Amount::from_entries(&stopped);
        stopped
    }

    /// Gives each entry of `failed_together` a request of its own, in place of its retry.
    pub(crate) fn resend_alone(&mut self) {
        let entries: Vec<Entry> = self.failed_together.drain(..).map(|(entry, _)| entry).collect();
        self.held = self.held + Amount::from_entries(&entries);
        self.packer.resend_alone(entries);
    }

    /// Returns the marks of these entries, and lets a group go on only if its entries were accepted.
    pub(crate) fn settle(&mut self, entries: Vec<(Entry, Mark)>) -> Vec<(i64, Mark)> {
        let mut marks = Vec::with_capacity(entries.len());
        for (Entry { message, .. }, mark) in entries {
            match (&message.message_group, &mark) {
                (Some(group), Mark::Dispatched { .. }) => self.packer.accepted(group),
                (Some(group), _) => self.packer.stopped(group),
                (None, _) => {}
            }
            logs::failure(&message, &mark);
            marks.push((message.id, mark));
        }
        marks
    }

    /// Takes back an entry whose body is now in S3, and makes it ready to send.
    pub(crate) fn on_upload(&mut self, entry: Entry, now: Instant) {
        self.held = self.held + Amount::from_entry(&entry);
        self.send_until = self.send_until.max(self.deadlines.upload.min(now + AFTER_UPLOAD));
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
        now < self.send_until && self.passes(breaker)
    }

    pub(crate) fn may_upload(&self, breaker: &RunBreaker, now: Instant) -> bool {
        now < self.deadlines.send && self.passes(breaker)
    }

    /// Whether the breaker lets this batch through.
    fn passes(&self, breaker: &RunBreaker) -> bool {
        if self.is_trial { breaker.allows_trial() } else { breaker.allows_requests() }
    }

    /// What its entries take of the run's room.
    pub(crate) fn held(&self) -> Amount {
        self.held
    }

    /// The part of [`Batch::held`] that doesn't wait behind an earlier message of its group.
    pub(crate) fn sendable(&self) -> Amount {
        self.held - Amount::from_entries(self.packer.behind())
    }
}
