//! Repeats a measurement under live traffic, so that one bad round decides nothing.
//!
//! A latency starts when its enqueue was due. If the host held up the producers, it says little
//! about the sender. So such a round is dropped and repeated.

/// How many dropped rounds are made up for.
const MAX_REPEATS: usize = 2;

pub(crate) trait Round {
    fn has_late_producers(&self) -> bool;
}

pub(crate) struct Rounds<T> {
    kept: Vec<T>,
    dropped: Vec<T>,
}

impl<T: Round> Rounds<T> {
    /// Measures until it has `n_wanted` rounds, or has used up its repeats.
    pub(crate) async fn measure(
        n_wanted: u64,
        mut measure_round: impl AsyncFnMut() -> anyhow::Result<T>,
    ) -> anyhow::Result<Self> {
        let n_wanted = usize::try_from(n_wanted)?;
        let (mut kept, mut dropped) = (Vec::new(), Vec::new());
        while kept.len() < n_wanted && kept.len() + dropped.len() < n_wanted + MAX_REPEATS {
            let round = Box::pin(measure_round()).await?;
            if round.has_late_producers() {
                eprintln!("  dropped a round, because its producers were late");
                dropped.push(round);
            } else {
                kept.push(round);
            }
        }
        Ok(Self { kept, dropped })
    }
}

impl<T> Rounds<T> {
    /// The rounds to take figures from. If none was kept, these are the dropped ones, whose figures
    /// go only into summary.json.
    pub(crate) fn counted(&self) -> &[T] {
        if self.are_all_dropped() { &self.dropped } else { &self.kept }
    }

    pub(crate) fn n_dropped(&self) -> usize {
        self.dropped.len()
    }

    pub(crate) fn are_all_dropped(&self) -> bool {
        self.kept.is_empty()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A round's latency in milliseconds. From 100 on, its producers were late.
    impl Round for u32 {
        fn has_late_producers(&self) -> bool {
            *self >= 100
        }
    }

    /// Three rounds are wanted, and these are to be had.
    pub(crate) async fn of(latencies: &[u32]) -> anyhow::Result<Rounds<u32>> {
        let mut latencies = latencies.iter();
        let next = async || latencies.next().copied().ok_or(anyhow::anyhow!("a round too many"));
        Rounds::measure(3, next).await
    }

    #[tokio::test]
    async fn a_round_with_late_producers_is_dropped_and_repeated() -> anyhow::Result<()> {
        let rounds = of(&[22, 420, 33, 25]).await?;
        assert_eq!((rounds.counted(), rounds.n_dropped()), (&[22, 33, 25][..], 1));
        Ok(())
    }

    #[tokio::test]
    async fn at_most_two_rounds_are_repeated() -> anyhow::Result<()> {
        let rounds = of(&[420, 22, 190, 100, 340]).await?;
        assert_eq!((rounds.counted(), rounds.are_all_dropped()), (&[22][..], false));
        Ok(())
    }
}
