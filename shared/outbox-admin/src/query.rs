//! The released read-only commands of the console.

use outbox_ops::{Request, check_destination};
use outbox_store::{Store, TimeLimits};
use serde_json::Value;

use crate::convert::convert;
use crate::error::Error;

/// `activity`, `audit`, `search` or `dead`. Each does a limited amount of work, and none returns a
/// payload or a header.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Query(Request);

impl Query {
    /// An example of each command.
    pub const EXAMPLES: [&str; 4] = [
        r#"{"command": "activity", "hours": 24}"#,
        r#"{"command": "audit"}"#,
        r#"{"command": "search", "correlation_id": "order-42"}"#,
        r#"{"command": "dead", "destination": "orders"}"#,
    ];

    /// Reads a query, or returns `None` for any other command. Ignores the field `operator`.
    pub fn from_json(value: &Value) -> Result<Option<Self>, Error> {
        if !matches!(value["command"].as_str(), Some("activity" | "audit" | "search" | "dead")) {
            return Ok(None);
        }
        let mut fields = value.as_object().cloned().unwrap_or_default();
        fields.remove("operator");
        let request = serde_json::from_value(fields.into()).map_err(|problem| {
            let examples = Self::EXAMPLES.join(" or ");
            Error::Usage(format!("not a command: {problem}; for example {examples}"))
        })?;
        let checked = match &request {
            Request::Activity(options) => options.check(),
            Request::Search(list) if list.excerpts => {
                let problem = "a query returns no payloads, so it takes no `excerpts`";
                return Err(Error::Usage(problem.to_owned()));
            }
            Request::Search(list) => list.check(),
            Request::Dead { destination } => check_destination(destination.as_deref()),
            _ => Ok(()),
        };
        checked.map_err(Error::of)?;
        Ok(Some(Self(request)))
    }

    /// Runs the query and returns its reply. The login needs the role `outbox_admin`.
    pub async fn execute(&self, store: &Store) -> Result<Value, Error> {
        read(&self.0, store).await
    }
}

/// Runs a request that changes nothing, and so needs no actor.
pub(crate) async fn read(request: &Request, store: &Store) -> Result<Value, Error> {
    let reply = Box::pin(request.run(store, "", TimeLimits::default())).await;
    Ok(convert(&reply.map_err(Error::of)?))
}
