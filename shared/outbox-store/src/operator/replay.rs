//! Replays: their rows, and the calls of `sql/schema/replay.sql`.

use serde_json::Value;
use tokio_postgres::types::Type;

use crate::error::Error;
use crate::store::Store;

/// The ids that a replay has to search.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the columns of replay_range.sql")]
pub struct ReplayRange {
    pub after_id: i64,
    pub last_id: i64,
    pub first_created_ms: Option<i64>,
}

/// A replay with its audit row.
#[derive(Clone, Debug)]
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
#[derive(Clone, Debug)]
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
        let params = [(&since_ms as _, Type::INT8)];
        let [rows] = self.guarded([(include_str!("replay/replay_range.sql"), &params)]).await?;
        Ok(ReplayRange {
            after_id: rows[0].get("after_id"),
            last_id: rows[0].get("last_id"),
            first_created_ms: rows[0].get("first_created_ms"),
        })
    }

    /// The replay with that id, the recent ones of that request, or all. The unfinished ones come first.
    pub async fn replays(
        &self,
        id: Option<i64>,
        request: Option<&Value>,
        most: i64,
    ) -> Result<Vec<StoredReplay>, Error> {
        let params =
            [(&id as _, Type::INT8), (&request as _, Type::JSONB), (&most as _, Type::INT8)];
        let [rows] = self.guarded([(include_str!("replay/replays.sql"), &params)]).await?;
        let replays = rows.iter().map(|row| StoredReplay {
            id: row.get("id"),
            plan: row.get("plan"),
            rate: row.get("rate"),
            position: row.get("position"),
            n_messages: row.get("n_messages"),
            is_cancelled: row.get("is_cancelled"),
            ended_ms: row.get("ended_ms"),
            idle_seconds: row.get("idle_seconds"),
            saved_seconds: row.get("saved_seconds"),
            actor: row.get("actor"),
            reason: row.get("reason"),
        });
        Ok(replays.collect())
    }

    /// The copies of a replay that are still pending.
    pub async fn unsent_copies(&self, replay_id: i64) -> Result<Vec<UnsentCopy>, Error> {
        let params = [(&replay_id as _, Type::INT8)];
        let [rows] = self.guarded([(include_str!("replay/unsent_copies.sql"), &params)]).await?;
        let copies = rows.iter().map(|row| UnsentCopy {
            id: row.get("id"),
            destination: row.get("destination"),
            message_group: row.get("message_group"),
            is_recent: row.get("is_recent"),
        });
        Ok(copies.collect())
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
        let params = [
            (request as _, Type::JSONB),
            (plan as _, Type::JSONB),
            (&rate as _, Type::INT4),
            (&after_id as _, Type::INT8),
            (&actor as _, Type::TEXT),
            (&reason as _, Type::TEXT),
        ];
        let [rows] = self.guarded([(include_str!("replay/start_replay.sql"), &params)]).await?;
        Ok(rows[0].get("id"))
    }

    /// Takes a step. Returns false and does nothing if the replay has ended or moved since it was read.
    pub async fn step_replay(
        &self,
        replay: &StoredReplay,
        step: &ReplayStep,
    ) -> Result<bool, Error> {
        let params = [
            (&replay.id as _, Type::INT8),
            (&replay.position as _, Type::INT8),
            (&step.to_position as _, Type::INT8),
            (&step.is_last as _, Type::BOOL),
            (&step.rate as _, Type::INT4),
            (&step.ids as _, Type::INT8_ARRAY),
            (&step.lines as _, Type::JSONB),
            (&step.still_unsent as _, Type::INT8_ARRAY),
        ];
        let [rows] = self.guarded([(include_str!("replay/step_replay.sql"), &params)]).await?;
        Ok(rows[0].get("is_done"))
    }

    /// Ends a replay early. Returns false if it had ended already.
    pub async fn cancel_replay(&self, id: i64, actor: &str, reason: &str) -> Result<bool, Error> {
        let params =
            [(&id as _, Type::INT8), (&actor as _, Type::TEXT), (&reason as _, Type::TEXT)];
        let [rows] = self.guarded([(include_str!("replay/cancel_replay.sql"), &params)]).await?;
        Ok(rows[0].get("is_done"))
    }
}
