//! A part's results, and the statistics and number formats for them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::numbers::{median, two_digits};
use crate::rounds::Rounds;
use crate::spread::Spread;
use crate::table::Table;

/// What a part has measured.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Results {
    pub(crate) commit: String,
    pub(crate) machine: String,
    pub(crate) quick: bool,
    pub(crate) table: Table,
    /// More figures, for the part's second page.
    pub(crate) details: Option<Table>,
    /// The rounds that were dropped, because their producers were late.
    pub(crate) n_dropped: usize,
    /// Why the pages keep their old tables.
    pub(crate) unpublished: Option<String>,
    /// The figures for summary.json.
    pub(crate) summary: BTreeMap<String, f64>,
}

impl Results {
    pub(crate) fn new(title: &str, head: &[&str]) -> Self {
        Self { table: Table::new(title, head), ..Self::default() }
    }

    pub(crate) fn row(&mut self, cells: &[String]) {
        self.table.rows.push(cells.to_vec());
    }

    pub(crate) fn note(&mut self, text: impl Into<String>) {
        self.table.notes.push(text.into());
    }

    /// Adds a figure to the summary. It panics on NaN or infinity, which mean that nothing was
    /// measured.
    pub(crate) fn figure(&mut self, name: &str, value: f64) {
        assert!(value.is_finite(), "{name} is {value}");
        self.summary.insert(name.to_owned(), round(value));
    }

    pub(crate) fn spread(&mut self, name: &str, spread: Spread) {
        self.figure(name, spread.median);
        self.figure(&format!("{name}_min"), spread.least);
        self.figure(&format!("{name}_max"), spread.most);
    }

    /// Records the dropped rounds. If no round remains, the part's tables are not published.
    pub(crate) fn count_dropped<T>(&mut self, name: &str, rounds: &Rounds<T>) {
        self.figure(&format!("{name}_dropped_rounds"), rounds.n_dropped() as f64);
        self.n_dropped += rounds.n_dropped();
        if rounds.are_all_dropped() {
            self.unpublished = Some(format!("the producers were late in every round of {name}"));
        }
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = &Table> {
        std::iter::once(&self.table).chain(&self.details)
    }

    pub(crate) fn latency(&mut self, name: &str, latency: Latency) {
        self.figure(&format!("{name}_p50_ms"), latency.p50_ms);
        self.figure(&format!("{name}_p99_ms"), latency.p99_ms);
    }
}

/// The median of the pairwise ratios. Each pair was measured together, so changes in the machine's
/// speed cancel out.
pub(crate) fn median_ratio<T>(over: &[T], under: &[T], figure: impl Fn(&T) -> f64) -> f64 {
    median(over.iter().zip(under).map(|(over, under)| figure(over) / figure(under)))
}

pub(crate) fn percentile_ms(times: &[Duration], percent: f64) -> f64 {
    let mut times = times.to_vec();
    times.sort_unstable();
    let Some(last) = times.len().checked_sub(1) else { return 0.0 };
    let rank = (percent / 100.0 * last as f64).round() as usize;
    times[rank.min(last)].as_secs_f64() * 1e3
}

/// The latency of many messages.
#[derive(Clone, Copy)]
pub(crate) struct Latency {
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
}

impl Latency {
    pub(crate) fn of(times: &[Duration]) -> Self {
        Self { p50_ms: percentile_ms(times, 50.0), p99_ms: percentile_ms(times, 99.0) }
    }

    pub(crate) fn worse(self, other: Self) -> Self {
        Self { p50_ms: self.p50_ms.max(other.p50_ms), p99_ms: self.p99_ms.max(other.p99_ms) }
    }

    pub(crate) fn cell(self) -> String {
        format!("{} / {}", two_digits(self.p50_ms), two_digits(self.p99_ms))
    }
}

/// Rounds to three decimal places.
fn round(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

/// A ratio as a change in whole percent.
pub(crate) fn change(ratio: f64) -> String {
    match ((ratio - 1.0) * 100.0).round() as i64 {
        0 => "0%".to_owned(),
        percent => format!("{percent:+}%"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_has_a_sign_unless_it_rounds_to_zero() {
        assert_eq!([0.87, 0.998, 1.02].map(change), ["-13%", "0%", "+2%"]);
    }

    #[test]
    fn a_percentile_is_the_nearest_sample_without_interpolation() {
        let times: Vec<Duration> = (1..=100).map(Duration::from_millis).collect();
        assert!((percentile_ms(&times, 50.0) - 51.0).abs() < f64::EPSILON);
        assert!((percentile_ms(&times, 99.0) - 99.0).abs() < f64::EPSILON);
        assert!(percentile_ms(&[], 50.0).abs() < f64::EPSILON);
    }
}
