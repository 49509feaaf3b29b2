//! The one selection behind list, redrive, discard and replay. `selection.sql` says what it matches.

use std::time::Duration;

use outbox_store::statement::marks::{Section, with_included};
use outbox_store::statement::{FromRows, Statement, params, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::selection::cutoff::{Cutoff, clock_us};

/// The text of a file whose sections other queries include.
pub fn shared_file(path: &str) -> &'static str {
    match path.rsplit('/').next() {
        Some("selection.sql") => include_str!("selection.sql"),
        Some("list.sql") => include_str!("../list/list.sql"),
        Some("type_counts.sql") => include_str!("../change/count/type_counts.sql"),
        _ => panic!("add {path} to the files that queries may include"),
    }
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

/// Selects messages. Every field that is set must match, and an empty list of ids matches nothing.
/// It has no `Debug`, because it may hold part of a payload.
#[derive(Clone, Default)]
#[expect(missing_docs, reason = "the filters of `selection.sql`, which describes each")]
pub struct Criteria {
    pub ids: Option<Vec<i64>>,
    pub status: Option<State>,
    pub message_id: Option<Uuid>,
    pub destination: Option<String>,
    pub message_type: Option<String>,
    pub message_group: Option<String>,
    pub correlation_id: Option<String>,
    pub code: Option<String>,
    pub replay_id: Option<i64>,
    pub since: Option<When>,
    pub until: Option<When>,
    pub sent_since: Option<When>,
    pub sent_until: Option<When>,
    pub dead_after: Option<When>,
    pub dead_before: Option<When>,
    /// A text that the payload contains.
    pub payload_text: Option<String>,
    /// A regular expression for that text and its other spellings.
    pub payload_pattern: Option<String>,
    /// Whether a claimed message matches every status, so that a count can name it as left out.
    pub with_claimed: bool,
    /// Without one, each query selects by the time at which it runs.
    pub cutoff: Option<Cutoff>,
}

impl Criteria {
    /// The same criteria with that cutoff.
    #[must_use]
    pub fn up_to(&self, cutoff: Cutoff) -> Self {
        Self { cutoff: Some(cutoff), ..self.clone() }
    }

    /// Gives them a cutoff if they have times, so that several queries select alike.
    pub(crate) async fn with_fixed_times(mut self, store: &Store) -> Result<Self, Error> {
        if self.cutoff.is_none() && self.starts().chain(self.ends()).next().is_some() {
            self.cutoff = Some(Cutoff::Clock { at_us: clock_us(store).await? });
        }
        Ok(self)
    }

    /// The time from which ages count back, in microseconds since 1970.
    pub(crate) fn now_us(&self) -> i64 {
        self.cutoff.map_or(0, Cutoff::at_us)
    }

    /// The parameter `$2` of `selection.sql`.
    fn filters(&self) -> Value {
        let now_us = self.now_us();
        let mut filters = self.exact_values();
        filters.extend(
            self.starts().map(|(name, start)| (name.into(), start.first_us(now_us).into())),
        );
        filters.extend(self.ends().map(|(name, end)| (name.into(), end.last_us(now_us).into())));

        // No uncounted message can match then, so a retry of a counted one must not exclude it.
        // Without ids that cutoff promises nothing, and its transaction id takes no waiting message.
        let has_every_id = self.ids.is_some() && self.cutoff.is_some_and(Cutoff::has_every_id);
        if has_every_id {
            filters.remove("status");
            filters.remove("code");
        }

        let mut filters = Value::from(filters);
        if self.with_claimed {
            filters["with_claimed"] = json!(true);
        }
        if let Some(text) = &self.payload_text {
            filters["payload_text"] = json!(text);
            filters["payload_pattern"] = json!(self.payload_pattern);
        }
        if let Some(cutoff) = self.cutoff {
            filters["at"] = json!(cutoff.at_us());
            filters["last_id"] = json!(cutoff.last_id());
            filters["next_xid"] = json!(cutoff.next_xid().filter(|_| !has_every_id));
        }
        filters
    }

    /// The filters as they were given, for `outbox.audit`.
    pub(crate) fn for_audit(&self) -> Value {
        let mut filters = self.exact_values();
        filters.extend(self.ids.as_ref().map(|ids| ("ids".to_owned(), json!(ids))));
        filters.extend(self.starts().chain(self.ends()).map(|(name, when)| match when {
            When::Ago(age) => (format!("{name}_seconds"), age.as_secs().into()),
            When::At(ms) => (format!("{name}_ms"), ms.into()),
        }));
        filters.into()
    }

    pub(crate) fn starts(&self) -> impl Iterator<Item = (&'static str, When)> {
        that_are_set([
            ("since", self.since),
            ("sent_since", self.sent_since),
            ("dead_after", self.dead_after),
        ])
    }

    pub(crate) fn ends(&self) -> impl Iterator<Item = (&'static str, When)> {
        that_are_set([
            ("until", self.until),
            ("sent_until", self.sent_until),
            ("dead_before", self.dead_before),
        ])
    }

    fn exact_values(&self) -> Map<String, Value> {
        // Without `..`, so that the compiler reports a filter that would be ignored.
        let Self {
            status,
            message_id,
            destination,
            message_type,
            message_group,
            correlation_id,
            code,
            replay_id,
            // The parameter `$1`.
            ids: _,
            // In `starts` and `ends`.
            since: _,
            until: _,
            sent_since: _,
            sent_until: _,
            dead_after: _,
            dead_before: _,
            // In `filters`, because the audit doesn't record them.
            payload_text: _,
            payload_pattern: _,
            with_claimed: _,
            cutoff: _,
        } = self;

        let texts = that_are_set([
            ("status", status.map(|status| status.as_str().to_owned())),
            ("message_id", message_id.map(|id| id.to_string())),
            ("destination", destination.clone()),
            ("message_type", message_type.clone()),
            ("message_group", message_group.clone()),
            ("correlation_id", correlation_id.clone()),
            ("code", code.clone()),
        ]);
        let numbers = that_are_set([("replay_id", *replay_id)]);
        (texts.map(|(name, text)| (name.to_owned(), text.into())))
            .chain(numbers.map(|(name, number)| (name.to_owned(), number.into())))
            .collect()
    }
}

fn that_are_set<T, const N: usize>(
    filters: [(&'static str, Option<T>); N],
) -> impl Iterator<Item = (&'static str, T)> {
    filters.into_iter().filter_map(|(name, value)| Some((name, value?)))
}

impl When {
    /// The first microsecond of a range that starts here.
    pub(crate) fn first_us(self, now_us: i64) -> i64 {
        match self {
            Self::Ago(age) => {
                now_us.saturating_sub(i64::try_from(age.as_micros()).unwrap_or(i64::MAX)).max(0)
            }
            Self::At(ms) => ms.saturating_mul(1_000),
        }
    }

    /// The last microsecond of a range that ends here. Times are printed in whole milliseconds, and
    /// a printed time must select its message.
    pub(crate) fn last_us(self, now_us: i64) -> i64 {
        match self {
            Self::Ago(_) => self.first_us(now_us),
            Self::At(_) => self.first_us(now_us).saturating_add(999),
        }
    }
}

/// Runs a query that includes `selection.sql`. The statement's own values start at `$3`.
pub(crate) async fn select<T: FromRows>(
    store: &Store,
    criteria: &Criteria,
    (file, own_values): Statement<'_>,
) -> Result<T, Error> {
    let filters = Box::pin(criteria.clone().with_fixed_times(store)).await?.filters();
    // These sections need privileges that other queries do without.
    let optional = [("payload", "payload_text"), ("unchanged", "next_xid")];
    let mut text = with_included(file, shared_file);
    for (name, _) in optional.iter().filter(|(_, filter)| filters[*filter].is_null()) {
        while let Some(section) = Section::find(&text, name) {
            text = section.fill("");
        }
    }
    let ids = Box::pin(current_ids(store, criteria)).await?;
    let all = [params![ids, filters], own_values].concat();
    store.guarded((&text, &all)).await
}

/// The ids of the rows that the criteria name. A commit may have drawn a new id for a message,
/// and the one that its enqueue returned still names it.
pub(crate) async fn current_ids(
    store: &Store,
    criteria: &Criteria,
) -> Result<Option<Vec<i64>>, Error> {
    let Some(ids) = &criteria.ids else { return Ok(None) };
    store.guarded(sql!("current_ids.sql", ids)).await.map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_count_back_from_the_cutoff_and_never_before_1970() {
        let start = |age| {
            let criteria = Criteria { dead_after: Some(When::Ago(age)), ..Criteria::default() };
            criteria.up_to(Cutoff::Clock { at_us: 9_000_000 }).filters()["dead_after"].clone()
        };
        assert_eq!(start(Duration::from_secs(2)), 7_000_000);
        assert_eq!(start(Duration::MAX), 0);
    }
}
