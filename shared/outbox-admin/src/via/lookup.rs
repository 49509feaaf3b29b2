//! Read-only requests that are not verbs. The command line and the console make them while they work.

use outbox_store::{Filter, Followed, ListedMessage, Store};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::command::not_a_command;
use crate::{Error, Query};

/// The most new messages that one poll of a tail returns.
pub const TAIL_LIMIT: i64 = 1_000;

/// A tail starts by following this many pending messages, and this many dead ones.
const FOLLOWED_AT_START: i64 = 500;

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
    ///
    /// # Errors
    /// As [`crate::execute`].
    pub async fn execute(self, store: &Store) -> Result<Value, Error> {
        Ok(match self {
            Self::TailStart => tail_start(store).await?,
            Self::TailPoll { after, followed } => {
                json!(store.tail(after, &followed, TAIL_LIMIT).await?)
            }
            Self::KnowsDestination { destination } => {
                store.knows_destination(&destination).await?.into()
            }
            Self::Query(query) => query.execute(store).await?,
        })
    }
}

async fn tail_start(store: &Store) -> Result<Value, outbox_store::Error> {
    store.check_version().await?;
    let latest = store.list(&Filter { limit: 100, ..Filter::default() }).await?.messages;
    let kept = match store.newest_kept(FOLLOWED_AT_START).await {
        // The backlog is too long to read. New messages are still followed.
        Err(error) if error.is_cancelled() => Vec::new(),
        kept => kept?,
    };
    let ids = |messages: &[ListedMessage]| messages.iter().map(|of| of.id).collect::<Value>();
    Ok(json!([ids(&latest), ids(&kept)]))
}
