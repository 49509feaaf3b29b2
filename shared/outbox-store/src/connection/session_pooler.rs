//! `OUTBOX_SESSION_POOLER`: the user says that each connection has a session of its own.
//!
//! That may be wrong. So statements keep their signatures, and no session gets a setting, a lock or
//! a `LISTEN` until a test has agreed. The test needs a further connection, and uses the
//! doorbell's.

use tokio_postgres::Client;

use super::direct::is_direct;
use super::session::SessionPooler;
use super::{IfAbandoned, PooledConnection, within_time};
use crate::error::Error;
use crate::statement::{self, Statement, sql};
use crate::store::Store;

const BACKEND: Statement<'_> = sql!("backend.sql");

/// A busy transaction pooler may pass one comparison by chance.
const COMPARISONS: usize = 4;

impl Store {
    /// Passes on `OUTBOX_SESSION_POOLER`, for all stores that share these connections.
    #[must_use]
    pub fn behind_session_pooler(self, is_declared: bool) -> Self {
        if is_declared {
            self.sessions.set_session_pooler(SessionPooler::Declared);
        }
        self
    }

    /// Whether `OUTBOX_SESSION_POOLER` is set.
    pub fn expects_session_pooler(&self) -> bool {
        self.sessions.session_pooler() != SessionPooler::NotDeclared
    }
}

impl Store {
    /// Whether the pool's connections lead straight to the server.
    pub(crate) async fn is_direct(&self) -> Result<bool, Error> {
        let connection = PooledConnection::acquire(self, IfAbandoned::Cancel).await?;
        let answer = within_time(is_direct(&connection)).await;
        connection.release(answer)
    }

    /// Whether that connection, which is not the pool's, has a session to itself.
    pub(crate) async fn has_own_session(&self, client: &Client) -> Result<bool, Error> {
        if within_time(is_direct(client)).await? {
            return Ok(true);
        }
        if self.sessions.session_pooler() == SessionPooler::Declared {
            let verdict = self.test_session_pooler(client).await?;
            self.sessions.set_session_pooler(verdict);
        }
        Ok(self.sessions.session_pooler() == SessionPooler::Confirmed)
    }

    /// A transaction pooler gives the client's session to the pool, or gives the client another.
    async fn test_session_pooler(&self, client: &Client) -> Result<SessionPooler, Error> {
        let of_client =
            || within_time(async { Ok(statement::query(client, &self.schema, BACKEND).await?) });
        let first: i32 = of_client().await?;
        for _ in 0..COMPARISONS {
            if self.query::<i32>(BACKEND).await? == first || of_client().await? != first {
                tracing::warn!(
                    "OUTBOX_SESSION_POOLER is ignored, because the pooler shares sessions"
                );
                return Ok(SessionPooler::Refuted);
            }
        }
        Ok(SessionPooler::Confirmed)
    }
}
