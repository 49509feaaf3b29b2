//! Show: one message's state and history, what it waits for, and what an operator can do.

mod copies;
pub(crate) mod history;
pub(crate) mod message;
mod receipts;
mod waits;

pub use copies::ReplayCopy;
pub use history::PastAction;
use macro_rules_attribute::derive;
use outbox_runtime::advice::Command;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
pub use receipts::Receipt;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::advice::MAY_BE_AWS_ID;
use crate::failure::VerbError;
use crate::json::is_default;
use crate::meaning::{can_be_redriven, meaning};
use crate::moment::{age_seconds, optional_time, time};
use crate::show::history::History;
use crate::show::message::MessageState;
use crate::status::inbox::InboxSize;
use crate::status::{self, Status};

/// Which message to show, and whether with its content.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct Show {
    /// The message with this id.
    #[cfg_attr(feature = "args", arg(skip))]
    pub id: Option<i64>,
    /// Those with this message id: one for each destination that it was enqueued to.
    #[cfg_attr(feature = "args", arg(skip))]
    pub message_id: Option<Uuid>,
    /// Include the payload
    #[cfg_attr(feature = "args", arg(long))]
    pub payload: bool,
    /// Include the header values
    #[cfg_attr(feature = "args", arg(long))]
    pub headers: bool,
    /// In a consumer's database, the source that sent it, if there are many
    #[cfg_attr(feature = "args", arg(long, value_name = "SOURCE"))]
    pub sent_by: Option<String>,
}

/// The reply to `show`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Shown {
    /// The messages; none if they are not in the outbox.
    pub messages: Vec<ShownMessage>,
    /// The operations that changed or copied it, newest first.
    pub audit: Vec<PastAction>,
    /// Whether `audit` may lack entries, because there are too many or a part could not be read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub audit_is_cut: bool,
    /// The unfinished and dead copies that replays with the same ids have made of it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<ReplayCopy>,
    /// Whether the search for those has reached its limit, so that some may be missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copies_are_cut: bool,
    /// What the consumers of this database have done with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consumers: Vec<Receipt>,
    /// Whether this login may not read the inbox, or it is locked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub consumers_are_unread: bool,
    /// What to do if there is no message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

/// A message. Times are in UTC, by the database's clock.
#[derive(Clone, Debug, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[expect(missing_docs, reason = "the columns of outbox.message, where each has its comment")]
pub struct ShownMessage {
    pub id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enqueued_as: Option<i64>,
    pub message_id: Uuid,
    pub destination: String,
    pub message_type: String,
    pub message_group: Option<String>,
    /// `pending`, `claimed`, `dispatched` or `dead`.
    pub status: String,
    /// For a pending message: `due`, `retrying` or `scheduled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_status: Option<String>,
    /// What it waits for, a sentence each; nothing if it is finished.
    #[derive_args(with = explained_later)]
    pub waits_for: Vec<String>,
    /// Commands that may help.
    #[derive_args(with = explained_later)]
    pub next: Vec<String>,
    /// For a dead message: whether a redrive may help.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[derive_args(with = explained_later)]
    pub can_redrive: Option<bool>,
    /// The earlier message of its group that it waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[derive_args(with = explained_later)]
    pub ahead_id: Option<i64>,
    pub attempts: i32,
    /// The operation since which the attempts are counted: `redrive` or `reroute`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[derive_args(with = explained_later)]
    pub attempts_since: Option<String>,
    /// Whether it was dead before. Its first failure is then the first since the latest redrive.
    #[serde(default, skip_serializing_if = "is_default")]
    #[derive_args(with = explained_later)]
    pub was_redriven: bool,
    pub lost_claims: i32,
    #[derive_args(column = "created_ms", map = time)]
    pub created_at: String,
    /// How long ago that was, in seconds.
    #[derive_args(with = age_seconds)]
    pub age_seconds: i64,
    #[derive_args(column = "available_ms", map = optional_time)]
    pub available_at: Option<String>,
    pub claimed_by: Option<String>,
    #[derive_args(column = "locked_until_ms", map = optional_time)]
    pub locked_until: Option<String>,
    #[derive_args(column = "first_failed_ms", map = optional_time)]
    pub first_failed_at: Option<String>,
    #[derive_args(with = last_error)]
    pub last_error: Option<LastError>,
    #[derive_args(column = "dispatched_ms", map = optional_time)]
    pub dispatched_at: Option<String>,
    pub broker_message_id: Option<String>,
    #[derive_args(column = "dead_ms", map = optional_time)]
    pub dead_at: Option<String>,
    pub dead_reason: Option<String>,
    pub holds_group: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay_id: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent_as: Option<Uuid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[derive_args(column = "erased_ms", map = optional_time)]
    pub erased_at: Option<String>,
    pub correlation_id: Option<String>,
    pub traceparent: Option<String>,
    pub tracestate: Option<String>,
    pub content_type: String,
    pub header_names: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional, type = "Record<string, unknown>"))]
    #[derive_args(map = raw_headers)]
    pub headers: Option<Box<RawValue>>,
    pub payload_bytes: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
}

/// The latest failure, and what it means.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct LastError {
    /// Its code, as in `docs/reference/codes.md`.
    pub code: Option<String>,
    /// Its text.
    pub text: Option<String>,
    /// What the code means.
    pub meaning: String,
    /// What to do.
    pub advice: String,
}

impl Show {
    /// Checks that it has either an id or a message id.
    pub fn check(&self) -> Result<(), VerbError> {
        match (self.id, self.message_id) {
            (Some(_), None) | (None, Some(_)) => Ok(()),
            _ => Err(VerbError::Usage(
                "show needs either a row id or a message id (UUID), for example {\"command\": \"show\", \"id\": 7}".to_owned(),
            )),
        }
    }

    pub(crate) async fn run(&self, store: &Store) -> Result<Shown, VerbError> {
        self.check()?;
        store.check_version().await?;
        let rows = self.rows(store).await?;
        let messages: Vec<_> = rows.iter().map(MessageState::from_row).collect();
        let history = Box::pin(History::of(store, self, &messages)).await?;
        // Only a sent message has copies. A replay from the archive also copies a purged one.
        let sent = messages.iter().filter(|it| it.status == "dispatched").map(|it| it.message_id);
        let originals: Vec<_> =
            sent.chain(self.message_id.filter(|_| messages.is_empty())).collect();
        let (copies, copies_are_cut) = copies::find(store, &originals).await?;
        let sent_ids = self.sent_ids(&rows);
        let consumers = receipts::find(store, &sent_ids, self.sent_by.as_deref()).await?;
        let is_received = consumers.as_ref().is_some_and(|found| !found.is_empty());
        // The inbox keeps a handled message under a key that includes its source.
        let may_have_source = messages.is_empty()
            && self.message_id.is_some()
            && self.sent_by.is_none()
            && InboxSize::find(store).await.is_ok_and(|inbox| inbox.is_some());
        let advice = messages.is_empty().then(|| {
            if !copies.is_empty() {
                "the original was sent and purged, but a replay has copied it".to_owned()
            } else if is_received && history.entries.is_empty() {
                "it came from another database, or was sent and purged".to_owned()
            } else {
                let hint = if may_have_source { MAY_HAVE_SOURCE } else { "" };
                not_there(&history, self.message_id) + hint
            }
        });
        // A login that may read messages but not runs still gets the rest.
        let is_waiting = messages.iter().any(|it| it.status == "pending");
        let status = if is_waiting { status::causes(store).await.ok() } else { None };
        let shown =
            |(message, row)| ShownMessage::explained(row, message, &history, status.as_ref());
        Ok(Shown {
            messages: messages.iter().zip(&rows).map(shown).collect(),
            audit_is_cut: history.is_cut,
            audit: history.entries,
            copies,
            copies_are_cut,
            consumers_are_unread: consumers.is_none(),
            consumers: consumers.unwrap_or_default(),
            advice,
        })
    }

    /// The message ids that consumers got. A replay's copy may be sent with its original's.
    fn sent_ids(&self, rows: &[Row]) -> Vec<Uuid> {
        let of_row = |row: &Row| {
            row.get::<_, Option<Uuid>>("sent_as").unwrap_or_else(|| row.get("message_id"))
        };
        rows.iter().map(of_row).chain(self.message_id).collect()
    }

    /// The message with that id, or one for each destination that has that message id.
    pub(crate) async fn rows(&self, store: &Store) -> Result<Vec<Row>, Error> {
        let Self { id, message_id, headers, payload, .. } = self;
        store.guarded(sql!("show/show.sql", id, message_id, headers, payload)).await
    }
}

const MAY_HAVE_SOURCE: &str =
    ". If a consumer here got it from one of many outboxes, add --sent-by SOURCE";

/// Says where a missing message may be, or what else its id may mean.
fn not_there(history: &History, message_id: Option<Uuid>) -> String {
    let is_message_id = message_id.is_some();
    let more = if is_message_id { " For moves and redrives, search by the row's id." } else { "" };
    let purged = format!(
        "Replays by filter are not shown for a purged message.{more} Purged messages are in the \
         archive if OUTBOX_ARCHIVE was set, unless they were erased (docs/operating/archive.md)"
    );
    match history.discard(is_message_id) {
        Some(discard) if is_message_id => {
            return format!("{discard}. Another one with that id may have been sent and purged");
        }
        Some(discard) => return discard,
        None => {}
    }
    if let Some((id, renamed)) = message_id.and_then(|id| history.renamed(id).next()) {
        return format!("{renamed}. See {}", Command::new("show").arg(id));
    }
    if history.entries.iter().any(|it| it.names_it) {
        return format!(
            "only the audit log still has this id. The message was sent and purged, or the \
             application cancelled it. {purged}"
        );
    }
    let other_id = if is_message_id {
        MAY_BE_AWS_ID
    } else {
        "a number means the outbox's row id. If it is an id of your application, such as an \
         order's, search the payloads or the correlation ids for it"
    };
    let discarded = if history.is_cut { ", was discarded" } else { "" };
    format!(
        "{other_id}. If the id is right, the message was never committed{discarded}, was \
         cancelled by the application, or was dispatched and then purged. {purged}"
    )
}

impl ShownMessage {
    /// `status` supplies the causes that are not in the message's own row.
    fn explained(
        row: &Row,
        message: &MessageState,
        history: &History,
        status: Option<&Status>,
    ) -> Self {
        let (waits_for, next) = waits::judge(message, status);
        let code = message.last_error_code.as_deref().unwrap_or_default();
        let can_redrive = (message.status == "dead").then(|| can_be_redriven(code));
        let ahead_id = message.head.filter(|_| message.status == "pending").map(|head| head.id);
        Self {
            waits_for,
            next,
            can_redrive,
            ahead_id,
            attempts_since: history.last_reset(message.id),
            was_redriven: history.was_redriven(message.id),
            ..Self::from_row(row)
        }
    }
}

fn last_error(row: &Row) -> Option<LastError> {
    let (code, text): (Option<String>, Option<String>) =
        (row.get("last_error_code"), row.get("last_error"));
    let (meaning, advice) = meaning(code.as_deref().unwrap_or_default());
    let has_failed = code.is_some() || text.is_some();
    has_failed.then(|| LastError { code, text, meaning: meaning.to_owned(), advice })
}

/// A placeholder, which [`ShownMessage::explained`] replaces.
fn explained_later<T: Default>(_: &Row) -> T {
    T::default()
}

/// The headers as the database wrote them, digit for digit.
fn raw_headers(headers: Option<String>) -> Option<Box<RawValue>> {
    headers.map(|json| RawValue::from_string(json).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_show_names_a_message_by_one_of_its_two_ids() {
        let message_id = Some(Uuid::nil());
        for (show, is_allowed) in [
            (Show { id: Some(7), ..Show::default() }, true),
            (Show { message_id, ..Show::default() }, true),
            (Show::default(), false),
            (Show { id: Some(7), message_id, ..Show::default() }, false),
        ] {
            assert_eq!(show.check().is_ok(), is_allowed, "{show:?}");
        }
    }
}
