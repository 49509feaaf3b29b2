//! The service's own purge, with a login of its own. A failed purge never stops the relay.
//!
//! Purges may overlap without harm, but could then archive a message twice. So replicas look up the
//! last purge in `outbox.run`: its replica also runs the next one, and the others take over only if
//! that is late. There is no lock, because a session's lock doesn't work through a pooler, and no
//! transaction may stay open during a call to S3.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use outbox_ops::meaning::{PURGE_BEHIND, PURGE_SETTINGS};
use outbox_ops::purge::{Purger, Start, has_more, log_failure};
use outbox_runtime::advice::Failure;
use outbox_runtime::aws_access::sign_in;
use outbox_runtime::{Settings, settings};
use outbox_sources::{Catalogue, Outbox, UNNAMED};
use outbox_store::{LastRun, Store, TimeLimits};

use crate::metrics::PrometheusMetrics;
use crate::own_thread;
use crate::served::{Served, purge_failure};

const EVERY: Duration = Duration::from_hours(1);

/// A longer purge stops and records its run, so that other replicas see it. It continues after
/// [`BREATHER`].
const LONGEST: Duration = Duration::from_mins(5);
const MARGIN: Duration = Duration::from_secs(30);
const BREATHER: Duration = Duration::from_secs(10);

/// A purge that works this long without finishing counts as failed, but still continues.
const BEHIND_AFTER: Duration = Duration::from_hours(3);

/// Another replica takes over when the purge is late by one to three times this. It must exceed
/// [`LONGEST`].
const GRACE: Duration = Duration::from_mins(10);

/// The wait after a failure.
const RETRY_AFTER: Duration = Duration::from_mins(5);

/// Purges until the process ends. That may interrupt a purge, which deletes nothing that isn't
/// archived.
pub(crate) fn start(
    settings: Settings,
    catalogue: Catalogue,
    served: Served,
    name: String,
    metrics: Arc<PrometheusMetrics>,
) -> Result<(), Failure> {
    let schedule = PurgeSchedule {
        catalogue,
        served,
        settings: settings.purge,
        replica: Replica { name, grace: GRACE.mul_f64(1.0 + 2.0 * fastrand::f64()) },
        metrics,
    };

    own_thread::spawn(async move || {
        let mut is_start = true;
        loop {
            let pause =
                Box::pin(schedule.purge_what_is_due(is_start)).await.unwrap_or_else(|failure| {
                    log_failure(&failure);
                    schedule.metrics.purge_ended(true);
                    RETRY_AFTER
                });
            is_start = false;
            tokio::time::sleep(pause).await;
        }
    })
}

struct PurgeSchedule {
    catalogue: Catalogue,
    served: Served,
    settings: settings::PurgeSettings,
    replica: Replica,
    metrics: Arc<PrometheusMetrics>,
}

impl PurgeSchedule {
    /// Returns how long to wait before the next check. It fails only if no purge could begin.
    async fn purge_what_is_due(&self, is_start: bool) -> Result<Duration, Failure> {
        let Self { catalogue, served, settings, replica, metrics } = self;
        catalogue.read_for_sweep().await?;
        served.read_list().await?;
        let aws = match settings.archive {
            Some(_) => Some(sign_in(Some("OUTBOX_ARCHIVE")).await?),
            None => None,
        };
        let not_due = RefCell::new(Vec::new());
        let is_due = async |outbox: &Outbox, store: &Store| {
            // A purge that is not due still records its retention, so it needs the check too.
            Box::pin(served.check(outbox, store)).await?;
            // Taken before the query, so that a slow answer can't make the purge look more recent.
            let queried_at = SystemTime::now();
            let runs = store.last_runs().await.map_err(|error| purge_failure(outbox, &error))?;
            let Some(last) = runs.purge else { return Ok(true) };
            let wait = replica.wait_after(&last, is_start);
            if !wait.is_zero() {
                not_due.borrow_mut().push(NextPurge {
                    due_at: Instant::now() + wait,
                    last_ended_at: queried_at - age(&last),
                    last_by: last.run_by,
                });
            }
            Ok(wait.is_zero())
        };
        // Each turn of a source records its own run.
        let longest = if catalogue.is_single() { LONGEST } else { EVERY };
        let behind_after =
            u32::try_from(BEHIND_AFTER.as_secs() / longest.as_secs()).unwrap_or(u32::MAX);
        let purger = Purger {
            settings,
            aws: aws.as_ref(),
            run_by: &replica.name,
            start: Start::Deployed { behind_after },
        };
        let limits = TimeLimits::before(Instant::now() + longest, MARGIN);
        let count = |n_purged, n_archived| metrics.purged(n_purged, n_archived);
        let ended = purger.run(catalogue, limits, is_due, count).await;

        let mut pause = if ended.failures.is_empty() { EVERY } else { RETRY_AFTER };
        // A purge may not even be due, and the relay's own alert reports an unreachable database.
        if let Some(failure) =
            ended.failures.get(UNNAMED).filter(|it| it.is_transient && ended.reports.is_empty())
        {
            tracing::warn!(error = failure.message, "could not look up the last purge, retrying");
            return Ok(pause);
        }
        let not_due = not_due.take();
        if !ended.reports.is_empty() {
            metrics.last_purge_ended_at(SystemTime::now());
        } else if let Some(latest) = not_due.iter().map(|it| it.last_ended_at).max() {
            metrics.last_purge_ended_at(latest);
        }
        if let Some(next) = not_due.iter().min_by_key(|it| it.due_at) {
            let wait = next.due_at.saturating_duration_since(Instant::now());
            tracing::info!(
                last_by = next.last_by,
                wait_seconds = wait.as_secs(),
                "purge is not due yet"
            );
            // Sources become due one after the other, and each check visits them all.
            pause = pause.min(if catalogue.is_single() { wait } else { wait.max(GRACE) });
        }
        if !ended.reports.is_empty() || !ended.failures.is_empty() {
            metrics.purge_ended(ended.log().is_err());
        }
        let mut succeeded =
            ended.reports.iter().filter(|(name, _)| !ended.failures.contains_key(*name));
        let goes_on =
            ended.n_unvisited > 0 || succeeded.any(|(_, it)| has_more(it.drained, it.purged));
        Ok(if goes_on { BREATHER } else { pause })
    }
}

/// An outbox's purge that is not due yet. It holds times, not durations, because purging the other
/// sources can take an hour.
struct NextPurge {
    due_at: Instant,
    last_ended_at: SystemTime,
    last_by: String,
}

/// Decides when this replica purges.
struct Replica {
    name: String,
    /// Random, so that the replicas don't take over together.
    grace: Duration,
}

impl Replica {
    fn wait_after(&self, last: &LastRun, is_start: bool) -> Duration {
        let has_failed = last.error_code.as_deref().is_some_and(|code| code != PURGE_BEHIND);
        let purged = last.report["purged"].as_u64().unwrap_or_default();
        let gap = if has_failed && is_start {
            Duration::ZERO // The restart may have brought the fix.
        } else if last.run_by != self.name {
            // This replica may have the setting that the other lacks.
            let was_refused = last.error_code.as_deref() == Some(PURGE_SETTINGS);
            if was_refused { Duration::ZERO } else { EVERY + self.grace }
        } else if !has_failed && has_more(last.report["drained"] == true, purged) {
            Duration::ZERO
        } else {
            EVERY
        };
        gap.saturating_sub(age(last))
    }
}

fn age(run: &LastRun) -> Duration {
    Duration::try_from_secs_f64(run.ended_seconds_ago).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn last(run_by: &str, minutes_ago: u32, drained: bool, purged: u64) -> LastRun {
        LastRun {
            run_by: run_by.to_owned(),
            ended_at: String::new(),
            ended_seconds_ago: f64::from(minutes_ago * 60),
            duration_seconds: 1.0,
            error_code: None,
            report: json!({ "drained": drained, "purged": purged }),
        }
    }

    fn minutes_after(last: &LastRun, is_start: bool) -> u64 {
        Replica { name: "me".to_owned(), grace: GRACE }.wait_after(last, is_start).as_secs() / 60
    }

    #[test]
    fn the_replica_that_purged_last_purges_next_and_the_others_take_over_later() {
        assert_eq!(minutes_after(&last("me", 20, true, 5), false), 40);
        assert_eq!(minutes_after(&last("me", 60, true, 5), false), 0);
        assert_eq!(minutes_after(&last("other", 60, true, 5), true), 10);
        assert_eq!(minutes_after(&last("other", 70, true, 5), false), 0);
    }

    #[test]
    fn an_unfinished_purge_continues_at_once_only_on_its_replica_and_if_it_made_progress() {
        assert_eq!(minutes_after(&last("me", 0, false, 5), false), 0);
        assert_eq!(minutes_after(&last("me", 0, false, 0), false), 60);
        assert_eq!(minutes_after(&last("other", 0, false, 5), false), 70);
    }

    #[test]
    fn a_purge_that_is_behind_continues_at_once() {
        let behind = LastRun { error_code: Some(PURGE_BEHIND.into()), ..last("me", 0, false, 5) };
        assert_eq!(minutes_after(&behind, false), 0);
    }

    #[test]
    fn a_purge_that_was_refused_for_its_settings_does_not_delay_another_replica() {
        let refused =
            |by| LastRun { error_code: Some(PURGE_SETTINGS.into()), ..last(by, 5, false, 0) };
        assert_eq!(minutes_after(&refused("other"), false), 0);
        assert_eq!(minutes_after(&refused("me"), false), 55);
    }

    #[test]
    fn a_failed_purge_is_repeated_after_an_hour_or_at_a_start() {
        let failed = LastRun { error_code: Some("NoSuchBucket".into()), ..last("me", 5, false, 5) };
        assert_eq!((minutes_after(&failed, false), minutes_after(&failed, true)), (55, 0));
    }
}
