//! An inbox's SQL for one schema, whatever the driver.

use std::time::Duration;

use outbox_producer::Schema;

/// A process that pauses for longer during a purge is probably frozen.
const LONGEST_PAUSE_IN_PURGE: Duration = Duration::from_mins(1);

/// What the login may call. One with direct grants may lack either. A batch asks once, so it notices
/// a new grant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Support {
    /// `outbox.receive_for`, whose guard refuses a handler's `COMMIT` and its own `receive`.
    pub(crate) has_guard: bool,
    /// `outbox.limit_time`.
    pub(crate) has_limit_time: bool,
}

impl Support {
    /// SQL that fails if the handler has ended or aborted the transaction.
    pub(crate) fn end_of_handler(self) -> &'static str {
        if self.has_guard {
            "RELEASE SAVEPOINT outbox_consumer; CLOSE outbox_inbox"
        } else {
            "RELEASE SAVEPOINT outbox_consumer"
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Statements {
    /// Returns the fields of [`Support`].
    pub(crate) support: String,
    /// Takes the consumer, the message id as text, and the seconds to keep the row.
    pub(crate) receive_for: String,
    limit_time: String,
    limit_time_directly: String,
    purge: String,
}

impl Statements {
    pub(crate) fn new(schema: &Schema) -> Self {
        Self {
            support: schema.statement(include_str!("statements/support.sql")),
            receive_for: schema.statement(include_str!("statements/receive_for.sql")),
            limit_time: schema.statement(include_str!("statements/limit_time.sql")),
            limit_time_directly: schema
                .statement(include_str!("statements/limit_time_directly.sql")),
            purge: schema.statement(include_str!("statements/purge_inbox.sql")),
        }
    }

    /// Starts a message's transaction with this much time left. The server doesn't notice when a
    /// client abandons a statement. That would keep running and lock the message's inbox row, and
    /// every further delivery would wait behind it.
    pub(crate) fn start_of_message(&self, support: Support, left: Duration) -> String {
        format!("{}; SAVEPOINT outbox_consumer", self.limit_time(support, left, left))
    }

    /// A whole transaction that purges some rows.
    pub(crate) fn purge(&self, support: Support, limit: Duration) -> String {
        let limit_time = self.limit_time(support, limit, LONGEST_PAUSE_IN_PURGE);
        self.purge.replacen("{limit_time}", &limit_time, 1)
    }

    /// Lowers the server's timeouts for this transaction, and raises none.
    fn limit_time(&self, support: Support, statement: Duration, idle: Duration) -> String {
        let sql = if support.has_limit_time { &self.limit_time } else { &self.limit_time_directly };
        // Zero is no limit.
        let ms =
            |time: Duration| time.as_millis().clamp(1, i32::MAX.unsigned_abs().into()).to_string();
        // A duplicate that waits for a lock must leave time for the other messages.
        sql.replace("{statement_ms}", &ms(statement))
            .replace("{lock_ms}", &ms(statement / 2))
            .replace("{idle_ms}", &ms(idle))
    }
}
