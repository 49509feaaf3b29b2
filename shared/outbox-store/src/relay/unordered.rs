//! Destinations without `ordered_groups`, where a group is only a label.
//!
//! Their rows and indexes are like any others, so the option can change while messages wait. Their
//! groups still take turns through `claim_groups.sql`, which keeps one tenant's backlog from
//! delaying the rest. In addition, `claim_unordered.sql` takes their oldest due messages, whatever
//! else waits in the group. The files named `*_unordered.sql` run only for these destinations.
//!
//! A relay follows its own settings. The column `outbox.destination.ordered_groups` only serves to
//! explain why a message waits.

use std::sync::{Arc, LazyLock};

use outbox::Destinations;

use super::holds::hold_limits;
use super::targets::OwnTargets;
use crate::statement::marks::with_variant;
use crate::store::Store;

/// The whole statements of the files named `*_unordered.sql`, which have only the lines that
/// differ.
pub(crate) static CLAIM_UNORDERED: LazyLock<String> =
    LazyLock::new(|| with_variant(include_str!("claim.sql"), include_str!("claim_unordered.sql")));
pub(crate) static CLAIMABLE_UNORDERED: LazyLock<String> = LazyLock::new(|| {
    with_variant(include_str!("claimable.sql"), include_str!("claimable_unordered.sql"))
});
pub(crate) static NEXT_WAKE_UNORDERED: LazyLock<String> = LazyLock::new(|| {
    with_variant(include_str!("next_wake.sql"), include_str!("next_wake_unordered.sql"))
});

impl Store {
    /// The same store for a relay with these settings. Without this call, it counts messages and
    /// plans wakes as if every group were ordered and no hold ended, and its polls check no
    /// target.
    #[must_use]
    pub fn for_destinations(self, destinations: &Destinations) -> Self {
        let unordered = unordered_names(destinations).map(str::to_owned).collect();
        let limits = hold_limits(destinations).map(|(name, limit)| (name.to_owned(), limit));
        let hold_limits = Arc::new(limits.collect());
        let own_targets = Arc::new(OwnTargets::of(destinations));
        Self { unordered: Arc::new(unordered), hold_limits, own_targets, ..self }
    }

    /// Splits destinations into those with ordered groups and those with unordered ones.
    pub(super) fn split_by_order<'a>(&self, names: &'a [String]) -> (Vec<&'a str>, Vec<&'a str>) {
        names.iter().map(String::as_str).partition(|&name| !self.unordered.contains(name))
    }
}

pub(super) fn unordered_names(destinations: &Destinations) -> impl Iterator<Item = &str> {
    destinations.iter().filter(|it| !it.ordered_groups).map(|it| it.name.as_str())
}
