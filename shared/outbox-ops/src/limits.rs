//! The limits that several verbs share. A limit of one verb stands beside that verb.

/// The longest name of a destination that `outbox.enqueue` accepts.
pub(crate) const MAX_DESTINATION_CHARS: usize = 128;

/// Messages a second, for a redrive or a replay. A higher rate would limit nothing, because a relay
/// is no faster.
pub(crate) const MAX_RATE: u32 = 10_000;

/// The most rows to count in each kind of index, over all destinations. With a backlog of a million
/// on a busy machine, this takes 0.9 s, and counting everything takes 6 s.
pub const COUNTED_ROWS: u32 = 100_000;

/// Where a walk through the table begins. A row with this very id would be skipped.
pub const BEFORE_FIRST_ID: i64 = i64::MIN;
