//! The history that a campaign records, as tab-separated files. All times are microseconds since
//! 1970 on the machine's clock, which Postgres and the endpoint share. A relay's own clock may be
//! shifted.
//!
//! Sources may use the same message ids and destinations, so with sources both are written as
//! `SOURCE:NAME`. The endpoint takes the source from the payload.

mod read;
mod trials;

use std::collections::HashMap;

pub use read::{Fields, read};
pub use trials::{HealthCheck, Listing, Span, Switchover};

/// Splits a message id or a destination's name into its source and the rest. A single outbox has no
/// source.
pub fn split_source(name: &str) -> (&str, &str) {
    name.split_once(':').unwrap_or(("", name))
}

/// How a producer's transaction ended, as far as the producer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// Its COMMIT succeeded.
    Committed,
    /// It was rolled back, or its connection ended before the COMMIT was sent.
    RolledBack,
    /// A fault aborted it, perhaps before it had enqueued anything.
    BrokenOff,
    /// The connection ended between COMMIT and its response. The business row shows the outcome.
    Unknown,
}

/// A producer's transaction. `transactions.tsv`: number, outcome, end time.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// How it ended.
    pub ended: Ended,
    /// When its end was known.
    pub ended_at: i64,
}

/// A message that a producer enqueued, whether or not it was committed. `messages.tsv`: its fields
/// in their order.
#[derive(Clone, Debug)]
pub struct Message {
    /// Its message id.
    pub message_id: String,
    /// The number of its transaction.
    pub transaction: u64,
    /// Its position among the messages of the transaction.
    pub place: u32,
    /// The moment before it was inserted.
    pub enqueued_at: i64,
    /// The name of its destination.
    pub destination: String,
    /// Its message group, or empty.
    pub group: String,
    /// Its transaction's place in the order of its group, where the producer locked the aggregate's
    /// row.
    pub sequence: Option<u64>,
    /// Whether the endpoint rejects it until the operator redrives it.
    pub is_poison: bool,
    /// Digest of everything that must arrive: body and attributes.
    pub digest: String,
}

/// A result of `outbox.cancel`. `cancels.tsv`: message id, transaction, outcome.
#[derive(Clone, Debug)]
pub struct Cancel {
    /// The message that was to be cancelled.
    pub message_id: String,
    /// The number of its transaction. It has a booking if it committed.
    pub transaction: u64,
    /// What the function returned.
    pub outcome: CancelOutcome,
}

/// What `outbox.cancel` returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CancelOutcome {
    /// It deleted the message.
    Cancelled,
    /// A relay has claimed the message.
    TooLate,
    /// The message was gone.
    NotFound,
}

/// A replay that exited with 0. `replays.tsv`: its fields in their order.
#[derive(Clone, Debug)]
pub struct Replay {
    /// When it had ended.
    pub until: i64,
    /// The ids of the selected messages that were dispatched before it started.
    pub originals: Vec<String>,
}

/// A row that a replay inserted, as a trigger saw it. `replayed.tsv`: its fields in their order.
#[derive(Clone, Debug)]
pub struct ReplayedRow {
    /// When the replay's step began.
    pub at: i64,
    /// Its new message id.
    pub message_id: String,
    /// The transaction that its payload names.
    pub transaction: u64,
    /// The place that its payload names.
    pub place: u32,
}

/// A run of `outbox erase`. `erasures.tsv`: its fields in their order.
#[derive(Clone, Debug)]
pub struct Erasure {
    /// The group or correlation id, with its source in front.
    pub selector: String,
    /// When it started.
    pub from: i64,
    /// When it had ended.
    pub until: i64,
    /// Whether it exited with 0.
    pub is_done: bool,
}

impl Erasure {
    /// Whether it applies to a producer's message, whose correlation id is `transaction-NUMBER`.
    pub fn selects(&self, message: &Message) -> bool {
        let (source, selector) = split_source(&self.selector);
        let transaction = selector.strip_prefix("transaction-").and_then(|it| it.parse().ok());
        (selector == message.group || transaction == Some(message.transaction))
            && source == split_source(&message.message_id).0
    }
}

/// An entry that the endpoint accepted. `receipts.tsv`, in order of acceptance: its fields in their
/// order.
#[derive(Clone, Debug)]
pub struct Receipt {
    /// When it was accepted.
    pub at: i64,
    /// The attribute `message_id`.
    pub message_id: String,
    /// The last part of the queue's URL or the topic's ARN.
    pub target: String,
    /// `MessageGroupId`, or empty.
    pub group_id: String,
    /// `MessageDeduplicationId`, or empty.
    pub deduplication_id: String,
    /// Digest of what arrived.
    pub digest: String,
    /// The relay that sent it. Empty on `LocalStack`.
    pub sender: String,
    /// The id that the endpoint gave it.
    pub broker_message_id: String,
    /// Whether the endpoint's response listed it as accepted.
    pub is_answered: bool,
    /// The attribute `outbox_source`, or empty.
    pub source: String,
}

/// A request that reached the endpoint, whatever it answered. `requests.tsv`, in order of arrival:
/// moment, target, sender, the message ids of all entries, and those of the refused ones.
/// `LocalStack` reports none.
#[derive(Clone, Debug)]
pub struct Request {
    /// When it arrived.
    pub at: i64,
    /// The last part of the queue's URL or the topic's ARN.
    pub target: String,
    /// Which relay sent it.
    pub sender: String,
    /// The message ids of its entries, in order.
    pub message_ids: Vec<String>,
    /// Those that the endpoint did not accept.
    pub refused: Vec<String>,
}

/// An injected fault. `faults.tsv`: kind, victim, from, until.
#[derive(Clone, Debug)]
pub struct Fault {
    /// Its kind, such as `killed`.
    pub kind: String,
    /// A relay's login, or `*`.
    pub victim: String,
    /// When it began.
    pub from: i64,
    /// When it was over.
    pub until: i64,
}

/// A change of a row, as a trigger saw it. `journal.tsv`, oldest first: its fields in their order.
/// The changes of one statement are sorted by row id.
#[derive(Clone, Debug)]
pub struct Change {
    /// When it was made.
    pub at: i64,
    /// The row's message id.
    pub message_id: String,
    /// The row's destination.
    pub destination: String,
    /// The kind of change.
    pub kind: ChangeKind,
    /// The login that made it.
    pub who: String,
    /// Whether the row had an unexpired lease before the change.
    pub was_leased: bool,
    /// Whether the row has a lease after the change.
    pub is_leased: bool,
    /// The row's broker id after the change.
    pub broker_message_id: String,
    /// The row's last error code after the change, or empty.
    pub error_code: String,
    /// Microseconds left of the previous lease: 0 if there was none, and negative if it had
    /// expired.
    pub lease_left: i64,
    /// The row's claim token after the change, or empty.
    pub claim_token: String,
}

/// What was done to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// A fresh token was written.
    Claimed,
    /// It became dispatched.
    Dispatched,
    /// It became dead.
    Dead,
    /// It became dead because of its age.
    Expired,
    /// It stopped holding its group, and stays dead.
    HoldEnded,
    /// Its payload and headers were removed.
    Erased,
    /// A dead message became pending again.
    Redriven,
    /// It was dispatched, and is no longer.
    Undispatched,
    /// Anything else, such as a retry or a release.
    Changed,
    /// A dispatched row was deleted.
    Purged,
    /// The operator deleted a dead row.
    Discarded,
    /// Any other deletion.
    Vanished,
}

/// A row of the table at the end. `table.tsv`: message id, status.
#[derive(Clone, Debug)]
pub struct Row {
    /// Its message id.
    pub message_id: String,
    /// Its status, as the view has it, or `no_payload` if its payload is missing.
    pub status: String,
}

/// Everything that a campaign records.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// By number.
    pub transactions: HashMap<u64, Transaction>,
    /// In no order.
    pub messages: Vec<Message>,
    /// In no order.
    pub cancels: Vec<Cancel>,
    /// In no order.
    pub replays: Vec<Replay>,
    /// In no order.
    pub replayed: Vec<ReplayedRow>,
    /// In no order.
    pub erasures: Vec<Erasure>,
    /// In order of acceptance.
    pub receipts: Vec<Receipt>,
    /// In order of arrival.
    pub requests: Vec<Request>,
    /// In no order.
    pub faults: Vec<Fault>,
    /// The deadlines of each relay's invocations. `deadlines.tsv`: login, time.
    pub deadlines: HashMap<String, Vec<i64>>,
    /// What each relay logged as a warning or an error. `warnings.tsv`: login, moment, text.
    pub warnings: HashMap<String, Vec<(i64, String)>>,
    /// The machine's heartbeats, two per second. `pulse.tsv`: time.
    pub heartbeats: Vec<i64>,
    /// In order.
    pub journal: Vec<Change>,
    /// The table at the end.
    pub table: Vec<Row>,
    /// Transactions whose business row is there, with Postgres's own time of their commit.
    /// `bookings.tsv`: number, moment.
    pub bookings: HashMap<u64, i64>,
    /// By name. `destinations.tsv`: name, then the fields in their order.
    pub destinations: HashMap<String, Destination>,
    /// The answers of `outbox status`, in no order.
    pub statuses: Vec<HealthCheck>,
    /// The answers of `/readyz`, in no order.
    pub readiness: Vec<HealthCheck>,
    /// In no order.
    pub read_only: Vec<Span>,
    /// In no order.
    pub switchovers: Vec<Switchover>,
    /// In order.
    pub staging: Vec<Listing>,
}

/// A destination of the campaign.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting of its own")]
pub struct Destination {
    /// The last part of its URL or ARN.
    pub target: String,
    /// Whether group and deduplication id are sent.
    pub is_fifo: bool,
    /// `on_dead: hold`.
    pub holds_group: bool,
    /// The option `batch_groups`.
    pub has_batch_groups: bool,
    /// Whether a group is only a label, because `ordered_groups` is false.
    pub is_unordered: bool,
    /// Whether commit order is on.
    pub has_commit_order: bool,
    /// Whether it is a Custom Event Bus, whose requests take a hundred entries.
    pub is_bus: bool,
    /// The option `max_age`, in microseconds. The file has 0 for none.
    pub max_age: Option<i64>,
}

impl Destination {
    /// Whether guarantee 4 applies in full, so that a request may carry only one message of a
    /// group.
    pub fn keeps_order(&self) -> bool {
        self.holds_group || (self.is_fifo && !self.has_batch_groups)
    }
}
