//! Lists the messages that match a filter, in order of id.
//!
//! No index serves every filter, and reading millions of rows would be too slow. A message id has
//! an index. So do dead and unfinished messages, but most rows are dispatched and are in neither.
//! For those, we walk the table in windows of ids, with one statement for each. The walk ends when
//! it has found enough or runs out of time, and the result says where to continue.

use std::time::{Duration, Instant};

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize};
use tokio_postgres::Row;
use uuid::Uuid;

use crate::connection;
use crate::error::Error;
use crate::operator::status::overview::COUNTED_ROWS;
use crate::statement::{FromRow, Param, param, params, sql};
use crate::store::Store;

/// Rows of the first window, which is nearly always enough.
const FIRST_WINDOW: i64 = 2_000;

/// 300,000 rows without a match took 1.1 s on a busy machine.
const LIST: Walk = Walk { largest_window: 100_000, duration: Duration::from_secs(10) };

/// A page of the console waits for this one.
const SEARCH: Walk = Walk { largest_window: 25_000, duration: Duration::from_millis(250) };

/// The limits of a walk through the table.
struct Walk {
    largest_window: i64,
    duration: Duration,
}

/// A message's state. `due`, `retrying` and `scheduled` are kinds of `pending`, as in
/// `outbox.backlog`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Neither claimed nor finished.
    Pending,
    /// Pending, and ready to send.
    Due,
    /// Pending, and waiting for another attempt.
    Retrying,
    /// Pending, and scheduled for later. It has not failed.
    Scheduled,
    /// Held by a relay.
    Claimed,
    /// Accepted by its target, and marked.
    Dispatched,
    /// Given up. It stays until an operator redrives or discards it.
    Dead,
}

/// A time, by the database's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// This long before now.
    Ago(Duration),
    /// In milliseconds since 1970.
    At(i64),
}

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

impl State {
    /// The state's name, as users type it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Due => "due",
            Self::Retrying => "retrying",
            Self::Scheduled => "scheduled",
            Self::Claimed => "claimed",
            Self::Dispatched => "dispatched",
            Self::Dead => "dead",
        }
    }
}

impl Store {
    /// Lists messages with the query that reads the fewest rows. It locks no row and fetches no
    /// payload.
    ///
    /// # Errors
    /// [`Error::is_cancelled`] is true if there are too many dead or unfinished messages to read in
    /// time.
    pub async fn list(&self, filter: &Filter) -> Result<Listed, Error> {
        match filter.state {
            None | Some(State::Dispatched) => self.walk(filter, LIST).await,
            Some(State::Dead) => self.list_kept(include_str!("list_dead.sql"), None, filter).await,
            Some(state) => {
                let sql = include_str!("list_unfinished.sql");
                self.list_kept(sql, Some(state.as_str()), filter).await
            }
        }
    }

    /// Like [`Store::list`], but ends early after about 300 ms, and no statement reads more than [`COUNTED_ROWS`] messages.
    pub async fn search(&self, filter: &Filter) -> Result<Listed, Error> {
        let has_index = !matches!(filter.state, None | Some(State::Dispatched));
        if has_index && !self.too_many_to_list(filter).await? {
            return self.list(filter).await;
        }
        self.walk(filter, SEARCH).await
    }

    /// The messages with that message id: one for each destination that it was enqueued to.
    pub async fn list_copies(&self, message_id: Uuid) -> Result<Listed, Error> {
        let messages = self.query(sql!("list_copies.sql", message_id)).await?;
        Ok(Listed { messages, ..Listed::default() })
    }

    /// The newest unfinished messages and the newest dead ones, up to `limit` of each.
    pub async fn newest_kept(&self, limit: i64) -> Result<Vec<ListedMessage>, Error> {
        let filter = Filter { limit, ..Filter::default() };
        let unfinished = include_str!("list_unfinished.sql");
        let mut kept = self.list_kept(unfinished, Some("unfinished"), &filter).await?.messages;
        kept.extend(self.list_kept(include_str!("list_dead.sql"), None, &filter).await?.messages);
        Ok(kept)
    }

    async fn too_many_to_list(&self, filter: &Filter) -> Result<bool, Error> {
        let is_dead = filter.state == Some(State::Dead);
        let most = i64::from(COUNTED_ROWS);
        self.guarded(sql!("too_many_to_list.sql", is_dead, filter.destination, most)).await
    }

    async fn list_kept(
        &self,
        file: &str,
        state: Option<&str>,
        filter: &Filter,
    ) -> Result<Listed, Error> {
        let (since, until) = self.times(filter).await?;
        let after = filter.begin();
        let newest_first = !filter.oldest_first;
        let page = params![until, since, newest_first, after, filter.limit];
        let params = [params![state], &filter.params(), page].concat();
        let messages: Vec<ListedMessage> = self.guarded((file, &params)).await?;
        let is_full = i64::try_from(messages.len()).unwrap_or(i64::MAX) >= filter.limit;
        let next = messages.last().filter(|_| is_full).map(|last| last.id);
        Ok(Listed { messages, next, ended_early: false })
    }

    /// The filter's `since` and `until` as times. It reads the database's clock once for both.
    async fn times(&self, filter: &Filter) -> Result<(Option<i64>, Option<i64>), Error> {
        if filter.since.is_none() && filter.until.is_none() {
            return Ok((None, None));
        }
        let now_ms = self.now_ms().await?;
        let at = |when: Option<When>| when.map(|when| when.at(now_ms));
        Ok((at(filter.since), at(filter.until)))
    }

    async fn walk(&self, filter: &Filter, walk: Walk) -> Result<Listed, Error> {
        let started = Instant::now();
        let (since, until) = self.times(filter).await?;
        let mut after = filter.begin();
        let state = filter.state.map(State::as_str);
        let newest_first = !filter.oldest_first;
        let mut listed = Listed::default();
        let mut window = FIRST_WINDOW;
        loop {
            let n_found = i64::try_from(listed.messages.len()).unwrap_or(i64::MAX);
            let n_wanted = filter.limit - n_found;
            let page = params![until, since, newest_first, after, n_wanted, window];
            let params = [params![state], &filter.params(), page].concat();
            let rows: Vec<Row> = self.guarded((include_str!("list.sql"), &params)).await?;
            let n_looked_at: i64 = rows[0].get("n_looked_at");
            let last_id: Option<i64> = rows[0].get("last_id");
            let is_match = |row: &&Row| row.get::<_, Option<i64>>("id").is_some();
            listed.messages.extend(rows.iter().filter(is_match).map(ListedMessage::from_row));
            if i64::try_from(listed.messages.len()).unwrap_or(i64::MAX) >= filter.limit {
                listed.next = listed.messages.last().map(|last| last.id);
                return Ok(listed);
            }
            match last_id {
                Some(last_id) if n_looked_at == window => after = last_id,
                _ => return Ok(listed),
            }
            if started.elapsed() >= walk.duration {
                listed.next = Some(after);
                listed.ended_early = true;
                return Ok(listed);
            }
            window = (window * 4).min(walk.largest_window);
        }
    }
}

impl Filter {
    /// The parameters from `$2` on, which all statements of a list share.
    fn params(&self) -> [Param<'_>; 5] {
        [
            &self.destination,
            &self.message_type,
            &self.message_group,
            &self.correlation_id,
            &self.code,
        ]
        .map(param)
    }

    /// The id to begin after.
    fn begin(&self) -> i64 {
        self.after.unwrap_or(if self.oldest_first { i64::MIN } else { i64::MAX })
    }
}

impl When {
    fn at(self, now_ms: i64) -> i64 {
        match self {
            Self::Ago(age) => now_ms.saturating_sub(connection::milliseconds(age)),
            Self::At(ms) => ms,
        }
    }
}
