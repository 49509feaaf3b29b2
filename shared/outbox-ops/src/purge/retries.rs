//! How long a purge retries while the database or the archive fails, and which failure it reports.

use std::time::{Duration, Instant};

use outbox_store::TimeLimits;

use super::report::PurgeFailure;

/// How long to retry without a success. A failover takes one or two minutes.
const LONGEST: Duration = Duration::from_mins(2);

/// The pause after the first failure. It doubles with each further one.
const PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The state of a series of failures.
pub(super) struct PurgeRetries {
    limits: TimeLimits,
    /// The last success, or else the start of the run.
    succeeded_at: Instant,
    pause: Duration,
    last_failure: Option<PurgeFailure>,
}

impl PurgeRetries {
    pub(super) fn within(limits: TimeLimits) -> Self {
        Self { limits, succeeded_at: Instant::now(), pause: PAUSE, last_failure: None }
    }

    /// Call it after a success.
    pub(super) fn reset(&mut self) {
        *self = Self::within(self.limits);
    }

    /// Waits before the next try, or returns the cause if there is no time for one.
    pub(super) async fn wait_after(
        &mut self,
        failure: PurgeFailure,
        on_retry: impl Fn(&PurgeFailure),
    ) -> Result<(), PurgeFailure> {
        let Some(pause) = self.next_pause(Instant::now()) else {
            return Err(self.cause_of(failure));
        };
        tracing::warn!(error.r#type = failure.code(), error = %failure, "purge failed, retrying");
        on_retry(&failure);
        self.last_failure = Some(failure);
        tokio::time::sleep(pause).await;
        Ok(())
    }

    /// A try that the deadline has cut off shows nothing, so the failure before it is the cause.
    pub(super) fn cause_of(&mut self, failure: PurgeFailure) -> PurgeFailure {
        match self.last_failure.take() {
            Some(earlier) if failure.is_cut_off_by(self.limits) => earlier,
            _ => failure,
        }
    }

    /// `None` if the next try would start too late.
    fn next_pause(&mut self, now: Instant) -> Option<Duration> {
        let pause = self.pause;
        self.pause = (pause * 2).min(LONGEST_PAUSE);
        let next_try = now + pause;
        let ends = [Some(self.succeeded_at + LONGEST), self.limits.start_until, self.limits.end_by];
        ends.into_iter().flatten().all(|end| next_try < end).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use outbox_store::Error;

    use super::*;

    #[test]
    fn a_purge_gives_up_two_minutes_after_its_last_success_or_at_its_limit() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (start_until, last_retry) in [(None, 119), (Some(at(900)), 119), (Some(at(30)), 29)] {
            let limits = TimeLimits { start_until, end_by: None };
            let mut retries = PurgeRetries { succeeded_at: start, ..PurgeRetries::within(limits) };
            assert!(retries.next_pause(at(last_retry)).is_some(), "{start_until:?}");
            assert!(retries.next_pause(at(last_retry + 1)).is_none(), "{start_until:?}");
        }
    }

    #[test]
    fn no_try_starts_after_the_end_of_the_run() {
        let now = Instant::now();
        let limits = TimeLimits { start_until: Some(now + LONGEST), end_by: Some(now) };
        assert_eq!(PurgeRetries::within(limits).next_pause(now), None);
    }

    #[tokio::test]
    async fn a_timeout_gives_way_to_the_earlier_failure_only_if_the_deadline_caused_it() {
        for (end_by, code) in [(Some(Instant::now()), "read_only"), (None, "timeout")] {
            let limits = TimeLimits { start_until: Some(Instant::now()), end_by };
            let last_failure = Some(Error::ReadOnly.into());
            let mut retries = PurgeRetries { last_failure, ..PurgeRetries::within(limits) };
            let ended = retries.wait_after(Error::Timeout(PAUSE).into(), |_| ()).await;
            assert_eq!(ended.unwrap_err().code(), code);
        }
    }
}
