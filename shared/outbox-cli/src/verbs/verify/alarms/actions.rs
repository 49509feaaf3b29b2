//! What `CloudWatch` knows about the alarms' actions: whether they are muted, and how the last one
//! ended.

use aws_sdk_cloudwatch::Client;
use aws_sdk_cloudwatch::types::{
    AlarmHistoryItem, AlarmMuteRuleStatus, HistoryItemType, MetricAlarm, ScanBy,
};
use outbox_ops::Finding;
use outbox_publish::stack::aws_failure;
use serde_json::Value;

use super::obstacle::Obstacle;
use super::{SUBJECT, age_seconds};

/// A change of state runs at most this many actions.
const MAX_ACTIONS: i32 = 5;

/// How long `CloudWatch` keeps an alarm's history.
const HISTORY_SECONDS: f64 = 30.0 * 86_400.0;

pub(super) async fn check_muting(client: &Client, alarms: &[MetricAlarm]) -> Option<Finding> {
    match muted(client, alarms).await {
        Ok(names) if names.is_empty() => None,
        Ok(names) => Some(Finding::problem(
            SUBJECT,
            format!(
                "a mute rule silences these: {}. Delete it, or verify again when it has ended. See aws cloudwatch \
                 list-alarm-mute-rules",
                names.join(", ")
            ),
        )),
        Err(cause) => Some(Finding::note(SUBJECT, format!("mute rules were not checked: {cause}"))),
    }
}

async fn muted<'a>(client: &Client, alarms: &'a [MetricAlarm]) -> Result<Vec<&'a str>, String> {
    let mut names = Vec::new();
    // Most accounts have no rule, and need only this call.
    if has_active_rule(client, None).await? {
        for name in alarms.iter().filter_map(MetricAlarm::alarm_name) {
            if has_active_rule(client, Some(name.to_owned())).await? {
                names.push(name);
            }
        }
    }
    Ok(names)
}

async fn has_active_rule(client: &Client, alarm: Option<String>) -> Result<bool, String> {
    let list = client.list_alarm_mute_rules().statuses(AlarmMuteRuleStatus::Active);
    let first = list.set_alarm_name(alarm).into_paginator().items().send().try_next().await;
    Ok(first.map_err(|error| aws_failure("cloudwatch:ListAlarmMuteRules", &error))?.is_some())
}

/// The latest actions of each alarm. An alarm also notifies when it first turns OK, so a new stack
/// soon has some.
pub(super) struct AlarmHistory(Result<Vec<AlarmHistoryItem>, String>);

impl AlarmHistory {
    pub(super) async fn read(client: &Client, alarms: &[MetricAlarm]) -> Self {
        let mut items = Vec::new();
        for name in alarms.iter().filter_map(MetricAlarm::alarm_name) {
            let describe = (client.describe_alarm_history().alarm_name(name))
                .history_item_type(HistoryItemType::Action)
                .scan_by(ScanBy::TimestampDescending)
                .max_records(MAX_ACTIONS);
            match Box::pin(describe.send()).await {
                Ok(page) => items.extend(page.alarm_history_items.unwrap_or_default()),
                Err(error) => {
                    return Self(Err(aws_failure("cloudwatch:DescribeAlarmHistory", &error)));
                }
            }
        }
        Self(Ok(items))
    }

    fn last_call(&self, target: &str) -> Option<Value> {
        let calls = self.0.iter().flatten().filter_map(|item| {
            let data: Value = serde_json::from_str(item.history_data()?).ok()?;
            (data["notificationResource"] == target).then_some((item.timestamp, data))
        });
        calls.max_by_key(|(time, _)| *time).map(|(_, data)| data)
    }

    /// Whether these alarms may never have called that target. Older alarms may have done so before
    /// the history begins.
    pub(super) fn is_untried(&self, target: &str, alarms: &[&MetricAlarm]) -> bool {
        self.last_call(target).is_none()
            && alarms.iter().all(|it| age_seconds(it) < HISTORY_SECONDS)
    }

    /// Whether the last call of that target failed. A success proves nothing, because a policy may
    /// have changed since.
    pub(super) fn obstacle(&self, target: &str) -> Option<Obstacle> {
        if let Err(cause) = &self.0 {
            return Some(Obstacle::Possible(cause.clone()));
        }
        let last = self.last_call(target)?;
        (last["actionState"] == "Failed").then(|| {
            Obstacle::Certain(format!(
                "the last notification to {target} failed ({}). Fix that, and send another (docs/deploying/verify.md#test-an-alarm)",
                last["error"].as_str().unwrap_or("no reason given")
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_cloudwatch::primitives::DateTime;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_alarms_target_is_judged_by_its_latest_notification_only() {
        let calls = [
            (4, "repaired", "Succeeded"),
            (3, "repaired", "Failed"),
            (2, "broken", "Failed"),
            (1, "broken", "Succeeded"),
        ];
        let items = calls.map(|(second, target, state)| {
            let data = json!({"notificationResource": target, "actionState": state}).to_string();
            AlarmHistoryItem::builder()
                .timestamp(DateTime::from_secs(second))
                .history_data(data)
                .build()
        });
        let history = AlarmHistory(Ok(items.into()));
        assert_eq!(history.obstacle("repaired"), None);
        assert!(history.obstacle("broken").unwrap().is_certain());

        let configured =
            |at| MetricAlarm::builder().alarm_configuration_updated_timestamp(at).build();
        let [old, new] =
            [DateTime::from_secs(0), std::time::SystemTime::now().into()].map(configured);
        assert!(history.is_untried("another", &[&new]));
        assert!(
            !history.is_untried("another", &[&old]) && !history.is_untried("repaired", &[&new])
        );
    }
}
