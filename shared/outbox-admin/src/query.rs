//! The read-only commands behind the console: `activity`, `audit`, `search` and `dead`.
//!
//! Each does a limited amount of work however large the tables are. None returns a payload or a header.

use outbox_store::Store;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::Error;
use crate::list::{Item, List, Page};
use crate::meaning::{can_be_redriven, meaning};
use crate::moment::time;

/// `outbox.run` keeps seven days.
const MAX_HOURS: u32 = 168;

/// A read-only command. These are separate from [`crate::Command`], which programs match exhaustively.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Query(Kind);

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
enum Kind {
    Activity { hours: Option<u32> },
    Audit { after: Option<i64> },
    Search(Box<List>),
    Dead { destination: Option<String> },
}

impl Query {
    /// An example of each command.
    pub const EXAMPLES: [&str; 4] = [
        r#"{"command": "activity", "hours": 24}"#,
        r#"{"command": "audit"}"#,
        r#"{"command": "search", "correlation_id": "order-42"}"#,
        r#"{"command": "dead", "destination": "orders"}"#,
    ];

    /// Reads a query, or returns `None` for any other command. Ignores the field `operator`.
    ///
    /// # Errors
    /// [`Error::Usage`] says what is wrong.
    pub fn from_json(value: &Value) -> Result<Option<Self>, Error> {
        if !matches!(value["command"].as_str(), Some("activity" | "audit" | "search" | "dead")) {
            return Ok(None);
        }
        let mut fields = value.as_object().cloned().unwrap_or_default();
        fields.remove("operator");
        let kind: Kind = serde_json::from_value(fields.into()).map_err(|problem| {
            let examples = Self::EXAMPLES.join(" or ");
            Error::Usage(format!("not a command: {problem}; for example {examples}"))
        })?;
        kind.check()?;
        Ok(Some(Self(kind)))
    }

    /// Runs the query and returns its reply. The login needs the role `outbox_admin`.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub async fn execute(&self, store: &Store) -> Result<Value, Error> {
        store.check_version().await?;
        match &self.0 {
            Kind::Activity { hours } => activity(store, hours.unwrap_or(1)).await,
            Kind::Audit { after } => audit(store, *after).await,
            Kind::Search(list) => search(store, list).await,
            Kind::Dead { destination } => dead(store, destination.as_deref()).await,
        }
    }
}

impl Kind {
    fn check(&self) -> Result<(), Error> {
        match self {
            Self::Activity { hours: Some(hours) } if !(1..=MAX_HOURS).contains(hours) => {
                Err(Error::Usage(format!(
                    "{hours} hours are not allowed; allowed: 1 to {MAX_HOURS}, for example 24"
                )))
            }
            Self::Activity { .. } | Self::Audit { .. } => Ok(()),
            Self::Search(list) => list.check(),
            Self::Dead { destination } => {
                List { destination: destination.clone(), ..List::default() }.check()
            }
        }
    }
}

async fn activity(store: &Store, hours: u32) -> Result<Value, Error> {
    let step_seconds = hours * 60;
    let activity = store.activity(step_seconds).await?;
    let points = activity.steps.iter().map(|step| {
        json!({
            "at": time(step.at_ms),
            "published": step.published,
            "failed": step.failed,
            "waiting_seconds": step.waiting_seconds,
        })
    });
    let runs = activity.runs.iter().map(|run| {
        json!({
            "function": run.function,
            "run_by": run.run_by,
            "ended_at": time(run.ended_ms),
            "duration_ms": run.duration_ms,
            "error_code": run.error_code,
            "messages": run.n_messages,
        })
    });
    Ok(json!({
        "now": time(activity.now_ms),
        "step_seconds": step_seconds,
        "points": points.collect::<Value>(),
        "runs": runs.collect::<Value>(),
        "last_trouble_at": activity.last_trouble_ms.map(time),
        "recorded_since": activity.recorded_since_ms.map(time),
    }))
}

async fn audit(store: &Store, after: Option<i64>) -> Result<Value, Error> {
    let (operations, next) = store.audit(after).await?;
    let entries = operations.iter().map(|operation| {
        json!({
            "id": operation.id,
            "acted_at": time(operation.acted_ms),
            "actor": operation.actor,
            "db_user": operation.db_user,
            "action": operation.action,
            "selection": operation.selection,
            "n_messages": operation.n_messages,
            "reason": operation.reason,
        })
    });
    Ok(json!({"entries": entries.collect::<Value>(), "next": next}))
}

async fn search(store: &Store, list: &List) -> Result<Value, Error> {
    let listed = match list.message_id {
        Some(message_id) => store.list_copies(message_id).await?,
        None => store.search(&list.filter()).await?,
    };
    let messages = listed.messages.into_iter().map(Item::from).collect();
    Ok(json!(Page { messages, next: listed.next, ended_early: listed.ended_early }))
}

async fn dead(store: &Store, destination: Option<&str>) -> Result<Value, Error> {
    let (groups, is_partial) = store.dead_groups(destination).await?;
    let mut meanings = serde_json::Map::new();
    for code in groups.iter().map(|group| group.code.as_deref().unwrap_or_default()) {
        meanings.entry(code).or_insert_with(|| explain(code));
    }
    Ok(json!({"groups": groups, "is_partial": is_partial, "meanings": meanings}))
}

fn explain(code: &str) -> Value {
    let (meaning, advice) = match code {
        "" => {
            ("no error code was recorded", "read a message's dead reason, then redrive or discard")
        }
        code => meaning(code),
    };
    json!({"meaning": meaning, "advice": advice, "can_redrive": can_be_redriven(code)})
}
