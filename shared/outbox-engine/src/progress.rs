//! What a run reports while it works, for metrics that can't wait for its end.

use outbox_store::{DueDestination, Tally};

/// One step of a run. The counts add up to those of the run's report.
#[derive(Clone, Copy, Debug)]
pub enum RunProgress<'a> {
    /// These are all the destinations with due messages, including those outside the settings.
    Scanned(&'a [DueDestination]),
    /// This many messages were claimed.
    Claimed(u64),
    /// The database confirmed these marks.
    Marked(Tally),
    /// This many messages lost their place in a FIFO group.
    Overtaken(u64),
    /// This many messages expired. No [`RunProgress::Marked`] counts them.
    Expired(u64),
}

/// The run calls it between its steps, so it must return at once.
pub(crate) type Observer = Box<dyn Fn(RunProgress<'_>) + Send + Sync>;
