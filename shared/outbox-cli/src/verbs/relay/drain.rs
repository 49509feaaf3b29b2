//! `outbox relay --until-drained`: runs until nothing is left to send, or until only a person can
//! help what is left.
//!
//! ```text
//!   run the engine until it finds nothing to claim
//!   ask what is not sent and why (drain/left.rs)
//!     something may go on soon: wait for it, then run again
//!     nothing will: say what is left, and exit 1 unless all of it is meant to wait
//! ```

mod left;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use outbox_engine::{FinishedRun, FullReport, Relay, RunReport};
use outbox_runtime::advice::{Command, Failure};
use outbox_runtime::aws_access::{own_fault, poller, settings_digest, sign_in_for};
use outbox_service::CountingPublisher;
use outbox_sources::{TIME_TO_CANCEL, run_failure};
use outbox_store::{NotSent, NotSentReason as Reason, Store};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use crate::context::{Context, process_name};
use crate::exit::Exit;
use crate::output::{Output, hanging, messages, plain, width};

/// Between two runs.
const PAUSE: Duration = Duration::from_millis(500);

/// How often to check whether another relay has finished its claim.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long to continue without progress. It waits for leases however long they last.
const PATIENCE: Duration = Duration::from_secs(30);

/// What was done, and what is left.
#[derive(Serialize)]
struct DrainReport {
    #[serde(flatten)]
    sum: FullReport,
    /// Messages that failed and still wait for another attempt.
    retrying: i64,
    left: Vec<NotSent>,
    /// The SQL that shows this login all messages, if row security hides any from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows_hidden: Option<String>,
}

pub(crate) async fn drain(
    context: &Context,
    stop: &CancellationToken,
    output: Output,
) -> Result<Exit, Failure> {
    let started = Instant::now();
    let store = context.relay_store()?;
    store.adopt().await.map_err(|error| context.failure(error))?;
    let destinations: Vec<String> =
        context.settings.relay.destinations.iter().map(|it| it.name.clone()).collect();
    let progress = progress_bar(context, &store, &destinations).await?;
    let configured = context.settings.relay.destinations.clone();
    let bar = progress.clone();
    let aws = sign_in_for(&configured).await?;
    let store = store.with_settings_digest(&settings_digest(&configured, &aws));
    let publisher = CountingPublisher::new(&aws, move |request| bar.inc(request.n_accepted));
    let policy = context.settings.relay.policy.clone();
    let name = process_name();
    let store = store.with_poller(poller(Some(&name), policy.poll, &configured, &aws));
    let engine = Relay::new(store.clone(), publisher, configured, policy, name);

    let mut sum = FullReport::default();
    let mut got_further_at = started;
    let mut reported = BTreeSet::new();
    let mut claimed = BTreeSet::new();
    let (left, is_complete) = 'runs: loop {
        let FinishedRun { report, error, .. } =
            engine.run_and_report(Duration::ZERO, None, stop).await;
        add(&mut sum, &report);
        if let Some(error) = &error {
            store.finish_cancels(TIME_TO_CANCEL).await;
            return Err(with_totals(
                run_failure(&context.settings.database, &context.schema, error),
                &sum,
            ));
        }
        if let Some(fault) = &report.own_fault {
            return Err(with_totals(own_fault(fault).await, &sum));
        }
        if report.counts.dispatched + report.counts.dead > 0 {
            got_further_at = Instant::now();
        }
        let mut served = destinations.clone();
        served.retain(|name| !report.is_refused(name));
        let mut is_checked = false;
        loop {
            let left = store.not_sent(&served, started.elapsed()).await;
            let left = left.map_err(|error| with_totals(context.failure(error), &sum))?;
            // Another relay that fails again and again with the same message is no progress.
            for of in left.iter().filter(|of| of.reason == Reason::Claimed) {
                let lease = Duration::try_from_secs_f64(of.last_seconds.unwrap_or_default());
                if claimed.insert(of.id) {
                    got_further_at = Instant::now() + lease.unwrap_or_default();
                }
            }
            let max_wait = PATIENCE.saturating_sub(got_further_at.elapsed());
            let Some(pause) = next_chance(&left, max_wait).filter(|_| !stop.is_cancelled()) else {
                if is_checked {
                    break 'runs (left, true);
                }
                // The list starts at the bookmark, so it counts only after a check against the
                // table.
                let check = store.check_table().await;
                let check = check.map_err(|error| with_totals(context.failure(error), &sum))?;
                is_checked = check.n_missed == 0;
                if is_checked {
                    continue;
                } else if max_wait.is_zero() || stop.is_cancelled() {
                    break 'runs (left, false);
                }
                wait(PAUSE, stop).await;
                continue 'runs;
            };
            progress.suspend(|| report_waits(&left, &mut reported));
            wait(pause.clamp(PAUSE, LOOK_EVERY), stop).await;
            if pause <= PAUSE {
                break;
            }
        }
    };
    progress.finish_and_clear();
    let rows_hidden = sum.rows_hidden.take();
    sum.counts.drained =
        is_complete && rows_hidden.is_none() && left.iter().all(|of| is_meant_to_wait(of.reason));
    sum.counts.duration_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    let retrying = left.iter().filter(|of| of.reason == Reason::Retrying);
    let retrying = retrying.map(|of| of.messages).sum();
    let drained = DrainReport { sum, retrying, left, rows_hidden };
    output.show(&drained, || text(&drained))?;
    Ok(if drained.sum.counts.drained { Exit::Ok } else { Exit::Problem })
}

/// Waits that long, or until stopped.
async fn wait(pause: Duration, stop: &CancellationToken) {
    _ = tokio::time::timeout(pause, stop.cancelled()).await;
}

/// How long until something that is left may be sent. `None` if a person must act, or if it takes
/// longer than the `max_wait` that is left.
fn next_chance(left: &[NotSent], max_wait: Duration) -> Option<Duration> {
    let chance = |of: &NotSent| {
        let next = Duration::try_from_secs_f64(of.next_seconds?).ok()?;
        let is_worth_it = match of.reason {
            Reason::Claimed => true,
            Reason::Due | Reason::Retrying | Reason::BreakerOpen => next < max_wait,
            _ => false,
        };
        is_worth_it.then_some(next)
    };
    left.iter().filter_map(chance).min()
}

/// Whether nobody expects these messages to be sent yet.
fn is_meant_to_wait(reason: Reason) -> bool {
    matches!(reason, Reason::Scheduled | Reason::Newer)
}

/// Reports each wait on standard error, once for each destination and reason.
fn report_waits(left: &[NotSent], reported: &mut BTreeSet<(String, Reason, Option<String>)>) {
    let is_waited_for = |of: &&NotSent| {
        matches!(of.reason, Reason::Claimed | Reason::Retrying | Reason::BreakerOpen)
    };
    for of in left.iter().filter(is_waited_for) {
        if reported.insert((of.destination.clone(), of.reason, of.error_code.clone())) {
            // A closed standard error is no failure.
            _ = writeln!(io::stderr(), "waiting: {}", plain(&left::sentence(of)));
        }
    }
}

/// Shows on a terminal only, and counts only for that.
async fn progress_bar(
    context: &Context,
    store: &Store,
    destinations: &[String],
) -> Result<ProgressBar, Failure> {
    let style = "{spinner} {elapsed} {bar:32} {pos} of {len} sent";
    let style = ProgressStyle::with_template(style).expect("the template is well formed");
    let progress = ProgressBar::new(0).with_style(style);
    if !progress.is_hidden() {
        let backlog =
            outbox_ops::read_backlog(store).await.map_err(|error| context.failure(error))?;
        let waiting =
            backlog.iter().filter(|of| !of.paused && destinations.contains(&of.destination));
        let n_waiting: i64 = waiting.map(|of| of.due + of.retrying + of.claimed - of.held).sum();
        progress.set_length(u64::try_from(n_waiting).unwrap_or_default());
        progress.enable_steady_tick(Duration::from_millis(200));
    }
    Ok(progress)
}

fn add(sum: &mut FullReport, report: &FullReport) {
    sum.add_counts(report);
    sum.counts.oldest_due_seconds = report.counts.oldest_due_seconds;
    sum.refused_targets.clone_from(&report.refused_targets);
    sum.rows_hidden.clone_from(&report.rows_hidden);
    sum.unknown_destinations.clone_from(&report.unknown_destinations);
}

/// Adds what was done before a failure, because no summary is printed then.
fn with_totals(failure: Failure, sum: &FullReport) -> Failure {
    let RunReport { dispatched, dead, .. } = sum.counts;
    if dispatched + dead == 0 {
        return failure;
    }
    failure.and(&format!("before that: {dispatched} dispatched, {dead} dead"))
}

fn text(DrainReport { sum, left, rows_hidden, .. }: &DrainReport) -> String {
    let seconds = Duration::from_millis(sum.counts.duration_ms).as_secs_f64();
    let mut lines =
        vec![format!("dispatched {} in {seconds:.1} s", messages(sum.counts.dispatched))];
    if sum.counts.retried > 0 {
        let n_attempts = sum.counts.retried;
        let show = Command::new("show").arg("ID");
        lines.push(format!("failed attempts: {n_attempts}; see {show} for the cause"));
    }
    if sum.overtaken > 0 {
        lines.push(format!("overtaken: {}; the log has the ids", messages(sum.overtaken)));
    }
    if sum.counts.dead > 0 {
        let list = Command::new("list").option("status", "dead");
        lines.push(format!("dead: {}; see {list}", messages(sum.counts.dead)));
    }
    if sum.expired > 0 {
        lines.push(format!("expired: {} of the dead, older than max_age", sum.expired));
    }

    for of in left {
        let refused = sum.refused_targets.iter().find(|it| it.destination == of.destination);
        let (sentence, next) = match refused {
            Some(refused) => left::refused(of, refused),
            None => (left::sentence(of), left::next_step(of).unwrap_or_default()),
        };
        lines.push(hanging("left: ", &sentence, width()));
        lines.extend(next.lines().map(|line| format!("    {}", plain(line))));
    }
    if let Some(statement) = rows_hidden {
        lines
            .push("row security hides messages from this login, so more may be waiting".to_owned());
        lines.push(format!("    {}", plain(statement)));
    }

    lines.push(match (sum.counts.drained, left.is_empty()) {
        (false, true) => "cannot tell whether everything was sent".to_owned(),
        (true, true) => "nothing is left to send".to_owned(),
        (true, false) => "nothing else is left to send".to_owned(),
        (false, false) => "not everything was sent".to_owned(),
    });
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_waits_for_any_lease_but_only_for_retries_that_are_due_soon() {
        let max_wait = Duration::from_secs(30);
        for (reason, next_seconds, chance) in [
            (Reason::Claimed, Some(3_000.0), Some(3_000)),
            (Reason::Retrying, Some(29.0), Some(29)),
            (Reason::Retrying, Some(31.0), None),
            (Reason::BreakerOpen, Some(5.0), Some(5)),
            (Reason::Due, Some(0.0), Some(0)),
            (Reason::Scheduled, Some(5.0), None),
            (Reason::BehindScheduled, Some(5.0), None),
            (Reason::Paused, None, None),
            (Reason::BehindDead, None, None),
            (Reason::NotInSettings, None, None),
        ] {
            let left = [left::tests::left(reason, next_seconds)];
            let expected = chance.map(Duration::from_secs);
            assert_eq!(next_chance(&left, max_wait), expected, "{reason:?}");
        }
        let out_of_patience = [left::tests::left(Reason::Due, Some(0.0))];
        assert_eq!(next_chance(&out_of_patience, Duration::ZERO), None);
    }
}
