//! The released options of the verbs.

use outbox_ops::{Action, Age, Moment};
use outbox_store::{PendingCount, Reach, State, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::convert::convert;
use crate::error::Error;
use crate::replies::Preview;

/// Which messages to list. A message must match every filter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Those that are there now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<State>,
    /// This destination only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// This type only; in JSON also `type`, as on the command line.
    #[serde(default, alias = "type", skip_serializing_if = "Option::is_none")]
    pub message_type: Option<String>,
    /// This message group only, of whatever destination; in JSON also `group`, as on the command line.
    #[serde(default, alias = "group", skip_serializing_if = "Option::is_none")]
    pub message_group: Option<String>,
    /// What belongs to this only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_id: Option<String>,
    /// The message with this message id, at each of its destinations; goes with nothing else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_id: Option<Uuid>,
    /// Those whose last error has this code only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Those enqueued at that time or later only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Moment>,
    /// Those enqueued at that time or earlier only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Moment>,
    /// Whether the oldest come first, and not the newest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub oldest_first: bool,
    /// Only what comes after the message with this id: the `next` of the page before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<i64>,
    /// Most messages; 50 if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<i64>,
}

impl List {
    /// Checks the options without running the command.
    ///
    /// # Errors
    /// [`Error::Usage`] says what is wrong.
    pub fn check(&self) -> Result<(), Error> {
        convert::<outbox_ops::List>(self).check().map_err(Error::of)
    }
}

/// Which message, and whether what is in it is wanted, too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Show {
    /// The message with this id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<i64>,
    /// Those with this message id: one for each destination that it was enqueued to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_id: Option<Uuid>,
    /// Whether to show the payload.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub payload: bool,
    /// Whether to show the values of the headers; their names are always shown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub headers: bool,
}

impl Show {
    /// Checks the options without running the command.
    ///
    /// # Errors
    /// [`Error::Usage`] says what is wrong.
    pub fn check(&self) -> Result<(), Error> {
        convert::<outbox_ops::Show>(self).check().map_err(Error::of)
    }
}

/// Which destination to pause, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// This one only; all if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// Why; it is kept in `outbox.audit`.
    #[serde(default)]
    pub reason: String,
}

impl Pause {
    /// Checks the options without running the command.
    ///
    /// # Errors
    /// [`Error::Usage`] says what is wrong.
    pub fn check(&self) -> Result<(), Error> {
        convert::<outbox_ops::Pause>(self).check().map_err(Error::of)
    }
}

/// What to resume, and why: a destination that is paused or whose circuit breaker is open, or a message group that a dead
/// message holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Resume {
    /// This one only; left out, the pause of all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// This group of the destination, and not the destination itself. Its dead messages stay dead. In JSON also `group`, as
    /// on the command line.
    #[serde(default, alias = "group", skip_serializing_if = "Option::is_none")]
    pub message_group: Option<String>,
    /// Why; it is kept in `outbox.audit`.
    #[serde(default)]
    pub reason: String,
}

impl Resume {
    /// Checks the options without running the command.
    ///
    /// # Errors
    /// [`Error::Usage`] says what is wrong.
    pub fn check(&self) -> Result<(), Error> {
        convert::<outbox_ops::Resume>(self).check().map_err(Error::of)
    }
}

/// The options of a redrive or a discard. It selects dead messages, unless a [`Reach`] says otherwise. A message must match
/// every filter, and `all` is needed if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// These ids only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ids: Vec<i64>,
    /// This destination only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// Those whose last error has this code only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// This message group only, of whatever destination; in JSON also `group`, as on the command line.
    #[serde(default, alias = "group", skip_serializing_if = "Option::is_none")]
    pub message_group: Option<String>,
    /// Those that died longer ago than this only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_before: Option<Age>,
    /// Those that died no longer ago than this only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_after: Option<Age>,
    /// Allows a selection without ids or filters, which nobody should make by accident.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// For a redrive: how many messages of each destination fall due a second; all at once if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<i64>,
    /// For a redrive: whether each message gets a fresh message id, so that a FIFO target does not take it for a copy of
    /// one from the last five minutes. Nor do consumers then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_dedup_id: bool,
    /// Only tell what is selected; nothing is changed or written down, and no reason is needed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Why; it is kept in `outbox.audit`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

impl Operation {
    /// Checks the options without running the command.
    ///
    /// # Errors
    /// [`Error::Usage`] says what is wrong.
    pub fn check(&self, action: Action) -> Result<(), Error> {
        self.check_with(action, &Reach::default())
    }

    /// The same, together with its reach.
    ///
    /// # Errors
    /// As [`Operation::check`].
    pub fn check_with(&self, action: Action, reach: &Reach) -> Result<(), Error> {
        self.with(reach).check(action).map_err(Error::of)
    }

    /// Counts the selected messages, and changes nothing.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub async fn preview(&self, store: &Store) -> Result<Preview, Error> {
        Ok(self.preview_with(store, &Reach::default()).await?.0)
    }

    /// The same, for pending messages too, which it counts by destination.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub async fn preview_with(
        &self,
        store: &Store,
        reach: &Reach,
    ) -> Result<(Preview, Vec<PendingCount>), Error> {
        let outbox_ops::Preview { matched, dead_letters, pending } =
            self.with(reach).count(store).await.map_err(Error::of)?;
        Ok((Preview { matched, dead_letters }, pending))
    }

    fn with(&self, reach: &Reach) -> outbox_ops::Operation {
        outbox_ops::Operation {
            pending: reach.pending,
            tried: reach.tried,
            to: reach.to.clone(),
            ..convert(self)
        }
    }
}
