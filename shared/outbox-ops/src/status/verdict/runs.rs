//! Problems of a relay or a purge that fails or does not run.

use outbox_runtime::advice::Command;
use outbox_store::LastRun;

use super::waiting::Waiting;
use super::{Facts, exceeds};
use crate::advice::drain;
use crate::meaning::{PURGE_BEHIND, PURGE_BEHIND_ADVICE, PURGE_SETTINGS, advice_for_run};
use crate::next_step::NextStep;
use crate::status::code::Code;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Warning};
use crate::words::age_in_words;

/// How long after its last run a relay counts as stopped. The default timer fires every minute. The
/// latest run's duration is added, because a run is recorded only when it ends. So is the timer's
/// interval, if the relay has recorded one.
const RELAY_LIMIT_SECONDS: f64 = 600.0;

/// A purge runs each hour, or each day.
const PURGE_LIMIT_SECONDS: f64 = 2.0 * 86_400.0;

pub(super) fn or_send_now(words: &str) -> NextStep {
    NextStep::new(format!("{words}, or send the backlog now, with the relay's settings"), drain())
}

/// The problem of a relay that does not run, or whose last run failed. `has_overdue` is whether a
/// message needs one.
pub(super) fn relay_is_down(facts: &Facts, has_overdue: bool) -> Option<Problem> {
    let not_running = |text: String| {
        Problem::new(Critical, Code::RelayNotRunning, "No relay is running", text)
            .advise(or_send_now("check the relay's schedule and logs"))
    };

    let Some(last) = &facts.last_runs.relay else {
        let ages = facts.destinations.iter().map(|of| of.oldest_waiting_seconds);
        let waiting = ages.fold(0.0, f64::max);
        let age = age_in_words(waiting);
        return (has_overdue || exceeds(waiting, RELAY_LIMIT_SECONDS)).then(|| {
            not_running(format!("no relay has run yet, and a message was enqueued {age} ago"))
        });
    };

    let age = age_in_words(last.ended_seconds_ago);
    let interval = last.interval_seconds().unwrap_or_default();
    if exceeds(last.ended_seconds_ago, RELAY_LIMIT_SECONDS + interval + last.duration_seconds) {
        let failure = last.error_code.iter().map(|code| format!("last run failed with {code}"));
        return Some(not_running(format!("no relay has run for {age}")).showing(failure));
    }

    let code = last.error_code.as_ref()?;
    let text = format!("the relay's last run, {age} ago, failed with {code}");
    let next =
        advice_for_run(code).unwrap_or_else(|| "search the relay's log for \"run failed\"".into());
    Some(Problem::new(Critical, Code::RelayFailed, "Relay's last run failed", text).advise(next))
}

/// The problem of messages that fell due after the last run, which is usual with a slow timer and
/// no wake.
pub(super) fn waiting_for_run(last: &LastRun, waiting: &Waiting<'_>) -> Problem {
    let age = age_in_words(last.ended_seconds_ago);
    let timer = last.interval_seconds().map(age_in_words);
    let check = if timer.is_some() { "that producers send wakes" } else { "the relay's schedule" };
    let timer = timer.map_or_default(|timer| format!(", and its timer runs every {timer}"));
    let text = format!("the relay last ran {age} ago{timer}{}", waiting.sentence());
    Problem::new(Warning, Code::WaitingForRun, "Waiting for the relay's next run", text)
        .showing(waiting.symptoms())
        .advise(or_send_now(&format!("check {check}")))
}

pub(super) fn connections_not_renewed(facts: &Facts) -> Option<Problem> {
    let code = facts.last_runs.relay.as_ref()?.report["renewal_error"].as_str()?;
    let text = format!(
        "the relay can't open new connections ({code}). It sends over its old ones, but would miss \
         a switchover and could not restart"
    );
    let problem = Problem::new(Warning, Code::ConnectionsNotRenewed, "Relay can't reconnect", text);
    Some(problem.advise("search the relay's log for \"could not renew\""))
}

pub(super) fn purge_failed(facts: &Facts) -> Option<Problem> {
    let last = facts.last_runs.purge.as_ref()?;
    let code = last.error_code.as_ref()?;
    let age = age_in_words(last.ended_seconds_ago);
    if code == PURGE_BEHIND {
        let text = format!(
            "the purge keeps running out of time, last {age} ago, so messages stay past their retention"
        );
        let problem = Problem::new(Warning, Code::PurgeFailed, "Purge is falling behind", text);
        return Some(problem.advise(PURGE_BEHIND_ADVICE));
    }

    let text = format!("the purge's last run, {age} ago, failed with {code}");
    // A purge by hand has other settings, so it would not show what is wrong with these.
    let next = advice_for_run(code).filter(|_| code == PURGE_SETTINGS).unwrap_or_else(|| {
        NextStep::new(
            "check the purge's log, or run it with a direct connection",
            Command::new("purge"),
        )
    });
    Some(Problem::new(Warning, Code::PurgeFailed, "Purge's last run failed", text).advise(next))
}

pub(super) fn notes(facts: &Facts) -> Vec<Problem> {
    let mut notes = Vec::new();
    if facts.has_only_consumers {
        return notes;
    }
    if facts.last_runs.relay.is_none() {
        notes.push(Problem::note(Code::RelayNotRunning, "no relay has run yet"));
    }
    match &facts.last_runs.purge {
        None if facts.database.storage.live_rows > 0 => {
            notes.push(Problem::note("purge_not_running", "no purge has run yet"));
        }
        Some(LastRun { error_code: None, ended_seconds_ago: seconds, .. })
            if exceeds(*seconds, PURGE_LIMIT_SECONDS) =>
        {
            let text = format!("no purge has run for {}", age_in_words(*seconds));
            notes.push(Problem::note("purge_not_running", text));
        }
        _ => {}
    }
    notes
}
