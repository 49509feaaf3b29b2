//! Checks that relays followed the host name after a switchover, and that no staging copy changed
//! the original's objects.

use std::collections::BTreeSet;

use super::{Findings, running_time};
use crate::history::{History, Switchover};

/// Twice what docs/operating/restore.md says.
const FOLLOWS_WITHIN: i64 = 60_000_000;

pub(super) fn check(history: &History, findings: &mut Findings) {
    for Switchover { outbox, kind, moved_at, unsent_at, has_arrived, .. } in &history.switchovers {
        *findings.trials.entry(format!("switchover_{kind}")).or_default() += 1;
        let waited = running_time(history, *moved_at, *unsent_at);
        if !has_arrived || waited > FOLLOWS_WITHIN {
            findings.left_behind += 1;
            let text =
                format!("{outbox}, {kind}: unsent {} ms after the name moved", waited / 1000);
            findings.example("left_behind", text);
        }
    }
    for pair in history.staging.windows(2) {
        *findings.trials.entry("staging_commands".to_owned()).or_default() += 1;
        let [before, after] = [0, 1].map(|it| BTreeSet::from_iter(&pair[it].objects));
        if let Some(object) = before.symmetric_difference(&after).next() {
            findings.changed_by_copy += 1;
            findings.example("changed_by_copy", format!("{}: {object}", pair[1].step));
        }
    }
}
