//! Looks up a function's schedule, and says how often it should fire.

use std::time::SystemTime;

use aws_sdk_scheduler::operation::get_schedule::GetScheduleError;
use aws_sdk_scheduler::types::ScheduleState;
use outbox_publish::stack::aws_failure;

/// The purge function's timeout. A run is recorded only when it ends.
const LONGEST_PURGE_SECONDS: f64 = 900.0;

pub(super) struct StackSchedule {
    pub(super) is_enabled: bool,
    pub(super) expression: String,
    /// A run may end this much later, because of Scheduler's flexible window or a long purge.
    pub(super) window_seconds: f64,
    pub(super) changed_seconds_ago: f64,
}

pub(super) async fn find(
    scheduler: &aws_sdk_scheduler::Client,
    stack: &str,
    function: &str,
) -> Result<Option<StackSchedule>, String> {
    let get = scheduler.get_schedule().group_name(format!("{stack}-outbox"));
    let found = match Box::pin(get.name(format!("{stack}-{function}")).send()).await {
        Ok(found) => found,
        Err(error)
            if error
                .as_service_error()
                .is_some_and(GetScheduleError::is_resource_not_found_exception) =>
        {
            return Ok(None);
        }
        Err(error) => return Err(aws_failure("scheduler:GetSchedule", &error)),
    };

    let changed = found.last_modification_date.and_then(|at| SystemTime::try_from(at).ok());
    let window = found.flexible_time_window().and_then(|it| it.maximum_window_in_minutes);
    let run_seconds = if function == "purge" { LONGEST_PURGE_SECONDS } else { 0.0 };
    Ok(Some(StackSchedule {
        is_enabled: found.state != Some(ScheduleState::Disabled),
        expression: found.schedule_expression.unwrap_or_default(),
        window_seconds: f64::from(window.unwrap_or_default()) * 60.0 + run_seconds,
        changed_seconds_ago: changed
            .and_then(|at| at.elapsed().ok())
            .unwrap_or_default()
            .as_secs_f64(),
    }))
}

impl StackSchedule {
    pub(super) fn fires_every_minute(&self) -> bool {
        self.is_enabled && self.interval_seconds().is_some_and(|seconds| seconds <= 60.0)
    }

    /// Of `rate(5 minutes)`. A cron expression has none.
    fn interval_seconds(&self) -> Option<f64> {
        let (count, unit) =
            self.expression.strip_prefix("rate(")?.strip_suffix(')')?.split_once(' ')?;
        let seconds = match unit.trim_end_matches('s') {
            "minute" => 60.0,
            "hour" => 3_600.0,
            "day" => 86_400.0,
            _ => return None,
        };
        Some(count.parse::<f64>().ok()? * seconds)
    }

    /// The longest gap between the ends of two runs. Scheduler is exact to a minute, and a run
    /// takes a while.
    pub(super) fn longest_gap_seconds(&self) -> Option<f64> {
        Some(self.interval_seconds()? + self.window_seconds + 150.0)
    }

    pub(super) fn has_fired(&self, last_seconds: Option<f64>) -> bool {
        last_seconds.is_some_and(|last| self.longest_gap_seconds().is_some_and(|gap| last <= gap))
    }
}
