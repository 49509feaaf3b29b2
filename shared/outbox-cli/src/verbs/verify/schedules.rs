//! Whether the schedules are enabled, and whether their runs show in the database.

use std::time::Duration;

use outbox_ops::{Failure, Finding, Request, TimerRuns, age_in_words};

use super::schedule::StackSchedule;
use super::stack::{Described, Stack, missing};
use crate::backend::Backend;

/// The next minute's run is recorded by then, counted from the command's start, unless it lingers.
const PATIENCE: Duration = Duration::from_secs(80);

/// A run that lingers is recorded a minute after its start.
const LINGER: Duration = Duration::from_secs(65);

/// The recorded runs. If the relay's schedule fires every minute and has no recent run, this waits
/// for the next.
pub(super) async fn wait_for_run(stack: &Stack, admin: &Backend) -> Result<TimerRuns, Failure> {
    let schedule = stack.relay_schedule.as_ref().ok().and_then(Option::as_ref);
    let schedule = schedule.filter(|it| it.fires_every_minute());
    let mut patience = None;
    loop {
        let runs = recorded_runs(stack, admin).await?;
        if schedule.is_none_or(|it| it.has_fired(runs.relay_seconds)) {
            return Ok(runs);
        }
        if patience.is_none() {
            patience = Some(if lingers(stack).await { PATIENCE + LINGER } else { PATIENCE });
        }
        if Some(stack.began.elapsed()) >= patience {
            return Ok(runs);
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

pub(super) async fn recorded_runs(stack: &Stack, admin: &Backend) -> Result<TimerRuns, Failure> {
    Box::pin(admin.send(Request::TimerRuns { stack: stack.name.clone() })).await
}

/// If the settings can't be read, waiting longer is the safe choice.
async fn lingers(stack: &Stack) -> bool {
    let get =
        stack.lambda.get_function_configuration().function_name(format!("{}-relay", stack.name));
    let Ok(function) = Box::pin(get.send()).await else { return true };
    let linger = function.environment().and_then(|it| it.variables()?.get("OUTBOX_LINGER_SECONDS"));
    linger.is_some_and(|seconds| seconds != "0")
}

/// Without `runs`, it checks only that they are enabled.
pub(super) fn judge(stack: &Stack, runs: Option<TimerRuns>) -> [Finding; 2] {
    [("relay", &stack.relay_schedule), ("purge", &stack.purge_schedule)]
        .map(|(function, schedule)| judge_schedule(&stack.name, function, schedule, runs))
}

fn judge_schedule(
    stack_name: &str,
    function: &str,
    schedule: &Described<StackSchedule>,
    runs: Option<TimerRuns>,
) -> Finding {
    let (subject, name) = (format!("{function} schedule"), format!("{stack_name}-{function}"));
    let schedule = match schedule {
        Ok(Some(schedule)) => schedule,
        Ok(None) => return Finding::problem(subject, missing(&format!("the schedule {name}"))),
        Err(cause) => return Finding::problem(subject, cause),
    };
    if !schedule.is_enabled {
        let advice = format!(
            "it is disabled. Enable {name} in EventBridge Scheduler, or deploy with ScheduleState=ENABLED"
        );
        return Finding::problem(subject, advice);
    }
    let Some(runs) = runs else {
        return Finding::note(subject, "it is enabled, but its runs could not be looked up");
    };

    let is_relay = function == "relay";
    let last_seconds = if is_relay { runs.relay_seconds } else { runs.purge_seconds };
    // Only the relay's next run was waited for.
    let working_seconds = if is_relay && schedule.fires_every_minute() {
        f64::INFINITY
    } else {
        schedule.changed_seconds_ago.min(runs.first_seconds.unwrap_or_default())
    };
    judge_runs(subject, &name, schedule, last_seconds, working_seconds)
}

/// `working_seconds` is how long both the schedule and the outbox have been in place.
fn judge_runs(
    subject: String,
    name: &str,
    schedule: &StackSchedule,
    last_seconds: Option<f64>,
    working_seconds: f64,
) -> Finding {
    let expression = &schedule.expression;
    let last = last_seconds.map_or("no run is recorded".to_owned(), |seconds| {
        format!("the last run ended {} ago", age_in_words(seconds))
    });

    if schedule.has_fired(last_seconds) {
        Finding::ok(subject, format!("{expression}, and {last}"))
    } else if schedule.longest_gap_seconds().is_none() {
        Finding::note(
            subject,
            format!("{expression} is enabled, and {last}. Check that this fits the expression"),
        )
    } else if schedule.longest_gap_seconds().is_some_and(|gap| working_seconds <= gap) {
        Finding::note(
            subject,
            format!(
                "{expression} is enabled, but not proven yet: {last}. Verify again after its next run"
            ),
        )
    } else {
        Finding::problem(
            subject,
            format!(
                "{expression} is enabled, but {last}. Check that the schedule's role may invoke {name}, and see aws logs tail \
                 /aws/lambda/{name}"
            ),
        )
    }
}

#[cfg(test)]
mod tests {
    use outbox_ops::Severity::{Note, Ok, Problem};

    use super::*;

    #[test]
    fn a_schedule_has_failed_only_once_a_run_is_overdue() {
        for (expression, last_seconds, working_seconds, severity) in [
            ("rate(1 minute)", Some(100.0), 9_000.0, Ok),
            ("rate(1 minute)", Some(400.0), 9_000.0, Problem),
            ("rate(2 hours)", Some(7_000.0), 9_000.0, Ok),
            ("rate(2 hours)", None, 7_000.0, Note),
            ("rate(2 hours)", None, 9_000.0, Problem),
            ("rate(1 day)", Some(200_000.0), 60.0, Note),
            ("cron(0 3 ? * SUN *)", Some(500_000.0), 900_000.0, Note),
            ("cron(0 3 ? * SUN *)", None, 900_000.0, Note),
        ] {
            let schedule = StackSchedule {
                is_enabled: true,
                expression: expression.to_owned(),
                window_seconds: 0.0,
                changed_seconds_ago: 0.0,
            };
            let finding =
                judge_runs(String::new(), "shop-relay", &schedule, last_seconds, working_seconds);
            assert_eq!(finding.severity, severity, "{}", finding.advice);
        }
    }
}
