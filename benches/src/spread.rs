//! The median and the range of a figure over several rounds, and what they allow us to claim.

use std::cmp::Ordering;

use crate::numbers::{median, two_digits};

#[derive(Clone, Copy)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) least: f64,
    pub(crate) most: f64,
    n_rounds: usize,
}

impl Spread {
    pub(crate) fn of(values: impl IntoIterator<Item = f64>) -> Self {
        let values: Vec<f64> = values.into_iter().collect();
        Self {
            median: median(values.iter().copied()),
            least: values.iter().copied().fold(f64::INFINITY, f64::min),
            most: values.iter().copied().fold(f64::NEG_INFINITY, f64::max),
            n_rounds: values.len(),
        }
    }

    /// The median, with the range in brackets unless it is too narrow to show.
    pub(crate) fn cell(self) -> String {
        let [median, least, most] = [self.median, self.least, self.most].map(two_digits);
        if self.n_rounds == 1 {
            format!("{median} (one round)")
        } else if least == most {
            median
        } else {
            format!("{median} ({least}–{most})")
        }
    }

    /// `None` if the ranges overlap, or if one has too few rounds to be a range.
    fn compare(self, other: Self) -> Option<Ordering> {
        if self.n_rounds.min(other.n_rounds) < 2 {
            None
        } else if self.least > other.most {
            Some(Ordering::Greater)
        } else if self.most < other.least {
            Some(Ordering::Less)
        } else {
            None
        }
    }
}

/// A table that says which peers the relay is ahead of, and which it is behind.
pub(crate) struct Ranking {
    better: Ordering,
    rows: Vec<String>,
}

impl Ranking {
    pub(crate) fn where_more_is_better() -> Self {
        Self { better: Ordering::Greater, rows: Vec::new() }
    }

    pub(crate) fn where_less_is_better() -> Self {
        Self { better: Ordering::Less, rows: Vec::new() }
    }

    pub(crate) fn add(&mut self, figure: &str, relay: Spread, peers: &[(&str, Spread)]) {
        let cells = [Some(self.better), Some(self.better.reverse()), None].map(|outcome| {
            let peers = peers.iter().filter(|(_, peer)| relay.compare(*peer) == outcome);
            peers.map(|(name, _)| *name).collect::<Vec<_>>().join(", ")
        });
        if !peers.is_empty() {
            self.rows.push(format!("|{figure}|{}|", cells.join("|")));
        }
    }

    /// `None` if no peer was measured.
    pub(crate) fn markdown(&self) -> Option<String> {
        let head = "|summary|the relay is ahead of|it is behind|ranges overlap, or too few rounds|\n|---|---|---|---|";
        (!self.rows.is_empty()).then(|| format!("{head}\n{}", self.rows.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_the_median_and_the_range() {
        assert_eq!(Spread::of([33.0, 22.0, 25.0]).cell(), "25 (22–33)");
        assert_eq!(Spread::of([25.1, 24.9, 25.0]).cell(), "25");
        assert_eq!(Spread::of([25.0]).cell(), "25 (one round)");
    }

    #[test]
    fn a_ranking_claims_only_differences_that_exceed_the_ranges() {
        let relay = Spread::of([10.0, 11.0, 14.0]);
        let peers = [
            ("higher", Spread::of([15.0, 30.0, 40.0])),
            ("lower", Spread::of([2.0, 3.0, 9.0])),
            ("overlapping", Spread::of([13.0, 30.0, 40.0])),
            ("measured once", Spread::of([99.0])),
        ];
        let (mut cpu, mut rate) =
            (Ranking::where_less_is_better(), Ranking::where_more_is_better());
        cpu.add("CPU", relay, &peers);
        rate.add("Rate", relay, &peers);
        assert_eq!(cpu.rows, ["|CPU|higher|lower|overlapping, measured once|"]);
        assert_eq!(rate.rows, ["|Rate|lower|higher|overlapping, measured once|"]);
    }
}
