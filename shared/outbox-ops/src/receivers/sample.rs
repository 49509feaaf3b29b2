//! The messages that `outbox doctor` compares with filters and rules.

use outbox::Message;
use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store};

/// Keeps the query quick, however large the table is.
const MAX_ROWS_OF_AN_INDEX: i64 = 10_000;

/// Keeps a frequent type from crowding out the rare ones.
const MAX_OF_A_TYPE: i64 = 5;

/// The caller fetches the payload of each, and compares it with every filter.
const MAX_MESSAGES: i64 = 500;

/// A few messages of each type, of one destination.
#[derive(Default)]
pub(super) struct Sample {
    /// Each message's id and the bytes of its payload. One of each type comes first.
    pub(super) messages: Vec<(i64, u32)>,
    /// How many messages they were chosen from.
    pub(super) n_seen: u64,
    /// How many types those have.
    pub(super) n_types: u64,
    /// Whether more messages may be waiting than were seen.
    pub(super) is_cut: bool,
}

impl Sample {
    /// Samples a destination's waiting and recently sent messages. The work is limited, however
    /// large the table is.
    pub(super) async fn of(store: &Store, destination: &str) -> Result<Self, Error> {
        let sample =
            sql!("sample.sql", destination, MAX_ROWS_OF_AN_INDEX, MAX_OF_A_TYPE, MAX_MESSAGES);
        let rows: Vec<Row> = store.guarded(sample).await?;
        let Some(totals) = rows.first() else { return Ok(Self::default()) };
        let messages = rows
            .iter()
            .map(|row| (row.get("id"), row.get::<_, i32>("payload_bytes").unsigned_abs()));
        Ok(Self {
            messages: messages.collect(),
            n_seen: totals.get::<_, i64>("n_seen").unsigned_abs(),
            n_types: totals.get::<_, i64>("n_types").unsigned_abs(),
            is_cut: totals.get("is_cut"),
        })
    }
}

/// Reads messages as a relay would get them, and changes nothing. Erased messages are left out.
pub(super) async fn as_claimed(store: &Store, ids: &[i64]) -> Result<Vec<Message>, Error> {
    store.guarded(sql!("as_claimed.sql", ids)).await
}
