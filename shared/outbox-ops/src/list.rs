//! List: the messages that match, a page at a time.

pub(crate) mod excerpt;
pub(crate) mod listing;
pub(crate) mod payload_text;

use macro_rules_attribute::derive;
use outbox_store::Store;
use outbox_store::statement::{FromRow, FromRows, Row};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::json::is_default;
use crate::list::excerpt::Excerpt;
use crate::list::listing::{ListedRows, Listing};
use crate::list::payload_text::PayloadText;
use crate::moment::{age_seconds, optional_time, time};
use crate::selection::MessageSelection;
use crate::selection::criteria::Criteria;
use crate::selection::cutoff::clock_ms;

/// A page of this many messages fits a screen.
const DEFAULT_LIMIT: i64 = 50;
/// It keeps a page far below the size of reply that Lambda allows.
const MAX_LIMIT: i64 = 1_000;
/// Postgres takes long to compile the regular expression for a longer text.
const MAX_MATCHED_CHARS: usize = 500;

/// Which messages to list. A message must match every filter.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Which messages.
    #[serde_with(skip_apply)]
    #[serde(flatten)]
    #[cfg_attr(feature = "args", command(flatten))]
    pub selection: MessageSelection,
    /// Only messages whose payload contains exactly this text
    #[cfg_attr(feature = "args", arg(long, value_name = "TEXT", allow_negative_numbers = true))]
    pub payload_contains: Option<PayloadText>,
    /// The same in any JSON spelling: with or without spaces after : and , and with escapes
    #[cfg_attr(feature = "args", arg(long, value_name = "TEXT", allow_negative_numbers = true))]
    pub payload_matches: Option<PayloadText>,
    /// Show each payload's start, or the text around its match; a table of matches always does
    #[cfg_attr(feature = "args", arg(long))]
    pub excerpts: bool,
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

/// A listed message. Times are in UTC, by the database's clock.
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
    /// For a pending message: `due`, `retrying` or `scheduled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_status: Option<String>,
    /// For a pending message: the seconds until it is due, which are negative once it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[derive_args(with = due_in_seconds)]
    pub due_in_seconds: Option<i64>,
    /// The replay that made this copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay_id: Option<i64>,
    /// Only on request, and as far as the time sufficed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[derive_args(with = fetched_later)]
    pub excerpt: Option<Excerpt>,
}

fn due_in_seconds(row: &Row) -> Option<i64> {
    row.get::<_, Option<&str>>("pending_status")?;
    let created_ms: i64 = row.get("created_ms");
    let due_ms = row.get::<_, Option<i64>>("available_ms").unwrap_or(created_ms).max(created_ms);
    Some(due_ms.saturating_sub(row.get("now_ms")) / 1_000)
}

fn fetched_later(_: &Row) -> Option<Excerpt> {
    None
}

impl List {
    /// Checks the filters and the limit.
    pub fn check(&self) -> Result<(), VerbError> {
        self.selection.check(None)?;
        let problem = if let Some(limit) =
            self.limit.filter(|limit| !(1..=MAX_LIMIT).contains(limit))
        {
            format!(
                "the limit {limit} is not allowed; `limit` takes 1 to {MAX_LIMIT} messages, for example {DEFAULT_LIMIT}"
            )
        } else if self.payload_contains.as_ref().is_some_and(|text| text.expose().is_empty()) {
            "the text to find is empty; give `payload_contains` a value".to_owned()
        } else if self.payload_contains.is_some() && self.payload_matches.is_some() {
            "give either `payload_contains` or `payload_matches`, not both".to_owned()
        } else if (self.payload_matches.as_ref())
            .is_some_and(|text| !(1..=MAX_MATCHED_CHARS).contains(&text.expose().chars().count()))
        {
            format!("`payload_matches` takes a text of 1 to {MAX_MATCHED_CHARS} characters")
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
        self.page(store, listed).await
    }

    /// Like `run`, but it reads a limited number of rows, however large the table is.
    pub(crate) async fn search(&self, store: &Store) -> Result<Page, VerbError> {
        self.check()?;
        store.check_version().await?;
        self.selection.check_now(store).await?;

        let fixed = self.selection.fixed_at(clock_ms(store).await?);
        let listed = match self.only_message_id() {
            Some(message_id) => Listing::copies(store, message_id).await?,
            None => {
                Self { selection: fixed.clone(), ..self.clone() }.listing(store).search().await?
            }
        };
        let selection = (fixed != self.selection).then_some(fixed);
        Ok(Page { selection, ..self.page(store, listed).await? })
    }

    /// The text that it searches the payloads for.
    pub fn payload_text(&self) -> Option<&PayloadText> {
        self.payload_contains.as_ref().or(self.payload_matches.as_ref())
    }

    async fn page(&self, store: &Store, listed: ListedRows) -> Result<Page, VerbError> {
        let ListedRows { rows, next, ended_early, skip_to } = listed;
        let mut messages: Vec<Item> = Vec::from_rows(rows);
        if self.excerpts {
            let ids: Vec<_> = messages.iter().map(|item| item.id).collect();
            let mut excerpts = excerpt::fetch(store, &ids, &self.criteria()).await?;
            for item in &mut messages {
                item.excerpt = excerpts.remove(&item.id);
            }
        }
        Ok(Page { messages, next, ended_early, skip_to, selection: None })
    }

    /// A message id alone lists all its destinations, on one page and in order of id.
    fn only_message_id(&self) -> Option<Uuid> {
        let message_id = self.selection.message_id;
        let selection = MessageSelection { message_id, ..MessageSelection::default() };
        let Self { excerpts, oldest_first, limit, .. } = *self;
        let alone = Self { selection, excerpts, oldest_first, limit, ..Self::default() };
        message_id.filter(|_| *self == alone)
    }

    fn listing<'a>(&self, store: &'a Store) -> Listing<'a> {
        Listing {
            store,
            criteria: self.criteria(),
            oldest_first: self.oldest_first,
            after: self.after,
            limit: self.limit.unwrap_or(DEFAULT_LIMIT),
        }
    }

    fn criteria(&self) -> Criteria {
        Criteria {
            status: self.selection.implied_state(),
            payload_text: self.payload_text().map(|text| text.expose().to_owned()),
            payload_pattern: self.payload_matches.as_ref().and_then(PayloadText::pattern),
            ..self.selection.criteria()
        }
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
            (read(json!({"payload_matches": ""})), "1 to 500"),
            (read(json!({"payload_matches": "ü".repeat(501)})), "1 to 500"),
            (read(json!({"payload_matches": "a", "payload_contains": "b"})), "not both"),
        ] {
            let error = bad.check().unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
