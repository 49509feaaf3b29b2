//! Selecting and counting dead messages. For pending ones, see `pending.rs`.

use std::time::Duration;

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize, Serializer};

use crate::error::Error;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// Selects dead or pending messages. Every field that is set must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Selection {
    /// These ids only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ids: Option<Vec<i64>>,
    /// This destination only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// Only messages whose last error has this code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// This message group only, in any destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message_group: Option<String>,
    /// Only messages that died longer ago than this.
    #[serde(
        rename = "dead_before_seconds",
        skip_serializing_if = "Option::is_none",
        serialize_with = "seconds"
    )]
    pub dead_before: Option<Duration>,
    /// Only messages that died within this time.
    #[serde(
        rename = "dead_after_seconds",
        skip_serializing_if = "Option::is_none",
        serialize_with = "seconds"
    )]
    pub dead_after: Option<Duration>,
}

/// Dead messages of one destination with one code.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct DeadCount {
    /// The destination's logical name.
    pub destination: String,
    /// The code of their last error, if they have one.
    pub code: Option<String>,
    /// How many.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// How long ago the oldest of them died, in seconds.
    pub oldest_dead_seconds: f64,
}

/// The selected range of `dead_at`, in microseconds since 1970 by the database's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeadAtRange {
    pub(crate) latest_us: i64,
    pub(crate) earliest_us: Option<i64>,
}

/// Bounds of `dead_at` in milliseconds since 1970. The released [`Selection`] takes only ages.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadTimes {
    pub before_ms: Option<i64>,
    pub after_ms: Option<i64>,
}

impl DeadAtRange {
    pub(crate) fn within(self, times: DeadTimes) -> Self {
        let in_us = |ms: i64| ms.saturating_mul(1_000);
        Self {
            latest_us: self.latest_us.min(times.before_ms.map_or(i64::MAX, in_us)),
            earliest_us: self.earliest_us.max(times.after_ms.map(in_us)),
        }
    }
}

impl Selection {
    /// Turns the selection's ages into times.
    pub(crate) fn deaths(&self, now_us: i64) -> DeadAtRange {
        let ago = |age: Duration| {
            now_us.saturating_sub(i64::try_from(age.as_micros()).unwrap_or(i64::MAX)).max(0)
        };
        DeadAtRange {
            latest_us: self.dead_before.map_or(now_us, ago),
            earliest_us: self.dead_after.map(ago),
        }
    }
}

/// A message's position in the order in which an operation finds messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
pub(crate) struct SortKey {
    pub(crate) destination: String,
    /// Empty if the message has no group. Also empty for dead messages, which are found in order of
    /// id.
    pub(crate) message_group: String,
    pub(crate) id: i64,
}

impl Store {
    /// Counts the selected dead messages by destination and code. It reads every one of them, so it
    /// is too slow for a relay's run.
    pub async fn dead_summary(&self, selection: &Selection) -> Result<Vec<DeadCount>, Error> {
        self.dead_summary_within(selection, DeadTimes::default()).await
    }

    #[doc(hidden)]
    pub async fn dead_summary_within(
        &self,
        selection: &Selection,
        times: DeadTimes,
    ) -> Result<Vec<DeadCount>, Error> {
        let deaths = selection.deaths(self.now_us().await?).within(times);
        self.count_dead(selection, deaths).await
    }

    pub(crate) async fn count_dead(
        &self,
        selection: &Selection,
        deaths: DeadAtRange,
    ) -> Result<Vec<DeadCount>, Error> {
        let Selection { ids, destination, code, message_group, .. } = selection;
        let DeadAtRange { latest_us, earliest_us } = deaths;
        let summary =
            sql!("dead_summary.sql", ids, destination, code, message_group, latest_us, earliest_us);
        let mut counts: Vec<DeadCount> = self.guarded(summary).await?;
        counts.sort_unstable_by(|a, b| (&a.destination, &a.code).cmp(&(&b.destination, &b.code)));
        Ok(counts)
    }

    /// Up to `n_most` selected dead messages after that destination and id, in that order.
    pub(crate) async fn next_dead(
        &self,
        selection: &Selection,
        deaths: DeadAtRange,
        (destination, id): (&str, i64),
        n_most: usize,
    ) -> Result<Vec<SortKey>, Error> {
        let n_most = i64::try_from(n_most).unwrap_or(i64::MAX);
        let next = sql!(
            "next_dead.sql",
            selection.destination,
            selection.code,
            selection.message_group,
            deaths.latest_us,
            deaths.earliest_us,
            destination,
            id,
            n_most
        );
        Ok(sort_keys(self.guarded(next).await?))
    }

    /// The dead messages among these ids that match the rest of the selection, in order of
    /// destination and id.
    pub(crate) async fn dead_among(
        &self,
        selection: &Selection,
        deaths: DeadAtRange,
        ids: &[i64],
    ) -> Result<Vec<SortKey>, Error> {
        let Selection { destination, code, message_group, .. } = selection;
        let DeadAtRange { latest_us, earliest_us } = deaths;
        let among =
            sql!("dead_among.sql", ids, destination, code, message_group, latest_us, earliest_us);
        let mut found = sort_keys(self.guarded(among).await?);
        found.sort_unstable_by(|a, b| (&a.destination, a.id).cmp(&(&b.destination, b.id)));
        Ok(found)
    }

    /// The database's time, in microseconds since 1970.
    pub(crate) async fn now_us(&self) -> Result<i64, Error> {
        self.query(sql!("now.sql")).await
    }
}

#[doc(hidden)]
impl Store {
    /// The database's time, in milliseconds since 1970.
    pub async fn now_ms(&self) -> Result<i64, Error> {
        Ok(self.now_us().await? / 1_000)
    }
}

fn sort_keys(found: Vec<(String, i64)>) -> Vec<SortKey> {
    found
        .into_iter()
        .map(|(destination, id)| SortKey { destination, id, ..SortKey::default() })
        .collect()
}

#[expect(clippy::ref_option, reason = "serde passes the field as it is")]
fn seconds<S: Serializer>(age: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    age.map(|age| age.as_secs()).serialize(serializer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_count_back_from_the_databases_time_and_never_before_1970() {
        let hours = |n| Some(Duration::from_hours(n));
        let now_us = 10_000_000_000;
        let all = Selection::default();
        assert_eq!(all.deaths(now_us), DeadAtRange { latest_us: now_us, earliest_us: None });
        let window =
            Selection { dead_before: hours(1), dead_after: hours(2), ..Selection::default() };
        let expected = DeadAtRange { latest_us: 6_400_000_000, earliest_us: Some(2_800_000_000) };
        assert_eq!(window.deaths(now_us), expected);
        let absurd = Selection { dead_after: Some(Duration::MAX), ..Selection::default() };
        assert_eq!(absurd.deaths(now_us).earliest_us, Some(0));
    }

    #[test]
    fn a_selection_serializes_only_the_filters_that_are_set() {
        let asked = Selection {
            ids: Some(vec![7]),
            dead_before: Some(Duration::from_hours(2)),
            ..Selection::default()
        };
        let json = serde_json::to_string(&asked).unwrap();
        assert_eq!(json, r#"{"ids":[7],"dead_before_seconds":7200}"#);
    }
}
