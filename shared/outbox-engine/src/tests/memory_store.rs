//! A store in memory whose queries can be made to fail. It has no pauses: `tests/it` covers those.

mod breakers;
mod claims;

use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard};

use outbox::{Destinations, Mark};
use outbox_store::{
    Bookmark, Candidates, Claim, EndedHolds, EndedRun, Error, FailedRequests, GroupPage,
    GroupPages, GroupsFrom, Marks, Outlook, RefusedTarget, Ring, Scan, TableCheck, Tally, Terms,
    Wanted,
};

use super::memory_doorbell::{MemoryDoorbell, MemoryListener};
use super::*;
use crate::FullReport;
use crate::store::{RelayStore, StoreResult};

pub(super) const ROUND_TRIP: Duration = Duration::from_millis(1);

/// A timeout of exactly this length stands for Postgres's lock timeout.
const LOCK_TIMEOUT: Duration = Duration::from_millis(1_999);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreQuery {
    CheckVersion,
    MoveBookmark,
    DropBookmark,
    CheckTable,
    CheckPart,
    Scan,
    NewestGroups,
    Claim,
    Expire,
    EndHolds,
    Isolate,
    /// A mark with at least one result.
    Mark,
    /// A mark that only releases.
    Release,
    Unlocked,
    Breakers,
    RecordBodies,
    RecordRun,
    RecordTargets,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// A permanent error.
    Refused,
    /// An error of this statement alone.
    Rejected,
    /// A transient error. Nothing is written.
    Unreachable,
    /// A transient error after the write.
    AnswerLost,
    Hangs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowStatus {
    Pending,
    Claimed,
    Dispatched,
    Dead,
}

pub(super) struct MemoryRow {
    pub(super) message: Message,
    pub(super) status: RowStatus,
    /// Whether somebody else holds the row's lock.
    pub(super) is_locked: bool,
    /// The time that the message, or its latest retry, was scheduled for.
    pub(super) due_at: Instant,
    enqueued_at: Instant,
    first_failed_at: Option<Instant>,
    token: Option<ClaimToken>,
    /// The end of a lease, or of the wait for a retry.
    claimable_at: Instant,
}

type Script = Box<dyn FnMut(StoreQuery) -> Option<Fault> + Send>;

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches for tests")]
pub(super) struct Tables {
    pub(super) rows: BTreeMap<i64, MemoryRow>,
    ids: BTreeMap<String, claims::IdsByGroup>,
    pub(super) n_group_visits: usize,
    /// The held groups that a scan reports. No hold ever ends.
    pub(super) n_held_groups: i64,
    /// The rows of `outbox.run`: the report and the error code.
    pub(super) runs: Vec<(FullReport, Option<String>)>,
    pub(super) queries: Vec<StoreQuery>,
    /// How many more moves the bookmark needs to catch up.
    pub(super) n_moves_behind: u32,
    pub(super) bookmark: Bookmark,
    /// Whether the bookmark hides every message from scans.
    pub(super) is_bookmark_wrong: bool,
    pub(super) scans_are_quick: bool,
    pub(super) check_takes: Duration,
    /// If set, a move takes this long, only to find that no bookmark is needed.
    pub(super) futile_move_takes: Option<Duration>,
    /// How many delayed messages a check reports.
    pub(super) n_delayed: u64,
    pub(super) is_woken: bool,
    pub(super) refused: Vec<RefusedTarget>,
    /// The destinations of the last record of targets.
    pub(super) recorded: Vec<String>,
    pub(super) rows_hidden: Option<String>,
    pub(super) has_message_for_tomorrow: bool,
    /// `None` simulates a pooler, where the doorbell is off.
    pub(super) doorbell: Option<MemoryDoorbell>,
    /// Only these destinations have a shared breaker.
    breakers: BTreeMap<String, breakers::SharedBreaker>,
    script: Option<Script>,
}

#[derive(Clone, Default)]
pub(super) struct MemoryStore(Arc<Mutex<Tables>>);

impl MemoryStore {
    pub(super) fn tables(&self) -> MutexGuard<'_, Tables> {
        self.0.lock().unwrap()
    }

    pub(super) fn insert(&self, message: Message) {
        self.schedule(message, Duration::ZERO);
    }

    pub(super) fn schedule(&self, message: Message, delay: Duration) {
        let mut tables = self.tables();
        let (destination, group) = (message.destination.clone(), message.message_group.clone());
        if let Some(doorbell) = &tables.doorbell {
            let has_group = group.is_some();
            doorbell.ring(Ring::Message { destination: destination.clone(), has_group });
        }
        tables.ids.entry(destination).or_default().entry(group).or_default().push_back(message.id);
        let row = MemoryRow {
            message,
            status: RowStatus::Pending,
            is_locked: false,
            enqueued_at: Instant::now(),
            first_failed_at: None,
            token: None,
            due_at: Instant::now() + delay,
            claimable_at: Instant::now() + delay,
        };
        tables.rows.insert(row.message.id, row);
    }

    /// The script decides for each query whether it fails.
    pub(super) fn script(&self, script: impl FnMut(StoreQuery) -> Option<Fault> + Send + 'static) {
        self.tables().script = Some(Box::new(script));
    }

    pub(super) fn fail_always(&self, failing: StoreQuery, fault: Fault) {
        self.script(move |query| (query == failing).then_some(fault));
    }

    pub(super) fn fail_once(&self, failing: StoreQuery, fault: Fault) {
        let mut fault = Some(fault);
        self.script(move |query| fault.take_if(|_| query == failing));
    }

    pub(super) fn add_breaker(&self, destination: &str) {
        self.tables().breakers.entry(destination.to_owned()).or_default();
    }

    /// Closes an open breaker. Like `resume.sql`, it leaves the count of a closed one.
    pub(super) fn resume(&self, destination: &str) {
        if self.is_breaker_open(destination) {
            self.tables().breakers.remove(destination);
            self.add_breaker(destination);
        }
    }

    pub(super) fn is_breaker_open(&self, destination: &str) -> bool {
        self.tables().breakers[destination].state().is_open()
    }

    pub(super) fn n_queries(&self, query: StoreQuery) -> usize {
        self.tables().queries.iter().filter(|it| **it == query).count()
    }

    pub(super) fn status(&self, id: i64) -> RowStatus {
        self.tables().rows[&id].status
    }

    pub(super) fn count(&self, status: RowStatus) -> u64 {
        self.tables().rows.values().filter(|row| row.status == status).count() as u64
    }

    async fn answer<T>(
        &self,
        query: StoreQuery,
        run: impl FnOnce(&mut Tables) -> T,
    ) -> StoreResult<T> {
        tokio::time::sleep(ROUND_TRIP).await;
        let fault = {
            let mut tables = self.tables();
            tables.queries.push(query);
            tables.script.as_mut().and_then(|script| script(query))
        };
        match fault {
            None => Ok(run(&mut self.tables())),
            Some(Fault::Refused) => Err(Error::ReadOnly),
            Some(Fault::Rejected) => Err(Error::OutOfTime),
            Some(Fault::Unreachable) => Err(Error::Timeout(ROUND_TRIP)),
            Some(Fault::AnswerLost) => {
                run(&mut self.tables());
                Err(Error::Timeout(ROUND_TRIP))
            }
            Some(Fault::Hangs) => std::future::pending().await,
        }
    }
}

impl MemoryRow {
    fn is_unfinished(&self) -> bool {
        matches!(self.status, RowStatus::Pending | RowStatus::Claimed)
    }

    /// An expired lease counts as one more lost claim.
    fn lost_claims(&self) -> i32 {
        self.message.lost_claims + i32::from(self.status == RowStatus::Claimed)
    }

    /// When it is due again, if it has failed.
    fn retry_at(&self) -> Option<Instant> {
        self.message.has_failed.then_some(self.due_at)
    }

    fn is_claimable(&self, lost_claims: &RangeInclusive<i32>) -> bool {
        self.is_unfinished()
            && self.claimable_at <= Instant::now()
            && lost_claims.contains(&self.lost_claims())
    }

    fn lease(&mut self, token: ClaimToken, until: Instant) -> Message {
        self.message.lost_claims = self.lost_claims();
        self.message.attempts += 1;
        self.status = RowStatus::Claimed;
        self.token = Some(token);
        self.claimable_at = until;
        self.message.clone()
    }

    fn mark(&mut self, mark: &Mark) {
        self.message.was_alone = false;
        match mark {
            Mark::Dispatched { .. } => self.status = RowStatus::Dispatched,
            Mark::Dead { .. } => self.status = RowStatus::Dead,
            Mark::Retry { delay, gives_attempt_back, .. } => {
                self.status = RowStatus::Pending;
                self.claimable_at = Instant::now() + *delay;
                self.due_at = self.claimable_at;
                self.message.attempts -= i32::from(*gives_attempt_back);
                self.message.lost_claims = 0;
                self.message.has_failed = true;
                self.first_failed_at.get_or_insert_with(Instant::now);
            }
            Mark::Released => {
                self.status = RowStatus::Pending;
                self.claimable_at = Instant::now();
                self.message.attempts -= 1;
            }
        }
    }
}

impl Tables {
    /// Like the SQL, it counts a repeated mark without applying it again.
    fn mark(&mut self, token: ClaimToken, marks: &Marks) -> Tally {
        let mut tally = Tally::default();
        for (id, mark) in marks.as_slice() {
            let row = self.rows.get_mut(id).unwrap();
            if row.token != Some(token) {
                tally.fenced += 1;
                continue;
            }
            if row.status == RowStatus::Claimed {
                row.mark(mark);
            }
            match mark {
                Mark::Dispatched { .. } => tally.dispatched += 1,
                Mark::Retry { .. } => tally.retried += 1,
                Mark::Dead { .. } => tally.dead += 1,
                Mark::Released => tally.released += 1,
            }
        }
        self.remove_finished_ids();
        tally
    }

    fn breakers_of(
        &mut self,
        names: &[String],
    ) -> impl Iterator<Item = &mut breakers::SharedBreaker> {
        self.breakers.iter_mut().filter(|(name, _)| names.contains(name)).map(|(_, it)| it)
    }

    fn check(&self) -> TableCheck {
        let missed = self.rows.values().filter(|row| row.is_unfinished() && self.is_bookmark_wrong);
        TableCheck {
            n_missed: missed.count() as u64,
            scans_are_quick: self.scans_are_quick,
            n_delayed: self.n_delayed,
            ..TableCheck::default()
        }
    }

    fn unlocked(&self, marks: &Marks) -> HashSet<i64> {
        let ids = marks.as_slice().iter().map(|(id, _)| *id);
        ids.filter(|id| !self.rows[id].is_locked).collect()
    }
}

impl RelayStore for MemoryStore {
    type Listener = MemoryListener;

    async fn open_doorbell(&self) -> StoreResult<Option<MemoryListener>> {
        tokio::time::sleep(ROUND_TRIP).await;
        self.tables().doorbell.as_ref().map(MemoryDoorbell::open).transpose()
    }

    async fn check_version(&self) -> StoreResult<()> {
        self.answer(StoreQuery::CheckVersion, |_| ()).await
    }

    async fn record_bodies(&self, _: &str) -> StoreResult<uuid::Uuid> {
        self.answer(StoreQuery::RecordBodies, |_| uuid::Uuid::max()).await
    }

    async fn move_bookmark(&self, _: bool) -> StoreResult<bool> {
        let futile = self.tables().futile_move_takes;
        if let Some(time) = futile {
            tokio::time::sleep(time).await;
            return self.answer(StoreQuery::MoveBookmark, |_| false).await;
        }
        self.answer(StoreQuery::MoveBookmark, |tables| {
            tables.bookmark =
                if tables.scans_are_quick { Bookmark::Unneeded } else { Bookmark::InUse };
            let is_behind = tables.n_moves_behind > 0;
            tables.n_moves_behind -= u32::from(is_behind);
            is_behind
        })
        .await
    }

    async fn drop_bookmark(&self) -> StoreResult<bool> {
        self.answer(StoreQuery::DropBookmark, |tables| tables.is_bookmark_wrong = false).await?;
        Ok(true)
    }

    async fn check_table(&self) -> StoreResult<TableCheck> {
        let time = self.tables().check_takes;
        tokio::time::sleep(time).await;
        self.answer(StoreQuery::CheckTable, |tables| tables.check()).await
    }

    /// The table has twelve parts of a second each, and the messages are in the last.
    async fn check_part_of_table(&self, first_id: i64) -> StoreResult<TableCheck> {
        tokio::time::sleep(SECOND).await;
        self.answer(StoreQuery::CheckPart, |tables| match first_id.min(12) {
            1 => tables.check(),
            part => TableCheck { next_part: Some(part - 1), ..TableCheck::default() },
        })
        .await
    }

    fn is_woken(&self) -> bool {
        self.tables().is_woken
    }

    async fn outlook(&self) -> StoreResult<(Outlook, Vec<RefusedTarget>)> {
        self.answer(StoreQuery::Scan, |tables| {
            let outlook = if tables.bookmark != Bookmark::Unneeded
                || tables.rows.values().any(MemoryRow::is_unfinished)
            {
                Outlook::MayHaveWork
            } else if tables.has_message_for_tomorrow {
                Outlook::Later
            } else {
                Outlook::Idle
            };
            (outlook, tables.refused.clone())
        })
        .await
    }

    async fn scan(&self) -> StoreResult<Scan> {
        self.answer(StoreQuery::Scan, |tables| Scan {
            due: tables.due(),
            bookmark: tables.bookmark,
            refused: tables.refused.clone(),
        })
        .await
    }

    async fn free_groups(&self, from: &[GroupsFrom], limit: u32) -> StoreResult<GroupPages> {
        self.answer(StoreQuery::Scan, |tables| {
            let pages: GroupPages =
                from.iter().map(|it| (it.destination.clone(), tables.groups(it, limit))).collect();
            tables.n_group_visits += pages.values().map(|it| it.n_visited as usize).sum::<usize>();
            pages
        })
        .await
    }

    async fn newest_groups(&self, names: &[String]) -> StoreResult<Vec<(String, String)>> {
        self.answer(StoreQuery::NewestGroups, |tables| tables.newest_groups(names)).await
    }

    async fn end_holds(&self, _: &str, _: Duration, _: &str) -> StoreResult<EndedHolds> {
        self.answer(StoreQuery::EndHolds, |_| EndedHolds::default()).await
    }

    async fn claim(
        &self,
        wanted: &Wanted,
        lost_claims: RangeInclusive<i32>,
        terms: Terms<'_>,
    ) -> StoreResult<Claim> {
        self.answer(StoreQuery::Claim, |tables| {
            let mut claim = tables.claim(wanted, &lost_claims, terms);
            for &Message { id, .. } in &claim.messages {
                let row = &tables.rows[&id];
                claim.ages.due_for.insert(id, row.enqueued_at.elapsed());
                claim.ages.failing_for.extend(row.first_failed_at.map(|at| (id, at.elapsed())));
            }
            claim
        })
        .await
    }

    /// Only for claimed messages, because this store's scans never report an old one.
    async fn expire(
        &self,
        max_ages: &[(String, Duration)],
        candidates: Candidates<'_>,
    ) -> StoreResult<Vec<(i64, String)>> {
        let Candidates::Claimed(_, ids) = candidates else {
            unreachable!("no check of the oldest is due")
        };
        let max_ages: BTreeMap<_, _> = max_ages.iter().cloned().collect();
        self.answer(StoreQuery::Expire, |tables| {
            let rows = tables.rows.values_mut().filter(|row| {
                ids.contains(&row.message.id)
                    && row.enqueued_at.elapsed() >= max_ages[&row.message.destination]
            });
            let expire = |row: &mut MemoryRow| {
                row.status = RowStatus::Dead;
                (row.message.id, row.message.destination.clone())
            };
            rows.map(expire).collect()
        })
        .await
    }

    async fn isolate(&self, _: ClaimToken, id: i64) -> StoreResult<()> {
        let note = |tables: &mut Tables| tables.rows.get_mut(&id).unwrap().message.was_alone = true;
        self.answer(StoreQuery::Isolate, note).await
    }

    async fn mark(&self, token: ClaimToken, marks: &Marks) -> StoreResult<Tally> {
        if self.tables().unlocked(marks).len() < marks.len() {
            tokio::time::sleep(LOCK_TIMEOUT).await;
            return Err(Error::Timeout(LOCK_TIMEOUT));
        }
        let only_releases = marks.as_slice().iter().all(|(_, mark)| *mark == Mark::Released);
        let query = if only_releases { StoreQuery::Release } else { StoreQuery::Mark };
        self.answer(query, |tables| tables.mark(token, marks)).await
    }

    async fn unlocked(&self, marks: &Marks) -> StoreResult<HashSet<i64>> {
        self.answer(StoreQuery::Unlocked, |tables| tables.unlocked(marks)).await
    }

    async fn recovered(&self, names: &[String]) -> StoreResult<Vec<String>> {
        self.answer(StoreQuery::Breakers, |tables| {
            tables.breakers_of(names).for_each(|it| *it = breakers::SharedBreaker::default());
            Vec::new()
        })
        .await
    }

    async fn requests_failed(&self, failed: &[FailedRequests]) -> StoreResult<Vec<String>> {
        self.answer(StoreQuery::Breakers, |tables| {
            for requests in failed {
                if let Some(breaker) = tables.breakers.get_mut(&requests.destination) {
                    breaker.count(requests);
                }
            }
            Vec::new()
        })
        .await
    }

    async fn probe_unused(&self, token: ClaimToken, names: &[String]) -> StoreResult<()> {
        self.answer(StoreQuery::Breakers, |tables| {
            tables.breakers_of(names).for_each(|it| it.release_trial(token));
        })
        .await
    }

    async fn record_run(&self, run: &EndedRun<'_, FullReport>) -> StoreResult<bool> {
        let row = (run.report.clone(), run.error_code.map(str::to_owned));
        self.answer(StoreQuery::RecordRun, |tables| tables.runs.push(row)).await?;
        Ok(true)
    }

    async fn hidden_messages(&self) -> StoreResult<Option<String>> {
        Ok(self.tables().rows_hidden.clone())
    }

    async fn record_targets(&self, all: &Destinations) -> StoreResult<bool> {
        let names: Vec<_> = all.iter().map(|it| it.name.clone()).collect();
        self.answer(StoreQuery::RecordTargets, |tables| tables.recorded = names).await?;
        Ok(true)
    }

    fn is_lock_timeout(&self, error: &Error) -> bool {
        matches!(error, Error::Timeout(after) if *after == LOCK_TIMEOUT)
    }
}
