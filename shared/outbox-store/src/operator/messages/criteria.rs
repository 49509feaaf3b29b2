//! The one selection behind list, redrive, discard and replay. `selection.sql` says what it matches.
//!
//! The released [`Filter`] and [`Selection`] can't grow, so both are converted to [`Criteria`].

use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::error::Error;
use crate::operator::messages::dead::Selection;
use crate::operator::messages::list::{Filter, When};
use crate::statement::marks::{Section, with_included};
use crate::statement::{FromRows, Statement, params};
use crate::store::Store;

/// The files whose sections other queries include.
pub(crate) const SHARED_LINES: &str =
    concat!(include_str!("selection.sql"), include_str!("list.sql"));

/// Selects messages. Every field that is set must match, and an empty list of ids matches nothing.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Criteria {
    pub ids: Option<Vec<i64>>,
    pub message_id: Option<Uuid>,
    pub destination: Option<String>,
    pub message_type: Option<String>,
    pub message_group: Option<String>,
    pub correlation_id: Option<String>,
    pub code: Option<String>,
    pub since: Option<When>,
    pub until: Option<When>,
    pub sent_since: Option<When>,
    pub sent_until: Option<When>,
    pub dead_after: Option<When>,
    pub dead_before: Option<When>,
}

/// The parameters of `selection.sql`. It has no `Debug`, because it may hold part of a payload.
#[doc(hidden)]
#[derive(Default)]
pub struct Condition {
    pub(crate) ids: Option<Vec<i64>>,
    pub(crate) filters: Value,
}

impl Criteria {
    /// Its ages count back from that time of the database, in microseconds since 1970.
    pub fn at(&self, now_us: i64) -> Condition {
        let mut filters = self.exact_values();
        filters.extend(self.starts().map(|(name, it)| (name.into(), it.first_us(now_us).into())));
        filters.extend(self.ends().map(|(name, it)| (name.into(), it.last_us(now_us).into())));
        Condition { ids: self.ids.clone(), filters: filters.into() }
    }

    /// Like [`Criteria::at`], but only for the messages that were dead by then.
    pub(crate) fn dead_at(&self, now_us: i64) -> Condition {
        let latest_us = self.dead_before.map_or(now_us, |end| end.last_us(now_us).min(now_us));
        let mut condition = self.at(now_us);
        condition.filters["dead_before"] = latest_us.into();
        condition
    }

    /// The filters as they were given, for `outbox.audit`.
    pub(crate) fn for_audit(&self) -> Value {
        let mut asked = self.exact_values();
        asked.extend(self.ids.as_ref().map(|ids| ("ids".to_owned(), json!(ids))));
        asked.extend(self.starts().chain(self.ends()).map(|(name, when)| match when {
            When::Ago(age) => (format!("{name}_seconds"), age.as_secs().into()),
            When::At(ms) => (format!("{name}_ms"), ms.into()),
        }));
        asked.into()
    }

    pub(crate) fn starts(&self) -> impl Iterator<Item = (&'static str, When)> {
        given([
            ("since", self.since),
            ("sent_since", self.sent_since),
            ("dead_after", self.dead_after),
        ])
    }

    pub(crate) fn ends(&self) -> impl Iterator<Item = (&'static str, When)> {
        given([
            ("until", self.until),
            ("sent_until", self.sent_until),
            ("dead_before", self.dead_before),
        ])
    }

    fn exact_values(&self) -> Map<String, Value> {
        let values = given([
            ("message_id", self.message_id.map(|id| id.to_string())),
            ("destination", self.destination.clone()),
            ("message_type", self.message_type.clone()),
            ("message_group", self.message_group.clone()),
            ("correlation_id", self.correlation_id.clone()),
            ("code", self.code.clone()),
        ]);
        values.map(|(name, value)| (name.to_owned(), value.into())).collect()
    }
}

fn given<T, const N: usize>(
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

impl From<&Selection> for Criteria {
    fn from(selection: &Selection) -> Self {
        let Selection { ids, destination, code, message_group, dead_before, dead_after } =
            selection.clone();
        let (dead_before, dead_after) = (dead_before.map(When::Ago), dead_after.map(When::Ago));
        Self { ids, destination, message_group, code, dead_after, dead_before, ..Self::default() }
    }
}

impl From<&Filter> for Criteria {
    fn from(filter: &Filter) -> Self {
        Self {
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

#[doc(hidden)]
impl Store {
    /// Runs a query that includes `selection.sql`. The statement's own values start at `$3`.
    pub async fn select<T: FromRows>(
        &self,
        condition: &Condition,
        (file, own): Statement<'_>,
    ) -> Result<T, Error> {
        let text = if condition.filters["payload_contains"].is_null() {
            let payload = Section::find(SHARED_LINES, "payload").expect("the file has both marks");
            with_included(file, &payload.fill(""))
        } else {
            with_included(file, SHARED_LINES)
        };
        let all = [params![condition.ids, condition.filters], own].concat();
        self.guarded((&text, &all)).await
    }

    /// The only ids that can match, if the criteria name ids or a message id.
    pub async fn named_ids(&self, criteria: &Criteria) -> Result<Option<Vec<i64>>, Error> {
        let (None, Some(message_id)) = (&criteria.ids, criteria.message_id) else {
            return Ok(criteria.ids.clone());
        };
        let copies = self.list_copies(message_id).await?.messages;
        Ok(Some(copies.iter().map(|copy| copy.id).collect()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn ages_count_back_from_the_databases_time_and_never_before_1970() {
        let deaths = |dead_after, dead_before| {
            let selection = Selection { dead_before, dead_after, ..Selection::default() };
            Criteria::from(&selection).dead_at(9_000_000).filters
        };
        let seconds = |n| Some(Duration::from_secs(n));
        assert_eq!(deaths(None, None), json!({"dead_before": 9_000_000}));
        assert_eq!(
            deaths(seconds(2), seconds(1)),
            json!({"dead_after": 7_000_000, "dead_before": 8_000_000})
        );
        assert_eq!(deaths(Some(Duration::MAX), None)["dead_after"], 0);
    }
}
