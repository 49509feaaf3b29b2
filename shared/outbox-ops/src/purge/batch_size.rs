//! Adapts the number of rows in a delete to how long the last one took.

use std::time::Duration;

/// A statement that takes longer is slow. This is far below any deadline, so an early end loses
/// little work.
const SLOW: Duration = Duration::from_secs(1);

/// The smallest batch, unless the settings ask for less. Below this, the round trip takes longer
/// than the statement.
const LEAST: u32 = 100;

/// The size of the next batch, between 100 and what the settings allow.
#[derive(Clone, Copy, Debug)]
pub(super) struct PurgeBatchSize {
    size: u32,
    most: u32,
}

impl PurgeBatchSize {
    /// Starts small, because the storage's speed is unknown. A large first batch that outlasts the
    /// deadline would fail in every run.
    pub(super) fn up_to(most: u32) -> Self {
        Self { size: LEAST.min(most), most }
    }

    pub(super) fn get(self) -> u32 {
        self.size
    }

    /// Adapts to the last statement's time. It doubles only if twice the size would still be fast.
    pub(super) fn took(&mut self, time: Duration) {
        if time > SLOW {
            self.halve();
        } else if time < SLOW / 4 {
            self.size = self.size.saturating_mul(2).min(self.most);
        }
    }

    pub(super) fn halve(&mut self) {
        self.size = (self.size / 2).max(LEAST).min(self.most);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(most: u32, times_ms: &[u64]) -> Vec<u32> {
        let mut size = PurgeBatchSize::up_to(most);
        let adapted = times_ms.iter().map(|&time_ms| {
            size.took(Duration::from_millis(time_ms));
            size.get()
        });
        adapted.collect()
    }

    #[test]
    fn fast_statements_double_the_batch_size_up_to_its_limit() {
        assert_eq!(PurgeBatchSize::up_to(2_000).get(), 100);
        assert_eq!(sizes(2_000, &[9; 6]), [200, 400, 800, 1_600, 2_000, 2_000]);
        assert_eq!(sizes(2_000, &[9, 249, 250, 1_000]), [200, 400, 400, 400]);
    }

    #[test]
    fn slow_statements_halve_the_batch_size_down_to_a_hundred() {
        assert_eq!(
            sizes(2_000, &[9, 9, 9, 1_001, 5_000, 5_000, 5_000]),
            [200, 400, 800, 400, 200, 100, 100]
        );
    }

    #[test]
    fn a_configured_batch_size_below_a_hundred_never_changes() {
        assert_eq!(PurgeBatchSize::up_to(4).get(), 4);
        assert_eq!(sizes(4, &[9, 5_000, 9]), [4, 4, 4]);
    }

    #[test]
    fn a_failure_halves_the_next_batch() {
        let mut size = PurgeBatchSize { size: 1_600, most: 2_000 };
        size.halve();
        assert_eq!(size.get(), 800);
    }
}
