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

/// Runs a statement whose parameters are the key's three, and then `further`.
pub(crate) async fn run<C: GenericClient>(
    client: &C,
    statement: &str,
    key: MessageKey<'_>,
    further: Option<Param<'_>>,
) -> Result<Change, tokio_postgres::Error> {
    let mut params: Vec<Param<'_>> =
        vec![(&key.id, Type::INT8), (&key.destination, Type::TEXT), (&key.message_id, Type::UUID)];
    params.extend(further);
    let row = client.query_typed_one(statement, &params).await?;
    Ok(match row.get("outcome") {
        "cancelled" | "rescheduled" => Change::Done,
        "not_found" => Change::NotFound,
        _ => Change::TooLate,
    })
}
