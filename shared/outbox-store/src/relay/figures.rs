//! What a run did for each destination, as its row in `outbox.run` stores it. `activity.sql` reads
//! it.
//!
//! The report gets `"by_destination": {"orders": [PUBLISHED, FAILED, WAITING_SECONDS]}`, without
//! the idle destinations. If not all fit, it also gets `"by_destination_cut": true`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

/// The most bytes for the figures, enough for about 100 destinations. More would make 50,000
/// reports slow to read.
const MAX_BYTES: usize = 3_500;

/// The table allows 8,192 bytes. The rest is for the keys and spaces that are added to the report.
const MAX_REPORT_BYTES: usize = 7_900;

/// What a run did for one destination.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Figures {
    /// Messages that the target accepted.
    pub published: u64,
    /// Attempts that ended in a retry, and messages that became dead.
    pub failed: u64,
    /// The age of the oldest due message at the run's end, if the run found one.
    pub waiting_seconds: Option<f64>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct StoredFigures<'a> {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    by_destination: BTreeMap<&'a str, (u64, u64, Option<f64>)>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    by_destination_cut: bool,
}

impl<'a> StoredFigures<'a> {
    /// Takes as many destinations as fit beside the report: first the failing ones, then the
    /// busiest.
    pub(super) fn beside(report: &impl Serialize, all: &'a BTreeMap<String, Figures>) -> Self {
        let mut ranked: Vec<_> = all.iter().filter(|(_, it)| **it != Figures::default()).collect();
        ranked.sort_by(|(_, a), (_, b)| {
            let counts = |it: &Figures| Reverse((it.failed, it.published));
            let age = |it: &Figures| it.waiting_seconds.unwrap_or_default();
            counts(a).cmp(&counts(b)).then(age(b).total_cmp(&age(a)))
        });
        let mut bytes_left = MAX_REPORT_BYTES.saturating_sub(json_bytes(report)).min(MAX_BYTES);
        let mut stored = Self::default();
        for (name, it) in ranked {
            let tenths = it.waiting_seconds.map(|seconds| (seconds * 10.0).round() / 10.0);
            let row = (it.published, it.failed, tenths);
            // Postgres prints a colon, a comma and four spaces more.
            let Some(left) = bytes_left.checked_sub(json_bytes(name) + json_bytes(&row) + 6) else {
                stored.by_destination_cut = true;
                break;
            };
            bytes_left = left;
            stored.by_destination.insert(name, row);
        }
        stored
    }
}

fn json_bytes(value: &impl Serialize) -> usize {
    serde_json::to_string(value).map_or(MAX_REPORT_BYTES, |json| json.len())
}
