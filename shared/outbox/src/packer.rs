//! Packs claimed messages into requests, and keeps each message group in order on the wire.
//!
//! A group has one request in flight at a time, and goes on when all its messages in that request
//! are accepted. After a failure, the rest of the group stays unsent. The database's half of the
//! order is `claim_groups.sql`.
//!
//! SQS may accept an entry of a request after refusing an earlier one. So a request carries one
//! message per group, unless [`Packer::batch_groups`] allows more.

use std::collections::{HashMap, HashSet, VecDeque};

use uuid::Uuid;

use crate::defect::Defect;
use crate::destination::Destination;
use crate::entry::{Entry, Rejected};
use crate::limits::MAX_ENTRIES;
use crate::message::Message;
use crate::outcome::Mark;

/// The entries of one claim for one destination, handed out request by request.
#[derive(Debug)]
pub struct Packer {
    max_bytes: usize,
    batches_groups: bool,
    /// Messages without a group, and the first message of each group that may go on.
    ready: VecDeque<Entry>,
    /// Entries whose bodies must be stored in S3 before they are ready.
    to_upload: VecDeque<Entry>,
    /// How many of those are being uploaded.
    n_uploading: usize,
    groups: HashMap<String, Group>,
    stopped: Vec<Entry>,
    max_entries: usize,
    /// The messages of a failed request that was split. Each gets a request of its own, and can't
    /// die of that. [`Message::was_alone`] is about something else: a suspect of a crash.
    split_ids: HashSet<i64>,
}

/// A group whose first message is ready, on its way to S3 or in flight.
#[derive(Debug, Default)]
struct Group {
    /// Its later messages.
    behind: VecDeque<Entry>,
    /// How many of its messages were put into a request and are not accepted yet.
    n_unaccepted: usize,
}

/// A request that is being filled.
struct OpenRequest<'a> {
    entries: Vec<Entry>,
    max_entries: usize,
    bytes_left: usize,
    split_ids: &'a HashSet<i64>,
}

impl OpenRequest<'_> {
    fn has_room_for(&self, entry: &Entry) -> bool {
        // The first entry always fits, because preparing it has checked its size.
        let Some(first) = self.entries.first() else { return true };
        self.entries.len() < self.max_entries
            && entry.bytes <= self.bytes_left
            && !self.split_ids.contains(&first.message.id)
            && !self.split_ids.contains(&entry.message.id)
    }

    fn push(&mut self, entry: Entry) {
        self.bytes_left = self.bytes_left.saturating_sub(entry.bytes);
        self.entries.push(entry);
    }
}

impl Group {
    /// Adds the group's next messages to the request. It stops at one that does not fit, or whose
    /// body must go to S3 first.
    fn fill(&mut self, request: &mut OpenRequest<'_>) {
        while let Some(next) =
            self.behind.pop_front_if(|next| next.to_store.is_none() && request.has_room_for(next))
        {
            self.n_unaccepted += 1;
            request.push(next);
        }
    }
}

impl Packer {
    /// Takes the claimed messages of one destination in order of their ids. Those that can't be
    /// sent go to `unsendable` with their mark: a message with a defect is dead, and the rest of
    /// its group is released. `outbox` is the outbox's id, for the keys of large bodies.
    pub fn of_claim(
        messages: Vec<Message>,
        destination: &Destination,
        outbox: Option<Uuid>,
        max_attempts: u32,
        mut unsendable: impl FnMut(&Message, Mark),
    ) -> Self {
        let mut entries = Vec::with_capacity(messages.len());
        let mut stopped = HashSet::new();
        for message in messages {
            if message.message_group.as_ref().is_some_and(|group| stopped.contains(group)) {
                unsendable(&message, Mark::Released);
                continue;
            }

            match prepare(message, destination, outbox, max_attempts) {
                Ok(entry) => entries.push(entry),
                Err(rejected) => {
                    let Rejected { message, defect } = *rejected;
                    unsendable(&message, Mark::of_defect(&defect, destination.on_dead));
                    if destination.ordered_groups {
                        stopped.extend(message.message_group);
                    }
                }
            }
        }

        let max_entries = destination.target.max_entries();
        Self { max_entries, ..Self::new(destination.max_bytes, first_tries_first(entries)) }
    }

    /// Takes the entries of one destination in order of their ids; a request has at most ten, and
    /// `max_bytes`.
    pub fn new(max_bytes: usize, entries: impl IntoIterator<Item = Entry>) -> Self {
        let mut packer = Self {
            max_bytes,
            batches_groups: false,
            ready: VecDeque::new(),
            to_upload: VecDeque::new(),
            n_uploading: 0,
            groups: HashMap::new(),
            stopped: Vec::new(),
            max_entries: MAX_ENTRIES,
            split_ids: HashSet::new(),
        };
        for entry in entries {
            packer.add(entry);
        }
        packer
    }

    /// Lets a request carry several messages of one group, in order of their ids. If one of them
    /// fails, the later ones may overtake it. [`Destination::batches_groups`] says which
    /// destinations allow that.
    pub fn batch_groups(&mut self) {
        self.batches_groups = true;
    }

    fn add(&mut self, entry: Entry) {
        let Some(name) = &entry.message.message_group else {
            return self.queue(entry);
        };
        if let Some(group) = self.groups.get_mut(name) {
            group.behind.push_back(entry);
        } else {
            self.groups.insert(name.clone(), Group::default());
            self.queue(entry);
        }
    }

    fn queue(&mut self, entry: Entry) {
        let queue = if entry.to_store.is_some() { &mut self.to_upload } else { &mut self.ready };
        queue.push_back(entry);
    }

    /// The next entry whose body must be uploaded to S3. Ready entries don't wait for it.
    pub fn next_to_store(&mut self) -> Option<Entry> {
        let entry = self.to_upload.pop_front()?;
        self.n_uploading += 1;
        Some(entry)
    }

    /// Takes back an entry whose body is uploaded, and makes it ready.
    pub fn stored(&mut self, entry: Entry) {
        self.n_uploading -= 1;
        self.ready.push_back(entry);
    }

    /// Reports a failed upload. The rest of that entry's group stays unsent.
    pub fn not_stored(&mut self, group: Option<&str>) {
        self.n_uploading -= 1;
        if let Some(group) = group {
            self.stopped(group);
        }
    }

    /// Whether a request or a body to store can be handed out now.
    pub fn has_next(&self) -> bool {
        self.is_ready() || !self.to_upload.is_empty()
    }

    /// Whether a request is ready.
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// How many messages may still be handed out. Stopped groups don't count. While any upload is
    /// pending, the later messages of groups don't count either.
    pub fn n_waiting(&self) -> usize {
        let is_uploading = self.n_uploading > 0 || !self.to_upload.is_empty();
        let behind = self.groups.values().map(|group| group.behind.len()).sum::<usize>();
        self.ready.len() + if is_uploading { 0 } else { behind }
    }

    /// How many entries could go into a request now, not counting the later messages of groups.
    pub fn n_ready(&self) -> usize {
        self.ready.len()
    }

    /// The entries that wait only for a request or an upload.
    pub fn sendable(&self) -> impl Iterator<Item = &Entry> {
        self.ready.iter().chain(&self.to_upload)
    }

    /// The entries that wait for an earlier message of their group.
    pub fn behind(&self) -> impl Iterator<Item = &Entry> {
        self.groups.values().flat_map(|group| &group.behind)
    }

    /// Removes the entries that will never be handed out, so that they can be released early.
    pub fn take_stopped(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.stopped)
    }

    /// The next request: as many entries as the limits allow, all of different groups unless groups
    /// are batched. `None` while nothing is ready, which may change when an entry in flight is
    /// accepted.
    pub fn next_request(&mut self) -> Option<Vec<Entry>> {
        let mut request = OpenRequest {
            entries: Vec::with_capacity(self.ready.len().min(self.max_entries)),
            max_entries: self.max_entries,
            bytes_left: self.max_bytes,
            split_ids: &self.split_ids,
        };
        while let Some(entry) = self.ready.pop_front_if(|entry| request.has_room_for(entry)) {
            let name = entry.message.message_group.as_ref();
            let group = name.and_then(|name| self.groups.get_mut(name));
            request.push(entry);
            if let Some(group) = group {
                group.n_unaccepted = 1;
                if self.batches_groups {
                    group.fill(&mut request);
                }
            }
        }
        (!request.entries.is_empty()).then_some(request.entries)
    }

    /// Reports that an entry of this group was accepted. After the last one of its request, the
    /// group's next message is ready.
    pub fn accepted(&mut self, group: &str) {
        let Some(group) = self.groups.get_mut(group) else { return };
        group.n_unaccepted = group.n_unaccepted.saturating_sub(1);
        if group.n_unaccepted == 0
            && let Some(next) = group.behind.pop_front()
        {
            self.queue(next);
        }
    }

    /// Reports that an entry of this group was not accepted. The rest of the group stays unsent,
    /// even after a permanent failure. If another relay has taken over the claim, the dead mark is
    /// ignored and the message is sent again. The later messages would then have overtaken it.
    pub fn stopped(&mut self, group: &str) {
        if let Some(group) = self.groups.get_mut(group) {
            self.stopped.extend(group.behind.drain(..));
        }
    }

    /// Takes back the entries of a failed request, and hands each out again in a request of its
    /// own. Call it instead of [`Packer::stopped`]. Groups keep their order.
    pub fn resend_alone(&mut self, entries: Vec<Entry>) {
        self.split_ids.extend(entries.iter().map(|entry| entry.message.id));
        let names = entries.iter().filter_map(|entry| entry.message.message_group.as_ref());
        let groups = names.filter_map(|name| self.groups.remove(name));
        let later: Vec<Entry> = groups.flat_map(|group| group.behind).collect();
        for entry in entries.into_iter().chain(later) {
            self.add(entry);
        }
    }

    /// Whether [`Packer::resend_alone`] has taken that entry back.
    pub fn is_alone(&self, entry: &Entry) -> bool {
        self.split_ids.contains(&entry.message.id)
    }

    /// Keeps these messages out of all later requests, and with each the rest of its group. They
    /// stay unsent.
    pub fn hold_back(&mut self, is_held: impl Fn(&Message) -> bool) {
        for group in self.groups.values_mut() {
            if let Some(first) = group.behind.iter().position(|entry| is_held(&entry.message)) {
                self.stopped.extend(group.behind.drain(first..));
            }
        }
        for queue in [&mut self.ready, &mut self.to_upload] {
            while let Some(entry) = take_first(queue, &is_held) {
                let name = entry.message.message_group.as_ref();
                if let Some(group) = name.and_then(|name| self.groups.get_mut(name)) {
                    self.stopped.extend(group.behind.drain(..));
                }
                self.stopped.push(entry);
            }
        }
    }

    /// Everything that was never handed out.
    pub fn into_unsent(self) -> impl Iterator<Item = Entry> {
        let ready = self.ready.into_iter().chain(self.to_upload);
        let behind = self.groups.into_values().flat_map(|group| group.behind);
        ready.chain(behind).chain(self.stopped)
    }
}

fn take_first(queue: &mut VecDeque<Entry>, test: impl Fn(&Message) -> bool) -> Option<Entry> {
    queue.remove(queue.iter().position(|entry| test(&entry.message))?)
}

fn prepare(
    message: Message,
    destination: &Destination,
    outbox: Option<Uuid>,
    max_attempts: u32,
) -> Result<Entry, Box<Rejected>> {
    // A message that kills its relays arrives here over the cap. Only one that was isolated as
    // a suspect is known to be the cause.
    if message.was_alone && i64::from(message.attempts) > i64::from(max_attempts) {
        let defect = Defect::NoOutcome { attempts: message.attempts, max_attempts };
        return Err(Box::new(Rejected { message, defect }));
    }
    Entry::prepare(message, destination, outbox)
}

/// Puts retries last. They then meet a destination that is known to work, so their own failures count
/// against them. A group moves as a whole, by its first message.
fn first_tries_first(entries: Vec<Entry>) -> impl Iterator<Item = Entry> {
    let mut groups: HashMap<String, bool> = HashMap::new();
    let has_failed = |entry: &Entry| match &entry.message.message_group {
        None => entry.message.has_failed,
        Some(group) => *groups.entry(group.clone()).or_insert(entry.message.has_failed),
    };
    let (again, first): (Vec<_>, Vec<_>) = entries.into_iter().partition(has_failed);
    first.into_iter().chain(again)
}

#[cfg(test)]
mod tests;
