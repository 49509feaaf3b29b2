//! The relays' own reports of marks that timed out.
//!
//! A campaign overloads a small machine, so the database may respond too late without any fault.
//! The relay then logs how many messages it could not mark. Such a report explains at most that
//! many duplicates, all from the same invocation.

use std::collections::HashMap;

use crate::history::{History, Receipt};

/// In the log, the number of messages stands before this.
const NOT_MARKED: &str = " messages are not marked";

/// A function on a busy machine may log this long after its deadline.
const LOGGED_WITHIN: i64 = 1_000_000;

pub(super) struct Reports<'a> {
    history: &'a History,
    by_sender: HashMap<&'a str, Vec<Report>>,
}

struct Report {
    at: i64,
    n_copies_left: usize,
}

impl<'a> Reports<'a> {
    pub(super) fn of(history: &'a History) -> Self {
        let by_sender = history.warnings.iter().map(|(sender, warnings)| {
            let reports = warnings.iter().filter_map(|(at, text)| {
                Some(Report { at: *at, n_copies_left: n_timed_out(text)? })
            });
            (sender.as_str(), reports.collect())
        });
        Self { history, by_sender: by_sender.collect() }
    }

    /// Counts the message against a report that its sender made before `until`. Returns whether
    /// there was one with room.
    pub(super) fn take(&mut self, accepted: &Receipt, until: i64) -> bool {
        let deadlines = self.history.deadlines.get(&accepted.sender).into_iter().flatten();
        let invocation_end = deadlines.filter(|&&at| at >= accepted.at).min();
        let until = invocation_end.map_or(until, |&end| until.min(end + LOGGED_WITHIN));
        let mut reports = self.by_sender.get_mut(&*accepted.sender).into_iter().flatten();
        let report =
            reports.find(|it| (accepted.at..until).contains(&it.at) && it.n_copies_left > 0);
        report.map(|it| it.n_copies_left -= 1).is_some()
    }
}

fn n_timed_out(warning: &str) -> Option<usize> {
    let (before, _) = warning.split_once(NOT_MARKED)?;
    before.rsplit(' ').next()?.parse().ok().filter(|_| before.contains(r#""timeout""#))
}
