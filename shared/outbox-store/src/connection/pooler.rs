//! Detects a transaction pooler, which may give each transaction another server connection.

use std::time::Duration;

use deadpool_postgres::{ClientWrapper, Object};

use crate::error::Error;
use crate::statement::{self, sql};
use crate::store::Store;

/// How long to wait for a second transaction to begin. Without a pooler, it begins at once.
const BEGINS_WITHIN: Duration = Duration::from_secs(2);

impl Store {
    /// Returns whether a transaction pooler serves the connections. It runs a few empty
    /// transactions on two connections, compares their server processes, and closes both.
    ///
    /// A pooler hands out either its most or its least recently used server connection. So the two
    /// transactions end in both orders, and in one of them the clients swap processes. If the
    /// pooler has only one server connection, the second transaction can't begin.
    pub async fn is_pooled(&self) -> Result<bool, Error> {
        if self.pool.status().max_size < 2 {
            return Ok(false);
        }
        let (one, other) = tokio::try_join!(self.take(), self.take())?;
        let mut seen = None;
        for one_ends_first in [true, false, true, false] {
            let pid = self.begin(&one).await?;
            let began = tokio::time::timeout(BEGINS_WITHIN, self.begin(&other)).await;
            let Ok(other_pid) = began else { return Ok(true) };
            let pids = (pid, other_pid?);
            if seen.is_some_and(|seen| seen != pids) {
                return Ok(true);
            }
            seen = Some(pids);
            let ends = if one_ends_first { [&one, &other] } else { [&other, &one] };
            for ending in ends {
                ending.batch_execute("COMMIT").await?;
            }
        }
        Ok(false)
    }

    /// Takes a connection out of the pool for good, because it may be left inside a transaction.
    async fn take(&self) -> Result<ClientWrapper, Error> {
        let object = self.pool.get().await.map_err(|source| Error::Connection { source })?;
        Ok(Object::take(object))
    }

    async fn begin(&self, on: &ClientWrapper) -> Result<i32, Error> {
        on.batch_execute("BEGIN").await?;
        Ok(statement::query(&**on, &self.schema, sql!("backend.sql")).await?)
    }
}
