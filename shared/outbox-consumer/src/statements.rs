//! An inbox's SQL for one schema, whatever the driver.

use std::time::Duration;

use outbox_producer::Schema;

/// Removes the guard that refuses a `COMMIT`. It fails if the handler has ended or aborted the
/// transaction.
pub(crate) const END_OF_HANDLER: &str = "CLOSE outbox_inbox";

#[derive(Clone, Debug)]
pub(crate) struct Statements {
    /// Records a message, and limits its transaction's time. Takes the consumer, the message id as
    /// text, the seconds to keep the row, and the [`milliseconds`] that are left.
    ///
    /// The server doesn't notice when a client abandons a statement. Without the limit, that would
    /// keep running and lock the message's inbox row, and every further delivery would wait for it.
    /// This statement itself can only wait for a lock, and that limit applies at once.
    pub(crate) receive_for: String,
    /// Takes the consumer, and the fields of a [`Note`](crate::subject::Note) in their order.
    pub(crate) note_failure: String,
    purge: String,
}

impl Statements {
    pub(crate) fn new(schema: &Schema) -> Self {
        Self {
            receive_for: schema.statement(include_str!("statements/receive_for.sql")),
            note_failure: schema.statement(include_str!("statements/note_failure.sql")),
            purge: schema.statement(include_str!("statements/purge_inbox.sql")),
        }
    }

    /// A whole transaction that purges some rows.
    pub(crate) fn purge(&self, limit: Duration) -> String {
        self.purge.replace("{limit_ms}", &milliseconds(limit).to_string())
    }
}

/// A time limit as Postgres takes it.
pub(crate) fn milliseconds(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}
