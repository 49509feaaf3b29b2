//! Turns a selection into the parameters of `selection.sql`, and into its record in the audit.

use std::collections::BTreeSet;

use outbox_store::statement::marks::{Section, with_included};
use outbox_store::statement::{FromRows, Statement, params, sql};
use outbox_store::{Error, Store};
use serde_json::{Map, Value, json};

use crate::moment::Moment;
use crate::selection::cutoff::{Cutoff, clock_us};
use crate::selection::{MessageSelection, types};

/// The text of a file whose sections other queries include.
pub fn shared_file(path: &str) -> &'static str {
    match path.rsplit('/').next() {
        Some("selection.sql") => include_str!("selection.sql"),
        Some("list.sql") => include_str!("../list/list.sql"),
        Some("type_counts.sql") => include_str!("../change/count/type_counts.sql"),
        _ => panic!("add {path} to the files that queries may include"),
    }
}

/// A selection, with what a verb adds to it. It has no `Debug`, because it may hold part of a payload.
#[derive(Clone, Default)]
pub(crate) struct Criteria {
    /// An empty list of ids matches nothing.
    pub(crate) selection: MessageSelection,
    /// A text that the payload contains.
    pub(crate) payload_text: Option<String>,
    /// A regular expression for that text and its other spellings.
    pub(crate) payload_pattern: Option<String>,
    /// Whether a claimed message matches every status, so that a count can name it as left out.
    pub(crate) with_claimed: bool,
    /// Whether a group or a correlation id also matches the erased messages that had it.
    pub(crate) with_erased: bool,
    /// A move leaves out the messages that have its destination already.
    pub(crate) except_destination: Option<String>,
    /// A redrive leaves out expired messages, unless they are named.
    pub(crate) except_code: Option<&'static str>,
    /// Without one, each query selects by the time at which it runs.
    pub(crate) cutoff: Option<Cutoff>,
}

impl From<MessageSelection> for Criteria {
    fn from(selection: MessageSelection) -> Self {
        Self { selection, ..Self::default() }
    }
}

impl Criteria {
    /// The same criteria with that cutoff.
    pub(crate) fn up_to(&self, cutoff: Cutoff) -> Self {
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
        let has_every_id =
            self.selection.row_ids.is_some() && self.cutoff.is_some_and(Cutoff::has_every_id);
        if has_every_id {
            filters.remove("status");
            filters.remove("code");
        }

        let mut filters = Value::from(filters);
        if self.with_claimed {
            filters["with_claimed"] = json!(true);
        }
        if self.with_erased {
            filters["with_erased"] = json!(true);
        }
        if let Some(name) = &self.except_destination {
            filters["except_destination"] = json!(name);
        }
        if let Some(code) = self.except_code {
            filters["except_code"] = json!(code);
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
        filters.extend(self.selection.row_ids.as_ref().map(|ids| ("ids".to_owned(), json!(ids))));
        filters.extend(self.starts().chain(self.ends()).map(|(name, when)| match when {
            Moment::Ago(age) => (format!("{name}_seconds"), age.duration().as_secs().into()),
            Moment::At(ms) => (format!("{name}_ms"), ms.into()),
        }));
        filters.into()
    }

    /// The starts of its time ranges, each with the name of its filter.
    pub(crate) fn starts(&self) -> impl Iterator<Item = (&'static str, Moment)> {
        let ranges = self.selection.ranges().into_iter();
        ranges.filter_map(|range| Some((range.start.0, range.start.1?)))
    }

    /// The ends of its time ranges, each with the name of its filter.
    pub(crate) fn ends(&self) -> impl Iterator<Item = (&'static str, Moment)> {
        let ranges = self.selection.ranges().into_iter();
        ranges.filter_map(|range| Some((range.end.0, range.end.1?)))
    }

    fn exact_values(&self) -> Map<String, Value> {
        // Without `..`, so that the compiler reports a filter that would be ignored.
        let MessageSelection {
            status,
            message_id,
            destination,
            message_type,
            message_group,
            correlation_id,
            code,
            replay_id,
            // The parameter `$1`.
            row_ids: _,
            // In `starts` and `ends`.
            since: _,
            until: _,
            sent_since: _,
            sent_until: _,
            dead_after: _,
            dead_before: _,
        } = &self.selection;

        let values = [
            ("status", json!(status)),
            ("message_id", json!(message_id)),
            ("destination", json!(destination)),
            ("message_type", types::to_json(message_type)),
            ("message_group", json!(message_group)),
            ("correlation_id", json!(correlation_id)),
            ("code", json!(code)),
            ("replay_id", json!(replay_id)),
        ];
        let given = values.into_iter().filter(|(_, value)| !value.is_null());
        given.map(|(name, value)| (name.to_owned(), value)).collect()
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
    let Some(ids) = &criteria.selection.row_ids else { return Ok(None) };
    store.guarded(sql!("current_ids.sql", ids)).await.map(Some)
}

/// Counts the ids. The two ids of one message count once.
pub(crate) async fn count_ids(store: &Store, ids: &[i64]) -> Result<usize, Error> {
    store.check_version().await?;
    let current: Vec<i64> = store.guarded(sql!("current_ids.sql", ids)).await?;
    Ok(BTreeSet::from_iter(current).len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_count_back_from_the_cutoff_and_never_before_1970() {
        let start = |age: &str| {
            let dead_after = Some(age.parse().unwrap());
            let criteria = Criteria::from(MessageSelection { dead_after, ..Default::default() });
            criteria.up_to(Cutoff::Clock { at_us: 9_000_000 }).filters()["dead_after"].clone()
        };
        assert_eq!(start("2s"), 7_000_000);
        assert_eq!(start("3650days"), 0);
    }
}
