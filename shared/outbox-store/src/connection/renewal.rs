//! Takes connections from a store's pool, and has the pool replace them.

use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::Object;

use super::renewing_pool::{RenewingPool, Unrenewed};
use crate::error::Error;
use crate::store::Store;

/// Runs count as failed after this long without a renewal. After a switchover, no other alarm would
/// fire, because the old database has no backlog.
const ALARM_AFTER: Duration = Duration::from_mins(5);

impl Store {
    /// Takes the pool's connections through this wrapper.
    #[must_use]
    pub fn with_renewing_pool(self, pool: Arc<dyn RenewingPool>) -> Self {
        Self { renewing_pool: Some(pool), ..self }
    }

    /// Replaces the connections if they are old, and waits up to that long. Call it after a freeze.
    /// Returns false if the sign-in is still under way.
    pub async fn renew_connections(&self, within: Duration) -> bool {
        if let Some(pool) = &self.renewing_pool {
            pool.renew_if_due();
        }
        self.finish_sign_in(within).await
    }

    /// Waits up to that long for a sign-in that is under way. Call it before a freeze.
    /// Returns false if it has not ended.
    pub async fn finish_sign_in(&self, within: Duration) -> bool {
        let Some(pool) = &self.renewing_pool else { return true };
        tokio::time::timeout(within, pool.settled()).await.is_ok()
    }

    /// See [`RenewingPool::unrenewed`].
    pub fn unrenewed(&self) -> Option<Unrenewed> {
        self.renewing_pool.as_ref()?.unrenewed()
    }

    /// Set if renewals have failed for so long that an alarm should fire.
    pub fn long_unrenewed(&self) -> Option<Unrenewed> {
        self.unrenewed().filter(|it| it.since.elapsed().is_ok_and(|age| age >= ALARM_AFTER))
    }
}

impl Store {
    pub(super) async fn borrow(&self) -> Result<Object, Error> {
        let object = match &self.renewing_pool {
            Some(pool) => pool.acquire().await,
            None => self.pool.get().await,
        };
        object.map_err(|source| Error::Connection { source })
    }

    /// After a failover, idle connections lead to the old server. They pass every ping, and each
    /// would cost a run.
    pub(crate) fn close_idle(&self) {
        self.pool.retain(|_, _| false);
        if let Some(pool) = &self.renewing_pool {
            pool.close_spare();
        }
    }
}
