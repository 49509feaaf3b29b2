//! What one tenant's outbox should hold. It shares no code with the product, and knows nothing of
//! ids or keys.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The folder of the bucket that has each tenant's archive.
pub(super) const ARCHIVE: &str = "archive";

#[derive(Clone, Default)]
pub(super) struct Model {
    /// The messages in the table, without the erased ones.
    pub(super) rows: Vec<(Message, Status)>,
    pub(super) stored: Vec<Stored>,
    pub(super) is_paused: bool,
    pub(super) origin: Origin,
    /// Its tables have been restored, so its earlier S3 locations are unconfirmed.
    pub(super) was_restored: bool,
    /// Numbers the message ids, so that all tenants use the same ones.
    pub(super) n_enqueued: u128,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    #[default]
    New,
    Clone,
    /// Its original may have been renamed or deleted, so it can't know that it is a clone.
    Orphan,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// Its payload, a header and its trace state have the text `secret-NUMBER-`.
    pub(super) secret: u32,
    pub(super) group: &'static str,
    pub(super) correlation_id: &'static str,
    pub(super) kind: Kind,
    pub(super) is_replayed: bool,
    /// The [`name_number`] of the source that sent it.
    pub(super) sent_as: Option<u64>,
}

/// Stands for a source's name, so that a message can be copied.
pub(super) fn name_number(name: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(name)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Small,
    Large,
    /// Large too, so it leaves a body in S3 before the queue refuses it.
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Pending,
    Dispatched,
    Dead,
}

/// A body or an archived line, in the folder `PLACE/NAME`.
#[derive(Clone)]
pub(super) struct Stored {
    pub(super) place: &'static str,
    pub(super) name: String,
    pub(super) message: Message,
}

impl Message {
    /// Whether this is its group or its correlation id.
    pub(super) fn has(&self, key: &str) -> bool {
        self.group == key || self.correlation_id == key
    }
}

impl Model {
    /// A copy of the database has the rows, and owns none of the objects.
    pub(super) fn copied(&self) -> Self {
        let origin = self.origin.max(Origin::Clone);
        Self { stored: Vec::new(), origin, was_restored: false, ..self.clone() }
    }

    pub(super) fn with_status(&self, status: Status) -> Vec<Message> {
        self.rows.iter().filter(|row| row.1 == status).map(|row| row.0).collect()
    }

    pub(super) fn archived(&self) -> impl Iterator<Item = &Stored> {
        self.stored.iter().filter(|it| it.place == ARCHIVE)
    }

    pub(super) fn secrets_in_table(&self) -> BTreeSet<u32> {
        self.rows.iter().map(|(message, _)| message.secret).collect()
    }

    /// Returns the secrets that reach the queue, sorted.
    pub(super) fn relay(&mut self, place: &'static str, name: &str) -> Vec<u32> {
        let mut sent = Vec::new();
        for (message, status) in &mut self.rows {
            if self.is_paused || *status != Status::Pending {
                continue;
            }
            if message.kind != Kind::Small {
                self.stored.push(Stored { place, name: name.to_owned(), message: *message });
            }
            if message.kind == Kind::Refused {
                *status = Status::Dead;
            } else {
                *status = Status::Dispatched;
                message.sent_as = Some(name_number(name));
                sent.push(message.secret);
            }
        }
        sent.sort_unstable();
        sent
    }

    pub(super) fn purge(&mut self, name: &str) {
        for message in self.with_status(Status::Dispatched) {
            self.stored.push(Stored { place: ARCHIVE, name: name.to_owned(), message });
        }
        self.delete(Status::Dispatched);
    }

    pub(super) fn delete(&mut self, status: Status) {
        self.rows.retain(|row| row.1 != status);
    }

    pub(super) fn replay(&mut self, messages: Vec<Message>) {
        for original in messages.into_iter().filter(|it| !it.is_replayed) {
            self.rows.push((Message { is_replayed: true, ..original }, Status::Pending));
        }
    }

    pub(super) fn erase(&mut self, key: &str) {
        self.rows.retain(|(message, _)| !message.has(key));
        self.stored.retain(|it| !it.message.has(key));
    }
}
