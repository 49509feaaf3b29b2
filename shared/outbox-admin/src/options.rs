//! The released options of the verbs.

use outbox_ops::{Action, Age, Moment, is_default};
use outbox_store::{PendingCount, Reach, State, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::convert::convert;
use crate::error::Error;
use crate::replies::Preview;

/// Which messages to list. A message must match every filter.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Only messages that are in this state now.
    pub status: Option<State>,
    /// This destination only.
    pub destination: Option<String>,
    /// This type only. JSON also accepts `type`, as on the command line.
    #[serde(alias = "type")]
    pub message_type: Option<String>,
    /// This message group only, in any destination. JSON also accepts `group`, as on the command
    /// line.
    #[serde(alias = "group")]
    pub message_group: Option<String>,
    /// This correlation id only.
    pub correlation_id: Option<String>,
    /// The message with this message id, in each of its destinations. It can't be combined with
    /// other filters.
    pub message_id: Option<Uuid>,
    /// Only messages whose last error has this code.
    pub code: Option<String>,
    /// Only messages enqueued at this time or later.
    pub since: Option<Moment>,
    /// Only messages enqueued at this time or earlier.
    pub until: Option<Moment>,
    /// Lists the oldest first, instead of the newest.
    pub oldest_first: bool,
    /// Starts after the message with this id. Pass the previous page's `next`.
    pub after: Option<i64>,
    /// The most messages to return. The default is 50.
    pub limit: Option<i64>,
}

impl List {
    /// Checks the options without running the command.
    pub fn check(&self) -> Result<(), Error> {
        convert::<outbox_ops::List>(self).check().map_err(Error::of)
    }
}

/// Which message to show, and whether with its content.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Show {
    /// The message with this id.
    pub id: Option<i64>,
    /// Those with this message id: one for each destination that it was enqueued to.
    pub message_id: Option<Uuid>,
    /// Whether to show the payload.
    pub payload: bool,
    /// Whether to show the values of the headers; their names are always shown.
    pub headers: bool,
}

impl Show {
    /// Checks the options without running the command.
    pub fn check(&self) -> Result<(), Error> {
        convert::<outbox_ops::Show>(self).check().map_err(Error::of)
    }
}

/// Which destination to pause, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// The destination to pause. By default, all are paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// Why; it is kept in `outbox.audit`.
    #[serde(default)]
    pub reason: String,
}

impl Pause {
    /// Checks the options without running the command.
    pub fn check(&self) -> Result<(), Error> {
        convert::<outbox_ops::Pause>(self).check().map_err(Error::of)
    }
}

/// What to resume, and why: a destination that is paused or whose circuit breaker is open, or a
/// message group that a dead message holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Resume {
    /// The destination to resume. Without one, it ends the pause of all destinations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// This group of the destination, and not the destination itself. Its dead messages stay dead.
    /// In JSON also `group`, as on the command line.
    #[serde(default, alias = "group", skip_serializing_if = "Option::is_none")]
    pub message_group: Option<String>,
    /// Why; it is kept in `outbox.audit`.
    #[serde(default)]
    pub reason: String,
}

impl Resume {
    /// Checks the options without running the command.
    pub fn check(&self) -> Result<(), Error> {
        convert::<outbox_ops::Resume>(self).check().map_err(Error::of)
    }
}

/// The options of a redrive or a discard. It selects dead messages, unless a [`Reach`] says
/// otherwise. A message must match every filter, and `all` is needed if there is none.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// These ids only.
    pub ids: Vec<i64>,
    /// This destination only.
    pub destination: Option<String>,
    /// Only messages whose last error has this code.
    pub code: Option<String>,
    /// This message group only, in any destination. JSON also accepts `group`, as on the command
    /// line.
    #[serde(alias = "group")]
    pub message_group: Option<String>,
    /// Only messages that died longer ago than this.
    pub dead_before: Option<Age>,
    /// Only messages that died within this time.
    pub dead_after: Option<Age>,
    /// Allows a selection without ids or filters, which nobody should make by accident.
    pub all: bool,
    /// For a redrive: how many messages of each destination become due per second. By default, all
    /// are due at once.
    pub rate: Option<i64>,
    /// For a redrive: gives each message a new message id. Neither a FIFO target nor a consumer
    /// then sees it as a duplicate.
    pub new_dedup_id: bool,
    /// Only counts the selected messages. It writes nothing, and needs no reason.
    pub dry_run: bool,
    /// Why; it is kept in `outbox.audit`.
    pub reason: String,
}

impl Operation {
    /// Checks the options without running the command.
    pub fn check(&self, action: Action) -> Result<(), Error> {
        self.check_with(action, &Reach::default())
    }

    /// The same, together with its reach.
    pub fn check_with(&self, action: Action, reach: &Reach) -> Result<(), Error> {
        self.with(reach).check(action).map_err(Error::of)
    }

    /// Counts the selected messages, and changes nothing.
    pub async fn preview(&self, store: &Store) -> Result<Preview, Error> {
        Ok(self.preview_with(store, &Reach::default()).await?.0)
    }

    /// The same, for pending messages too, which it counts by destination.
    pub async fn preview_with(
        &self,
        store: &Store,
        reach: &Reach,
    ) -> Result<(Preview, Vec<PendingCount>), Error> {
        let outbox_ops::Preview { matched, dead_letters, pending, .. } =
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
