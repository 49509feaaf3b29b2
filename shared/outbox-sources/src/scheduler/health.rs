//! Which sources fail or are overdue. Health checks, alarms and exit codes rest on this, for one
//! outbox as for many.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use outbox_runtime::advice::Failure;

use super::types::{Name, Time};

/// How each source's latest visit went.
#[derive(Default)]
pub struct SourceHealth {
    /// When each source was last served, or else first listed.
    served_at: HashMap<Name, Time>,
    failures: BTreeMap<Name, Failure>,
    /// The sources whose failure is transient.
    may_recover: BTreeSet<Name>,
}

impl SourceHealth {
    pub(super) fn set_sources<'a>(&mut self, names: impl Iterator<Item = &'a Name>, now: Time) {
        let served_at = |name| self.served_at.get(name).copied().unwrap_or(now);
        self.served_at = names.map(|name| (name.clone(), served_at(name))).collect();
        self.failures.retain(|name, _| self.served_at.contains_key(name));
        self.may_recover.retain(|name| self.served_at.contains_key(name));
    }

    pub(super) fn on_success(&mut self, name: &Name, now: Time) {
        self.failures.remove(name);
        self.may_recover.remove(name);
        self.served_at.insert(name.clone(), now);
    }

    /// Notes a failed visit. Returns whether its code differs from the failure before.
    pub(super) fn on_failure(&mut self, name: &Name, failure: &Failure) -> bool {
        if failure.is_transient {
            self.may_recover.insert(name.clone());
        } else {
            self.may_recover.remove(name);
        }
        let before = self.failures.insert(name.clone(), failure.clone());
        before.is_none_or(|before| before.code != failure.code)
    }

    pub(super) fn forget_failures(&mut self) {
        self.failures.clear();
        self.may_recover.clear();
    }

    /// Why that source's latest visit failed.
    pub fn failure(&self, name: &str) -> Option<&Failure> {
        self.failures.get(name)
    }

    /// One of the failures, and a transient one if there is any.
    pub fn any_failure(&self) -> Option<&Failure> {
        self.failures.get(self.may_recover.first().or(self.failures.keys().next())?)
    }

    /// One of the failures, but only if every source fails.
    pub fn total_failure(&self) -> Option<&Failure> {
        if self.failures.len() == self.served_at.len() { self.any_failure() } else { None }
    }

    /// The sources that fail or were not served within `limit`, each with the time since it was.
    pub fn unvisited(&self, limit: Option<Duration>, now: Time) -> BTreeMap<Name, Duration> {
        let with_age = |name: &Name| (name.clone(), now.saturating_sub(self.served_at[name]));
        let mut unvisited: BTreeMap<_, _> = self.failures.keys().map(with_age).collect();
        if let Some(limit) = limit {
            let overdue = self.served_at.iter().filter(|(_, at)| **at + limit < now);
            unvisited.extend(overdue.map(|(name, _)| with_age(name)));
        }
        unvisited
    }
}
