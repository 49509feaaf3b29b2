//! Whether the relay can write to a database. Only the row of a visit proves it, because a replica
//! answers queries too.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::collections::HashMap;
use std::time::Instant;

use outbox_sources::VisitReport;
use outbox_sources::scheduler::{Name, VisitOutcome};

use crate::limits::LONGEST_OUTAGE;

/// What a visit has shown about its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    Wrote,
    ReadOnly,
    /// The visit failed in another way, or its row was not written.
    Trouble,
}

impl Evidence {
    /// `None` if the visit says nothing about the database.
    pub(crate) fn of(visited: &VisitReport) -> Option<Self> {
        match visited.outcome {
            _ if visited.is_read_only => Some(Self::ReadOnly),
            VisitOutcome::Skipped => None,
            VisitOutcome::Failed(_)
                if visited.is_recorded && visited.report.own_fault.is_some() =>
            {
                None
            }
            VisitOutcome::Done { .. } | VisitOutcome::More if visited.is_recorded => {
                Some(Self::Wrote)
            }
            _ => Some(Self::Trouble),
        }
    }
}

#[derive(Default)]
pub(super) struct Writable {
    /// The sources that the relay has written to, each with the start of its trouble since then.
    sources: HashMap<Name, Option<Instant>>,
    pub(super) has_ever_written: bool,
}

impl Writable {
    pub(super) fn note(&mut self, source: &Name, evidence: Evidence, now: Instant) {
        match evidence {
            Evidence::Wrote => {
                self.sources.insert(source.clone(), None);
                self.has_ever_written = true;
            }
            Evidence::ReadOnly => _ = self.sources.remove(source),
            Evidence::Trouble => {
                if let Some(trouble_since) = self.sources.get_mut(source) {
                    trouble_since.get_or_insert(now);
                }
            }
        }
    }

    pub(super) fn keep_only(&mut self, is_listed: impl Fn(&str) -> bool) {
        self.sources.retain(|name, _| is_listed(name));
    }

    /// With sources, one is enough.
    pub(super) fn is_any(&self, now: Instant) -> bool {
        self.sources
            .values()
            .any(|trouble| trouble.is_none_or(|since| now < since + LONGEST_OUTAGE))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_database_counts_as_unwritable_two_minutes_after_its_first_failure() {
        let (mut writable, name, start) = (Writable::default(), Name::from("a"), Instant::now());
        let second = |n| start + Duration::from_secs(n);
        writable.note(&name, Evidence::Trouble, start);
        assert!(!writable.is_any(start));
        writable.note(&name, Evidence::Wrote, start);
        writable.note(&name, Evidence::Trouble, second(1000));
        writable.note(&name, Evidence::Trouble, second(1100));
        assert!(writable.is_any(second(1119)) && !writable.is_any(second(1120)));
        writable.note(&name, Evidence::Wrote, second(1130));
        assert!(writable.is_any(second(5000)));
    }

    #[test]
    fn a_read_only_or_removed_source_counts_as_unwritable_at_once() {
        let (mut writable, now) = (Writable::default(), Instant::now());
        for name in ["a", "b"] {
            writable.note(&name.into(), Evidence::Wrote, now);
        }
        writable.note(&"a".into(), Evidence::ReadOnly, now);
        assert!(writable.is_any(now));
        writable.keep_only(|name| name == "a");
        assert!(!writable.is_any(now));
    }
}
