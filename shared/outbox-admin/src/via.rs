//! What `outbox --via` and the admin function exchange. Scripts should send plain commands instead.

use outbox_ops::Request;
pub use outbox_ops::TAIL_LIMIT;
pub use outbox_ops::via::TIME_LIMIT;
use outbox_store::{Followed, Store};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::command::not_a_command;
use crate::convert::convert;
use crate::error::Error;
use crate::query::{Query, read};

/// The function's answer.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Envelope {
    /// The function's version.
    #[serde(rename = "outbox_admin")]
    pub version: String,
    /// The command's reply, or why there is none.
    pub result: Result<Box<RawValue>, Refusal>,
}

/// Why a command failed.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Refusal {
    /// The kind of error, as a label of few values.
    pub code: String,
    /// One sentence, without a secret.
    pub message: String,
    /// Whether the same command may succeed later.
    pub is_transient: bool,
}

impl Envelope {
    /// Wraps a result. A reply that is too large for Lambda becomes a refusal.
    pub fn new(result: Result<impl Serialize, Refusal>) -> Self {
        convert(&outbox_ops::via::Envelope::new(result.map_err(|refusal| convert(&refusal))))
    }
}

impl Refusal {
    /// One that is not transient.
    pub fn new(code: &str, message: String) -> Self {
        Self { code: code.to_owned(), message, is_transient: false }
    }
}

/// A read-only request whose reply is plain JSON.
#[derive(Debug, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Lookup {
    /// Returns two lists of ids: the latest messages, and the latest that are pending or dead.
    TailStart,
    /// See [`Store::tail`].
    TailPoll {
        /// Messages with a higher id are new.
        after: i64,
        /// Messages to check for changes.
        followed: Vec<Followed>,
    },
    /// See [`Store::knows_destination`].
    KnowsDestination {
        /// Its name.
        destination: String,
    },
    /// A query of the console.
    #[serde(skip)]
    Query(Box<Query>),
}

impl Lookup {
    /// Reads a lookup. Returns `None` for any other command.
    ///
    /// # Errors
    /// [`Error::Usage`] if its fields are wrong.
    pub fn from_json(value: &Value) -> Result<Option<Self>, Error> {
        match value["command"].as_str() {
            Some("tail_start" | "tail_poll" | "knows_destination") => {
                Self::deserialize(value).map(Some).map_err(|problem| not_a_command(&problem))
            }
            _ => Ok(Query::from_json(value)?.map(Box::new).map(Self::Query)),
        }
    }

    /// Runs it.
    pub async fn execute(self, store: &Store) -> Result<Value, Error> {
        let request = match self {
            Self::TailStart => Request::TailStart,
            Self::TailPoll { after, followed } => Request::TailPoll { after, followed },
            Self::KnowsDestination { destination } => Request::KnowsDestination { destination },
            Self::Query(query) => return query.execute(store).await,
        };
        read(&request, store).await
    }
}
