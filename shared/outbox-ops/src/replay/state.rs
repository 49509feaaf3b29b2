//! A replay as operators see it.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::selection::{ReplayPlan, ReplaySelection};
use crate::failure::VerbError;
use crate::moment::time;

/// Steps come at least once a second, and every five seconds while the program reads the archive.
pub(crate) const INTERRUPTED_AFTER_SECONDS: f64 = 15.0;

const MOST_LISTED: usize = 50;

/// Where a replay stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum ReplayState {
    /// A program is sending its steps.
    Running,
    /// It is unfinished, and had no step for a while.
    Interrupted,
    /// It has inserted all its copies. The relay may still be sending the last ones.
    Finished,
    /// An operator ended it early.
    Cancelled,
}

/// A replay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Replayed {
    /// The id of its audit row.
    pub id: i64,
    /// Where it stands.
    pub state: ReplayState,
    /// What it selects, with fixed times.
    pub selection: ReplaySelection,
    /// The most messages per second.
    pub rate: u32,
    /// How many copies it has inserted so far.
    pub replayed: u64,
    /// Every selected message up to this id is copied.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    pub position: i64,
    /// Who started it.
    pub actor: String,
    /// Why.
    pub reason: String,
    /// When it was started.
    pub started_at: String,
    /// When it finished or was cancelled.
    pub ended_at: Option<String>,
    /// Whether the request changed nothing about it: an earlier request had started it, or had
    /// ended it.
    pub is_earlier: bool,
    /// In the reply to `replay`: the request is for the archive and the table, but its earlier
    /// replay reads only the archive.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_table: bool,
    /// Set while it waits for the relay: how many of its copies are unsent.
    pub waits_for: Option<u64>,
    /// In the reply to `cancel_replay`: how many of its copies still wait, if they could be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsent_copies: Option<u64>,
    /// How long to wait before the next step.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    pub wait_ms: u64,
    /// Which other folders of the archive this command has read, and what it has left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The reply to `replays`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Replays {
    /// The unfinished ones first, then the newest.
    pub replays: Vec<Replayed>,
    /// Whether older ones are left out.
    pub is_cut: bool,
}

/// A replay's row, with its audit row.
#[derive(Clone, Debug, FromRow!)]
pub(crate) struct StoredReplay {
    pub(crate) id: i64,
    plan: Value,
    pub(super) rate: i32,
    pub(super) position: i64,
    pub(crate) n_messages: i64,
    is_cancelled: bool,
    pub(crate) ended_ms: Option<i64>,
    pub(crate) idle_seconds: f64,
    pub(super) saved_seconds: f64,
    pub(crate) actor: String,
    reason: String,
}

impl StoredReplay {
    /// The replay with that id, the recent ones of that request, or all. The unfinished ones come
    /// first.
    pub(crate) async fn find(
        store: &Store,
        id: Option<i64>,
        request: Option<&Value>,
        most: i64,
    ) -> Result<Vec<Self>, Error> {
        store.guarded(sql!("replays.sql", id, request, most)).await
    }

    /// Whether it reads the table, alone or with the archive.
    pub(crate) fn reads_table(&self) -> bool {
        self.plan["selection"]["archive"].is_null() || !self.plan["table_ids"].is_null()
    }

    pub(super) fn plan(&self) -> Result<ReplayPlan, VerbError> {
        ReplayPlan::deserialize(&self.plan).map_err(|_| {
            VerbError::Usage(format!("replay {} has a plan that this release can't read", self.id))
        })
    }
}

impl Replayed {
    pub(super) fn of(stored: StoredReplay) -> Result<Self, VerbError> {
        let plan = stored.plan()?;
        let state = match stored.ended_ms {
            Some(_) if stored.is_cancelled => ReplayState::Cancelled,
            Some(_) => ReplayState::Finished,
            None if stored.idle_seconds > INTERRUPTED_AFTER_SECONDS => ReplayState::Interrupted,
            None => ReplayState::Running,
        };

        Ok(Self {
            id: stored.id,
            state,
            selection: plan.selection,
            rate: stored.rate.unsigned_abs(),
            replayed: stored.n_messages.unsigned_abs(),
            position: stored.position,
            actor: stored.actor,
            reason: stored.reason,
            started_at: time(plan.started_ms),
            ended_at: stored.ended_ms.map(time),
            is_earlier: false,
            lacks_table: false,
            waits_for: None,
            unsent_copies: None,
            wait_ms: 0,
            notes: Vec::new(),
        })
    }

    /// What to tell the operator if it lacks the table.
    pub fn table_left_out(&self) -> Option<String> {
        self.lacks_table.then(|| {
            format!(
                "Replay {} was started by an earlier release, and has read only the archive. To \
                 replay the table's messages, make the same request without the archive.",
                self.id
            )
        })
    }

    /// Whether it has finished or was cancelled.
    pub fn has_ended(&self) -> bool {
        self.ended_at.is_some()
    }
}

impl Replays {
    pub(crate) async fn list(store: &Store) -> Result<Self, VerbError> {
        store.check_version().await?;
        let one_more = i64::try_from(MOST_LISTED + 1).expect("it is small");
        let stored = StoredReplay::find(store, None, None, one_more).await?;
        let is_cut = stored.len() > MOST_LISTED;
        let replays = stored.into_iter().take(MOST_LISTED).map(Replayed::of);
        Ok(Self { replays: replays.collect::<Result<_, _>>()?, is_cut })
    }
}
