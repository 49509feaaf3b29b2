//! Finds one page of a list, in order of id.
//!
//! No index serves every filter, and reading millions of rows would be too slow. A message id has
//! an index. So do dead and unfinished messages, but most rows are dispatched and are in neither.
//! For those, we walk the table in windows of ids, with one statement for each. The walk ends when
//! it has found enough or runs out of time, and the result says where to continue.
//!
//! A walk leaves out only the ids that are proven too old (`id_range.sql`). If its time is up before
//! it reaches the selected times, it estimates where they are (`id_at_time.sql`). Only the caller
//! skips there, because it must then say that the list may be incomplete.

use std::time::{Duration, Instant};

use outbox_store::statement::marks::with_included;
use outbox_store::statement::{FromRow, Row, params, sql};
use outbox_store::{Error, Store};
use uuid::Uuid;

use crate::limits::COUNTED_ROWS;
use crate::list::page::{Item, Page};
use crate::selection::criteria::{Criteria, current_ids, select, shared_file};
use crate::selection::state::State;

/// The first window is nearly always enough. 300,000 rows without a match took 1.1 s on a busy
/// machine.
const LIST: Walk = Walk { windows: (2_000, 100_000), duration: Duration::from_secs(10) };

/// A page of the console waits for this one.
const SEARCH: Walk = Walk { windows: (2_000, 25_000), duration: Duration::from_millis(250) };

/// A payload can be a thousand times the size of its row.
const PAYLOAD_WINDOWS: (i64, i64) = (100, 5_000);

/// How far ids and times usually disagree: a transaction's length, or the wait for the relay.
const SKIP_MARGIN_US: i64 = 60_000_000;

/// The limits of a walk through the table.
struct Walk {
    /// Rows of the first window and of the largest.
    windows: (i64, i64),
    duration: Duration,
}

/// The ids that can have been enqueued since that time: those after the first, up to the second.
pub(crate) async fn id_range(store: &Store, since_ms: Option<i64>) -> Result<(i64, i64), Error> {
    store.guarded(sql!("id_range.sql", since_ms)).await
}

/// The only ids that can match, if the criteria name ids or a message id.
pub(crate) async fn named_ids(
    store: &Store,
    criteria: &Criteria,
) -> Result<Option<Vec<i64>>, Error> {
    let (None, Some(message_id)) = (&criteria.selection.row_ids, criteria.selection.message_id)
    else {
        return current_ids(store, criteria).await;
    };
    Ok(Some(Listing::copies(store, message_id).await?.ids()))
}

/// A request for one page. It locks no row and fetches no payload.
pub(crate) struct Listing<'a> {
    /// The outbox.
    pub(crate) store: &'a Store,
    /// Which messages.
    pub(crate) criteria: Criteria,
    /// Whether the oldest come first.
    pub(crate) oldest_first: bool,
    /// Only those that come after the message with this id, in that order.
    pub(crate) after: Option<i64>,
    /// The most messages to return.
    pub(crate) limit: i64,
}

impl<'a> Listing<'a> {
    /// The newest messages, without a filter.
    pub(crate) fn newest(store: &'a Store, limit: i64) -> Self {
        Self { store, criteria: Criteria::default(), oldest_first: false, after: None, limit }
    }

    /// The messages with that message id: one for each destination that it was enqueued to.
    pub(crate) async fn copies(store: &Store, message_id: Uuid) -> Result<Page, Error> {
        let text = with_included(include_str!("list_copies.sql"), shared_file);
        let messages = store.query((&text, params![message_id])).await?;
        Ok(Page { messages, ..Page::default() })
    }

    /// Lists messages with the query that reads the fewest rows.
    ///
    /// # Errors
    /// [`Error::is_cancelled`] is true if not even the first rows can be read in time.
    pub(crate) async fn list(&self) -> Result<Page, Error> {
        let is_by_index =
            self.has_index() && (!self.reads_payloads() || !self.is_too_many().await?);
        self.find(is_by_index, LIST).await
    }

    /// Like [`Listing::list`], but ends early after about 300 ms, and no statement reads more than
    /// [`COUNTED_ROWS`] messages.
    pub(crate) async fn search(&self) -> Result<Page, Error> {
        self.find(self.has_index() && !self.is_too_many().await?, SEARCH).await
    }

    async fn find(&self, is_by_index: bool, walk: Walk) -> Result<Page, Error> {
        if is_by_index {
            match self.by_index(self.criteria.selection.status == Some(State::Dead)).await {
                // There are too many for one statement, but a walk can be continued.
                Err(error) if error.is_cancelled() => {}
                listed => return listed,
            }
        }
        self.walk(walk).await
    }

    /// Whether the state's index is the shortest way. A walk over named ids reads only those.
    fn has_index(&self) -> bool {
        let is_named = self.criteria.selection.row_ids.is_some()
            || self.criteria.selection.message_id.is_some();
        !is_named && !matches!(self.criteria.selection.status, None | Some(State::Dispatched))
    }

    async fn is_too_many(&self) -> Result<bool, Error> {
        let is_dead = self.criteria.selection.status == Some(State::Dead);
        let most = if self.reads_payloads() { PAYLOAD_WINDOWS.1 } else { COUNTED_ROWS.into() };
        self.store
            .guarded(sql!(
                "too_many_to_list.sql",
                is_dead,
                self.criteria.selection.destination,
                most
            ))
            .await
    }

    fn reads_payloads(&self) -> bool {
        self.criteria.payload_text.is_some()
    }

    /// The two ids between which the list continues.
    fn ids_left(&self, after: Option<i64>, floor: i64) -> (i64, i64) {
        match after {
            None => (floor, i64::MAX),
            Some(after) if self.oldest_first => (floor.max(after), i64::MAX),
            Some(after) => (floor, after),
        }
    }

    /// Reads all dead messages, or all unfinished ones.
    pub(crate) async fn by_index(&self, is_dead: bool) -> Result<Page, Error> {
        let file = if is_dead {
            include_str!("list_dead.sql")
        } else {
            include_str!("list_unfinished.sql")
        };
        // Without a filter for the status dead, the index alone can answer.
        let mut criteria = self.criteria.clone();
        criteria.selection.status.take_if(|_| is_dead);

        let (above, below) = self.ids_left(self.after, i64::MIN);
        let newest_first = !self.oldest_first;
        let list = (file, params![newest_first, above, below, self.limit]);
        Ok(self.page(select(self.store, &criteria, list).await?))
    }

    async fn walk(&self, walk: Walk) -> Result<Page, Error> {
        let mut criteria = self.criteria.clone().with_fixed_times(self.store).await?;
        criteria.selection.row_ids = named_ids(self.store, &criteria).await?;
        let now_us = criteria.now_us();
        let floor = match criteria.selection.since.filter(|_| criteria.selection.row_ids.is_none())
        {
            Some(since) => id_range(self.store, Some(since.first_us(now_us) / 1_000)).await?.0,
            None => i64::MIN,
        };

        let started = Instant::now();
        let newest_first = !self.oldest_first;
        let (mut window, largest) =
            if self.reads_payloads() { PAYLOAD_WINDOWS } else { walk.windows };
        let (mut found, mut after) = (Vec::new(), self.after);
        loop {
            let (above, below) = self.ids_left(after, floor);
            let n_wanted = self.n_missing(&found);
            let list = sql!("list.sql", newest_first, above, below, n_wanted, window);
            let rows: Vec<Row> = match select(self.store, &criteria, list).await {
                // The window was too large. The next request starts with a small one.
                Err(error) if error.is_cancelled() && after != self.after => break,
                rows => rows?,
            };

            let is_last = rows[0].get::<_, i64>("n_looked_at") < window;
            after = rows[0].get("last_id");
            let matches = rows.iter().filter(|row| row.get::<_, Option<i64>>("id").is_some());
            found.extend(matches.map(Item::from_row));
            if is_last || self.n_missing(&found) <= 0 {
                return Ok(self.page(found));
            }
            if started.elapsed() >= walk.duration {
                break;
            }
            window = (window * 4).min(largest);
        }

        let is_ahead = |id: &i64| if newest_first { Some(*id) < after } else { Some(*id) > after };
        let skip_to = self.edge_of_times(now_us).await?.filter(is_ahead);
        Ok(Page { messages: found, next: after, ended_early: true, skip_to, ..Page::default() })
    }

    /// Estimates the id after which a walk enters the selected times.
    async fn edge_of_times(&self, now_us: i64) -> Result<Option<i64>, Error> {
        let edge_us = if self.oldest_first {
            let starts = self.criteria.starts().map(|(_, start)| start.first_us(now_us));
            starts.min().map(|us| us.saturating_sub(SKIP_MARGIN_US))
        } else {
            let ends = self.criteria.ends().map(|(_, end)| end.last_us(now_us));
            ends.min().map(|us| us.saturating_add(SKIP_MARGIN_US))
        };
        let Some(edge_us) = edge_us else { return Ok(None) };

        let ids: Row = self.store.guarded(sql!("id_at_time.sql", edge_us)).await?;
        let (low, high): (i64, i64) = (ids.get("low"), ids.get("high"));
        Ok(Some(if self.oldest_first { low } else { high.saturating_add(1) }))
    }

    /// A page that is full, or the last.
    fn page(&self, messages: Vec<Item>) -> Page {
        let next = messages.last().filter(|_| self.n_missing(&messages) <= 0).map(|item| item.id);
        Page { messages, next, ..Page::default() }
    }

    /// How many more messages the page has room for.
    fn n_missing(&self, found: &[Item]) -> i64 {
        self.limit.saturating_sub_unsigned(found.len() as u64)
    }
}
