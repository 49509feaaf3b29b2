//! The queries that the engine needs. [`Store`] answers them from Postgres, and the unit tests from
//! memory.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use outbox::{ClaimToken, Destinations};
use outbox_store::{
    Candidates, Claim, EndedHolds, EndedRun, Error, FailedRequests, GroupPages, GroupsFrom,
    Listener, Marks, Outlook, RefusedTarget, Ring, Scan, Store, TableCheck, Tally, Terms, Wanted,
};
use uuid::Uuid;

use crate::report::FullReport;

pub(crate) type StoreResult<T> = Result<T, Error>;

/// Each method is documented at the method of [`Store`] with the same name.
pub(crate) trait RelayStore: Send + Sync {
    type Listener: Listen;

    fn open_doorbell(&self) -> impl Future<Output = StoreResult<Option<Self::Listener>>> + Send;

    /// See [`Store::adopt_unless_recent`].
    fn check_version(&self) -> impl Future<Output = StoreResult<()>> + Send;

    fn record_bodies(&self, address: &str) -> impl Future<Output = StoreResult<Uuid>> + Send;

    fn move_bookmark(&self, is_stale: bool) -> impl Future<Output = StoreResult<bool>> + Send;

    fn drop_bookmark(&self) -> impl Future<Output = StoreResult<bool>> + Send;

    fn check_table(&self) -> impl Future<Output = StoreResult<TableCheck>> + Send;

    fn check_part_of_table(
        &self,
        first_id: i64,
    ) -> impl Future<Output = StoreResult<TableCheck>> + Send;

    fn is_woken(&self) -> bool;

    fn outlook(&self) -> impl Future<Output = StoreResult<(Outlook, Vec<RefusedTarget>)>> + Send;

    fn scan(&self) -> impl Future<Output = StoreResult<Scan>> + Send;

    fn free_groups(
        &self,
        from: &[GroupsFrom],
        n_groups: u32,
    ) -> impl Future<Output = StoreResult<GroupPages>> + Send;

    fn newest_groups(
        &self,
        destinations: &[String],
    ) -> impl Future<Output = StoreResult<Vec<(String, String)>>> + Send;

    fn claim(
        &self,
        wanted: &Wanted,
        lost_claims: RangeInclusive<i32>,
        terms: Terms<'_>,
    ) -> impl Future<Output = StoreResult<Claim>> + Send;

    fn expire(
        &self,
        max_ages: &[(String, Duration)],
        candidates: Candidates<'_>,
    ) -> impl Future<Output = StoreResult<Vec<(i64, String)>>> + Send;

    fn end_holds(
        &self,
        destination: &str,
        limit: Duration,
        first_group: &str,
    ) -> impl Future<Output = StoreResult<EndedHolds>> + Send;

    fn isolate(&self, token: ClaimToken, id: i64) -> impl Future<Output = StoreResult<()>> + Send;

    fn mark(
        &self,
        token: ClaimToken,
        marks: &Marks,
    ) -> impl Future<Output = StoreResult<Tally>> + Send;

    fn unlocked(&self, marks: &Marks) -> impl Future<Output = StoreResult<HashSet<i64>>> + Send;

    fn recovered(
        &self,
        destinations: &[String],
    ) -> impl Future<Output = StoreResult<Vec<String>>> + Send;

    fn requests_failed(
        &self,
        failed: &[FailedRequests],
    ) -> impl Future<Output = StoreResult<Vec<String>>> + Send;

    fn probe_unused(
        &self,
        token: ClaimToken,
        destinations: &[String],
    ) -> impl Future<Output = StoreResult<()>> + Send;

    fn record_run(
        &self,
        run: &EndedRun<'_, FullReport>,
    ) -> impl Future<Output = StoreResult<bool>> + Send;

    fn hidden_messages(&self) -> impl Future<Output = StoreResult<Option<String>>> + Send;

    fn record_targets(&self, all: &Destinations) -> impl Future<Output = StoreResult<bool>> + Send;

    /// See [`Error::is_lock_timeout`]. It is part of this trait because only a real server can
    /// produce that error.
    fn is_lock_timeout(&self, error: &Error) -> bool;
}

/// Each method is documented at the method of [`Listener`] with the same name.
pub(crate) trait Listen: Send {
    fn arm(&mut self) -> impl Future<Output = StoreResult<bool>> + Send;

    fn disarm(&mut self) -> impl Future<Output = StoreResult<()>> + Send;

    fn rings(&mut self) -> impl Future<Output = StoreResult<Vec<Ring>>> + Send;

    fn close(self) -> impl Future<Output = ()> + Send;
}

impl Listen for Listener {
    async fn arm(&mut self) -> StoreResult<bool> {
        Listener::arm(self).await
    }

    async fn disarm(&mut self) -> StoreResult<()> {
        Listener::disarm(self).await
    }

    async fn rings(&mut self) -> StoreResult<Vec<Ring>> {
        Listener::rings(self).await
    }

    async fn close(self) {
        Listener::close(self).await;
    }
}

/// Implements these methods by calling the method of [`Store`] with the same name.
macro_rules! forward {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $output:ty;)*) => {$(
        async fn $name(&self, $($argument: $kind),*) -> StoreResult<$output> {
            Store::$name(self, $($argument),*).await
        }
    )*};
}

impl RelayStore for Store {
    type Listener = Listener;

    forward! {
        open_doorbell() -> Option<Listener>;
        record_bodies(address: &str) -> Uuid;
        move_bookmark(is_stale: bool) -> bool;
        drop_bookmark() -> bool;
        check_table() -> TableCheck;
        check_part_of_table(first_id: i64) -> TableCheck;
        outlook() -> (Outlook, Vec<RefusedTarget>);
        scan() -> Scan;
        free_groups(from: &[GroupsFrom], n_groups: u32) -> GroupPages;
        newest_groups(destinations: &[String]) -> Vec<(String, String)>;
        expire(max_ages: &[(String, Duration)], candidates: Candidates<'_>) -> Vec<(i64, String)>;
        end_holds(destination: &str, limit: Duration, first_group: &str) -> EndedHolds;
        isolate(token: ClaimToken, id: i64) -> ();
        mark(token: ClaimToken, marks: &Marks) -> Tally;
        unlocked(marks: &Marks) -> HashSet<i64>;
        recovered(destinations: &[String]) -> Vec<String>;
        requests_failed(failed: &[FailedRequests]) -> Vec<String>;
        probe_unused(token: ClaimToken, destinations: &[String]) -> ();
        hidden_messages() -> Option<String>;
        record_targets(all: &Destinations) -> bool;
    }

    async fn check_version(&self) -> StoreResult<()> {
        self.adopt_unless_recent().await
    }

    fn is_woken(&self) -> bool {
        Store::is_woken(self)
    }

    async fn claim(
        &self,
        wanted: &Wanted,
        lost_claims: RangeInclusive<i32>,
        terms: Terms<'_>,
    ) -> StoreResult<Claim> {
        // During a long run, a source's schema or database may become another source's.
        if self.source_name().is_some() {
            self.adopt_unless_recent().await?;
        }
        Store::claim(self, wanted, lost_claims, terms).await
    }

    async fn record_run(&self, run: &EndedRun<'_, FullReport>) -> StoreResult<bool> {
        Store::record_run(self, run, &run.report.by_destination).await
    }

    fn is_lock_timeout(&self, error: &Error) -> bool {
        error.is_lock_timeout()
    }
}
