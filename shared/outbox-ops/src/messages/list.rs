//! List: the messages that match, a page at a time.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, FromRows};
use outbox_store::{Filter, ListedRows, Listing, State, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::filters::{Filters, TimeRange};
use crate::json::is_default;
use crate::moment::{Moment, age_seconds, optional_time, time};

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
    /// Only this destination
    #[cfg_attr(feature = "args", arg(long, value_name = "NAME"))]
    pub destination: Option<String>,
    /// Only this message type
    #[serde(alias = "type")]
    #[cfg_attr(feature = "args", arg(long = "type", value_name = "TYPE"))]
    pub message_type: Option<String>,
    /// Only this message group
    #[serde(alias = "group")]
    #[cfg_attr(feature = "args", arg(long = "group", value_name = "GROUP"))]
    pub message_group: Option<String>,
    /// Only this correlation id
    #[cfg_attr(feature = "args", arg(long, value_name = "ID"))]
    pub correlation_id: Option<String>,
    /// Only this message id; can't be combined with other filters
    #[cfg_attr(feature = "args", arg(long, value_name = "UUID", conflicts_with_all = [
        "status", "destination", "message_type", "message_group", "correlation_id", "code", "since", "until", "after",
    ]))]
    pub message_id: Option<Uuid>,
    /// Only messages whose last error has this code
    #[cfg_attr(feature = "args", arg(long))]
    pub code: Option<String>,
    /// Only messages enqueued since this age (2h) or time (2026-11-30T18:00:00Z)
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    pub since: Option<Moment>,
    /// Only messages enqueued up to this age or time; a date means the start of that day, in UTC
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    pub until: Option<Moment>,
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
        let filters = Filters {
            destination: self.destination.as_deref(),
            message_type: self.message_type.as_deref(),
            message_group: self.message_group.as_deref(),
            correlation_id: self.correlation_id.as_deref(),
            code: self.code.as_deref(),
        };
        filters.check()?;
        TimeRange::enqueued(self.since, self.until).check(None)?;
        let has_more = !filters.is_empty()
            || self.status.is_some()
            || self.since.is_some()
            || self.until.is_some()
            || self.after.is_some();
        let problem = if let Some(limit) =
            self.limit.filter(|limit| !(1..=MAX_LIMIT).contains(limit))
        {
            format!(
                "the limit {limit} is not allowed; `limit` takes 1 to {MAX_LIMIT} messages, for example {DEFAULT_LIMIT}"
            )
        } else if self.message_id.is_some() && has_more {
            "a message id can't be combined with other filters".to_owned()
        } else {
            return Ok(());
        };
        Err(VerbError::Usage(problem))
    }

    pub(crate) async fn run(&self, store: &Store) -> Result<Page, VerbError> {
        self.check()?;
        store.check_version().await?;
        TimeRange::enqueued(self.since, self.until).check_now(store).await?;
        let listed = match self.message_id {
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
        TimeRange::enqueued(self.since, self.until).check_now(store).await?;
        let listed = match self.message_id {
            Some(message_id) => Listing::copies(store, message_id).await?,
            None => self.listing(store).search().await?,
        };
        Ok(listed.into())
    }

    fn listing<'a>(&self, store: &'a Store) -> Listing<'a> {
        let filter = Filter {
            state: self.status,
            destination: self.destination.clone(),
            message_type: self.message_type.clone(),
            message_group: self.message_group.clone(),
            correlation_id: self.correlation_id.clone(),
            code: self.code.clone(),
            since: self.since.map(Moment::when),
            until: self.until.map(Moment::when),
            oldest_first: self.oldest_first,
            after: self.after,
            limit: self.limit.unwrap_or(DEFAULT_LIMIT),
        };
        Listing { store, filter }
    }
}

impl From<ListedRows> for Page {
    fn from(ListedRows { rows, next, ended_early }: ListedRows) -> Self {
        Self { messages: Vec::from_rows(rows), next, ended_early }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_limit_or_filter_is_refused() {
        let uuid = Some(Uuid::nil());
        for good in [
            List::default(),
            List { limit: Some(1_000), ..List::default() },
            List { message_id: uuid, ..List::default() },
        ] {
            assert!(good.check().is_ok(), "{good:?}");
        }
        for (bad, named) in [
            (List { limit: Some(0), ..List::default() }, "1 to 1000"),
            (List { limit: Some(1_001), ..List::default() }, "the limit 1001"),
            (List { code: Some(" ".into()), ..List::default() }, "code is empty"),
            (List { message_id: uuid, after: Some(7), ..List::default() }, "message id"),
        ] {
            let error = bad.check().unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
