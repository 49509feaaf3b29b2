//! Lists the messages that match a filter, in order of id.
//!
//! No index serves every filter, and reading millions of rows would be too slow. A message id has
//! an index. So do dead and unfinished messages, but most rows are dispatched and are in neither.
//! For those, we walk the table in windows of ids, with one statement for each. The walk ends when
//! it has found enough or runs out of time, and the result says where to continue.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize};
use tokio_postgres::Row;
use uuid::Uuid;

use crate::error::Error;
use crate::operator::status::overview::COUNTED_ROWS;
use crate::statement::marks::with_included;
use crate::statement::{FromRow, FromRows, Param, milliseconds, param, sql};
use crate::store::Store;

const LIST_ANY: &str = include_str!("list.sql");
pub(crate) static LIST_COPIES: LazyLock<String> =
    LazyLock::new(|| with_included(include_str!("list_copies.sql"), LIST_ANY));
pub(crate) static LIST_DEAD: LazyLock<String> =
    LazyLock::new(|| with_included(include_str!("list_dead.sql"), LIST_ANY));
pub(crate) static LIST_UNFINISHED: LazyLock<String> =
    LazyLock::new(|| with_included(include_str!("list_unfinished.sql"), LIST_ANY));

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
    #[serde(alias = "sent")]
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

/// A page before its rows are read. They may have more columns than the released [`ListedMessage`].
#[doc(hidden)]
#[derive(Default)]
pub struct ListedRows {
    pub rows: Vec<Row>,
    pub next: Option<i64>,
    pub ended_early: bool,
}

impl ListedRows {
    fn last_id(&self) -> Option<i64> {
        self.rows.last().map(|row| row.get("id"))
    }

    fn into_released(self) -> Listed {
        let Self { rows, next, ended_early } = self;
        Listed { messages: Vec::from_rows(rows), next, ended_early }
    }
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
        Listing::new(self, filter.clone()).list().await.map(ListedRows::into_released)
    }

    /// Like [`Store::list`], but ends early after about 300 ms, and no statement reads more than
    /// [`COUNTED_ROWS`] messages.
    pub async fn search(&self, filter: &Filter) -> Result<Listed, Error> {
        Listing::new(self, filter.clone()).search().await.map(ListedRows::into_released)
    }

    /// The messages with that message id: one for each destination that it was enqueued to.
    pub async fn list_copies(&self, message_id: Uuid) -> Result<Listed, Error> {
        Listing::copies(self, message_id).await.map(ListedRows::into_released)
    }

    /// The newest unfinished messages and the newest dead ones, up to `limit` of each.
    pub async fn newest_kept(&self, limit: i64) -> Result<Vec<ListedMessage>, Error> {
        let listing = Listing::new(self, Filter { limit, ..Filter::default() });
        let mut rows = listing.by_index(&LIST_UNFINISHED, Some("unfinished")).await?.rows;
        rows.extend(listing.by_index(&LIST_DEAD, None).await?.rows);
        Ok(Vec::from_rows(rows))
    }
}

/// The work of [`Store::list`] and [`Store::search`]. [`Filter`] is released and can't grow, so a
/// new filter becomes a field here.
#[doc(hidden)]
pub struct Listing<'a> {
    pub store: &'a Store,
    pub filter: Filter,
}

/// What is left to list. Times are in milliseconds since 1970.
struct Rest<'a> {
    state: Option<&'a str>,
    since: Option<i64>,
    until: Option<i64>,
    newest_first: bool,
    after: i64,
    n_wanted: i64,
}

impl<'a> Listing<'a> {
    fn new(store: &'a Store, filter: Filter) -> Self {
        Self { store, filter }
    }

    /// The parameters that all three statements share.
    fn params<'p>(&'p self, rest: &'p Rest<'_>) -> Vec<Param<'p>> {
        vec![
            param(&rest.state),
            param(&self.filter.destination),
            param(&self.filter.message_type),
            param(&self.filter.message_group),
            param(&self.filter.correlation_id),
            param(&self.filter.code),
            param(&rest.until),
            param(&rest.since),
            param(&rest.newest_first),
            param(&rest.after),
            param(&rest.n_wanted),
        ]
    }

    pub async fn copies(store: &Store, message_id: Uuid) -> Result<ListedRows, Error> {
        let rows = store.query((&LIST_COPIES, &[param(&message_id)])).await?;
        Ok(ListedRows { rows, ..ListedRows::default() })
    }

    pub async fn list(&self) -> Result<ListedRows, Error> {
        match self.filter.state {
            None | Some(State::Dispatched) => self.walk(LIST).await,
            Some(State::Dead) => self.by_index(&LIST_DEAD, None).await,
            Some(state) => self.by_index(&LIST_UNFINISHED, Some(state.as_str())).await,
        }
    }

    pub async fn search(&self) -> Result<ListedRows, Error> {
        let has_index = !matches!(self.filter.state, None | Some(State::Dispatched));
        if has_index && !self.is_too_many().await? {
            return self.list().await;
        }
        self.walk(SEARCH).await
    }

    async fn is_too_many(&self) -> Result<bool, Error> {
        let Self { store, filter, .. } = self;
        let is_dead = filter.state == Some(State::Dead);
        let most = i64::from(COUNTED_ROWS);
        store.guarded(sql!("too_many_to_list.sql", is_dead, filter.destination, most)).await
    }

    async fn begin(&self, state: Option<&'a str>) -> Result<Rest<'a>, Error> {
        let Filter { since, until, oldest_first, after, limit, .. } = self.filter;
        let now_ms = if since.or(until).is_some() { self.store.now_ms().await? } else { 0 };
        Ok(Rest {
            state,
            since: since.map(|when| when.at(now_ms)),
            until: until.map(|when| when.at(now_ms)),
            newest_first: !oldest_first,
            after: after.unwrap_or(if oldest_first { i64::MIN } else { i64::MAX }),
            n_wanted: limit,
        })
    }

    async fn by_index(&self, file: &str, state: Option<&'a str>) -> Result<ListedRows, Error> {
        let rest = self.begin(state).await?;
        let rows = self.store.guarded((file, &self.params(&rest))).await?;
        let listed = ListedRows { rows, ..ListedRows::default() };
        let next = listed.last_id().filter(|_| self.n_missing(&listed.rows) <= 0);
        Ok(ListedRows { next, ..listed })
    }

    async fn walk(&self, walk: Walk) -> Result<ListedRows, Error> {
        let started = Instant::now();
        let mut rest = self.begin(self.filter.state.map(State::as_str)).await?;
        let mut listed = ListedRows::default();
        let mut window = FIRST_WINDOW;
        loop {
            let params = [self.params(&rest), vec![param(&window)]].concat();
            let rows: Vec<Row> = self.store.guarded((LIST_ANY, &params)).await?;
            let n_looked_at: i64 = rows[0].get("n_looked_at");
            let last_looked_at = rows[0].get("last_id");
            let is_match = |row: &Row| row.get::<_, Option<i64>>("id").is_some();
            listed.rows.extend(rows.into_iter().filter(is_match));
            rest.n_wanted = self.n_missing(&listed.rows);
            if rest.n_wanted <= 0 {
                listed.next = listed.last_id();
                return Ok(listed);
            }
            match last_looked_at {
                Some(last_id) if n_looked_at == window => rest.after = last_id,
                _ => return Ok(listed),
            }
            if started.elapsed() >= walk.duration {
                return Ok(ListedRows { next: Some(rest.after), ended_early: true, ..listed });
            }
            window = (window * 4).min(walk.largest_window);
        }
    }

    /// How many more messages the page has room for.
    fn n_missing(&self, found: &[Row]) -> i64 {
        self.filter.limit.saturating_sub_unsigned(found.len() as u64)
    }
}

impl When {
    fn at(self, now_ms: i64) -> i64 {
        match self {
            Self::Ago(age) => now_ms.saturating_sub(milliseconds(age)),
            Self::At(ms) => ms,
        }
    }
}
