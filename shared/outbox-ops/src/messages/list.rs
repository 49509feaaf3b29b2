//! List: the messages that match, a page at a time.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, FromRows};
use outbox_store::{ListedRows, Listing, State, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::json::is_default;
use crate::messages::payload_text::PayloadText;
use crate::moment::{age_seconds, optional_time, time};
use crate::selection::MessageSelection;

/// A page of this many messages fits a screen.
const DEFAULT_LIMIT: i64 = 50;
/// It keeps a page far below the size of reply that Lambda allows.
const MAX_LIMIT: i64 = 1_000;

/// Which messages to list. A message must match every filter.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Only this status; pending includes due, retrying and scheduled, and sent means dispatched
    #[cfg_attr(feature = "args", arg(long, alias = "state", value_parser = crate::args::state()))]
    pub status: Option<State>,
    /// Which messages.
    #[serde_with(skip_apply)]
    #[serde(flatten)]
    #[cfg_attr(feature = "args", command(flatten))]
    pub selection: MessageSelection,
    /// Only messages whose payload contains exactly this text
    #[cfg_attr(feature = "args", arg(long, value_name = "TEXT", allow_negative_numbers = true))]
    pub payload_contains: Option<PayloadText>,
    /// List the oldest first
    #[cfg_attr(feature = "args", arg(long))]
    pub oldest_first: bool,
    /// Continue a listing after this id
    #[cfg_attr(feature = "args", arg(long, value_name = "ID"))]
    pub after: Option<i64>,
    /// Maximum number of messages, 1 to 1000
    #[cfg_attr(
        feature = "args",
        arg(long, value_name = "N", default_value = "50", allow_negative_numbers = true)
    )]
    pub limit: Option<i64>,
}

/// A page of messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Page {
    /// The messages, in order.
    pub messages: Vec<Item>,
    /// The id after which the next page begins, if there may be one.
    pub next: Option<i64>,
    /// Whether the search ran out of time before the page was full. Continue at `next`.
    pub ended_early: bool,
    /// Set if it ended before the selected times. Continuing after this id reaches them at once,
    /// but leaves the ids from `next` to here unread, and some of those may match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub skip_to: Option<i64>,
    /// For a search whose selection has ages: the same with the times that were searched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub selection: Option<MessageSelection>,
}

/// A listed message, without payload and headers. Times are in UTC, by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[expect(missing_docs, reason = "the columns of outbox.message_status, where each has its comment")]
pub struct Item {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_type: String,
    pub message_group: Option<String>,
    pub status: String,
    pub attempts: i32,
    #[derive_args(column = "created_ms", map = time)]
    pub created_at: String,
    /// How long ago that was, in seconds.
    #[derive_args(with = age_seconds)]
    pub age_seconds: i64,
    #[derive_args(column = "available_ms", map = optional_time)]
    pub available_at: Option<String>,
    #[derive_args(column = "dispatched_ms", map = optional_time)]
    pub dispatched_at: Option<String>,
    #[derive_args(column = "dead_ms", map = optional_time)]
    pub dead_at: Option<String>,
    pub dead_reason: Option<String>,
    pub last_error_code: Option<String>,
    pub correlation_id: Option<String>,
}

impl List {
    /// Checks the filters and the limit.
    pub fn check(&self) -> Result<(), VerbError> {
        self.selection.check(self.status)?;
        let problem = if let Some(limit) =
            self.limit.filter(|limit| !(1..=MAX_LIMIT).contains(limit))
        {
            format!(
                "the limit {limit} is not allowed; `limit` takes 1 to {MAX_LIMIT} messages, for example {DEFAULT_LIMIT}"
            )
        } else if self.payload_contains.as_ref().is_some_and(|text| text.expose().is_empty()) {
            "the text to find is empty; give `payload_contains` a value".to_owned()
        } else {
            return Ok(());
        };
        Err(VerbError::Usage(problem))
    }

    pub(crate) async fn run(&self, store: &Store) -> Result<Page, VerbError> {
        self.check()?;
        store.check_version().await?;
        self.selection.check_now(store).await?;
        let listed = match self.only_message_id() {
            Some(message_id) => Listing::copies(store, message_id).await,
            None => self.listing(store).list().await,
        };
        let listed = listed.map_err(|error| match error {
            error if error.is_cancelled() => VerbError::TooMuch(error),
            error => VerbError::Store(error),
        })?;
        Ok(listed.into())
    }

    /// Like `run`, but it reads a limited number of rows, however large the table is.
    pub(crate) async fn search(&self, store: &Store) -> Result<Page, VerbError> {
        self.check()?;
        store.check_version().await?;
        self.selection.check_now(store).await?;

        let fixed = self.selection.fixed_at(store.now_ms().await?);
        let listed = match self.only_message_id() {
            Some(message_id) => Listing::copies(store, message_id).await?,
            None => Listing { criteria: fixed.criteria(), ..self.listing(store) }.search().await?,
        };
        Ok(Page { selection: (fixed != self.selection).then_some(fixed), ..listed.into() })
    }

    /// A message id alone lists all its destinations, on one page and in order of id.
    fn only_message_id(&self) -> Option<Uuid> {
        let message_id = self.selection.message_id;
        let selection = MessageSelection { message_id, ..MessageSelection::default() };
        let Self { oldest_first, limit, .. } = *self;
        let alone = Self { selection, oldest_first, limit, ..Self::default() };
        message_id.filter(|_| *self == alone)
    }

    pub(crate) fn listing<'a>(&'a self, store: &'a Store) -> Listing<'a> {
        Listing {
            store,
            criteria: self.selection.criteria(),
            state: self.status.or(self.selection.implied_state()),
            payload_contains: self.payload_contains.as_ref().map(PayloadText::expose),
            oldest_first: self.oldest_first,
            after: self.after,
            limit: self.limit.unwrap_or(DEFAULT_LIMIT),
        }
    }
}

impl From<ListedRows> for Page {
    fn from(ListedRows { rows, next, ended_early, skip_to }: ListedRows) -> Self {
        Self { messages: Vec::from_rows(rows), next, ended_early, skip_to, selection: None }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_invalid_limit_or_filter_is_refused() {
        let read = |request| serde_json::from_value::<List>(request).unwrap();
        for good in [
            List::default(),
            List { limit: Some(1_000), ..List::default() },
            read(json!({"message_id": Uuid::nil(), "destination": "orders"})),
        ] {
            assert!(good.check().is_ok(), "{good:?}");
        }
        for (bad, named) in [
            (List { limit: Some(0), ..List::default() }, "1 to 1000"),
            (List { limit: Some(1_001), ..List::default() }, "the limit 1001"),
            (read(json!({"code": " "})), "code is empty"),
            (read(json!({"payload_contains": ""})), "is empty"),
        ] {
            let error = bad.check().unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
