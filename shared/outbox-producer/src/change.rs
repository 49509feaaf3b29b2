//! The arguments and results of `cancel` and `reschedule`.

use tokio_postgres::GenericClient;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::sql::Param;

/// Names a message: by the row id that enqueueing returned, or by a destination and a message id.
///
/// Pass an `i64` or a `(&str, Uuid)` wherever a function takes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageKey<'a> {
    id: Option<i64>,
    destination: Option<&'a str>,
    message_id: Option<Uuid>,
}

impl MessageKey<'_> {
    /// The key's three parameters, and then `further`.
    pub(crate) fn params<'a>(&'a self, further: Option<Param<'a>>) -> Vec<Param<'a>> {
        let key: [Param<'a>; 3] = [
            (&self.id, Type::INT8),
            (&self.destination, Type::TEXT),
            (&self.message_id, Type::UUID),
        ];
        key.into_iter().chain(further).collect()
    }
}

impl From<i64> for MessageKey<'_> {
    fn from(id: i64) -> Self {
        Self { id: Some(id), destination: None, message_id: None }
    }
}

impl<'a> From<(&'a str, Uuid)> for MessageKey<'a> {
    fn from((destination, message_id): (&'a str, Uuid)) -> Self {
        Self { id: None, destination: Some(destination), message_id: Some(message_id) }
    }
}

/// The result of [`cancel`](crate::cancel) or [`reschedule`](crate::reschedule).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the message may still be sent"]
pub enum Change {
    /// The change takes effect when the transaction commits. Wake the relay then.
    Done,
    /// A relay has claimed the message, so its target may have it already. Nothing has changed.
    TooLate,
    /// There is no such message. It may have been cancelled before, or sent and purged.
    NotFound,
}

impl Change {
    pub(crate) fn of(outcome: &str) -> Self {
        match outcome {
            "cancelled" | "rescheduled" => Self::Done,
            "not_found" => Self::NotFound,
            _ => Self::TooLate,
        }
    }
}

pub(crate) async fn run<C: GenericClient>(
    client: &C,
    statement: &str,
    key: MessageKey<'_>,
    further: Option<Param<'_>>,
) -> Result<Change, tokio_postgres::Error> {
    let row = client.query_typed_one(statement, &key.params(further)).await?;
    Ok(Change::of(row.get("outcome")))
}
