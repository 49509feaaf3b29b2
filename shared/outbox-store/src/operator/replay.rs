//! Replays: their rows, and the calls of `sql/schema/replay.sql`.

use macro_rules_attribute::derive;
use serde_json::Value;

use crate::error::Error;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// The ids that a replay has to search.
#[derive(Clone, Copy, Debug, FromRow!)]
#[expect(missing_docs, reason = "the columns of replay_range.sql")]
pub struct ReplayRange {
    pub after_id: i64,
    pub last_id: i64,
    pub first_created_ms: Option<i64>,
}

/// A replay with its audit row.
#[derive(Clone, Debug, FromRow!)]
#[expect(missing_docs, reason = "the columns of replays.sql")]
pub struct StoredReplay {
    pub id: i64,
    pub plan: Value,
    pub rate: i32,
    pub position: i64,
    pub n_messages: i64,
    pub is_cancelled: bool,
    pub ended_ms: Option<i64>,
    pub idle_seconds: f64,
    pub saved_seconds: f64,
    pub actor: String,
    pub reason: String,
}

/// A copy that is still pending.
#[derive(Clone, Debug, FromRow!)]
#[expect(missing_docs, reason = "the columns of unsent_copies.sql")]
pub struct UnsentCopy {
    pub id: i64,
    pub destination: String,
    pub message_group: Option<String>,
    pub is_recent: bool,
}

/// One step of a replay.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the parameters of step_replay.sql")]
pub struct ReplayStep {
    pub to_position: i64,
    pub is_last: bool,
    pub rate: i32,
    pub ids: Vec<i64>,
    pub lines: Option<Value>,
    pub still_unsent: Vec<i64>,
}

#[doc(hidden)]
impl Store {
    /// The database's time, in milliseconds since 1970.
    pub async fn now_ms(&self) -> Result<i64, Error> {
        Ok(self.now_us().await? / 1_000)
    }

    /// The ids of all messages that were enqueued since that time, and of few others.
    pub async fn replay_range(&self, since_ms: Option<i64>) -> Result<ReplayRange, Error> {
        self.guarded(sql!("replay/replay_range.sql", since_ms)).await
    }

    /// The replay with that id, the recent ones of that request, or all. The unfinished ones come first.
    pub async fn replays(
        &self,
        id: Option<i64>,
        request: Option<&Value>,
        most: i64,
    ) -> Result<Vec<StoredReplay>, Error> {
        self.guarded(sql!("replay/replays.sql", id, request, most)).await
    }

    /// The copies of a replay that are still pending.
    pub async fn unsent_copies(&self, replay_id: i64) -> Result<Vec<UnsentCopy>, Error> {
        self.guarded(sql!("replay/unsent_copies.sql", replay_id)).await
    }

    /// Starts a replay, unless the same request has an unfinished one. Returns its id.
    pub async fn start_replay(
        &self,
        request: &Value,
        plan: &Value,
        rate: i32,
        after_id: i64,
        actor: &str,
        reason: &str,
    ) -> Result<i64, Error> {
        self.guarded(sql!("replay/start_replay.sql", request, plan, rate, after_id, actor, reason))
            .await
    }

    /// Takes a step. Returns false and does nothing if the replay has ended or moved since it was read.
    pub async fn step_replay(
        &self,
        replay: &StoredReplay,
        step: &ReplayStep,
    ) -> Result<bool, Error> {
        self.guarded(sql!(
            "replay/step_replay.sql",
            replay.id,
            replay.position,
            step.to_position,
            step.is_last,
            step.rate,
            step.ids,
            step.lines,
            step.still_unsent
        ))
        .await
    }

    /// Ends a replay early. Returns false if it had ended already.
    pub async fn cancel_replay(&self, id: i64, actor: &str, reason: &str) -> Result<bool, Error> {
        self.guarded(sql!("replay/cancel_replay.sql", id, actor, reason)).await
    }
}
