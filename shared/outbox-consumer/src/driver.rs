//! What a batch needs from tokio-postgres or sqlx, apart from the handler's transaction.

use std::time::Duration;

use crate::failure::Failure;
use crate::subject::Note;

pub(crate) trait Driver: Sync {
    type Connection: Send;

    fn connect(&self) -> impl Future<Output = Result<Self::Connection, Failure>> + Send;

    /// Closes a connection instead of returning it to the pool, because a statement may still be
    /// running on it, or its server has become a replica. The idle connections are closed too.
    /// After a failover they lead to the same server, and pass every liveness check.
    fn discard(&self, connection: Self::Connection);

    /// Calls `outbox.purge_inbox` in a transaction of its own.
    fn purge(
        &self,
        connection: &mut Self::Connection,
        limit: Duration,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Calls `outbox.note_failure` in a transaction of its own, at READ COMMITTED.
    fn note_failure(
        &self,
        connection: &mut Self::Connection,
        note: &Note,
    ) -> impl Future<Output = Result<bool, Failure>> + Send;
}
