//! The released types and methods that list messages. `listing.rs` does the work.

use macro_rules_attribute::derive;
use uuid::Uuid;

use crate::error::Error;
use crate::operator::messages::criteria::{Criteria, State, When};
use crate::operator::messages::listing::{ListedRows, Listing};
#[cfg(doc)]
use crate::operator::status::overview::COUNTED_ROWS;
use crate::statement::{FromRow, FromRows};
use crate::store::Store;

/// Selects the messages to list. Every field that is set must match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Their state.
    pub state: Option<State>,
    /// Their destination.
    pub destination: Option<String>,
    /// Their type.
    pub message_type: Option<String>,
    /// Their message group, in any destination.
    pub message_group: Option<String>,
    /// Their correlation id.
    pub correlation_id: Option<String>,
    /// Code of their last error.
    pub code: Option<String>,
    /// Enqueued at that time or later.
    pub since: Option<When>,
    /// Enqueued at that time or earlier.
    pub until: Option<When>,
    /// Whether the oldest come first.
    pub oldest_first: bool,
    /// Only those that come after the message with this id, in that order.
    pub after: Option<i64>,
    /// The most messages to return.
    pub limit: i64,
}

/// A listed message. Times are in milliseconds since 1970, by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
#[expect(missing_docs, reason = "the columns of outbox.message_status, where each has its comment")]
pub struct ListedMessage {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_type: String,
    pub message_group: Option<String>,
    pub status: String,
    pub attempts: i32,
    pub created_ms: i64,
    pub available_ms: Option<i64>,
    pub dispatched_ms: Option<i64>,
    pub dead_ms: Option<i64>,
    pub dead_reason: Option<String>,
    pub last_error_code: Option<String>,
    pub correlation_id: Option<String>,
    /// The time of the query.
    pub now_ms: i64,
}

/// One page of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    /// The messages, in order.
    pub messages: Vec<ListedMessage>,
    /// The next page's `after`, if there may be more.
    pub next: Option<i64>,
    /// Whether the search ran out of time. There may then be more matches, although the page isn't
    /// full.
    pub ended_early: bool,
}

impl ListedRows {
    fn into_released(self) -> Listed {
        let Self { rows, next, ended_early, .. } = self;
        Listed { messages: Vec::from_rows(rows), next, ended_early }
    }
}

impl From<&Filter> for Criteria {
    fn from(filter: &Filter) -> Self {
        Self {
            status: filter.state,
            destination: filter.destination.clone(),
            message_type: filter.message_type.clone(),
            message_group: filter.message_group.clone(),
            correlation_id: filter.correlation_id.clone(),
            code: filter.code.clone(),
            since: filter.since,
            until: filter.until,
            ..Self::default()
        }
    }
}

impl Store {
    /// Lists messages with the query that reads the fewest rows. It locks no row and fetches no
    /// payload.
    ///
    /// # Errors
    /// [`Error::is_cancelled`] is true if not even the first rows can be read in time.
    pub async fn list(&self, filter: &Filter) -> Result<Listed, Error> {
        self.listing(filter).list().await.map(ListedRows::into_released)
    }

    /// Like [`Store::list`], but ends early after about 300 ms, and no statement reads more than
    /// [`COUNTED_ROWS`] messages.
    pub async fn search(&self, filter: &Filter) -> Result<Listed, Error> {
        self.listing(filter).search().await.map(ListedRows::into_released)
    }

    /// The messages with that message id: one for each destination that it was enqueued to.
    pub async fn list_copies(&self, message_id: Uuid) -> Result<Listed, Error> {
        Listing::copies(self, message_id).await.map(ListedRows::into_released)
    }

    /// The newest unfinished messages and the newest dead ones, up to `limit` of each.
    pub async fn newest_kept(&self, limit: i64) -> Result<Vec<ListedMessage>, Error> {
        let listing = self.listing(&Filter { limit, ..Filter::default() });
        let mut rows = listing.by_index(false).await?.rows;
        rows.extend(listing.by_index(true).await?.rows);
        Ok(Vec::from_rows(rows))
    }

    fn listing(&self, filter: &Filter) -> Listing<'_> {
        let Filter { oldest_first, after, limit, .. } = *filter;
        Listing { store: self, criteria: filter.into(), oldest_first, after, limit }
    }
}
