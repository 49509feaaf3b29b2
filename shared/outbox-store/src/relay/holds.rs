//! Ends the holds that a relay's settings no longer call for. See [`Destination::hold_limit`].
//!
//! [`Destination::hold_limit`]: outbox::Destination::hold_limit

use std::sync::LazyLock;
use std::time::Duration;

use macro_rules_attribute::derive;
use outbox::Destinations;

use crate::error::Error;
use crate::statement::marks::with_variant;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// The holds of a destination that one statement reads. Ending them all takes about a fifth of a
/// second.
pub(super) const HOLDS_PER_PAGE: i32 = 5_000;

pub(super) static NEXT_WAKE_HOLD_ENDS: LazyLock<String> = LazyLock::new(|| {
    with_variant(include_str!("next_wake.sql"), include_str!("next_wake_hold_ends.sql"))
});

/// The result of checking a page of holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, FromRow!)]
pub struct EndedHolds {
    /// How many dead messages no longer hold their group.
    pub n_ended: i64,
    /// The page's last group by name, if more holds may follow.
    pub last_group: Option<String>,
}

impl Store {
    /// Ends a destination's holds whose dead message has reached the age `limit`. It checks one
    /// page of them, in order of name from `first_group` on.
    pub async fn end_holds(
        &self,
        destination: &str,
        limit: Duration,
        first_group: &str,
    ) -> Result<EndedHolds, Error> {
        let (names, limits) = (vec![destination], vec![seconds(limit)]);
        self.guarded(sql!("end_holds.sql", names, limits, first_group, HOLDS_PER_PAGE)).await
    }
}

/// The destinations whose holds end, each with its limit in seconds.
pub(super) fn hold_limits(destinations: &Destinations) -> impl Iterator<Item = (&str, i64)> {
    destinations.iter().filter_map(|it| Some((it.name.as_str(), seconds(it.hold_limit()?))))
}

fn seconds(limit: Duration) -> i64 {
    i64::try_from(limit.as_secs()).unwrap_or(i64::MAX)
}
